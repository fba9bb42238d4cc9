package dispatch

import (
	"context"
	"iter"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/fifo"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
)

// work is messages of one page for one subscription. Workers take batches off it with an
// atomic counter, several of them at once.
type work struct {
	feed   *Feed
	origin Origin
	page   *cache.Page
	views  []*rocketmq.MessageView
	base   int     // index in the page of the first
	index  []int32 // of each in the page, if they do not follow one another
	pos    atomic.Int32

	// maxCall is 0, or the most messages of a call that has this work. With a batch wait, that call is due at once.
	maxCall int
	arrived time.Time // when its page came; the batch wait counts from then
	stays   bool      // its messages cannot be moved
	mixed   *mixed    // not nil if it stands for the pieces of a call with a batch wait
}

// at returns the index in the page of message i.
func (w *work) at(i int) int {
	if w.index != nil {
		return int(w.index[i])
	}
	return w.base + i
}

// nextBatch takes the next messages; none is left if from >= len(views).
func (w *work) nextBatch(size int) (from, to int) {
	if int(w.pos.Load()) >= len(w.views) {
		return len(w.views), len(w.views) // keeps the counter from running over
	}
	from = int(w.pos.Add(int32(size))) - size
	return from, min(from+size, len(w.views))
}

func (w *work) left() int { return len(w.views) - int(w.pos.Load()) }

// nextLargeSize returns the [cache.Page.LargeSize] of the next message.
func (w *work) nextLargeSize() int64 {
	if i := int(w.pos.Load()); i < len(w.views) {
		return w.page.LargeSize(w.at(i))
	}
	return 0
}

// part returns new work with some of the messages.
func (w *work) part(from, to int) *work {
	p := &work{feed: w.feed, origin: w.origin, page: w.page, views: w.views[from:to:to], base: w.at(from), arrived: w.arrived, maxCall: w.maxCall, stays: w.stays}
	if w.index != nil {
		p.index = w.index[from:to:to]
	}
	return p
}

// takeRest takes the messages that no worker has, and returns them as new work, or nil.
func (w *work) takeRest() *work {
	if from, to := w.nextBatch(len(w.views)); from < to {
		return w.part(from, to)
	}
	return nil
}

func (w *work) message(i int) cache.Message {
	w, i = w.resolve(i)
	return cache.Message{Page: w.page, Index: w.at(i), View: w.views[i]}
}

func (w *work) finish(i int) {
	w, i = w.resolve(i)
	w.origin.Finish(w.page, w.at(i))
	if w.feed.byKey {
		w.feed.stopIfHandedOver()
	}
}

// interrupted reports whether the failure of a call with this context is ignored.
func (w *work) interrupted(ctx context.Context) bool {
	return w.feed.Cache.Revoked() || ctx.Err() != nil
}

// lane is work that waits for a handler. The lane of a feed exists as long as the feed. It has a further
// lane for each key or [cache.Page.Lane] that has work. Handler.mu guards it.
type lane struct {
	feed    *Feed
	items   fifo.Queue[*work]
	ready   bool      // it is in Handler.ready
	removed bool      // its feed is not in Handler.lanes any more
	workers []*worker // those at work on it

	suspended   bool      // no worker may take it
	until       time.Time // the end of that; zero: not known
	suspensions int       // so far; tells a timer whether its suspension has been ended early
	failure     failure   // the last one; its message may be done by now

	dead map[int64]Outcome // messages that have had all their attempts, by offset; only its worker uses it

	// The lane of a feed.
	keys   map[laneID]*lane
	spare  []*lane                // of keys that have no work any more
	queues map[string]*keyedQueue // by [cache.Page.Lane]; only with order by key
	moves  moveSchedule

	// The lane of a key.
	parent *lane
	laneID
	calls    *keyCalls // nil unless the key has a limit of calls
	incoming int       // messages that Handler.pushByKeyLocked is about to add
	filling  *work     // where they go
}

// laneID names the lane of a key, of a [cache.Page.Lane], or of a key within that.
type laneID struct{ page, key string }

// failure is why a lane was suspended. The zero value means that no message has failed.
type failure struct {
	view    *rocketmq.MessageView // as of the attempt
	err     error
	storing bool      // it is being stored as a dead letter
	since   time.Time // when the message failed first
	pause   *pause    // nil unless the message was postponed
}

func (f *failure) of(v *rocketmq.MessageView) bool {
	return f.view != nil && f.view.Offset == v.Offset && f.view.Queue == v.Queue
}

// next returns the first piece of work that is not used up, nil if there is none.
func (l *lane) next() *work {
	w := l.items.First()
	for w != nil && w.left() <= 0 {
		l.items.Pop()
		w = l.items.First()
	}
	return w
}

// waiting counts the messages that no worker has taken.
func (l *lane) waiting() (n int) {
	for _, w := range l.items.All() {
		n += max(w.left(), 0)
	}
	return n
}

// ofKey returns the lane of a key, and makes it if there is none.
func (l *lane) ofKey(id laneID) *lane {
	k := l.keys[id]
	if k != nil {
		return k
	}
	if n := len(l.spare); n > 0 {
		k, l.spare = l.spare[n-1], l.spare[:n-1]
	} else {
		k = &lane{feed: l.feed, parent: l}
	}
	if l.keys == nil {
		l.keys = make(map[laneID]*lane)
	}
	k.laneID, k.removed = laneID{id.page, strings.Clone(id.key)}, l.removed // the key may be a part of a page
	l.keys[k.laneID] = k
	return k
}

// retire removes the lane of a key if it has nothing left to do, and reports whether it did.
func (l *lane) retire() bool {
	p := l.parent
	if p == nil || len(l.workers) > 0 || l.ready || l.suspended || l.next() != nil || p.keys[l.laneID] != l {
		return false
	}
	delete(p.keys, l.laneID)
	l.dead, l.failure = nil, failure{}
	p.spare = append(p.spare, l)
	return true
}

// all yields the lane of a feed and those of its keys.
func (l *lane) all() iter.Seq[*lane] {
	return func(yield func(*lane) bool) {
		if !yield(l) {
			return
		}
		for _, k := range l.keys {
			if !yield(k) {
				return
			}
		}
	}
}

// markDead keeps a message from being handled again. It goes to the dead letters when all
// before it are done.
func (l *lane) markDead(v *rocketmq.MessageView, out Outcome) {
	if l.dead == nil {
		l.dead = make(map[int64]Outcome)
	}
	l.dead[v.Offset] = out
}

// beforeDead returns how many messages come before the first that is marked as dead.
func (l *lane) beforeDead(views []*rocketmq.MessageView) int {
	if len(l.dead) > 0 {
		for i, v := range views {
			if _, dead := l.dead[v.Offset]; dead {
				return i
			}
		}
	}
	return len(views)
}

// takeDead removes the mark and returns the outcome of the last attempt.
func (l *lane) takeDead(v *rocketmq.MessageView) Outcome {
	out := l.dead[v.Offset]
	delete(l.dead, v.Offset)
	return out
}
