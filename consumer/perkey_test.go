package consumer_test

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/grpcmq"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// sellers is a cluster in virtual time with the topics T and O, and a handler whose calls for the sellers "slow..." take 5 s.
type sellers struct {
	*testbroker.Cluster
	t         *testing.T
	kind      string
	protocol  rocketmq.Option
	sent      int
	recovered atomic.Bool // all calls are quick

	mu      sync.Mutex
	running map[string]int
	most    map[string]int
	got     received
}

var (
	pullingSellers = []string{"Push", "Push at a proxy"}
	allSellers     = []string{"Push", "Push at a proxy", "Pop", "gRPC"}
)

func withSellers(t *testing.T, kinds []string, f func(t *testing.T, s *sellers)) {
	for _, kind := range kinds {
		t.Run(kind, func(t *testing.T) {
			if kind != "Push" {
				slow.Test(t)
			}
			s := &sellers{kind: kind, running: map[string]int{}, most: map[string]int{}}
			options := []testbroker.Option{testbroker.Topic("O", 8)}
			if kind == "gRPC" {
				s.protocol = grpcmq.Only()
			}
			if kind == "gRPC" || kind == "Push at a proxy" {
				options = append(options, testbroker.Proxy())
			}
			virtual(t, 4, func(t *testing.T, b *testbroker.Cluster) {
				s.Cluster, s.t = b, t
				f(t, s)
			}, options...)
		})
	}
}

func sellerOf(m *rocketmq.MessageView) string { return m.Properties.Get("seller") }

// send spreads n messages of a seller over the queues. Their bodies are numbered.
func (s *sellers) send(seller string, n int) {
	p := newProducer(s.t, s.Client(s.t))
	for n > 0 {
		batch := make([]*rocketmq.Message, min(n, 25))
		for i := range batch {
			batch[i] = &rocketmq.Message{Topic: "T", Body: fmt.Append(nil, s.sent)}
			if seller != "" {
				batch[i].Properties = map[string]string{"seller": seller}
			}
			s.sent++
		}
		_, err := p.SendBatch(s.t.Context(), batch)
		require.NoError(s.t, err)
		n -= len(batch)
	}
	require.NoError(s.t, p.Close(s.t.Context()))
}

