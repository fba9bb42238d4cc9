package consumer_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// eventLog records events in order.
type eventLog struct {
	mu    sync.Mutex
	lines []string
}

func (d *eventLog) addf(format string, args ...any) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lines = append(d.lines, fmt.Sprintf(format, args...))
}

func (d *eventLog) all() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.lines)
}

// listener returns an option that records what happens to the queues of T.
func (d *eventLog) listener(who string) consumer.RebalanceOption {
	return consumer.OnRebalance(func(_ context.Context, r consumer.Rebalance) {
		if r.Topic != "T" {
			return
		}
		var ids []string
		for _, q := range r.Queues {
			ids = append(ids, fmt.Sprint(q.ID))
		}
		d.addf("%s %s %s", who, r.Kind, strings.Join(ids, ","))
	})
}

// offsets records each new offset that is committed for a queue of T, and when the
// queue is unlocked.
func (d *eventLog) offsets(b *fake, queue int32) {
	last := int64(0)
	b.on(wire.ReqUpdateConsumerOffset, func(r *remoting.Request) bool {
		var h wire.UpdateOffsetRequest
		if h.DecodeExt(r.Frame()) == nil && h.Topic == "T" && h.QueueID == queue && h.Offset != last {
			last = h.Offset
			d.addf("commit %d", h.Offset)
		}
		return false
	})
	b.on(wire.ReqUnlockBatchMQ, func(r *remoting.Request) bool {
		body, err := wire.DecodeLockBody(r.Frame().Body)
		if err == nil && slices.Contains(body.Queues, wire.MessageQueue{Topic: "T", Broker: "b", QueueID: queue}) {
			d.addf("unlock")
		}
		return false
	})
}

// When an ordered consumer loses a queue, it waits for the handler, calls the listener,
// commits and unlocks, in this order. Only then does the next owner begin.
func TestOrderedRevokeSteps(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 2)
		putMany(b, 1, 0, 2)
		d := &eventLog{}
		d.offsets(b, 1)
		handler := func(who string, takes time.Duration) consumer.HandlerOption {
			return subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
				d.addf("%s begins %s", who, m.Body)
				time.Sleep(takes)
				d.addf("%s ends %s", who, m.Body)
				return nil
			})
		}
		first := start(t, newOrdered(t, b.client(rocketmq.WithInstanceName("a")), d.listener("a"), handler("a", 700*time.Millisecond)))
		synctest.Wait()
		second := start(t, newOrdered(t, b.client(rocketmq.WithInstanceName("b")), d.listener("b"), handler("b", 0)))
		time.Sleep(3 * time.Second)
		require.Equal(t, []string{
			"a assigned 0,1", "a begins 0", "a ends 0", "a revoked 1", "commit 1", "unlock",
			"b assigned 1", "b begins 1", "b ends 1", "commit 2",
		}, d.all())
		require.NoError(t, first.stop())
		time.Sleep(3 * time.Second)
		require.NoError(t, second.stop())
		require.Equal(t, []string{"a revoked 0", "b assigned 0", "b revoked 0,1", "unlock"}, d.all()[10:])
	})
}

// When a push consumer loses a queue, it first commits what is done, since the next
// owner asks for it. The listener is called when the handlers have finished.
func TestRevokeSteps(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 2)
		putMany(b, 1, 0, 2)
		d := &eventLog{}
		d.offsets(b, 1)
		first := start(t, newPush(t, b.client(rocketmq.WithInstanceName("a")), earliest, d.listener("a"),
			subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
				time.Sleep(700 * time.Millisecond)
				d.addf("a ends %s", m.Body)
				return nil
			}, consumer.Concurrency(1))))
		time.Sleep(800 * time.Millisecond)
		second := start(t, newPush(t, b.client(rocketmq.WithInstanceName("b")), d.listener("b"), subscribeT(func(_ context.Context, m *rocketmq.MessageView) error {
			d.addf("b ends %s", m.Body)
			return nil
		})))
		time.Sleep(3 * time.Second)
		lines := d.all()
		require.Equal(t, []string{"a assigned 0,1", "a ends 0"}, lines[:2])
		require.Contains(t, lines, "b assigned 1")
		at := func(line string) int { return slices.Index(lines, line) }
		require.Positive(t, at("commit 1"))
		require.Less(t, at("commit 1"), at("a ends 1"))
		require.Less(t, at("a ends 1"), at("a revoked 1"))
		require.NoError(t, first.stop())
		require.NoError(t, second.stop())
	})
}

