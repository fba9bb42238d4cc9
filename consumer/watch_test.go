package consumer_test

import (
	"context"
	"errors"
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

// onStuck is a function as a rocketmq.HookStuck.
type onStuck func(rocketmq.StuckInfo)

func (f onStuck) OnStuck(s rocketmq.StuckInfo) { f(s) }

// stuckReports is a hook that collects reports of stuck queues.
type stuckReports struct {
	mu   sync.Mutex
	list []rocketmq.StuckInfo
	at   []time.Time
}

func (a *stuckReports) OnStuck(s rocketmq.StuckInfo) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.list, a.at = append(a.list, s), append(a.at, time.Now())
}

func (a *stuckReports) reports() []rocketmq.StuckInfo {
	a.mu.Lock()
	defer a.mu.Unlock()
	return append([]rocketmq.StuckInfo(nil), a.list...)
}

// first waits until a first report is due and returns it.
func (a *stuckReports) first(t *testing.T, d time.Duration) rocketmq.StuckInfo {
	t.Helper()
	synctest.Sleep(2 * d)
	require.Len(t, a.reports(), 1)
	return a.reports()[0]
}

func TestStuckHandler(t *testing.T) {
	t.Parallel()
	eachKindInBubble(t, func(t *testing.T, b *fake, newConsumer constructor) {
		b.topic("T", 2)
		putMany(b, 0, 0, 100)
		a := &stuckReports{}
		gate := make(chan struct{})
		c := start(t, newConsumer(t, b.client(rocketmq.WithHooks(a)), consumer.WithStuckAfter(10*time.Second), subscribeT(func(context.Context, *rocketmq.MessageView) error { <-gate; return nil })))
		began := time.Now()
		s := a.first(t, 10*time.Second)
		require.Equal(t, rocketmq.StuckHandler, s.Reason)
		require.Equal(t, rocketmq.Queue{Topic: "T", Broker: "b"}, s.Queue)
		require.Equal(t, "G", s.Group)
		require.EqualValues(t, 100, s.Lag)
		require.Equal(t, 100, s.Cached)
		require.InDelta(t, 0, s.BusySince.Sub(began).Seconds(), 0.1)
		require.InDelta(t, 11.2, a.at[0].Sub(began).Seconds(), 1.3)
		h := health(t, c, 0)
		require.Equal(t, rocketmq.StuckHandler, h.Stuck)
		require.Equal(t, s.Since, h.StuckSince)
		require.Contains(t, h.String(), "stuck since")
		require.Empty(t, health(t, c, 1).Stuck)
		time.Sleep(time.Minute)
		require.Len(t, a.reports(), 1, "each episode is reported once")
		close(gate)
		time.Sleep(5 * time.Second)
		require.Empty(t, health(t, c, 0).Stuck)
		gate = make(chan struct{})
		putMany(b, 0, 100, 150)
		time.Sleep(20 * time.Second)
		require.Len(t, a.reports(), 2, "the next episode is reported, too")
		close(gate)
		require.NoError(t, c.stop())
	})
}

// A slow handler is not reported if no message waits behind it. Neither is a queue
// without messages, nor one that is slow but progresses.
func TestNotStuck(t *testing.T) {
	eachKindInBubble(t, func(t *testing.T, b *fake, newConsumer constructor) {
		b.topic("T", 2)
		b.topic("U", 1)
		b.put("T", 0, "slow")
		for range 20 {
			b.put("U", 0, "one each 8 s")
		}
		a := &stuckReports{}
		c := start(t, newConsumer(t, b.client(rocketmq.WithHooks(a)), consumer.WithStuckAfter(10*time.Second), subscribeT(func(context.Context, *rocketmq.MessageView) error {
			time.Sleep(time.Minute)
			return nil
		}), consumer.Subscribe("U", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error {
			time.Sleep(8 * time.Second)
			return nil
		}), consumer.Concurrency(1))))
		synctest.Sleep(150 * time.Second)
		require.Empty(t, a.reports())
		require.NoError(t, c.stop())
	})
}

