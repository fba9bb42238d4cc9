package consumer_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// virtual runs f in virtual time with the bundled broker and a topic T.
func virtual(t *testing.T, queues int, f func(t *testing.T, b *testbroker.Cluster), opts ...testbroker.Option) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f(t, testbroker.New(t, append([]testbroker.Option{testbroker.Virtual(), testbroker.Topic("T", queues)}, opts...)...))
	})
}

// sendKeyed sends n messages to T. Each has the key that key returns for its number, and that number as its body.
func sendKeyed(t *testing.T, b *testbroker.Cluster, n int, key func(i int) string) {
	t.Helper()
	p, err := producer.New(b.Client(t))
	require.NoError(t, err)
	for i := range n {
		_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "T", ShardingKey: key(i), Body: fmt.Append(nil, i)})
		require.NoError(t, err)
	}
	require.NoError(t, p.Close(t.Context()))
}

func modulo(keys int) func(i int) string {
	return func(i int) string { return fmt.Sprint("k", i%keys) }
}

func number(m *rocketmq.MessageView) int {
	n, _ := strconv.Atoi(string(m.Body))
	return n
}

func (r *received) count() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.msgs)
}

// requireOnceInOrder checks that there are n messages, and that the numbers of each key ascend.
func (r *received) requireOnceInOrder(t *testing.T, n int) {
	t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	last := map[string]int{}
	for _, m := range r.msgs {
		before, ok := last[m.ShardingKey]
		require.True(t, !ok || before < number(m), "key %s: %d after %d", m.ShardingKey, number(m), before)
		last[m.ShardingKey] = number(m)
	}
	require.Len(t, r.msgs, n)
}

// after returns a handler that takes a while.
func (r *received) after(d time.Duration) func(context.Context, *rocketmq.MessageView) error {
	return func(ctx context.Context, m *rocketmq.MessageView) error {
		time.Sleep(d)
		return r.handle(ctx, m)
	}
}

// The keys of one queue are handled at once, up to the concurrency.
func TestByKeyConcurrency(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		sendKeyed(t, b, 200, modulo(50))
		var got received
		b.Run(t, newOrdered(t, b.Client(t), subscribeT(got.after(time.Second), consumer.ByKey(), consumer.Concurrency(20))))
		time.Sleep(1500 * time.Millisecond)
		require.Equal(t, 20, got.count())
		time.Sleep(13 * time.Second) // 10 s of work for all workers, and at most 4 s of one key
		got.requireOnceInOrder(t, 200)
	})
}

// Messages without a key are one key.
func TestByKeyWithoutKeys(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		sendKeyed(t, b, 5, func(int) string { return "" })
		var got received
		b.Run(t, newOrdered(t, b.Client(t), subscribeT(got.after(time.Second), consumer.ByKey())))
		time.Sleep(2500 * time.Millisecond)
		got.requireOnceInOrder(t, 2)
	})
}

// A key with many messages does not keep the only worker from other keys.
func TestByKeyHotKey(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		sendKeyed(t, b, 103, func(i int) string { return fmt.Sprint(max(i, 99)) })
		var got received
		b.Run(t, newOrdered(t, b.Client(t), subscribeT(got.after(time.Second), consumer.ByKey(), consumer.Concurrency(1))))
		time.Sleep(15 * time.Second)
		require.Subset(t, got.bodies(), map[string]int{"100": 1, "101": 1, "102": 1})
	})
}

