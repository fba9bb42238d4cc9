package consumer_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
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

// The lock of an idle queue is renewed, so the first message is handled at once.
func TestIdleLock(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 2)
		b.put("T", 0, "first")
		logs := &logRecords{}
		handled := make(chan time.Time, 2)
		began := time.Now()
		c := start(t, newOrdered(t, b.client(logs.option()), subscribeT(func(context.Context, *rocketmq.MessageView) error {
			handled <- time.Now()
			return nil
		})))
		require.Less(t, (<-handled).Sub(began), 100*time.Millisecond)
		time.Sleep(3*fakeLockLifetime + time.Second)
		sent := time.Now()
		b.put("T", 1, "second")
		require.Less(t, (<-handled).Sub(sent), 100*time.Millisecond)
		locks := b.lockCalls(wire.ReqLockBatchMQ, "T", 1)
		require.Len(t, locks, 10, "the queue is locked, and the lock renewed every 20 s")
		for i, l := range locks[1:] {
			require.InDelta(t, 20, l.at.Sub(locks[i].at).Seconds(), 0.1)
		}
		require.NoError(t, c.stop())
		require.Zero(t, logs.count(slog.LevelWarn)+logs.count(slog.LevelError))
	})
}

// blockingHandler handles messages of one queue. It blocks at the message with body at
// until gate is closed or its context ends.
type blockingHandler struct {
	sequence
	at     string
	gate   chan struct{}
	causes chan error
}

func newBlockingHandler(at string) *blockingHandler {
	return &blockingHandler{at: at, gate: make(chan struct{}), causes: make(chan error, 8)}
}

func (h *blockingHandler) handle(ctx context.Context, m *rocketmq.MessageView) error {
	h.add(m)
	if string(m.Body) != h.at {
		return nil
	}
	select {
	case <-h.gate:
		return nil
	case <-ctx.Done():
		h.causes <- context.Cause(ctx)
		return context.Cause(ctx)
	}
}

// If the broker refuses to renew a lock because another member has it, the queue is
// given up at once. Nothing more is committed. The queue continues when the lock is
// free.
func TestOrderedLockTaken(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		putMany(b, 0, 0, 5)
		h := newBlockingHandler("2")
		c := start(t, newOrdered(t, b.client(), subscribeT(h.handle)))
		time.Sleep(15 * time.Second)
		require.EqualValues(t, 2, b.stored("T", 0))
		b.setLockOwner("T", 0, "other")
		b.mu.Lock()
		commits := len(b.commits)
		b.mu.Unlock()
		require.ErrorIs(t, <-h.causes, rocketmq.ErrRevoked)
		synctest.Wait()
		require.Equal(t, consumer.StateLockLost, health(t, c, 0).State)
		require.Contains(t, health(t, c, 0).String(), "lock lost")
		time.Sleep(30 * time.Second)
		require.Equal(t, "0 1 2", h.String())
		require.Equal(t, consumer.StateLockLost, health(t, c, 0).State)
		b.mu.Lock()
		require.Len(t, b.commits, commits, "the other member has moved the offset")
		b.offsets[wire.MessageQueue{Topic: "T", Broker: "b"}] = 3 // the other member has handled one message
		b.mu.Unlock()
		b.setLockOwner("T", 0, "")
		synctest.Sleep(1100 * time.Millisecond)
		require.Equal(t, "0 1 2 3 4", h.String())
		require.Equal(t, consumer.StatePulling, health(t, c, 0).State)
		require.NoError(t, c.stop())
		require.EqualValues(t, 5, b.stored("T", 0))
		require.Empty(t, b.lockOwner("T", 0))
	})
}

// The consumer gets a lost lock back. It does not repeat messages that it has handled
// but could not commit, and waits for a handler that ignores its context.
func TestOrderedLockRegained(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		putMany(b, 0, 0, 5)
		var o sequence
		gate := make(chan struct{})
		c := start(t, newOrdered(t, b.client(), subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
			if o.add(m); string(m.Body) == "2" {
				<-gate
			}
			return nil
		})))
		synctest.Wait()
		b.setLockOwner("T", 0, "other")
		b.setOffset(0, 0)
		b.on(wire.ReqUpdateConsumerOffset, func(*remoting.Request) bool { return true })
		time.Sleep(21 * time.Second)
		require.Equal(t, consumer.StateLockLost, health(t, c, 0).State)
		b.on(wire.ReqUpdateConsumerOffset, nil)
		b.setLockOwner("T", 0, "")
		time.Sleep(5 * time.Second)
		require.Equal(t, "0 1 2", o.String())
		require.Equal(t, consumer.StateWaitingForHandler, health(t, c, 0).State)
		close(gate)
		synctest.Sleep(2 * time.Second)
		require.Equal(t, "0 1 2 3 4", o.String())
		require.NoError(t, c.stop())
		require.EqualValues(t, 5, b.stored("T", 0))
	})
}

