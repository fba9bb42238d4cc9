package consumer_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/faultnet"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func newPop(t testing.TB, cl *rocketmq.Client, opts ...consumer.PopOption) *consumer.Pop {
	t.Helper()
	p, err := consumer.NewPop(cl, "G", append([]consumer.PopOption{earliest}, opts...)...)
	require.NoError(t, err)
	return p
}

// eachPopForm runs f for both forms, with their option.
func eachPopForm(t *testing.T, queues int, f func(t *testing.T, b *testbroker.Cluster, form consumer.PopOption)) {
	for name, form := range map[string]consumer.PopOption{"concurrent": nil, "in order": consumer.InOrder()} {
		t.Run(name, func(t *testing.T) {
			virtual(t, queues, func(t *testing.T, b *testbroker.Cluster) { f(t, b, form) })
		})
	}
}

// 16 members share 4 queues. The messages of one that is frozen go to the others after the invisible time.
func TestPopMoreMembersThanQueues(t *testing.T) {
	slow.Test(t)
	virtual(t, 4, func(t *testing.T, b *testbroker.Cluster) {
		var all received
		var each [16]atomic.Int32
		network := &faultnet.Link{Over: b.Dial}
		frozen := start(t, newPop(t, b.Client(t, rocketmq.WithDialer(network.Dial)), consumer.WithInvisible(time.Minute),
			subscribeT(func(ctx context.Context, _ *rocketmq.MessageView) error {
				each[0].Add(1)
				<-ctx.Done()
				return ctx.Err()
			}, consumer.Concurrency(4))))
		for i := 1; i < len(each); i++ {
			b.Run(t, newPop(t, b.Client(t), subscribeT(func(ctx context.Context, m *rocketmq.MessageView) error {
				each[i].Add(1)
				return all.after(time.Second)(ctx, m)
			}, consumer.Concurrency(4))))
		}
		sendKeyed(t, b, 640, modulo(100))
		time.Sleep(time.Second)
		network.Cut()
		time.Sleep(50 * time.Second)
		require.Equal(t, 640-4, all.count())
		for i := 1; i < len(each); i++ {
			assert.InDelta(t, 640/15, each[i].Load(), 8)
		}
		time.Sleep(15 * time.Second)
		require.Len(t, all.bodies(), 640)
		require.Equal(t, 640, all.count())
		_ = frozen.Close(within(t, time.Millisecond))
	})
}

// A handler may take much longer than the invisible time, also while its consumer closes.
func TestPopExtends(t *testing.T) {
	eachPopForm(t, 1, func(t *testing.T, b *testbroker.Cluster, form consumer.PopOption) {
		sendKeyed(t, b, 1, modulo(1))
		var got received
		first := start(t, newPop(t, b.Client(t), form, consumer.WithInvisible(2*time.Second), subscribeT(got.after(20*time.Second))))
		b.Run(t, newPop(t, b.Client(t), form, subscribeT(got.handle)))
		time.Sleep(10 * time.Second)
		require.NoError(t, first.stop())
		time.Sleep(time.Minute)
		require.Equal(t, 1, got.count())
		require.Zero(t, b.Lag("G", "T"))
	})
}

// Slow handlers get no message before a call is free, and quick ones acknowledge many at once.
func TestPopFetchesWhatItCanStart(t *testing.T) {
	virtual(t, 2, func(t *testing.T, b *testbroker.Cluster) {
		sendKeyed(t, b, 300, modulo(10))
		var got received
		var takes atomic.Int64
		takes.Store(int64(time.Second))
		c := start(t, newPop(t, b.Client(t), subscribeT(func(ctx context.Context, m *rocketmq.MessageView) error {
			return got.after(time.Duration(takes.Load()))(ctx, m)
		}, consumer.Concurrency(5))))
		time.Sleep(3500 * time.Millisecond)
		h := c.Health().Queues[1] // after the retry topic
		require.Equal(t, rocketmq.Queue{Topic: "T", ID: -1}, h.Queue)
		require.Equal(t, []int{15, 5, 5, 285}, []int{got.count(), h.Cached, h.InFlight, int(h.Lag)})
		require.False(t, h.LagUnknown)
		acks := b.On(testbroker.AckMessage).Delay(10 * time.Millisecond)
		takes.Store(int64(time.Millisecond))
		time.Sleep(2 * time.Second)
		require.Equal(t, 300, got.count())
		require.Less(t, acks.Hits(), 30)
		require.NoError(t, c.stop())
	})
}