func (s *sellers) handle(ctx context.Context, m *rocketmq.MessageView) error {
	seller := sellerOf(m)
	s.mu.Lock()
	s.running[seller]++
	s.most[seller] = max(s.most[seller], s.running[seller])
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.running[seller]--
	}()
	s.got.add(m)
	takes := time.Millisecond
	if seller == "burst" {
		takes = 20 * time.Millisecond
	}
	if (strings.HasPrefix(seller, "slow") || seller == "") && !s.recovered.Load() {
		takes = 5 * time.Second
	}
	select {
	case <-time.After(takes):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// join starts a member of the group G.
func (s *sellers) join(opts ...consumer.HandlerOption) *running {
	return s.joinWith(s.Client(s.t, s.protocol), opts...)
}

func (s *sellers) joinWith(cl *rocketmq.Client, opts ...consumer.HandlerOption) *running {
	var c handlerConsumer
	if s.kind == "Pop" {
		c = newPop(s.t, cl, convert[consumer.PopOption](opts)...)
	} else {
		c = newPush(s.t, cl, convert[consumer.PushOption](opts)...)
	}
	r := start(s.t, c)
	s.t.Cleanup(func() { _ = c.Close(context.Background()) })
	return r
}

// calls counts those for the sellers whose name begins with a prefix.
func (s *sellers) calls(prefix string) (n int) {
	s.got.mu.Lock()
	defer s.got.mu.Unlock()
	for _, m := range s.got.msgs {
		if strings.HasPrefix(sellerOf(m), prefix) {
			n++
		}
	}
	return n
}

func (s *sellers) mostAtOnce(seller string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.most[seller]
}

func (s *sellers) sendHealthy() {
	for i := range 40 {
		s.send(fmt.Sprint("healthy-", i), 1)
	}
}

// recover makes all calls quick, and returns how many calls were repeated once all messages are handled.
func (s *sellers) recover() (repeated int) {
	s.recovered.Store(true)
	for began := time.Now(); len(s.got.bodies()) < s.sent; time.Sleep(time.Second) {
		require.Less(s.t, time.Since(began), 2*time.Minute, "%d of %d messages are handled", len(s.got.bodies()), s.sent)
	}
	time.Sleep(10 * time.Second)
	return s.got.count() - s.sent
}

func TestSlowKeyDelaysNoOther(t *testing.T) {
	withSellers(t, allSellers, func(t *testing.T, s *sellers) {
		c := s.join(subscribeT(s.handle, consumer.PerKeyFunc(2, sellerOf)))
		s.send("slow", 1500)
		s.sendHealthy()
		time.Sleep(time.Second)
		assert.Equal(t, 40, s.calls("healthy"))
		assert.Equal(t, map[string]int{"slow": 1498}, c.Health().HeldBack)

		time.Sleep(time.Minute) // Popped messages are due for a renewal several times.
		assert.Zero(t, s.recover())
		assert.Equal(t, 2, s.mostAtOnce("slow"), "over all queues")
		requireFirstAttempts(t, &s.got, s.sent)
		assert.Empty(t, c.Health().HeldBack)
	})
}

func TestWaitingKeysTakeTurns(t *testing.T) {
	withSellers(t, []string{"Push"}, func(t *testing.T, s *sellers) {
		s.send("slow in all queues", 400)
		s.send("slow in one queue", 25)
		s.send("slow in another", 25)
		s.join(subscribeT(s.handle, consumer.PerKeyFunc(2, sellerOf), consumer.Concurrency(2)))
		time.Sleep(150 * time.Second)
		for _, seller := range []string{"slow in all", "slow in one", "slow in another"} {
			assert.InDelta(t, 20, s.calls(seller), 4, seller)
		}
	})
}

func TestMessagesWithoutKeyHaveNoLimit(t *testing.T) {
	withSellers(t, allSellers, func(t *testing.T, s *sellers) {
		s.join(subscribeT(s.handle, consumer.PerKey(1)))
		s.send("", 100)
		time.Sleep(time.Second)
		assert.Equal(t, 20, s.mostAtOnce(""))
		assert.Zero(t, s.recover())
	})
}

func TestRetriesCountForTheLimitOfTheirKey(t *testing.T) {
	withSellers(t, allSellers, func(t *testing.T, s *sellers) {
		failOnce := func(ctx context.Context, m *rocketmq.MessageView) error {
			if err := s.handle(ctx, m); err != nil || m.Attempt > 1 {
				return err
			}
			return consumer.RetryAfter(time.Second, errNo)
		}
		s.join(subscribeT(failOnce, consumer.PerKeyFunc(1, sellerOf)))
		s.send("slow", 10)
		time.Sleep(3 * time.Minute)
		assert.Equal(t, 20, s.calls("slow"))
		assert.Equal(t, 1, s.mostAtOnce("slow"))
	})
}

func TestHandlerTimeoutAppliesToCallsOfKeys(t *testing.T) {
	withSellers(t, []string{"Push"}, func(t *testing.T, s *sellers) {
		ignoreContext := func(_ context.Context, m *rocketmq.MessageView) error { return s.handle(context.Background(), m) }
		s.join(subscribeT(ignoreContext, consumer.PerKeyFunc(1, sellerOf)), consumer.WithHandlerTimeout(time.Second), consumer.WithMaxAttempts(1))
		s.send("slow", 1)
		time.Sleep(3 * time.Second)
		assert.Len(t, s.DeadLetters("G"), 1)
	})
}

func TestCallOfKeyHasOnlyItsMessages(t *testing.T) {
	withSellers(t, []string{"Push", "Pop"}, func(t *testing.T, s *sellers) {
		sendKeyed(t, s.Cluster, 200, modulo(7))
		var calls batchCalls
		oneKey := consumer.HandlerFunc(func(_ context.Context, msgs []*rocketmq.MessageView) error {
			assert.False(t, slices.ContainsFunc(msgs, func(m *rocketmq.MessageView) bool { return m.ShardingKey != msgs[0].ShardingKey }))
			return nil
		})
		s.join(calls.subscribe(oneKey, consumer.PerKey(2), consumer.Batch(4)))
		time.Sleep(time.Second)
		assert.Equal(t, 200, calls.messages())
		assert.Equal(t, 4, slices.Max(calls.all()))
	})
}

func TestOptionsForKeysAreRefusedWhereTheyCannotWork(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		cl, perKey, overflow := b.Client(t), consumer.PerKey(1), consumer.Overflow("O")
		push := func(opts ...consumer.PushOption) error {
			_, err := consumer.NewPush(cl, "G", opts...)
			return err
		}
		_, ordered := consumer.NewOrdered(cl, "G", subscribeT(ignore, consumer.ByKey(), overflow))
		_, inOrder := consumer.NewPop(cl, "G", subscribeT(ignore, perKey), consumer.InOrder())
		other := consumer.Subscribe("U", selector.All(), consumer.Each(ignore), perKey, overflow)
		for want, err := range map[string]error{
			"would lose its order":    ordered,
			"use ByKey":               inOrder,
			"0 is not positive":       push(subscribeT(ignore, consumer.PerKey(0))),
			"add PerKey":              push(subscribeT(ignore, overflow)),
			"with Broadcast":          push(subscribeT(ignore, perKey), consumer.Broadcast(consumer.MemoryOffsets())),
			"cannot fill across keys": push(subscribeT(ignore, perKey, consumer.Batch(2), consumer.BatchWait(time.Second))),
			"not an ordinary topic":   push(subscribeT(ignore, perKey, consumer.Overflow("%DLQ%G"))),
			"cannot be moved":         push(consumer.Subscribe("%DLQ%X", selector.All(), consumer.Each(ignore), perKey, overflow)),
			`already reads "T"`:       push(subscribeT(ignore, perKey, consumer.Overflow("T"))),
			`already reads "O"`:       push(subscribeT(ignore, perKey, overflow), other),
		} {
			assert.ErrorIs(t, err, rocketmq.ErrInvalidOption, want)
			assert.ErrorContains(t, err, want)
		}
		err := newPush(t, cl, subscribeT(ignore, perKey, overflow)).Run(t.Context())
		assert.ErrorIs(t, err, rocketmq.ErrTopicNotFound)
		assert.ErrorContains(t, err, `the overflow topic of "T"`)
	})
}

// Calls that take no time skip the lanes of their keys. Real time lets them overlap.
func TestLimitHoldsForQuickCalls(t *testing.T) {
	slow.Test(t)
	const messages, keys, limit = 20_000, 50, 2
	b := testbroker.New(t, testbroker.Topic("T", 4))
	s := &sellers{Cluster: b, t: t}
	s.send("", messages)
	var running [keys]atomic.Int32
	var handled atomic.Int32
	keyOf := func(m *rocketmq.MessageView) string {
		switch number(m) {
		case 5000:
			panic("no key")
		case 15_000:
			exit()
		}
		return fmt.Sprint(number(m) / 7 % keys)
	}
	b.Run(t, newPush(t, b.Client(t), subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
		n := number(m)
		if n != 5000 && n != 15_000 {
			assert.LessOrEqual(t, running[n/7%keys].Add(1), int32(limit))
			defer running[n/7%keys].Add(-1)
		}
		if n%10 == 0 {
			runtime.Gosched()
		}
		handled.Add(1)
		return nil
	}, consumer.PerKeyFunc(limit, keyOf))))
	require.NoError(t, b.WaitIdle(t.Context()))
	assert.EqualValues(t, messages, handled.Load())
}