// A key that fails or hangs for ever holds back only itself, until the span ends. Health names it.
func TestByKeyBlockedKey(t *testing.T) {
	slow.Test(t)
	for _, reason := range []rocketmq.StuckReason{rocketmq.StuckSuspended, rocketmq.StuckHandler} {
		t.Run(string(reason), func(t *testing.T) {
			virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
				sendKeyed(t, b, 4000, modulo(1000))
				var got received
				healed := make(chan struct{})
				stuck := make(chan rocketmq.StuckInfo, 1)
				hook := onStuck(func(s rocketmq.StuckInfo) { stuck <- s })
				c := start(t, newOrdered(t, b.Client(t, rocketmq.WithHooks(hook)),
					subscribeT(func(ctx context.Context, m *rocketmq.MessageView) error {
						if m.ShardingKey == "k7" && reason == rocketmq.StuckHandler {
							<-healed
						}
						if m.ShardingKey == "k7" && !isDone(healed) {
							return errRandom
						}
						return got.handle(ctx, m)
					}, consumer.ByKey())))
				s := <-stuck
				require.Equal(t, reason, s.Reason)
				require.Equal(t, "k7", s.Key)
				h := health(t, c, 0)
				require.Equal(t, consumer.StateWaitingForKey, h.State)
				require.Equal(t, "k7", h.Key)
				require.EqualValues(t, 7, h.Committed)
				if reason == rocketmq.StuckSuspended {
					require.Equal(t, 1, h.FailingKeys)
					require.ErrorIs(t, s.Err, errRandom)
				}
				offset, _ := b.Offset("G", b.Messages("T")[0].Queue)
				require.EqualValues(t, 7, offset)
				bodies := got.bodies()
				for i := range 7 + 2000 {
					require.Equal(t, i%1000 != 7, bodies[fmt.Sprint(i)] == 1, i)
				}
				require.Less(t, len(bodies), 7+2000+256)
				close(healed)
				require.NoError(t, b.WaitConsumed(t.Context(), "G", "T", 4000))
				got.requireOnceInOrder(t, 4000)
				require.NoError(t, c.stop())
			})
		})
	}
}

func isDone(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Batches have one key, and failures within them count attempts and end in dead letters.
func TestByKeyBatchesAndDeadLetters(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		sendKeyed(t, b, 8, modulo(2))
		var calls [2]sequence
		each := consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
			if calls[number(m)%2].add(m); number(m) == 2 {
				return errRandom
			}
			return nil
		})
		var largest atomic.Int32
		b.Run(t, newOrdered(t, b.Client(t), consumer.WithMaxAttempts(3), consumer.Subscribe("T", selector.All(),
			consumer.HandlerFunc(func(ctx context.Context, msgs []*rocketmq.MessageView) error {
				assert.Equal(t, msgs[0].ShardingKey, msgs[len(msgs)-1].ShardingKey)
				if len(msgs) == 3 {
					largest.Store(3)
				}
				return each.Handle(ctx, msgs)
			}), consumer.ByKey(), consumer.Batch(3))))
		require.NoError(t, b.WaitConsumed(t.Context(), "G", "T", 8))
		require.Equal(t, "0 2 2#2 2#3 4 6", calls[0].String())
		require.Equal(t, "1 3 5 7", calls[1].String())
		require.EqualValues(t, 3, largest.Load())
		require.Equal(t, []string{"2"}, bodiesOf(b.DeadLetters("G")))
	})
}

// The function gets decompressed bodies, and its panic loses no message.
func TestByKeyFunc(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		p, err := producer.New(b.Client(t))
		require.NoError(t, err)
		for _, key := range "ababp" {
			_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: bytes.Repeat([]byte{byte(key)}, 10_000)})
			require.NoError(t, err)
		}
		var got received
		b.Run(t, newOrdered(t, b.Client(t), subscribeT(got.after(time.Second), consumer.ByKeyFunc(func(m *rocketmq.MessageView) string {
			if m.Body[0] == 'p' {
				panic("no key")
			}
			return string(m.Body[:1])
		}))))
		time.Sleep(1500 * time.Millisecond)
		require.Equal(t, 2, got.count())
		time.Sleep(2 * time.Second)
		require.Equal(t, 2, got.bodies()[strings.Repeat("b", 10_000)])
		require.Equal(t, 5, got.count(), "the message without a key has waited for those before it")
	})
}

// slowKey returns a subscription in which key k0 falls behind the others.
func slowKey(got *received) consumer.HandlerOption {
	return subscribeT(func(ctx context.Context, m *rocketmq.MessageView) error {
		if m.ShardingKey == "k0" {
			time.Sleep(300 * time.Millisecond)
		}
		if number(m) == 100 && m.Attempt < 3 {
			return errRandom
		}
		return got.after(10*time.Millisecond)(ctx, m)
	}, consumer.ByKey(), consumer.Span(100))
}