// What has not begun goes to other members when a member closes, pauses or hangs, and is no attempt.
func TestPopGivesBack(t *testing.T) {
	for _, how := range []string{"close", "pause", "unsubscribe", "hang"} {
		t.Run(how, func(t *testing.T) {
			eachPopForm(t, 1, func(t *testing.T, b *testbroker.Cluster, form consumer.PopOption) {
				if how == "hang" && form != nil {
					return // its queue waits for the handler
				}
				sendKeyed(t, b, 100, modulo(1))
				b.CreateTopic("U", 1)
				var got received
				proceed := make(chan struct{})
				c := start(t, newPop(t, b.Client(t), form, consumer.Subscribe("U", selector.All(), got.handler()),
					subscribeT(func(ctx context.Context, m *rocketmq.MessageView) error {
						if number(m) == 10 {
							<-proceed
						}
						return got.after(time.Millisecond)(ctx, m)
					}, consumer.Concurrency(1))))
				time.Sleep(time.Second)
				require.Greater(t, c.Health().Queues[1].Cached, 1)
				wait := 5 * time.Second
				switch how {
				case "close":
					c.cancel()
				case "pause":
					require.NoError(t, c.Pause("T"))
				case "unsubscribe":
					require.NoError(t, c.Unsubscribe("T"))
				case "hang":
					wait = 20 * time.Second
				}
				synctest.Wait()
				if form != nil {
					close(proceed)
				}
				b.Run(t, newPop(t, b.Client(t), form, subscribeT(got.handle)))
				time.Sleep(wait)
				if form == nil {
					require.Equal(t, 99, got.count())
					close(proceed)
				}
				require.NoError(t, c.stop())
				require.Len(t, got.bodies(), 100)
				for _, m := range got.msgs {
					require.Equal(t, 1, m.Attempt)
				}
				if time.Sleep(time.Minute); form != nil {
					got.requireOnceInOrder(t, 100)
				}
				require.Equal(t, 100, got.count())
			})
		})
	}
}

// Failed messages come again after their pause and end as dead letters of their topic, which can be resent.
func TestPopRetries(t *testing.T) {
	eachPopForm(t, 1, func(t *testing.T, b *testbroker.Cluster, form consumer.PopOption) {
		sendKeyed(t, b, 3, modulo(1))
		var calls sequence
		var mended atomic.Bool
		var last atomic.Int64
		began := time.Now()
		b.Run(t, newPop(t, b.Client(t), form, consumer.WithMaxAttempts(3), consumer.WithBackoff(40*time.Second, time.Hour),
			subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
				calls.add(m)
				switch {
				case mended.Load() || number(m) == 2:
					return nil
				case number(m) == 1:
					return consumer.Undecodable(errRandom)
				case m.Attempt == 2:
					return consumer.RetryAfter(7*time.Second, nil)
				}
				last.Store(int64(time.Since(began) / time.Second))
				return errRandom
			}, consumer.Concurrency(1))))
		time.Sleep(3 * time.Minute)
		require.Equal(t, map[bool]string{true: "0 1 2 0#2 0#3", false: "0 0#2 0#3 1 1#2 1#3 2"}[form == nil], calls.String())
		require.InDelta(t, 49, last.Load(), 2)
		dead := b.DeadLetters("G")
		require.Len(t, dead, 2)
		require.Equal(t, errRandom.Error(), dead[0].DecodeFailure()+dead[1].DecodeFailure())
		require.Equal(t, "T T", dead[0].Topic+" "+dead[1].Topic)
		mended.Store(true)
		calls.seen = nil
		_, err := admin.New(b.Client(t)).Resend(t.Context(), "G", dead[0].ID, dead[1].ID)
		require.NoError(t, err)
		time.Sleep(time.Minute)
		require.Contains(t, []string{"0 1", "1 0"}, calls.String())
	})
}