// A lock that cannot be renewed counts as lost after 40 s, before the broker frees it.
func TestOrderedLockExpires(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 2)
		b.put("T", 0, "0")
		b.put("T", 1, "stay")
		b.put("T", 1, "next")
		h := newBlockingHandler("stay")
		began := time.Now()
		c := start(t, newOrdered(t, b.client(), subscribeT(h.handle)))
		synctest.Wait()
		var deaf atomic.Bool
		deaf.Store(true)
		b.on(wire.ReqLockBatchMQ, func(r *remoting.Request) bool {
			if deaf.Load() {
				r.Reply(wire.RespSystemError, "no", nil, nil)
			}
			return deaf.Load()
		})
		time.Sleep(35 * time.Second)
		b.put("T", 0, "1")
		synctest.Wait()
		require.Contains(t, h.String(), "1", "messages are handled until the lock expires")
		require.ErrorIs(t, <-h.causes, rocketmq.ErrRevoked)
		require.InDelta(t, 40, time.Since(began).Seconds(), 0.1)
		b.put("T", 0, "2")
		time.Sleep(20 * time.Second)
		require.NotContains(t, h.String(), "2")
		require.Equal(t, consumer.StateLockLost, health(t, c, 0).State)
		deaf.Store(false)
		close(h.gate)
		synctest.Sleep(5 * time.Second)
		require.Contains(t, h.String(), "2")
		require.Contains(t, h.String(), "next")
		require.NoError(t, c.stop())
		require.EqualValues(t, 3, b.stored("T", 0))
		require.EqualValues(t, 2, b.stored("T", 1))
	})
}

// No handler call starts after the lock has expired, even if the renewal has not
// noticed it yet.
func TestOrderedSuspendedProcess(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		b.topic("earlier", 1)
		putMany(b, 0, 0, 3)
		// The goroutine that gives up expired locks hangs in the warning about the lock that expires first.
		resume, began := make(chan struct{}), time.Now()
		hang := func(_ []string, a slog.Attr) slog.Attr {
			isWarning := a.Key == slog.MessageKey && strings.HasPrefix(a.Value.String(), "lock of a queue lost")
			if isWarning && time.Since(began) < 45*time.Second {
				<-resume
			}
			return a
		}
		// The handler holds no lock during ReplaceAttr, so other goroutines can still log.
		logger := slog.New(slog.NewTextHandler(io.Discard, &slog.HandlerOptions{ReplaceAttr: hang}))
		ordered := newOrdered(t, b.client(rocketmq.WithLogger(logger)), consumer.Subscribe("earlier", selector.All(), consumer.Each(ignore)))
		c := start(t, ordered)
		time.Sleep(5 * time.Second)
		var o sequence
		require.NoError(t, ordered.Subscribe("T", selector.All(), consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
			if o.add(m); m.Offset == 0 {
				time.Sleep(45 * time.Second) // beyond the end of its lock
			}
			return nil
		})))
		time.Sleep(time.Second)
		b.on(wire.ReqLockBatchMQ, func(r *remoting.Request) bool {
			r.Reply(wire.RespSystemError, "no", nil, nil)
			return true
		})
		time.Sleep(50 * time.Second)
		close(resume)
		require.Equal(t, "0", o.String())
		require.NoError(t, c.stop())
	})
}

