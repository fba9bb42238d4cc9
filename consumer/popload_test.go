package consumer_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/knob"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// sendLarge sends n different messages that cannot be compressed to the queues of a topic in turn.
func sendLarge(t *testing.T, b *testbroker.Cluster, topic string, n, size int) {
	t.Helper()
	p, err := producer.New(b.Client(t))
	require.NoError(t, err)
	for range n {
		body := make([]byte, size)
		_, _ = rand.Read(body)
		_, err := p.Send(t.Context(), &rocketmq.Message{Topic: topic, Body: body})
		require.NoError(t, err)
	}
	require.NoError(t, p.Close(t.Context()))
}

// Large messages after small ones surprise the client. They all arrive, although each has only one attempt.
func TestPopLargeAfterSmall(t *testing.T) {
	slow.Test(t)
	for name, c := range map[string]struct {
		opts    []testbroker.Option
		refusal string
		attempt int
	}{
		"rmqbroker":                 {attempt: 1},
		"rmqbroker without a limit": {refusal: "answer is larger than the frame limit of 16777216 bytes", attempt: 2},
		"Apache":                    {opts: []testbroker.Option{knob.ApachePOP()}, attempt: 2},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, 8, func(t *testing.T, b *testbroker.Cluster) {
				s := newSimple(t, b.Client(t), fromT, consumer.WithMaxAttempts(1))
				sendKeyed(t, b, 1, modulo(1))
				require.NoError(t, receive(t, s, 1, time.Minute)[0].Ack(t.Context()))
				sendLarge(t, b, "T", 16, 3<<20)
				if c.refusal != "" {
					b.On(testbroker.PopMessage).AfterApply().Times(1).Reply(rocketmq.CodeSystemError, c.refusal)
				}
				highest := 0
				for n := 0; n < 16; {
					got, err := s.Receive(within(t, time.Minute), 32, 10*time.Second)
					require.NoError(t, err)
					require.NoError(t, s.AckAll(t.Context(), got...))
					for _, m := range got {
						n, highest = n+1, max(highest, m.Attempt)
					}
				}
				require.Equal(t, c.attempt, highest)
				require.Empty(t, b.DeadLetters("G"))
			}, c.opts...)
		})
	}
}

// The queues of an ordered POP whose answer is lost go on at once, and no message comes twice.
func TestPopInOrderRepeatsLostAnswer(t *testing.T) {
	atBothBrokers(t, 8, func(t *testing.T, b *testbroker.Cluster) {
		var got received
		c := newPop(t, b.Client(t), consumer.InOrder(), consumer.WithInvisible(time.Hour), subscribeT(got.after(time.Second)))
		b.Run(t, c)
		sendKeyed(t, b, 1, modulo(1))
		time.Sleep(2 * time.Second)
		require.NoError(t, c.Pause("T"))
		time.Sleep(time.Second)
		sendCold(t, b, "new", 24)
		b.On(testbroker.PopMessage).AfterApply().Times(2).Drop()
		require.NoError(t, c.Resume("T"))
		time.Sleep(20 * time.Second)
		require.Equal(t, []int{25, 24}, []int{got.count(), got.named("n")})
	})
}

// A member does not receive much more than a slow broker lets it finish, and goes on at the other brokers.
func TestPopSlowsDownAtSlowBroker(t *testing.T) {
	slow.Test(t)
	for name, c := range map[string]struct {
		slow func(b *testbroker.Cluster) *testbroker.Handle
		fail error
	}{
		"acknowledgements": {func(b *testbroker.Cluster) *testbroker.Handle {
			return b.On(testbroker.AckMessage).Server("broker-a").Reply(rocketmq.CodeSystemBusy, "busy")
		}, nil},
		"retries": {func(b *testbroker.Cluster) *testbroker.Handle {
			return b.On(testbroker.ChangeInvisible).Server("broker-a").Delay(2 * time.Second)
		}, consumer.RetryAfter(time.Hour, errRandom)},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, 2, func(t *testing.T, b *testbroker.Cluster) {
				sendCold(t, b, "new", 2000)
				held := c.slow(b)
				var got received
				b.Run(t, newPop(t, b.Client(t), subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
					got.add(m)
					return c.fail
				}, consumer.CacheMessages(64)))) // what it has fetched before it slows down depends on the scheduler
				time.Sleep(10 * time.Second)
				require.Greater(t, got.count(), 1000)
				require.Less(t, got.count(), 1400)
				held.Remove()
				time.Sleep(2 * time.Minute)
				require.Equal(t, []int{2000, 2000}, []int{got.count(), len(got.bodies())})
			}, testbroker.Brokers(2))
		})
	}
}

// Popped messages count towards the limit of the client, and share it with pulled ones.
func TestPopKeepsCacheLimit(t *testing.T) {
	slow.Test(t)
	const size, n, limit = 1 << 20, 32, 8 << 20
	for _, form := range []consumer.PopOption{nil, consumer.InOrder()} {
		atBothBrokers(t, 16, func(t *testing.T, b *testbroker.Cluster) {
			b.CreateTopic("U", 4)
			sendLarge(t, b, "T", n, size)
			sendLarge(t, b, "U", n, size)
			cl := b.Client(t, rocketmq.WithCacheLimit(limit))
			var popped, pulled atomic.Int32
			handler := func(count *atomic.Int32) consumer.Handler {
				return consumer.Each(func(context.Context, *rocketmq.MessageView) error {
					time.Sleep(time.Second)
					count.Add(1)
					return nil
				})
			}
			pop := newPop(t, cl, form, consumer.Subscribe("T", selector.All(), handler(&popped)))
			push, err := consumer.NewPush(cl, "H", earliest, consumer.Subscribe("U", selector.All(), handler(&pulled)))
			require.NoError(t, err)
			b.Run(t, pop)
			b.Run(t, push)
			time.Sleep(500 * time.Millisecond)
			for second := range 30 {
				cached := 0
				for _, q := range append(pop.Health().Queues, push.Health().Queues...) {
					cached += q.Cached
				}
				require.LessOrEqual(t, cached*size, limit+size)
				if second == 5 {
					require.Greater(t, min(popped.Load(), pulled.Load()), int32(4), "both get their turn")
				}
				time.Sleep(time.Second)
			}
			require.Equal(t, fmt.Sprint(n, n), fmt.Sprint(popped.Load(), pulled.Load()))
		})
	}
}

// A Pop whose handlers hang leaves room for the client's other consumers, and frees the rest when it closes.
func TestPopLeavesRoomInCacheLimit(t *testing.T) {
	slow.Test(t)
	virtual(t, 16, func(t *testing.T, b *testbroker.Cluster) {
		sendLarge(t, b, "T", 24, 1<<20)
		cl := b.Client(t, rocketmq.WithCacheLimit(8<<20))
		for _, group := range []string{"H", "I", "J"} {
			var begun atomic.Int32
			pop, err := consumer.NewPop(cl, "pop"+group, earliest, subscribeT(func(ctx context.Context, _ *rocketmq.MessageView) error {
				begun.Add(1)
				<-ctx.Done()
				return ctx.Err()
			}))
			require.NoError(t, err)
			hanging := start(t, pop)
			time.Sleep(time.Second)
			require.EqualValues(t, 4, begun.Load())
			var got received
			push, err := consumer.NewPush(cl, group, earliest, subscribeT(got.handle))
			require.NoError(t, err)
			b.Run(t, push)
			time.Sleep(5 * time.Second)
			require.Equal(t, 24, got.count())
			_ = hanging.Close(within(t, time.Second))
			time.Sleep(5 * time.Second)
		}
	})
}
