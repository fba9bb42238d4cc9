package consumer_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
)

// Each queue has one handler call at a time, in order. Different queues are handled in
// parallel.
func TestOrderedOneCallPerQueue(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 4)
		const n = 200
		for i := range n {
			b.put("T", i%4, fmt.Sprint(i/4))
		}
		var inQueue [4]atomic.Int32
		var last [4]atomic.Int64
		var busy, most atomic.Int32
		c := start(t, newOrdered(t, b.client(), subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
			q := m.Queue.ID
			if inQueue[q].Add(1) != 1 {
				t.Error("two calls for one queue")
			}
			most.Store(max(most.Load(), busy.Add(1)))
			time.Sleep(time.Millisecond)
			busy.Add(-1)
			if got := last[q].Swap(m.Offset + 1); got != m.Offset {
				t.Errorf("queue %d: offset %d after %d", q, m.Offset, got-1)
			}
			inQueue[q].Add(-1)
			return nil
		})))
		began := time.Now()
		for last[3].Load() < n/4 {
			time.Sleep(time.Millisecond)
			require.Less(t, time.Since(began), time.Second)
		}
		require.EqualValues(t, 4, most.Load())
		require.NoError(t, c.stop())
		for q := range 4 {
			require.EqualValues(t, n/4, b.stored("T", q))
			require.Empty(t, b.lockOwner("T", q), "unlocked")
			lock := b.lockCalls(wire.ReqLockBatchMQ, "T", q)
			require.Len(t, lock, 1)
			require.Len(t, b.lockCalls(wire.ReqUnlockBatchMQ, "T", q), 1)
		}
	})
}

func TestOrderedConcurrency(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 8)
		for i := range 80 {
			b.put("T", i%8, "m")
		}
		var busy, most, n atomic.Int32
		c := start(t, newOrdered(t, b.client(), subscribeT(func(context.Context, *rocketmq.MessageView) error {
			most.Store(max(most.Load(), busy.Add(1)))
			time.Sleep(time.Millisecond)
			busy.Add(-1)
			n.Add(1)
			return nil
		}, consumer.Concurrency(3))))
		synctest.Sleep(time.Second)
		require.EqualValues(t, 80, n.Load())
		require.EqualValues(t, 3, most.Load())
		require.NoError(t, c.stop())
	})
}

// The handler fails message 2 of 5 twice: by error, panic or runtime.Goexit.
func TestRetryLaterInOrder(t *testing.T) {
	for name, fail := range map[string]func() error{
		"error":  func() error { return errors.New("no") },
		"panic":  func() error { panic("no") },
		"goexit": func() error { exit(); return nil },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fake) {
				b.topic("T", 1)
				b.topic("%RETRY%G", 1)
				putMany(b, 0, 1, 6)
				var o sequence
				c := start(t, newOrdered(t, b.client(), consumer.WithMaxAttempts(3), subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
					if o.add(m); m.Attempt < 3 && string(m.Body) == "2" {
						return fail()
					}
					return nil
				})))
				synctest.Wait()
				require.Equal(t, "1 2", o.String())
				h := health(t, c, 0)
				require.Equal(t, consumer.StateSuspended, h.State)
				require.Equal(t, time.Second, time.Until(h.SuspendedUntil))
				require.Contains(t, h.String(), "suspended until")
				require.True(t, h.BusySince.IsZero())
				synctest.Sleep(time.Second)
				require.Equal(t, "1 2 2#2", o.String())
				synctest.Sleep(time.Second)
				require.Equal(t, "1 2 2#2 2#3 3 4 5", o.String())
				require.NoError(t, c.stop())
				require.Empty(t, b.sends)
				require.Empty(t, b.sendBacks, "the retry topic is not used while attempts remain")
				require.EqualValues(t, 5, b.stored("T", 0))
			})
		})
	}
}

func TestOrderedRetryAfterSetsThePause(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		putMany(b, 0, 0, 2)
		var times []time.Time
		c := start(t, newOrdered(t, b.client(), subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
			times = append(times, time.Now())
			switch len(times) {
			case 1:
				return consumer.RetryAfter(7*time.Second, errors.New("no"))
			case 2:
				return consumer.RetryAfter(20*time.Millisecond, nil)
			}
			return nil
		})))
		synctest.Sleep(10 * time.Second)
		require.Len(t, times, 4)
		require.Equal(t, 7*time.Second, times[1].Sub(times[0]))
		require.Equal(t, 20*time.Millisecond, times[2].Sub(times[1]))
		require.NoError(t, c.stop())
	})
}