// Without a limit of the consumer, that of the group applies.
func TestPopAttemptsOfGroup(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		sendKeyed(t, b, 1, modulo(1))
		var calls atomic.Int32
		b.Run(t, newPop(t, b.Client(t), subscribeT(func(context.Context, *rocketmq.MessageView) error {
			calls.Add(1)
			return consumer.RetryAfter(time.Second, nil)
		})))
		time.Sleep(2 * time.Minute)
		require.EqualValues(t, 17, calls.Load())
		require.Len(t, b.DeadLetters("G"), 1)
	})
}

// A group that changes from Push to Pop gets its pending retries.
func TestPopAfterPush(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		sendKeyed(t, b, 1, modulo(1))
		push := start(t, newPush(t, b.Client(t), earliest, subscribeT(func(context.Context, *rocketmq.MessageView) error { return errRandom })))
		time.Sleep(time.Second)
		require.NoError(t, push.stop())
		var calls sequence
		b.Run(t, newPop(t, b.Client(t), subscribeT(calls.handle)))
		time.Sleep(time.Minute)
		require.Equal(t, "0#2", calls.String())
	})
}

// Filters, compressed bodies, batches, middleware and the handler timeout are those of Push.
func TestPopHandlers(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		p, err := producer.New(b.Client(t))
		require.NoError(t, err)
		large := bytes.Repeat([]byte("x"), 10_000)
		for _, tag := range []string{"Aa", "BB", "Aa", "Aa", "other"} { // the first two have one hash
			_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "T", Tag: tag, Body: large})
			require.NoError(t, err)
		}
		var got received
		var wrapped atomic.Int32
		b.Run(t, newPop(t, b.Client(t), consumer.WithHandlerTimeout(time.Second),
			consumer.WithMiddleware(func(next consumer.Handler) consumer.Handler {
				return consumer.HandlerFunc(func(ctx context.Context, msgs []*rocketmq.MessageView) error {
					if wrapped.Add(int32(len(msgs))); len(msgs) > 1 && msgs[0].Attempt == 1 {
						time.Sleep(5 * time.Second) // ignores its context
						return nil
					}
					return next.Handle(ctx, msgs)
				})
			}), consumer.Subscribe("T", selector.Tags("Aa"), got.handler(), consumer.Batch(8))))
		time.Sleep(2 * time.Minute)
		require.Equal(t, map[string]int{string(large): 3}, got.bodies())
		require.EqualValues(t, 5, wrapped.Load())
		require.Zero(t, b.Lag("G", "T"))
	})
}

// The handler of a member that cannot extend is ended before another member gets the queue.
func TestPopInOrderLosesQueue(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		sendKeyed(t, b, 3, modulo(1))
		network := &faultnet.Link{Over: b.Dial}
		var calls sequence
		c := start(t, newPop(t, b.Client(t, rocketmq.WithDialer(network.Dial)), consumer.InOrder(), subscribeT(func(ctx context.Context, m *rocketmq.MessageView) error {
			<-ctx.Done()
			assert.ErrorIs(t, context.Cause(ctx), rocketmq.ErrRevoked)
			calls.add(&rocketmq.MessageView{Body: fmt.Append(nil, "ended-", number(m))})
			return ctx.Err()
		})))
		synctest.Wait() // until it has the queue
		b.Run(t, newPop(t, b.Client(t), consumer.InOrder(), subscribeT(calls.handle)))
		time.Sleep(time.Minute)
		network.Cut()
		time.Sleep(time.Minute)
		require.Equal(t, "ended-0 0 1 2", calls.String())
		h := c.Health().Queues
		require.Zero(t, h[len(h)-1].Cached)
		require.Error(t, h[len(h)-1].LastError)
		network.Restore()
		_ = c.stop()
	})
}

