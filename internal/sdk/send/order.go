package send

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/fifo"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// orderID identifies sends that must not overtake each other: those for one given queue, or those of a
// topic with one sharding key or lite topic. All are called a key here. The zero value is for sends whose order does
// not matter.
type orderID struct {
	queue rocketmq.Queue // only the topic, unless the queue is given
	key   string
}

func (p *Pipeline) orderOf(m *rocketmq.Message, o *Options) orderID {
	switch {
	case o.Fixed:
		return orderID{queue: rocketmq.Queue{Topic: p.rt.Unwrap(m.Topic), Broker: o.Queue.Broker, ID: o.Queue.ID}}
	case hasKey(m):
		return orderID{rocketmq.Queue{Topic: p.rt.Unwrap(m.Topic)}, KeyOf(m)}
	}
	return orderID{}
}

// ordered reports whether the order of a record matters.
func ordered(r *record) bool { return r.opts.Fixed || hasKey(r.m) }

// keyOrders makes the asynchronous records of each key take turns. Apache's broker handles the requests
// of a connection in parallel, so only waiting for the answer keeps the order.
//
// Synchronous calls take no turn: no later call of their goroutine can overtake them, and concurrent
// ones have no order. They only wait for the records that came before them.
type keyOrders struct {
	p      *Pipeline
	resume func(r *record) // receives a record whose turn has come; must not block
	count  atomic.Int32    // len(byID)

	mu     *sync.Mutex // guards all below, and the fields of all orders
	byID   map[orderID]*keyOrder
	unused []*keyOrder
}

// maxUnusedOrders is the number of orders that are kept for reuse.
const maxUnusedOrders = 1024

// keyOrder is the line of a key. It exists as long as the key has records.
type keyOrder struct {
	id       orderID
	active   int     // records that have the turn; they are in one operation
	buffer   *buffer // in which that operation still is, or nil
	waiting  fifo.Queue[follower]
	passed   int64 // followers that have left waiting
	watchers []*watcher
	moved    time.Time // when the broker last stored or finally refused a message
	gap      gap       // left by the latest failure
}

// follower is a record that waits for its turn. It ends with its context, because those
// before it may have a later deadline.
type follower struct {
	r     *record
	claim func() bool // false if the context has ended r; nil if it cannot end
}

// watcher stands for the synchronous calls that wait until some number of followers have passed and ended.
type watcher struct {
	passed int64
	ended  chan struct{}
	cause  error // why they must not send; may be read once ended is closed
}

// enter gives r the turn of a key. If others have it, r waits and must not be used any more. o.mu is held.
func (o *keyOrders) enter(id orderID, r *record) (k *keyOrder, turn bool) {
	if k = o.byID[id]; k != nil {
		f := follower{r: r}
		if r.ctx.Done() != nil {
			f.claim = o.abandonWithContext(k, r)
		}
		k.waiting.Push(f)
		return k, false
	}
	if n := len(o.unused) - 1; n >= 0 {
		k, o.unused = o.unused[n], o.unused[:n]
	} else {
		k = new(keyOrder)
	}
	k.id, k.active, r.order = id, 1, k
	k.moved, k.gap = time.Time{}, gap{}
	o.byID[id] = k
	o.count.Add(1)
	return k, true
}

// abandonWithContext ends the next follower of k when its context ends. o.mu is held.
func (o *keyOrders) abandonWithContext(k *keyOrder, r *record) (claim func() bool) {
	place := k.end() + 1
	return context.AfterFunc(r.ctx, func() {
		o.mu.Lock()
		if r.abandoned.cause == nil { // Otherwise next has passed it, and k may be another key's by now.
			k.abandon(r, place)
			o.p.blocked.fail(k.id, r.abandoned.cause)
			if o == &o.p.keys {
				o.p.failInMiddleware(k.id, r.abandoned.cause)
			}
		}
		o.mu.Unlock()
		o.p.fail(r, o.p.notSent(r.m, contextError(r.ctx)))
	})
}

// next gives the turn to the first follower too, and returns it. It returns nil if there is none, or if
// fits refuses it. The lock is held.
func (k *keyOrder) next(total time.Duration, fits func(r *record) bool) *record {
	for k.waiting.Len() > 0 {
		f := k.waiting.First()
		r := f.r
		if r.abandoned.cause == nil {
			r.renew(k.moved, total)
			r.behind = cmp.Or(r.behind, k.gap.causeAt(k.passed+1))
			if fits != nil && (r.behind != nil || !fits(r)) {
				return nil
			}
		}
		k.waiting.Pop()
		k.passed++
		if f.claim == nil || f.claim() {
			k.active++
			r.order = k
			return r
		}
		if r.abandoned.cause == nil { // Its context has only just ended.
			k.abandon(r, k.passed)
		}
		if k.gap.cause == nil || r.abandoned.last > k.gap.last {
			k.gap = r.abandoned
		}
	}
	return nil
}