// After a failed batch, the next one begins with the first message that was not
// handled.
func TestOrderedBatches(t *testing.T) {
	no := errors.New("no")
	for _, tc := range []struct {
		name    string
		outcome error
		rests   bool
		want    string
	}{
		{"error", no, true, "0 1 2 3|0#2 1#2 2#2 3#2|4 5"},
		{"batch error", consumer.BatchError{nil, no, nil, nil}, true, "0 1 2 3|1#2 2 3 4|5"},
		{"two of a batch", consumer.BatchError{nil, no, nil, no}, true, "0 1 2 3|1#2 2 3#2 4|5"},
		{"batch error joined with another", errors.Join(errors.New("other"), consumer.BatchError{nil, nil, no, nil}), true, "0 1 2 3|2#2 3 4 5"},
		{"short batch error", consumer.BatchError{nil, nil}, true, "0 1 2 3|2#2 3#2 4 5"},
		{"acked", consumer.Acked(2, no), true, "0 1 2 3|2#2 3 4 5"},
		{"acked, rest untried", consumer.Acked(3, nil), false, "0 1 2 3|3 4 5"},
		{"nothing tried", consumer.Acked(0, nil), true, "0 1 2 3|0 1 2 3|4 5"},
		{"all acked", consumer.Acked(4, no), false, "0 1 2 3|4 5"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fake) {
				b.topic("T", 1)
				putMany(b, 0, 0, 6)
				var mu sync.Mutex
				var calls []string
				c := start(t, newOrdered(t, b.client(), consumer.Subscribe("T", selector.All(),
					consumer.HandlerFunc(func(_ context.Context, msgs []*rocketmq.MessageView) error {
						var o sequence
						for _, m := range msgs {
							o.add(m)
						}
						mu.Lock()
						defer mu.Unlock()
						if calls = append(calls, o.String()); len(calls) == 1 {
							return tc.outcome
						}
						return nil
					}), consumer.Batch(4))))
				handled := func() string {
					synctest.Wait()
					mu.Lock()
					defer mu.Unlock()
					return strings.Join(calls, "|")
				}
				if tc.rests {
					require.Equal(t, "0 1 2 3", handled())
				}
				time.Sleep(3 * time.Second)
				require.Equal(t, tc.want, handled())
				require.NoError(t, c.stop())
				require.EqualValues(t, 6, b.stored("T", 0))
			})
		})
	}
}

// A retry does not change messages that a handler has kept.
func TestOrderedRetryKeepsMessages(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		putMany(b, 0, 0, 2)
		var kept [][]*rocketmq.MessageView
		c := start(t, newOrdered(t, b.client(), consumer.Subscribe("T", selector.All(),
			consumer.HandlerFunc(func(_ context.Context, msgs []*rocketmq.MessageView) error {
				if kept = append(kept, msgs); len(kept) < 3 {
					return errors.New("no")
				}
				return nil
			}), consumer.Batch(2))))
		synctest.Sleep(3 * time.Second)
		require.Len(t, kept, 3)
		for i, msgs := range kept {
			for k, m := range msgs {
				require.Equal(t, i+1, m.Attempt)
				require.EqualValues(t, k, m.Offset)
			}
		}
		require.NoError(t, c.stop())
	})
}

// After the last attempt a message becomes a dead letter. The queue continues once the
// dead letter is stored.
func TestOrderedDeadLetter(t *testing.T) {
	for name, tc := range map[string]struct {
		attempts int
		err      error
		seen     string
		count    int32
		limit    int32
	}{
		"after three attempts": {3, errors.New("no"), "0 1 1#2 1#3 2 3", 3, 2},
		"after one":            {1, errors.New("no"), "0 1 2 3", 2, 1},
		"at once":              {3, consumer.DeadLetter(errors.New("no")), "0 1 2 3", 2, 1},
		"without a maximum":    {0, consumer.DeadLetter(nil), "0 1 2 3", 2, 1},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fake) {
				b.topic("T", 1)
				b.topic("%RETRY%G", 1)
				for i := range 4 {
					b.put("T", 0, fmt.Sprint(i), withProps("UNIQ_KEY", fmt.Sprint("id", i), "KEYS", "k", "DELAY", "3", "WAIT", "true"))
				}
				var o sequence
				opts := []consumer.OrderedOption{subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
					if o.add(m); string(m.Body) == "1" {
						return tc.err
					}
					return nil
				})}
				if tc.attempts > 0 {
					opts = append(opts, consumer.WithMaxAttempts(tc.attempts))
				}
				c := start(t, newOrdered(t, b.client(), opts...))
				synctest.Sleep(5 * time.Second)
				require.Equal(t, tc.seen, o.String())
				require.Len(t, b.sends, 1)
				s := b.sends[0]
				require.Equal(t, "%RETRY%G", s.topic)
				require.Equal(t, "1", s.body)
				require.Equal(t, tc.count, s.h.ReconsumeTimes)
				require.Equal(t, tc.limit, s.h.MaxReconsumeTimes, "the count exceeds the limit by any rule that brokers use")
				require.EqualValues(t, int64(1700000000000), s.h.BornTime)
				want := map[string]string{
					"UNIQ_KEY": "id1", "KEYS": "k", "RETRY_TOPIC": "T", "ORIGIN_MESSAGE_ID": "0A00000200002A9F0000000000000001", "WAIT": "false",
					"DEAD_LETTER_REASON": tc.err.Error(),
				}
				if tc.count == 2 { // the least that makes a dead letter
					want["RECONSUME_TIME"] = "1"
				}
				require.Equal(t, want, s.props.Map())
				require.NoError(t, c.stop())
				require.EqualValues(t, 4, b.stored("T", 0))
			})
		})
	}
}

