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
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// These tests repeat problems that users of other clients have reported about handlers,
// retries, dead letters and ordered consumption. They use our broker in virtual time.

func virtualBroker(t *testing.T, queues int, f func(t *testing.T, b *testbroker.Cluster)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f(t, testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", queues)))
	})
}

// Reported: With 16 retries allowed and a delay of 5 s, a failing message was retried
// twice and then counted as consumed. The dead letter came two hours late.
func TestReportedRetriesEndEarly(t *testing.T) {
	virtualBroker(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		var calls []time.Time
		c := start(t, newPush(t, b.Client(t), consumer.WithMaxAttempts(17), subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
			calls = append(calls, time.Now())
			if m.Attempt != len(calls) {
				t.Errorf("attempt %d is call %d", m.Attempt, len(calls))
			}
			return consumer.RetryAfter(5*time.Second, errNo)
		})))
		sendMany(t, b.Client(t), "T", 0, 1)
		synctest.Sleep(5 * time.Minute)
		require.Len(t, calls, 17)
		for i := 1; i < len(calls); i++ {
			require.InDelta(t, 5, calls[i].Sub(calls[i-1]).Seconds(), 0.5)
		}
		require.NoError(t, c.stop())
		dead := b.DeadLetters("G")
		require.Len(t, dead, 1)
		require.InDelta(t, 0, dead[0].StoredAt.Sub(calls[16]).Seconds(), 0.5, "the dead letter is stored right after the last attempt")
	})
}

// Reported: With five messages and three consumers that always fail, the retry queue
// fills with copies.
func TestReportedRetriesMultiply(t *testing.T) {
	virtualBroker(t, 4, func(t *testing.T, b *testbroker.Cluster) {
		var mu sync.Mutex
		calls := map[string]int{}
		var members []*running
		for range 3 {
			members = append(members, start(t, newPush(t, b.Client(t), subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
				mu.Lock()
				defer mu.Unlock()
				calls[fmt.Sprintf("%s#%d", m.Body, m.Attempt)]++
				return errNo
			}))))
		}
		time.Sleep(time.Minute) // until each member has its queues
		sendMany(t, b.Client(t), "T", 0, 5)
		synctest.Sleep(3 * time.Minute) // retries after 10 s, 30 s and 1 min
		for _, c := range members {
			require.NoError(t, c.stop())
		}
		require.Len(t, calls, 5*4)
		for call, n := range calls {
			require.Equal(t, 1, n, call)
		}
		require.Len(t, b.Messages("%RETRY%G"), 5*3)
	})
}

// Reported: A failed message could not be sent back, but the offset had advanced. It
// was lost after a restart.
func TestReportedLossWhenRetryIsNotStored(t *testing.T) {
	virtualBroker(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		sendMany(t, b.Client(t), "T", 0, 10)
		b.FillDisk("broker-a", 0.95)
		handled := func(fail bool) map[string]int {
			var got received
			c := start(t, newPush(t, b.Client(t), earliest, subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
				if fail && string(m.Body) == "3" {
					return errNo
				}
				got.add(m)
				return nil
			})))
			time.Sleep(time.Minute)
			require.NoError(t, c.stop())
			return got.bodies()
		}
		require.Len(t, handled(true), 9)
		b.FillDisk("broker-a", 0)
		require.Equal(t, 1, handled(false)["3"])
		require.Zero(t, b.Lag("G", "T"))
	})
}

// Reported: Messages that were waiting for a free handler timed out and were sent to
// the retry topic. A handler that exceeded the timeout left two copies there.
func TestReportedTimeoutsMakeCopies(t *testing.T) {
	slow.Test(t)
	virtualBroker(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		sendMany(t, b.Client(t), "T", 0, 20)
		var mu sync.Mutex
		var calls []string
		c := start(t, newPush(t, b.Client(t), earliest, consumer.WithHandlerTimeout(time.Minute),
			subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
				mu.Lock()
				calls = append(calls, fmt.Sprintf("%s#%d", m.Body, m.Attempt))
				mu.Unlock()
				if m.Attempt == 1 && string(m.Body) == "0" {
					time.Sleep(10 * time.Minute) // ignores its context
					return errNo                 // the result is ignored
				}
				return nil
			}, consumer.Concurrency(1))))
		synctest.Sleep(15 * time.Minute)
		require.NoError(t, c.stop())
		require.Len(t, calls, 21)
		require.Contains(t, calls, "0#2")
		require.Len(t, b.Messages("%RETRY%G"), 1)
		require.Zero(t, b.Lag("G", "T"))
	})
}