func TestPausedIsNotStuck(t *testing.T) {
	eachKindInBubble(t, func(t *testing.T, b *fake, newConsumer constructor) {
		b.topic("T", 1)
		putMany(b, 0, 0, 100)
		a := &stuckReports{}
		p := newConsumer(t, b.client(rocketmq.WithHooks(a)), consumer.WithStuckAfter(10*time.Second), subscribeT(func(context.Context, *rocketmq.MessageView) error { time.Sleep(time.Second); return nil }))
		c := start(t, p)
		synctest.Wait()
		require.NoError(t, p.Pause("T"))
		time.Sleep(5 * time.Minute)
		require.Empty(t, a.reports())
		require.NoError(t, p.Resume("T"))
		time.Sleep(5 * time.Second)
		require.Empty(t, a.reports())
		require.NoError(t, c.stop())
	})
}

func TestStuckByRate(t *testing.T) {
	eachKindInBubble(t, func(t *testing.T, b *fake, newConsumer constructor) {
		b.topic("T", 1)
		putMany(b, 0, 0, 10)
		a := &stuckReports{}
		c := start(t, newConsumer(t, b.client(rocketmq.WithHooks(a)), consumer.WithStuckAfter(10*time.Second), subscribeT(ignore, consumer.Rate(0.01))))
		require.Equal(t, rocketmq.StuckRate, a.first(t, 10*time.Second).Reason)
		require.NoError(t, c.stop())
	})
}

// The handlers of one queue use all workers, so the others wait.
func TestStuckWithoutWorkers(t *testing.T) {
	eachKindInBubble(t, func(t *testing.T, b *fake, newConsumer constructor) {
		b.topic("T", 2)
		a := &stuckReports{}
		gate := make(chan struct{})
		c := start(t, newConsumer(t, b.client(rocketmq.WithHooks(a)), consumer.WithStuckAfter(10*time.Second), subscribeT(func(context.Context, *rocketmq.MessageView) error { <-gate; return nil }, consumer.Concurrency(1))))
		putMany(b, 0, 0, 1)
		synctest.Wait()
		putMany(b, 1, 0, 1)
		s := a.first(t, 10*time.Second)
		require.Equal(t, rocketmq.StuckNoFreeHandler, s.Reason)
		require.Equal(t, 1, s.Queue.ID)
		close(gate)
		require.NoError(t, c.stop())
	})
}

func TestStuckWithFullCache(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		putMany(b, 0, 0, 100)
		a := &stuckReports{}
		gate := make(chan struct{})
		c := start(t, newPush(t, b.client(rocketmq.WithHooks(a)), earliest, consumer.WithStuckAfter(10*time.Second),
			subscribeT(func(context.Context, *rocketmq.MessageView) error { <-gate; return nil }, consumer.CacheMessages(20), consumer.CacheBytes(1<<20), consumer.Concurrency(40))))
		s := a.first(t, 10*time.Second)
		require.Equal(t, rocketmq.StuckHandler, s.Reason, "all cached messages are being handled, and the broker has more")
		require.True(t, s.CacheFull)
		require.Contains(t, s.String(), "cache full")
		close(gate)
		require.NoError(t, c.stop())
	})
}

// A failed message that no broker accepts holds the offset.
func TestStuckByRejectedRetry(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		b.put("T", 0, "m")
		for _, code := range []int32{wire.ReqConsumerSendMsgBack, wire.ReqSendMessageV2} {
			b.on(code, func(r *remoting.Request) bool {
				r.Reply(wire.RespRequestCodeNotSupported, "", nil, nil)
				return true
			})
		}
		a := &stuckReports{}
		c := start(t, newPush(t, b.client(rocketmq.WithHooks(a)), earliest, consumer.WithStuckAfter(10*time.Second),
			subscribeT(func(context.Context, *rocketmq.MessageView) error { return errNo })))
		require.Equal(t, rocketmq.StuckRetry, a.first(t, 10*time.Second).Reason)
		require.NoError(t, c.stop())
	})
}