// If a dead letter cannot be stored, the queue waits. The message is neither lost nor
// skipped, and the handler is not called again.
func TestOrderedDeadLetterCannotBeStored(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		putMany(b, 0, 0, 3)
		var refusing atomic.Bool
		refusing.Store(true)
		for _, code := range []int32{wire.ReqSendMessageV2, wire.ReqConsumerSendMsgBack} {
			b.on(code, func(r *remoting.Request) bool {
				if refusing.Load() {
					r.Reply(wire.RespSystemError, "disk full", nil, nil)
				}
				return refusing.Load()
			})
		}
		var o sequence
		c := start(t, newOrdered(t, b.client(), consumer.WithMaxAttempts(2), subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
			if o.add(m); string(m.Body) == "1" {
				return errors.New("no")
			}
			return nil
		})))
		synctest.Sleep(3500 * time.Millisecond)
		require.Equal(t, "0 1 1#2", o.String())
		require.Equal(t, consumer.StateSuspended, health(t, c, 0).State)
		require.EqualValues(t, 1, health(t, c, 0).Committed)
		time.Sleep(time.Minute)
		refusing.Store(false)
		synctest.Sleep(5 * time.Second)
		require.Equal(t, "0 1 1#2 2", o.String())
		require.Len(t, b.sends, 1)
		require.NoError(t, c.stop())
		require.EqualValues(t, 3, b.stored("T", 0))
	})
}

// Messages of a batch may have different numbers of attempts. None is handled more
// often than allowed, even if an earlier one is retried.
func TestOrderedMaxAttemptsInBatches(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		putMany(b, 0, 0, 4)
		var calls []string
		outcomes := []error{consumer.BatchError{nil, errNo, nil, errNo}, consumer.BatchError{errNo, nil, errNo}}
		c := start(t, newOrdered(t, b.client(), consumer.WithMaxAttempts(2), consumer.Subscribe("T", selector.All(),
			consumer.HandlerFunc(func(_ context.Context, msgs []*rocketmq.MessageView) error {
				var o sequence
				for _, m := range msgs {
					o.add(m)
				}
				calls = append(calls, o.String())
				if len(calls) <= len(outcomes) {
					return outcomes[len(calls)-1]
				}
				return nil
			}), consumer.Batch(4))))
		synctest.Sleep(10 * time.Second)
		require.Equal(t, []string{"0 1 2 3", "1#2 2 3#2", "2"}, calls)
		require.Equal(t, []int{1, 3}, b.deadLetters())
		require.NoError(t, c.stop())
		require.EqualValues(t, 4, b.stored("T", 0))
	})
}

// If the last attempt of a whole batch fails, its messages become dead letters in
// order.
func TestOrderedDeadLettersOfBatch(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		putMany(b, 0, 0, 5)
		var calls []string
		c := start(t, newOrdered(t, b.client(), consumer.WithMaxAttempts(2), consumer.Subscribe("T", selector.All(),
			consumer.HandlerFunc(func(_ context.Context, msgs []*rocketmq.MessageView) error {
				var o sequence
				for _, m := range msgs {
					o.add(m)
				}
				calls = append(calls, o.String())
				if string(msgs[0].Body) == "0" {
					return errors.New("no")
				}
				return nil
			}), consumer.Batch(3))))
		synctest.Sleep(3 * time.Second)
		require.Equal(t, []string{"0 1 2", "0#2 1#2 2#2", "3 4"}, calls)
		require.Len(t, b.sends, 3)
		for i, s := range b.sends {
			require.Equal(t, fmt.Sprint(i), s.body)
		}
		require.NoError(t, c.stop())
		require.EqualValues(t, 5, b.stored("T", 0))
	})
}