// A member that leaves, unsubscribes or loses a queue to another finishes its gaps first.
func TestByKeyRepeatsNothing(t *testing.T) {
	for _, how := range []string{"close", "unsubscribe", "rebalance"} {
		t.Run(how, func(t *testing.T) {
			virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
				sendKeyed(t, b, 400, modulo(10))
				var got, next received
				b.CreateTopic("U", 1)
				first := start(t, newOrdered(t, b.Client(t, rocketmq.WithInstanceName("2")), slowKey(&got),
					consumer.Subscribe("U", selector.All(), got.handler())))
				time.Sleep(time.Second)
				require.Greater(t, int64(got.count()), health(t, first, 0).Committed+20, "there are gaps")
				switch how {
				case "close":
					require.NoError(t, first.stop())
				case "unsubscribe":
					require.NoError(t, first.Unsubscribe("T"))
				}
				second := start(t, newOrdered(t, b.Client(t, rocketmq.WithInstanceName("1")), subscribeT(next.handle, consumer.ByKey())))
				require.NoError(t, b.WaitConsumed(t.Context(), "G", "T", 400))
				require.NotZero(t, next.count())
				got.add(next.msgs...)
				got.requireOnceInOrder(t, 400)
				require.NoError(t, errors.Join(first.Close(t.Context()), second.stop()))
			})
		})
	}
}

// Gaps that cannot be finished delay Close only within its limits, are no error, and are not committed.
func TestByKeyLeavesGaps(t *testing.T) {
	for name, tc := range map[string]struct {
		handle func() error
		pause  bool
		most   time.Duration
	}{
		"always fails": {handle: func() error { return errRandom }, most: 5 * time.Second},
		"late retry":   {handle: func() error { return consumer.RetryAfter(time.Hour, nil) }},
		"long pause":   {handle: func() error { return consumer.RetryAfter(2*time.Second, nil) }},
		"declined":     {handle: func() error { return consumer.Acked(0, nil) }, most: time.Second},
		"too slow":     {handle: func() error { time.Sleep(time.Second); return nil }, most: 9 * time.Second},
		"paused":       {handle: func() error { return errRandom }, pause: true},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
				sendKeyed(t, b, 40, modulo(2))
				var done atomic.Int64
				c := start(t, newOrdered(t, b.Client(t), subscribeT(func(_ context.Context, m *rocketmq.MessageView) (err error) {
					if m.ShardingKey == "k0" {
						if err = tc.handle(); err == nil {
							done.Add(1)
						}
					}
					return err
				}, consumer.ByKey())))
				time.Sleep(100 * time.Millisecond)
				if tc.pause {
					require.NoError(t, c.Pause("T"))
				}
				began := time.Now()
				require.NoError(t, c.Close(within(t, 10*time.Second)))
				require.LessOrEqual(t, time.Since(began), tc.most+time.Millisecond)
				require.Equal(t, 40-2*done.Load(), b.Lag("G", "T"))
			})
		})
	}
}

// A key that stands still is reported although the other keys of its queue go on.
func TestByKeyStuckBesideProgress(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		sendKeyed(t, b, 100, func(i int) string { return fmt.Sprint(min(i, 1)) })
		c := start(t, newOrdered(t, b.Client(t), subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
			if time.Sleep(time.Second); m.ShardingKey == "0" {
				return consumer.RetryAfter(time.Hour, errRandom)
			}
			return nil
		}, consumer.ByKey())))
		time.Sleep(time.Minute)
		require.Equal(t, rocketmq.StuckSuspended, health(t, c, 0).Stuck)
		require.Contains(t, health(t, c, 0).String(), `at key "0", suspended until`)
		require.NoError(t, c.stop())
	})
}

func TestByKeyPauseAndRate(t *testing.T) {
	virtual(t, 2, func(t *testing.T, b *testbroker.Cluster) {
		sendKeyed(t, b, 100, modulo(10))
		var got received
		c := start(t, newOrdered(t, b.Client(t), subscribeT(got.handle, consumer.ByKey(), consumer.Rate(10))))
		time.Sleep(3 * time.Second)
		require.NoError(t, c.Pause("T"))
		time.Sleep(10 * time.Second)
		require.InDelta(t, 30, got.count(), 3)
		require.NoError(t, errors.Join(c.Tune("T", consumer.Rate(0)), c.Resume("T")))
		synctest.Wait()
		got.requireOnceInOrder(t, 100)
		require.NoError(t, c.stop())
	})
}