// Reported: An ordered consumer did not retry a failed message, and the next message
// committed both.
func TestReportedOrderedMessageIsSkipped(t *testing.T) {
	virtualBroker(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		var o sequence
		var healthy atomic.Bool
		join := func() *running {
			return start(t, newOrdered(t, b.Client(t), subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
				if !healthy.Load() && string(m.Body) == "1" {
					return errNo
				}
				o.add(m)
				return nil
			})))
		}
		c := join()
		sendMany(t, b.Client(t), "T", 0, 2)
		time.Sleep(10 * time.Second)
		sendMany(t, b.Client(t), "T", 2, 4)
		synctest.Sleep(10 * time.Second)
		require.Equal(t, "0", o.String())
		require.NoError(t, c.stop())
		require.EqualValues(t, 3, b.Lag("G", "T"))
		healthy.Store(true)
		c = join()
		synctest.Sleep(10 * time.Second)
		require.NoError(t, c.stop())
		require.Equal(t, "0 1 2 3", o.String())
	})
}

// Reported: With a maximum of 1 attempt, an ordered consumer retries forever through
// the retry topic, and no message becomes a dead letter.
func TestReportedOrderedRetriesNeverEnd(t *testing.T) {
	slow.Test(t)
	for _, most := range []int{1, 2, 5} {
		t.Run(fmt.Sprint(most), func(t *testing.T) {
			virtualBroker(t, 1, func(t *testing.T, b *testbroker.Cluster) {
				sendMany(t, b.Client(t), "T", 0, 3)
				var calls atomic.Int32
				c := start(t, newOrdered(t, b.Client(t), consumer.WithMaxAttempts(most), subscribeT(func(context.Context, *rocketmq.MessageView) error {
					calls.Add(1)
					return errNo
				})))
				synctest.Sleep(10 * time.Minute)
				require.NoError(t, c.stop())
				require.EqualValues(t, 3*most, calls.Load())
				require.Len(t, b.DeadLetters("G"), 3)
				require.Empty(t, b.Messages("%RETRY%G"))
				require.Zero(t, b.Lag("G", "T"))
			})
		})
	}
}

// Reported: Each failure of an ordered consumer counted the message into the cache
// again. After 1024 failures the queue was full and stopped forever.
func TestReportedOrderedFailuresFillTheCache(t *testing.T) {
	virtualBroker(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		const failures = 3000
		sendMany(t, b.Client(t), "T", 0, 100)
		var done atomic.Int32
		c := start(t, newOrdered(t, b.Client(t), subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
			if string(m.Body) == "5" && m.Attempt <= failures {
				return consumer.RetryAfter(time.Millisecond, errNo)
			}
			done.Add(1)
			return nil
		}, consumer.CacheMessages(10), consumer.CacheBytes(1<<20))))
		synctest.Sleep(time.Minute)
		require.EqualValues(t, 100, done.Load())
		require.Zero(t, health(t, c, 0).Cached)
		require.NoError(t, c.stop())
	})
}

// Reported: The consumer was stopped while a handler was running, and the handler
// failed for that reason. That stored a retry, but the offset did not move, so each
// restart doubled the messages.
func TestReportedRestartsMultiplyMessages(t *testing.T) {
	virtualBroker(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		sendMany(t, b.Client(t), "T", 0, 1)
		for range 5 {
			c := start(t, newPush(t, b.Client(t), earliest, consumer.WithDrainTimeout(time.Second),
				subscribeT(func(ctx context.Context, _ *rocketmq.MessageView) error {
					<-ctx.Done()
					return errors.New("the database is closed")
				})))
			time.Sleep(20 * time.Second)
			require.Error(t, c.stop())
			synctest.Wait()
		}
		require.Empty(t, b.Messages("%RETRY%G"))
		var got received
		c := start(t, newPush(t, b.Client(t), subscribeT(got.handle)))
		synctest.Sleep(time.Minute)
		require.NoError(t, c.stop())
		require.Equal(t, map[string]int{"0": 1}, got.bodies())
		require.Equal(t, 1, got.msgs[0].Attempt, "a handler that was canceled by Close does not count as an attempt")
	})
}