// Messages of the retry topic are handled one at a time by the subscription of their
// original topic.
func TestOrderedRetryTopic(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		b.topic("U", 1)
		b.topic("%RETRY%G", 1)
		for i := range 40 {
			b.put("%RETRY%G", 0, fmt.Sprint(i), withProps("RETRY_TOPIC", []string{"T", "U"}[i%2]))
		}
		var o sequence
		var busy atomic.Int32
		h := func(topic string) consumer.Handler {
			return consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
				if busy.Add(1) != 1 {
					t.Error("two calls at a time")
				}
				defer busy.Add(-1)
				time.Sleep(time.Millisecond)
				if o.add(m); m.Topic != topic {
					t.Errorf("%s in the handler of %s", m.Topic, topic)
				}
				return nil
			})
		}
		c := start(t, newOrdered(t, b.client(), consumer.Subscribe("T", selector.All(), h("T")), consumer.Subscribe("U", selector.All(), h("U"))))
		synctest.Sleep(time.Second)
		want := make([]string, 40)
		for i := range want {
			want[i] = fmt.Sprint(i)
		}
		require.Equal(t, strings.Join(want, " "), o.String())
		require.NoError(t, c.stop())
	})
}

func TestOrderedOptions(t *testing.T) {
	_, err := consumer.NewOrdered(nil, "G")
	require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
	bubble(t, func(t *testing.T, b *fake) {
		_, err := consumer.NewOrdered(b.client(), "G", consumer.WithMaxAttempts(0))
		require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
		require.ErrorContains(t, err, "WithMaxAttempts: 0")
	})
}

// An operator resets the offset while a handler is running. The queue continues at the
// new offset when the handler has returned.
func TestOrderedOffsetReset(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		putMany(b, 0, 0, 6)
		var o sequence
		gate := make(chan struct{})
		causes := make(chan error, 1)
		c := start(t, newOrdered(t, b.client(), subscribeT(func(ctx context.Context, m *rocketmq.MessageView) error {
			if o.add(m); string(m.Body) == "4" {
				select {
				case <-ctx.Done():
					causes <- context.Cause(ctx)
					<-gate
				case <-gate:
				}
			}
			return nil
		})))
		synctest.Wait()
		require.Equal(t, "0 1 2 3 4", o.String())
		b.resetOffset("T", 0, 1)
		require.ErrorIs(t, <-causes, rocketmq.ErrRevoked)
		time.Sleep(5 * time.Second)
		require.Equal(t, "0 1 2 3 4", o.String(), "the handler still runs")
		require.Equal(t, consumer.StateWaitingForHandler, health(t, c, 0).State)
		require.EqualValues(t, 1, b.stored("T", 0))
		close(gate)
		synctest.Sleep(2 * time.Second)
		require.Equal(t, "0 1 2 3 4 1 2 3 4 5", o.String())
		require.NoError(t, c.stop())
		require.EqualValues(t, 6, b.stored("T", 0))
	})
}

// Health reports a handler that has been running for long.
func TestOrderedBusyHandler(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		b.put("T", 0, "m")
		gate := make(chan struct{})
		logs := &logRecords{}
		c := start(t, newOrdered(t, b.client(logs.option()), subscribeT(func(context.Context, *rocketmq.MessageView) error {
			<-gate
			return nil
		})))
		synctest.Wait()
		began := time.Now()
		time.Sleep(90 * time.Second)
		h := health(t, c, 0)
		require.Equal(t, 90*time.Second, time.Since(h.BusySince).Round(time.Millisecond))
		require.Contains(t, h.String(), "handler busy since "+began.Format("2006-01-02T15:04"))
		require.Equal(t, 1, h.InFlight)
		close(gate)
		synctest.Wait()
		require.True(t, health(t, c, 0).BusySince.IsZero())
		require.NoError(t, c.stop())
		require.Zero(t, logs.with("reason"))
	})
}

// While another member has the lock, that member moves the offset. When the lock comes
// back, the queue continues there, even if that repeats messages.
func TestOrderedOffsetResetWithoutLock(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		putMany(b, 0, 0, 4)
		var o sequence
		c := start(t, newOrdered(t, b.client(), subscribeT(o.handle)))
		synctest.Wait()
		require.Equal(t, "0 1 2 3", o.String())
		b.setLockOwner("T", 0, "other")
		time.Sleep(21 * time.Second)
		require.Equal(t, consumer.StateLockLost, health(t, c, 0).State)
		b.resetOffset("T", 0, 1)
		synctest.Wait()
		require.Equal(t, consumer.StateLockLost, health(t, c, 0).State)
		b.setOffset(0, 2)
		b.setLockOwner("T", 0, "")
		synctest.Sleep(2 * time.Second)
		require.Equal(t, "0 1 2 3 2 3", o.String())
		require.NoError(t, c.stop())
	})
}