// leave ends the turn of a record in each of the orders. If it was the last to have it, the next one
// goes on. moved is when the broker has stored or finally refused it, or zero.
func (o *keyOrders) leave(moved time.Time, orders ...*keyOrder) {
	var room [16]*record
	resumed, watchers := room[:0], []*watcher(nil)
	o.mu.Lock()
	for _, k := range orders {
		if !moved.IsZero() {
			k.moved = moved
		}
		if k.active--; k.active > 0 {
			continue
		}
		r, ended := k.next(o.p.cfg.Total, nil), k.passed
		if r != nil {
			resumed, ended = append(resumed, r), k.passed-1
		} else {
			delete(o.byID, k.id)
			if o.count.Add(-1); len(o.unused) < maxUnusedOrders {
				o.unused = append(o.unused, k)
			}
		}
		for len(k.watchers) > 0 && k.watchers[0].passed <= ended {
			watchers, k.watchers = append(watchers, k.watchers[0]), k.watchers[1:]
		}
	}
	o.mu.Unlock()
	for _, w := range watchers {
		close(w.ended)
	}
	for _, r := range resumed {
		o.resume(r)
	}
}

// watch returns a watcher for all present records of k. The lock is held.
func (k *keyOrder) watch() *watcher {
	if n := len(k.watchers); n == 0 || k.watchers[n-1].passed != k.end() || k.watchers[n-1].cause != nil {
		k.watchers = append(k.watchers, &watcher{passed: k.end(), ended: make(chan struct{})})
	}
	return k.watchers[len(k.watchers)-1]
}

var errBehindAsync = fmt.Errorf("%w: the message was not sent, because earlier asynchronous sends with its key or queue have not ended", rocketmq.ErrTimeout)

// awaitEarlier waits until the records have ended that have the key of one of ms, or the queue of the
// call. It does not wait for their callbacks, which may be the caller. It returns the time afterwards.
func (p *Pipeline) awaitEarlier(o *keyOrders, c *call, ms ...*rocketmq.Message) (now time.Time, _ error) {
	if cause := p.unreportedCause(&c.opts, ms); cause != nil {
		return now, cause
	}
	if o.count.Load() == 0 || !c.opts.Fixed && !slices.ContainsFunc(ms, hasKey) {
		return c.start, nil
	}
	var earlier []*watcher
	var held []*operation
	o.mu.Lock()
	for _, m := range ms {
		if m == nil {
			continue // middleware gets it before it is validated
		}
		for _, id := range [...]orderID{p.orderOf(m, &c.opts), p.orderOf(m, &Options{})} {
			if k := o.byID[id]; k != nil {
				if earlier = append(earlier, k.watch()); k.buffer != nil {
					held = append(held, p.take(k.buffer))
				}
			}
		}
	}
	o.mu.Unlock()
	if earlier == nil {
		return c.start, nil
	}
	for _, s := range held {
		s.start(remoting.Try)
	}
	late := time.NewTimer(time.Until(c.deadline))
	defer late.Stop()
	for _, w := range earlier {
		select {
		case <-w.ended:
			if w.cause != nil {
				return now, w.cause
			}
		case <-late.C:
			return now, errBehindAsync
		case <-c.ctx.Done():
			if err := contextError(c.ctx); err != rocketmq.ErrTimeout {
				return now, err
			}
			return now, errBehindAsync
		}
	}
	return time.Now(), nil
}

// KeyOf returns what selects the queue of a message and keeps its order: its sharding key or lite topic, or "".
func KeyOf(m *rocketmq.Message) string {
	if m.ShardingKey != "" {
		return m.ShardingKey
	}
	return liteTopicOf(m)
}

func hasKey(m *rocketmq.Message) bool { return m != nil && KeyOf(m) != "" }

// liteTopicOf also finds the name of a message that was forwarded or imported.
func liteTopicOf(m *rocketmq.Message) string {
	if m.LiteTopic != "" || len(m.Properties) == 0 {
		return m.LiteTopic
	}
	return m.Properties[wire.PropLiteTopic]
}