// Queues are not pulled before the listener has returned. Each assigned queue is
// revoked once, also by Close.
func TestListenerRunsBeforePulls(t *testing.T) {
	eachKindInBubble(t, func(t *testing.T, b *fake, newConsumer constructor) {
		b.topic("T", 4)
		for q := range 4 {
			putMany(b, q, 0, 3)
		}
		gate := make(chan struct{})
		var got received
		var mu sync.Mutex
		var events []consumer.Rebalance
		c := launch(t, newConsumer(t, b.client(), subscribeT(got.handle), consumer.OnRebalance(func(_ context.Context, r consumer.Rebalance) {
			if r.Kind == consumer.Assigned {
				<-gate
			}
			mu.Lock()
			defer mu.Unlock()
			events = append(events, r)
		})))
		synctest.Sleep(10 * time.Second)
		require.Empty(t, b.pulls)
		require.ErrorIs(t, c.Ready(within(t, time.Second)), context.DeadlineExceeded, "the consumer is not ready before the listener has returned")
		close(gate)
		require.NoError(t, c.Ready(context.Background()))
		synctest.Wait()
		require.Len(t, got.bodies(), 3)
		require.NoError(t, c.stop())
		require.Len(t, events, 2)
		require.Equal(t, consumer.Assigned, events[0].Kind)
		require.Equal(t, consumer.Revoked, events[1].Kind)
		require.Equal(t, events[0].Queues, events[1].Queues)
		require.Len(t, events[0].Queues, 4)
		require.True(t, slices.IsSortedFunc(events[0].Queues, rocketmq.Queue.Compare))
	})
}

// The listener is told that a queue is lost if its handler does not return, or if
// another client has its lock.
func TestListenerLostQueues(t *testing.T) {
	eachKindInBubble(t, func(t *testing.T, b *fake, newConsumer constructor) {
		b.topic("T", 2)
		putMany(b, 0, 0, 1)
		d := &eventLog{}
		gate := make(chan struct{})
		c := start(t, newConsumer(t, b.client(), d.listener("a"), consumer.WithDrainTimeout(time.Second), subscribeT(func(context.Context, *rocketmq.MessageView) error {
			<-gate
			return nil
		})))
		synctest.Wait()
		require.Error(t, c.stop())
		require.Equal(t, []string{"a assigned 0,1", "a revoked 1", "a lost 0"}, d.all())
		close(gate)
	})
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		d := &eventLog{}
		c := start(t, newOrdered(t, b.client(), d.listener("a"), subscribeT(ignore)))
		b.setLockOwner("T", 0, "other")
		time.Sleep(30 * time.Second)
		require.Equal(t, []string{"a assigned 0", "a lost 0"}, d.all())
		b.setLockOwner("T", 0, "")
		time.Sleep(2 * time.Second)
		require.NoError(t, c.stop())
		require.Equal(t, []string{"a assigned 0", "a lost 0", "a assigned 0", "a revoked 0"}, d.all())
	})
}

// A reset is not reported to the listener, and the queue is still revoked later.
func TestListenerAndReset(t *testing.T) {
	eachKindInBubble(t, func(t *testing.T, b *fake, newConsumer constructor) {
		b.topic("T", 1)
		putMany(b, 0, 0, 5)
		d := &eventLog{}
		var got received
		c := start(t, newConsumer(t, b.client(), d.listener("a"), subscribeT(got.handle)))
		synctest.Wait()
		b.resetOffset("T", 0, 2)
		time.Sleep(2 * time.Second)
		require.Equal(t, 2, got.bodies()["4"])
		require.NoError(t, c.stop())
		require.Equal(t, []string{"a assigned 0", "a revoked 0"}, d.all())
	})
}

// A slow listener delays neither heartbeats nor messages of other queues, and Close no
// longer than its limit. A panic of the listener is logged.
func TestSlowOrPanickingListener(t *testing.T) {
	eachKindInBubble(t, func(t *testing.T, b *fake, newConsumer constructor) {
		b.topic("T", 4)
		logs := &logRecords{}
		cl := b.client(logs.option(), rocketmq.WithInstanceName("a"))
		var got received
		c := start(t, newConsumer(t, cl, consumer.WithDrainTimeout(2*time.Second), subscribeT(got.handle),
			consumer.OnRebalance(func(ctx context.Context, r consumer.Rebalance) {
				if r.Kind == consumer.Assigned {
					panic("at the disco")
				}
				<-ctx.Done()
			})))
		second := start(t, newConsumer(t, b.client(rocketmq.WithInstanceName("b")), subscribeT(got.handle)))
		require.Equal(t, 1, logs.with("stack"))
		time.Sleep(time.Minute)
		b.put("T", 0, "m")
		b.put("T", 1, "n")
		synctest.Wait()
		require.Len(t, got.bodies(), 2)
		began := time.Now()
		require.NoError(t, second.stop())
		_ = c.stop() // an error if background work is still running
		require.Less(t, time.Since(began), 6*time.Second)
	})
}