func TestStuckInOrder(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 3)
		putMany(b, 0, 0, 10)
		a := &stuckReports{}
		gate := make(chan struct{})
		c := start(t, newOrdered(t, b.client(rocketmq.WithHooks(a)), consumer.WithStuckAfter(15*time.Second), subscribeT(func(ctx context.Context, m *rocketmq.MessageView) error {
			if m.Queue.ID == 0 {
				return errNo
			}
			<-gate
			return nil
		})))
		require.Equal(t, rocketmq.StuckSuspended, a.first(t, 15*time.Second).Reason, "the message keeps failing")
		b.setLockOwner("T", 1, "other")
		synctest.Sleep(50 * time.Second)
		require.Len(t, a.reports(), 2)
		require.Equal(t, rocketmq.StuckLock, a.reports()[1].Reason)
		require.Equal(t, 1, a.reports()[1].Queue.ID)
		require.Equal(t, consumer.StateLockLost, health(t, c, 1).State)
		require.Equal(t, rocketmq.StuckLock, health(t, c, 1).Stuck)

		// The offset is reset while a handler is running that does not return.
		putMany(b, 2, 0, 10)
		synctest.Wait()
		b.resetOffset("T", 2, 5)
		synctest.Sleep(30 * time.Second)
		require.Len(t, a.reports(), 3)
		require.Equal(t, rocketmq.StuckEarlierHandler, a.reports()[2].Reason)
		close(gate)
		require.NoError(t, c.stop())
	})
}

// The broker rejects pulls, or does not respond.
func TestStuckByBroker(t *testing.T) {
	for name, h := range map[string]func(r *remoting.Request) bool{
		"refuses": func(r *remoting.Request) bool { r.Reply(wire.RespSystemError, "busy", nil, nil); return true },
		"silent":  func(r *remoting.Request) bool { r.Drop(); return true },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b *fake) {
				b.topic("T", 1)
				a, s := &stuckReports{}, &hookRecorder{}
				c := start(t, newPush(t, b.client(rocketmq.WithHooks(a, s)), earliest, consumer.WithStuckAfter(20*time.Second),
					subscribeT(ignore)))
				b.on(wire.ReqPullMessage, h)
				synctest.Sleep(2 * time.Minute)
				require.Len(t, a.reports(), 1)
				require.Equal(t, rocketmq.StuckBroker, a.reports()[0].Reason)
				require.Equal(t, a.reports(), s.stuck, "each hook gets the same reports")
				if name == "refuses" {
					require.ErrorContains(t, a.reports()[0].Err, "busy")
				}
				require.Equal(t, rocketmq.StuckBroker, health(t, c, 0).Stuck)
				b.on(wire.ReqPullMessage, nil)
				time.Sleep(50 * time.Second)
				require.Empty(t, health(t, c, 0).Stuck)
				time.Sleep(time.Minute)
				require.Len(t, a.reports(), 1)
				require.NoError(t, c.stop())
			})
		})
	}
}

// The broker says that there are messages but does not return them.
func TestStuckPulling(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		b.on(wire.ReqPullMessage, func(r *remoting.Request) bool {
			r.Reply(wire.RespPullNotFound, "", &wire.PullResponse{MaxOffset: 7}, nil)
			return true
		})
		a := &stuckReports{}
		c := start(t, newPush(t, b.client(rocketmq.WithHooks(a)), consumer.WithStuckAfter(10*time.Second), subscribeT(ignore)))
		s := a.first(t, 10*time.Second)
		require.Equal(t, rocketmq.StuckPulling, s.Reason)
		require.EqualValues(t, 7, s.Lag)
		require.NoError(t, c.stop())
	})
}

// A panic in a hook is logged.
func TestStuckHookPanics(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 2)
		logs := &logRecords{}
		panics := onStuck(func(rocketmq.StuckInfo) { panic("at the disco") })
		c := start(t, newPush(t, b.client(logs.option(), rocketmq.WithHooks(panics)), earliest,
			consumer.WithStuckAfter(10*time.Second), subscribeT(ignore)))
		b.on(wire.ReqPullMessage, func(r *remoting.Request) bool { r.Reply(wire.RespSystemError, "busy", nil, nil); return true })
		synctest.Sleep(time.Minute)
		require.Equal(t, 2, logs.times("rocketmq.HookStuck panicked"))
		require.NoError(t, c.stop())
	})
}

// A handler that returns when its context ends has failed with ErrHandlerTimeout.
func TestHandlerTimeoutIsAFailure(t *testing.T) {
	eachKindInBubble(t, func(t *testing.T, b *fake, newConsumer constructor) {
		b.topic("T", 1)
		putMany(b, 0, 0, 3)
		var causes, done atomic.Int32
		c := start(t, newConsumer(t, b.client(), consumer.WithHandlerTimeout(5*time.Second), subscribeT(func(ctx context.Context, m *rocketmq.MessageView) error {
			if m.Offset == 1 && m.Attempt == 1 {
				<-ctx.Done()
				if errors.Is(context.Cause(ctx), consumer.ErrHandlerTimeout) && errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
					causes.Add(1)
				}
				return context.Cause(ctx)
			}
			done.Add(1)
			return nil
		}, consumer.Concurrency(1))))
		synctest.Sleep(10 * time.Second)
		require.EqualValues(t, 1, causes.Load())
		require.NoError(t, c.stop())
		require.EqualValues(t, 3, b.stored("T", 0))
		require.EqualValues(t, 3, int(done.Load())+len(b.sendBacks), "the other messages are handled")
	})
}