// A restarted broker has forgotten its locks. The consumer locks its queues again as
// soon as the connection breaks.
func TestOrderedBrokerRestart(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		b.put("T", 0, "stay")
		h := newBlockingHandler("stay")
		c := start(t, newOrdered(t, b.client(), subscribeT(h.handle)))
		time.Sleep(5 * time.Second)
		b.setLockOwner("T", 0, "")
		b.member().Close(errors.New("restart"))
		time.Sleep(2 * time.Second)
		require.NotEmpty(t, b.lockOwner("T", 0), "the consumer has locked the queue again")
		require.Empty(t, h.causes)
		b.setLockOwner("T", 0, "other") // another member was faster
		b.member().Close(errors.New("restart"))
		cut := time.Now()
		require.ErrorIs(t, <-h.causes, rocketmq.ErrRevoked)
		require.Less(t, time.Since(cut), 2*time.Second)
		require.NoError(t, c.stop())
		require.Equal(t, "other", b.lockOwner("T", 0))
	})
}

// The next owner of a queue waits until the running handler has returned and its offset
// is committed.
func TestOrderedHandover(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		takes   time.Duration // how long the handler runs after the change
		obeys   bool          // whether the handler returns when its context ends
		waits   time.Duration // how long the next owner waits, about
		handled string
	}{
		"a quick handler":       {300 * time.Millisecond, true, 300 * time.Millisecond, "0 1 2 3 4"},
		"one that is cut short": {time.Hour, true, 30 * time.Second, "0 1 2 2 3 4"},
		"one that is not":       {200 * time.Second, false, 200 * time.Second, "0 1 2 3 4"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fake) {
				b.topic("T", 1)
				putMany(b, 0, 0, 5)
				var o sequence
				var busy atomic.Int32
				var change time.Time
				handler := func(hold bool) consumer.HandlerOption {
					return subscribeT(func(ctx context.Context, m *rocketmq.MessageView) error {
						if busy.Add(1) != 1 {
							t.Error("two members at one queue")
						}
						defer busy.Add(-1)
						if o.add(m); !hold || string(m.Body) != "2" {
							return nil
						}
						if !tc.obeys {
							ctx = context.Background()
						}
						select {
						case <-time.After(time.Until(change.Add(tc.takes))):
							return nil
						case <-ctx.Done():
							return context.Cause(ctx)
						}
					})
				}
				change = time.Now().Add(time.Second)
				first := start(t, newOrdered(t, b.client(rocketmq.WithInstanceName("zzz")), handler(true)))
				time.Sleep(time.Second)
				// This member sorts first, so it gets the only queue.
				second := start(t, newOrdered(t, b.client(rocketmq.WithInstanceName("aaa")), handler(false)))
				synctest.Wait()
				require.Zero(t, assigned(first))
				require.Equal(t, consumer.StateWaitingForLock, health(t, second, 0).State)
				for o.String() != tc.handled {
					time.Sleep(10 * time.Millisecond)
					require.Less(t, time.Since(change), tc.waits+2*time.Second, o.String())
				}
				require.GreaterOrEqual(t, time.Since(change), tc.waits)
				require.NoError(t, second.stop())
				require.NoError(t, first.stop())
				require.EqualValues(t, 5, b.stored("T", 0))
			})
		})
	}
}

// Close commits, then unlocks the queues, then leaves the group.
func TestOrderedCloseUnlocksLast(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		putMany(b, 0, 0, 2)
		var busy atomic.Bool
		b.on(wire.ReqUnlockBatchMQ, func(*remoting.Request) bool {
			if busy.Load() {
				t.Error("unlocked under its handler")
			}
			if off := b.stored("T", 0); off != 1 {
				t.Errorf("unlocked at offset %d", off)
			}
			b.mu.Lock()
			defer b.mu.Unlock()
			if len(b.left) != 0 {
				t.Error("the member left the group before")
			}
			return false
		})
		c := start(t, newOrdered(t, b.client(), subscribeT(func(context.Context, *rocketmq.MessageView) error {
			busy.Store(true)
			time.Sleep(3 * time.Second)
			busy.Store(false)
			return nil
		})))
		time.Sleep(time.Second)
		require.NoError(t, c.stop())
		require.Empty(t, b.lockOwner("T", 0))
		require.Equal(t, []string{"G"}, b.left)
	})
}