// Reported: The consumer was stopped while all messages were to be retried. They
// counted as consumed.
func TestReportedStopMarksFailuresAsConsumed(t *testing.T) {
	virtualBroker(t, 4, func(t *testing.T, b *testbroker.Cluster) {
		sendMany(t, b.Client(t), "T", 0, 100)
		c := start(t, newPush(t, b.Client(t), earliest, subscribeT(func(context.Context, *rocketmq.MessageView) error {
			time.Sleep(100 * time.Millisecond)
			return errNo
		}, consumer.Concurrency(4))))
		time.Sleep(time.Second) // during the retries
		require.NoError(t, c.stop())
		var got received
		c = start(t, newPush(t, b.Client(t), subscribeT(got.handle)))
		synctest.Sleep(time.Minute)
		require.NoError(t, c.stop())
		require.Len(t, got.bodies(), 100)
	})
}

// Reported: If no retries are allowed, the dead letter lacks its original topic and
// cannot be sent again. It has also lost the properties of the application.
func TestReportedDeadLetterLacksProperties(t *testing.T) {
	eachKind(t, func(t *testing.T, newConsumer constructor) {
		virtualBroker(t, 1, func(t *testing.T, b *testbroker.Cluster) {
			p, err := producer.New(b.Client(t))
			require.NoError(t, err)
			_, err = p.Send(t.Context(), &rocketmq.Message{
				Topic: "T", Body: []byte(strings.Repeat("long ", 2000)), Tag: "a", Keys: []string{"k1", "k2"}, ShardingKey: "s",
				Properties: map[string]string{"trace": "42"},
			})
			require.NoError(t, err)
			require.NoError(t, p.Close(t.Context()))
			sent := b.Messages("T")[0]
			c := start(t, newConsumer(t, b.Client(t), consumer.WithMaxAttempts(1), subscribeT(func(context.Context, *rocketmq.MessageView) error { return errNo })))
			synctest.Sleep(10 * time.Second)
			require.NoError(t, c.stop())
			dead := b.DeadLetters("G")
			require.Len(t, dead, 1)
			require.Equal(t, sent.Message().Properties, dead[0].Message().Properties)
			require.Equal(t, []any{sent.ID, sent.Body, sent.Tag, sent.Keys, sent.ShardingKey}, []any{dead[0].ID, dead[0].Body, dead[0].Tag, dead[0].Keys, dead[0].ShardingKey})
			require.Equal(t, sent.OffsetID, dead[0].Properties.Get("ORIGIN_MESSAGE_ID"))
			require.Equal(t, "T", dead[0].Properties.Get("RETRY_TOPIC"))
		})
	})
}

// Reported: The consumer stopped when the handler panicked.
func TestReportedPanicStopsConsumer(t *testing.T) {
	var none *rocketmq.MessageView
	panics := []func(){
		func() { _ = none.Body }, func() { panic(fmt.Errorf("wrapped: %w", errNo)) }, exit,
	}
	virtualBroker(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		sendMany(t, b.Client(t), "T", 0, 40)
		var done atomic.Int32
		c := start(t, newPush(t, b.Client(t), earliest, subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
			if m.Attempt == 1 && m.Offset%2 == 0 {
				panics[m.Offset/2%4]()
			}
			done.Add(1)
			return nil
		}, consumer.Concurrency(1))))
		synctest.Sleep(time.Minute)
		require.NoError(t, c.stop())
		require.EqualValues(t, 40, done.Load())
	})
}

// Reported: After processing a polled message failed, the next poll did not return it
// again.
func TestReportedPolledMessagesAreNotRetried(t *testing.T) {
	virtualBroker(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		sendMany(t, b.Client(t), "T", 0, 10)
		l := newLite(t, b.Client(t), fromT, earliest, consumer.WithManualCommit(), consumer.WithPollSize(4))
		var seen []string
		failed := false
		for len(seen) < 10 {
			msgs, err := l.Poll(within(t, time.Minute))
			require.NoError(t, err)
			for _, m := range msgs {
				if string(m.Body) == "5" && !failed {
					failed = true
					require.NoError(t, l.Seek(t.Context(), m.Queue, rocketmq.AtOffset(m.Offset)))
					break
				}
				seen = append(seen, string(m.Body))
			}
		}
		require.Equal(t, "0 1 2 3 4 5 6 7 8 9", strings.Join(seen, " "))
	})
}