func TestByKeyIsForOrdered(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		_, err := consumer.NewPush(b.client(), "G", subscribeT(ignore, consumer.ByKey()))
		require.ErrorContains(t, err, "NewOrdered")
		_, err = consumer.NewPop(b.client(), "G", subscribeT(ignore, consumer.ByKey()), consumer.InOrder())
		require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
		p := newPush(t, b.client(), subscribeT(ignore))
		require.ErrorIs(t, p.Subscribe("U", selector.All(), consumer.Each(ignore), consumer.ByKey()), rocketmq.ErrInvalidOption)
		o := newOrdered(t, b.client(), subscribeT(ignore))
		require.NoError(t, o.Subscribe("U", selector.All(), consumer.Each(ignore), consumer.ByKey()))
		require.NoError(t, o.Tune("U", consumer.Span(10)))
	})
}

// Pauses double up to the limit, and begin anew with the next message.
func TestBackoff(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		sendKeyed(t, b, 2, modulo(1))
		var mu sync.Mutex
		var at []time.Duration
		began := time.Now()
		b.Run(t, newOrdered(t, b.Client(t), consumer.WithBackoff(2*time.Second, 5*time.Second), subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
			mu.Lock()
			defer mu.Unlock()
			if at = append(at, time.Since(began)/time.Second); m.Attempt < 5-3*number(m) {
				return errRandom
			}
			return nil
		})))
		require.NoError(t, b.WaitConsumed(t.Context(), "G", "T", 2))
		require.Equal(t, []time.Duration{0, 2, 6, 11, 16, 16, 18}, at)
		_, err := consumer.NewOrdered(b.Client(t), "G", subscribeT(ignore), consumer.WithBackoff(time.Minute, time.Second))
		require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
	})
}

// A call that hangs is reported although no message waits for it.
func TestByKeyStuckAlone(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		sendKeyed(t, b, 10, modulo(10))
		c := start(t, newOrdered(t, b.Client(t), subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
			if number(m) == 0 {
				time.Sleep(70 * time.Second)
			}
			return nil
		}, consumer.ByKey())))
		time.Sleep(time.Minute)
		require.Equal(t, rocketmq.StuckHandler, health(t, c, 0).Stuck)
		require.NoError(t, c.stop())
	})
}

// With a limit of memory, workers take turns to decompress.
func TestCompressedWithCacheLimit(t *testing.T) {
	for name, kind := range handlerKinds {
		t.Run(name, func(t *testing.T) {
			virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
				cl := b.Client(t, rocketmq.WithCacheLimit(64<<20))
				p, err := producer.New(cl)
				require.NoError(t, err)
				for i := range 6 {
					_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "T", ShardingKey: modulo(2)(i), Body: bytes.Repeat([]byte{byte(i)}, 10_000)})
					require.NoError(t, err)
				}
				var got received
				b.Run(t, kind(t, cl, got.handle, nil))
				require.NoError(t, b.WaitIdle(t.Context()))
				require.Len(t, got.bodies(), 6)
			})
		})
	}
}

// Other keys pass more messages of one key than CacheMessages. The warning has what an operator needs.
func TestByKeyStopsOnlyAtTheSpan(t *testing.T) {
	slow.Test(t)
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		var log logtest.Log
		var got received
		start(t, newOrdered(t, b.Client(t, rocketmq.WithLogger(log.Logger(slog.LevelWarn))),
			subscribeT(func(ctx context.Context, m *rocketmq.MessageView) error {
				if m.ShardingKey == "failing" {
					return errRandom
				}
				return got.handle(ctx, m)
			}, consumer.ByKey())))
		failing := func(int) string { return "failing" }
		sendKeyed(t, b, 1500, failing)
		sendKeyed(t, b, 40, modulo(40))
		time.Sleep(time.Second)
		require.Equal(t, 40, got.count())

		sendKeyed(t, b, 1000, failing)
		time.Sleep(10 * time.Second)
		sendKeyed(t, b, 460, failing)
		time.Sleep(time.Minute)
		require.Len(t, log.Lines("queue is stuck", "key=failing", "lag=3000", "raise=consumer.Span"), 1, log.String())
	})
}