// An acknowledgement that fails is repeated. If that happens during Close, Close says so.
func TestPopAckFails(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		var got received
		c := start(t, newPop(t, b.Client(t), subscribeT(got.after(time.Second))))
		b.On(testbroker.AckMessage).Times(2).Reply(rocketmq.CodeSystemBusy, "busy")
		sendKeyed(t, b, 1, modulo(1))
		time.Sleep(time.Minute)
		require.Equal(t, 1, got.count())
		b.On(testbroker.AckMessage).Reply(rocketmq.CodeSystemBusy, "busy")
		sendKeyed(t, b, 1, modulo(1))
		synctest.Wait()
		require.ErrorContains(t, c.stop(), "acknowledging 1 messages")
	})
}

func TestPopUnsupported(t *testing.T) {
	run := func(t *testing.T, b *testbroker.Cluster) {
		require.ErrorIs(t, newPop(t, b.Client(t), subscribeT(ignore)).Run(t.Context()), rocketmq.ErrUnsupported)
	}
	virtual(t, 1, run, testbroker.Proxy())
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		b.On(testbroker.PopMessage).Reply(rocketmq.CodeNotSupported, "as 4.9 does")
		run(t, b)
	})
}

func TestPopOptions(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		_, err := consumer.NewPop(b.client(), "G", consumer.WithInvisible(time.Millisecond), consumer.StartFrom(rocketmq.AtOffset(1)))
		require.True(t, errors.Is(err, rocketmq.ErrInvalidOption))
		for _, option := range []string{"WithInvisible", "StartFrom"} {
			require.ErrorContains(t, err, option)
		}
	})
}

// The waits of testbroker end when handlers have succeeded, not when messages were received.
func TestPopIsWaitedFor(t *testing.T) {
	for name, wait := range map[string]func(context.Context, *testbroker.Cluster) error{
		"idle":     func(ctx context.Context, b *testbroker.Cluster) error { return b.WaitIdle(ctx) },
		"consumed": func(ctx context.Context, b *testbroker.Cluster) error { return b.WaitConsumed(ctx, "G", "T", 4) },
	} {
		t.Run(name, func(t *testing.T) {
			eachPopForm(t, 2, func(t *testing.T, b *testbroker.Cluster, form consumer.PopOption) {
				var got received
				b.Run(t, newPop(t, b.Client(t), form, subscribeT(func(ctx context.Context, m *rocketmq.MessageView) error {
					if number(m) == 1 && m.Attempt == 1 {
						return errRandom
					}
					return got.after(20*time.Second)(ctx, m)
				})))
				sendKeyed(t, b, 4, modulo(4))
				require.NoError(t, wait(t.Context(), b))
				require.Equal(t, 4, got.count())
			})
		})
	}
}

// Traces record the calls of a Pop, and those with order by key.
func TestTracesOfPopAndByKey(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		b.CreateTopic("traces", 1)
		sendKeyed(t, b, 1, modulo(1))
		cl := b.Client(t, rocketmq.WithTrace("traces"))
		keyed, err := consumer.NewOrdered(cl, "keyed", earliest, subscribeT(ignore, consumer.ByKey()))
		require.NoError(t, err)
		b.Run(t, consumer.Combine(keyed, newPop(t, cl, subscribeT(ignore))))
		time.Sleep(10 * time.Second)
		records := fmt.Sprint(bodiesOf(b.Messages("traces")))
		require.Contains(t, records, "\x01keyed\x01")
		require.Contains(t, records, "\x01G\x01")
	})
}