// If a handler does not return, Close keeps the lock. Another member gets the queue
// when the lock expires.
func TestOrderedDrainTimeoutKeepsLock(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 2)
		b.put("T", 0, "stuck")
		b.put("T", 1, "quick")
		release := make(chan struct{})
		c := start(t, newOrdered(t, b.client(), consumer.WithDrainTimeout(3*time.Second), subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
			if string(m.Body) == "stuck" {
				<-release
			}
			return nil
		})))
		synctest.Wait()
		var de *consumer.DrainError
		require.ErrorAs(t, c.stop(), &de)
		require.Equal(t, []int64{0}, de.Queues[0].Offsets)
		require.NotEmpty(t, b.lockOwner("T", 0))
		require.Empty(t, b.lockOwner("T", 1))
		require.EqualValues(t, 1, b.stored("T", 1))
		close(release)
	})
}

// A member is ready even if a dead member still has a lock. It begins with the queue
// when the lock expires.
func TestOrderedLockOfDeadMember(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 2)
		putMany(b, 0, 0, 2)
		putMany(b, 1, 0, 2)
		b.setLockOwner("T", 1, "dead")
		var o sequence
		logs := &logRecords{}
		c := start(t, newOrdered(t, b.client(logs.option()), subscribeT(o.handle)))
		synctest.Wait()
		require.Equal(t, "0 1", o.String())
		require.Equal(t, consumer.StateWaitingForLock, health(t, c, 1).State)
		const notice = "waiting for the locks of queues that another member has; if that member has died, the broker frees them soon"
		time.Sleep(29 * time.Second)
		require.Empty(t, logs.attrs(notice), "within the drain timeout")
		time.Sleep(3 * time.Second)
		require.Equal(t, []map[string]any{{"broker": "b", "queues": int64(1), "at_most": "30s"}}, logs.attrs(notice))
		time.Sleep(27 * time.Second)
		require.Equal(t, 1, logs.times(notice), "once")
		require.Equal(t, "0 1", o.String())
		synctest.Sleep(2100 * time.Millisecond)
		require.Equal(t, "0 1 0 1", o.String())
		require.NoError(t, c.stop())
	})
}

// If a queue is locked but its offset is unknown, the queue is unlocked again, and the
// consumer is not ready.
func TestOrderedOffsetUnknown(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		putMany(b, 0, 0, 2)
		began := time.Now()
		b.on(wire.ReqQueryConsumerOffset, func(r *remoting.Request) bool {
			bad := time.Since(began) < 4500*time.Millisecond
			if bad {
				r.Reply(wire.RespSystemError, "starting", nil, nil)
			}
			return bad
		})
		var o sequence
		c := start(t, newOrdered(t, b.client(), subscribeT(o.handle)))
		require.InDelta(t, 5, time.Since(began).Seconds(), 0.5)
		synctest.Wait()
		require.Equal(t, "0 1", o.String())
		require.NoError(t, c.stop())
	})
}

// Locks are requested from the master only. Without a master the queue is not read,
// although a replica has its messages.
func TestOrderedNeedsMaster(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		putMany(b, 0, 0, 2)
		b.setRoute("T", routeTo(1, "b=,"+fakeBroker))
		var o sequence
		c := launch(t, newOrdered(t, b.client(), subscribeT(o.handle)))
		time.Sleep(10 * time.Second)
		require.Empty(t, o.String())
		b.setRoute("T", routeTo(1, "b="+fakeBroker))
		require.NoError(t, c.Ready(context.Background()))
		synctest.Wait()
		require.Equal(t, "0 1", o.String())
		require.NoError(t, c.stop())
	})
}

// The broker's tools see which queues an ordered consumer has locked.
func TestOrderedRunningInfo(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 2)
		b.setLockOwner("T", 1, "other")
		c := start(t, newOrdered(t, b.client(), subscribeT(ignore)))
		f, err := b.member().Call(context.Background(), &wire.Command{Code: wire.ReqGetConsumerRunningInfo, Ext: &wire.RunningInfoRequest{Group: "G"}})
		require.NoError(t, err)
		info, err := wire.DecodeRunningInfo(f.Body)
		require.NoError(t, err)
		require.Equal(t, "true", info.Properties[wire.InfoOrderly])
		mine, other := info.Queues[wire.MessageQueue{Topic: "T", Broker: "b"}], info.Queues[wire.MessageQueue{Topic: "T", Broker: "b", QueueID: 1}]
		require.True(t, mine.Locked)
		require.Equal(t, time.Now().UnixMilli(), mine.LastLockTime)
		require.False(t, other.Locked)
		require.NoError(t, c.stop())
		require.Equal(t, "other", b.lockOwner("T", 1))
	})
}