// A handler ignores its timeout. Its message is retried, the offset and the queue
// advance, and its later result is ignored.
func TestHandlerThatIgnoresItsTimeout(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		putMany(b, 0, 0, 100)
		s := &hookRecorder{}
		gate := make(chan struct{})
		var done atomic.Int32
		began := time.Now()
		c := start(t, newPush(t, b.client(rocketmq.WithHooks(s)), earliest, consumer.WithHandlerTimeout(5*time.Second),
			consumer.WithDrainTimeout(3*time.Second), subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
				if m.Offset == 10 {
					<-gate
					return nil
				}
				done.Add(1)
				return nil
			}, consumer.Concurrency(2))))
		synctest.Sleep(5500 * time.Millisecond)
		require.EqualValues(t, 99, done.Load())
		require.EqualValues(t, 10, b.stored("T", 0), "the handler has time to return")
		b.mu.Lock()
		require.Empty(t, b.sendBacks)
		b.mu.Unlock()
		synctest.Sleep(3 * time.Second)
		require.Len(t, b.sendBacks, 1)
		require.EqualValues(t, 10, b.sendBacks[0].Offset)
		require.Equal(t, "retry", s.of("10").Outcome.String())
		require.ErrorIs(t, s.of("10").Err, consumer.ErrHandlerTimeout)
		require.EqualValues(t, 100, health(t, c, 0).Committed)
		require.InDelta(t, 0, health(t, c, 0).BusySince.Sub(began).Seconds(), 0.1, "it still uses a worker")
		putMany(b, 0, 100, 110)
		synctest.Wait()
		require.EqualValues(t, 109, done.Load())
		close(gate)
		synctest.Wait()
		require.Len(t, s.outcomes()["10"], 1)
		require.Len(t, b.sendBacks, 1)
		require.True(t, health(t, c, 0).BusySince.IsZero())
		require.NoError(t, c.stop())
		require.EqualValues(t, 110, b.stored("T", 0))
	})
}

// An ordered consumer waits for a handler that ignores its timeout.
func TestOrderedHandlerThatIgnoresItsTimeout(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		putMany(b, 0, 0, 3)
		var o sequence
		c := start(t, newOrdered(t, b.client(), consumer.WithHandlerTimeout(time.Second), subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
			o.add(m)
			if m.Offset == 1 {
				time.Sleep(20 * time.Second)
			}
			return nil
		})))
		time.Sleep(15 * time.Second)
		require.Equal(t, "0 1", o.String())
		time.Sleep(15 * time.Second)
		require.Equal(t, "0 1 2", o.String(), "the late result counts")
		require.NoError(t, c.stop())
	})
}

// Handlers that never return use up the workers one by one. Messages are handled while
// a worker is left. Then the queue is reported as stuck.
func TestHandlersThatNeverReturn(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		putMany(b, 0, 0, 50)
		a := &stuckReports{}
		gate := make(chan struct{})
		c := start(t, newPush(t, b.client(rocketmq.WithHooks(a)), earliest, consumer.WithStuckAfter(30*time.Second), consumer.WithDrainTimeout(time.Second),
			consumer.WithHandlerTimeout(time.Second), subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
				if m.Offset%10 == 0 {
					<-gate
				}
				return nil
			}, consumer.Concurrency(4))))
		synctest.Sleep(time.Minute)
		require.Len(t, b.sendBacks, 4)
		require.EqualValues(t, 31, health(t, c, 0).Committed)
		require.Len(t, a.reports(), 1)
		require.Equal(t, rocketmq.StuckHandler, a.reports()[0].Reason)
		close(gate)
		synctest.Wait()
		require.Len(t, b.sendBacks, 4)
		require.NoError(t, c.stop())
		require.EqualValues(t, 50, b.stored("T", 0))
	})
}
