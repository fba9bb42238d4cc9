package consume

import (
	"context"
	"slices"
	"sync"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/guard"
)

// EventKind is consumer.RebalanceKind. The values must be the same.
type EventKind uint8

// The kinds.
const (
	Assigned EventKind = iota // before the first message of the queues is handed out
	Revoked                   // after the last handler has returned, before the offset is committed
	Lost                      // the queues are gone, and a handler may still run
)

// Event is what the application's listener is called with.
type Event struct {
	Kind   EventKind
	Topic  string
	Queues []rocketmq.Queue // sorted
}

// listener calls the application's function for one event after the other, in the order
// in which they were posted, on a goroutine that exists while there are events.
type listener struct {
	f func(ctx context.Context, e Event)

	mu   sync.Mutex // guards all below
	list []notice
	busy bool
}

type notice struct {
	e    Event
	done chan struct{}
}

// post adds an event. The channel is closed when the function has returned.
func (c *core) post(e Event) <-chan struct{} {
	l := &c.listener
	n := notice{e, make(chan struct{})}
	l.mu.Lock()
	if done := l.mergeLocked(e); done != nil {
		l.mu.Unlock()
		return done
	}
	l.list = append(l.list, n)
	start := !l.busy
	l.busy = true
	l.mu.Unlock()
	if start && !c.group.Go(c.callListener) {
		l.mu.Lock()
		dropped := l.list
		l.list, l.busy = nil, false
		l.mu.Unlock()
		for _, n := range dropped { // the consumer has ended
			close(n.done)
		}
	}
	return n.done
}

// mergeLocked adds the queues of an event to the last one of their topic, if that is of the same kind and
// still waits. It returns the channel of that event, or nil.
func (l *listener) mergeLocked(e Event) <-chan struct{} {
	for i, n := range slices.Backward(l.list) {
		if n.e.Topic != e.Topic {
			continue
		}
		if n.e.Kind != e.Kind {
			break
		}
		l.list[i].e.Queues = sorted(append(n.e.Queues, e.Queues...))
		return n.done
	}
	return nil
}

func (c *core) callListener(ctx context.Context) {
	l := &c.listener
	for {
		l.mu.Lock()
		if len(l.list) == 0 {
			l.busy = false
			l.mu.Unlock()
			return
		}
		n := l.list[0]
		l.list = l.list[1:]
		l.mu.Unlock()
		c.callListenerOnce(ctx, n)
	}
}

func (c *core) callListenerOnce(ctx context.Context, n notice) {
	defer close(n.done)
	err := guard.Call[guard.Panic](func() error {
		c.listener.f(context.WithValue(ctx, listenerKey{}, c), n.e)
		return nil
	})
	guard.Log(c.log, err, "the rebalance listener panicked")
}

type listenerKey struct{}

// inListener reports whether ctx comes from a call of the listener. Such a caller must not
// wait for a rebalance, which may be waiting for it.
func (c *core) inListener(ctx context.Context) bool { return ctx.Value(listenerKey{}) == c }

// notifyAndWait tells the listener about queues of one topic and waits until it has
// returned, or ctx ends.
func (c *core) notifyAndWait(ctx context.Context, kind EventKind, qs ...*queue) {
	if done := c.notify(kind, qs...); done != nil {
		await(ctx, done)
	}
}

// notify is notifyAndWait without waiting. Each queue is announced as assigned once, and
// then once as revoked or lost; other events are dropped.
func (c *core) notify(kind EventKind, qs ...*queue) <-chan struct{} {
	if c.listener.f == nil {
		return nil
	}
	e := Event{Kind: kind}
	for _, q := range qs {
		if q.announced.CompareAndSwap(kind != Assigned, kind == Assigned) {
			e.Topic = q.key.Topic
			e.Queues = append(e.Queues, q.key)
		}
	}
	if len(e.Queues) == 0 {
		return nil
	}
	e.Queues = sorted(e.Queues)
	return c.post(e)
}

// leaveEvent is the event for a queue that was stopped.
func (q *queue) leaveEvent() EventKind {
	if q.handlersDone() {
		return Revoked
	}
	return Lost
}

// notifyLeaving tells the listener that the queues of all topics go, because the consumer
// closes.
func (c *core) notifyLeaving(limit context.Context, qs []*queue) {
	type key struct {
		t    *topic
		kind EventKind
	}
	by := make(map[key][]*queue)
	for _, q := range qs {
		k := key{q.topic, q.leaveEvent()}
		by[k] = append(by[k], q)
	}
	for _, t := range c.topics.all() {
		for _, kind := range []EventKind{Revoked, Lost} {
			c.notifyAndWait(limit, kind, by[key{t, kind}]...)
		}
	}
}
