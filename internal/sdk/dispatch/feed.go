package dispatch

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
	"github.com/gorocketmq/rocketmq/internal/sdk/retrypolicy"
)

// An Origin is where a page has come from, and where its results go. A new source of messages implements
// it. Its methods must not block, except Decide for a moment. With a method "Urgent() bool" it can exempt its page from the batch wait.
type Origin interface {
	// Begin is called before each call with messages of the page, and returns the context of the call. If it
	// returns true, End follows. Otherwise the origin must stop the feed, or recall the page.
	Begin() (ctx context.Context, ok bool)
	End()
	// Finish takes a message that is done.
	Finish(p *cache.Page, i int)
	// Decide returns what is to become of a message that has failed.
	Decide(m cache.Message, o Outcome) retrypolicy.Action
	// Fail does that with a message that has no order to keep, and finishes it sooner or later.
	Fail(m Message, o Outcome)
	// GiveUp stores an ordered message as a dead letter. It leaves finishing the message to done.
	GiveUp(m cache.Message, o Outcome, done func(error))
	// QueueEnd returns the offset at which the queue of a message is known to end.
	QueueEnd(v *rocketmq.MessageView) int64
}

// FeedConfig describes a source.
type FeedConfig struct {
	Cache *cache.Cache
	Queue rocketmq.Queue // for the log
	Stats *Stats
	// OnFailure is called for each attempt that has failed, when its outcome is complete.
	OnFailure func(v *rocketmq.MessageView, o Outcome)
	// Handler gets all messages. If it is nil, each goes to the handler of its own topic.
	Handler *Handler
	// Screen returns an outcome and true for a message that must get no call now. It is nil for an ordered feed, and if all may.
	Screen func(v *rocketmq.MessageView) (Outcome, bool)
	// Overflow says that the feed has the messages that a [Mover] has moved.
	Overflow bool
	// WholeTopic says that the source stands for all queues of its topic. It may occupy all workers, its
	// calls can be cancelled one by one, and [Feed.Changed] follows its messages. It needs a Handler.
	WholeTopic bool
}

// A Feed is the messages of one cache on their way to the handlers.
type Feed struct {
	FeedConfig
	d     *Dispatcher
	byKey bool
	lane  *lane    // at its Handler; it keeps its work after Stop, for Recall
	host  *Handler // has the lane of an ordered feed without a Handler; only Push uses it

	changed chan struct{} // only with WholeTopic

	handover handoverLimit               // only with order by key
	skip     atomic.Pointer[skipRequest] // for the worker of an ordered lane
}

// Feed announces a source, so that others leave it workers before its first message comes.
func (d *Dispatcher) Feed(cfg FeedConfig) *Feed {
	f := &Feed{FeedConfig: cfg, d: d}
	if h := cfg.Handler; h != nil {
		f.byKey = h.sub.ByKey
		h.mu.Lock()
		f.lane = h.laneLocked(f)
		if f.WholeTopic {
			f.changed = make(chan struct{}, 1)
			feeds := append([]*Feed{f}, *cmp.Or(h.receivers.Load(), new([]*Feed))...)
			h.receivers.Store(new(slices.DeleteFunc(feeds, func(other *Feed) bool { return other.Cache.IsIdle() })))
		}
		h.mu.Unlock()
	}
	return f
}

// Changed has one slot. It is filled when the [Load] of the feed's handler may have fallen, or its settings have changed.
func (f *Feed) Changed() chan struct{} { return f.changed }

// NoteFull is called by a source whose cache is full. Batches are then due, and slow keys may have to be moved.
func (f *Feed) NoteFull() {
	for _, h := range f.handlers() {
		h.checkBatch()
		h.moveIfFull(f)
	}
}

// full reports whether the feed gets no further messages until some are finished.
func (f *Feed) full() bool {
	c := f.Cache
	return c.Full() || c.TooWide() || !c.Limits.Budget.Spare()
}

// handlers returns those that can have messages of the feed.
func (f *Feed) handlers() []*Handler {
	if f.Handler != nil {
		return []*Handler{f.Handler}
	}
	return f.d.Handlers()
}

// Push passes on a page that is in the cache. Like [Origin.Decide], it may block for a moment. Calls for an ordered feed without
// a Handler must not overlap.
func (f *Feed) Push(p *cache.Page, o Origin) {
	all := &work{feed: f, origin: o, page: p, views: p.Views, arrived: time.Now()}
	if _, alone := o.(LastCall); alone {
		all.maxCall = 1
	}
	if u, ok := o.(interface{ Urgent() bool }); ok && u.Urgent() {
		all.arrived = time.Time{}
	}
	if f.Screen == nil {
		f.route(all)
		return
	}
	from := 0
	for i, v := range p.Views {
		if p.Message(i).Meta().Undecoded {
			continue // The worker that comes to it reports it.
		}
		if out, screened := f.Screen(v); screened {
			if from < i {
				f.route(all.part(from, i))
			}
			all.settleWithoutCall(i, out)
			from = i + 1
		}
	}
	if from == 0 {
		f.route(all)
	} else if from < len(p.Views) {
		f.route(all.part(from, len(p.Views)))
	}
}

// route gives each message to the handler of its topic.
func (f *Feed) route(all *work) {
	if f.Handler != nil {
		f.Handler.push(all)
		return
	}
	for from, to := 0, 0; from < len(all.views); from = to {
		topic := all.views[from].Topic
		for to < len(all.views) && all.views[to].Topic == topic {
			to++
		}
		h := f.d.HandlerOf(topic)
		if all := f.d.Handlers(); h != nil && len(all) > 0 && f.d.cfg.Ordered { // there must be one call at a time, whatever the handler
			f.host = cmp.Or(f.host, all[0])
			h = f.host
		}
		if w := all.part(from, to); h == nil || !h.push(w) {
			w.failUnclaimed()
		}
	}
}

// Stop keeps further messages from beginning.
func (f *Feed) Stop() {
	f.Cache.Stop()
	for _, h := range f.handlers() {
		h.detach(f)
	}
}

// Recall takes back the messages of a page that no worker has, and returns their indexes. An ordered page
// must not be between Begin and End. The feed must have a Handler.
func (f *Feed) Recall(p *cache.Page) (indexes []int) {
	h := f.Handler
	h.mu.Lock()
	recall := func(w *work) {
		if w.page != p {
			return
		}
		for i, to := w.nextBatch(len(w.views)); i < to; i++ {
			indexes = append(indexes, w.at(i))
		}
	}
	if q := f.lane.queues[p.Lane]; q != nil {
		for _, run := range q.later.All() {
			recall(run.work)
		}
	}
	for _, l := range h.lanesOfLocked(f, p) {
		for _, w := range l.items.All() {
			recall(w)
		}
		if h.hasKeys(f) {
			h.retireLocked(l) // the next run may wait for it
		}
	}
	h.wakeAndUnlock(f.byKey && h.ready.Len() > 0)
	return indexes
}

// Resume ends the pause before the next attempt in the lanes of a page, unless they wait for a dead letter.
func (f *Feed) Resume(p *cache.Page) {
	h := f.Handler
	h.mu.Lock()
	suspensions := make(map[*lane]int)
	for _, l := range h.lanesOfLocked(f, p) {
		if !l.failure.storing {
			suspensions[l] = l.suspensions
		}
	}
	h.mu.Unlock()
	for l, suspension := range suspensions {
		h.resume(l, suspension)
	}
}

// CancelCall ends the context of the call that has a message of a feed for a whole topic.
func (f *Feed) CancelCall(m cache.Message, cause error) {
	for _, w := range f.Handler.workersAtWork() {
		w.cancelCall(m, cause)
	}
}

// A Message has failed at a handler, found none, or has come early.
type Message struct {
	cache.Message
	h *Handler
	w *work
}

// RetryAfter passes the message to its handler again, as a new attempt. That has a view of its own, because
// the application may still hold the one before.
func (m Message) RetryAfter(wait time.Duration) {
	v, w := *m.View, m.w
	v.Attempt++
	m.After(wait, func() {
		m.h.pushAgain(&work{feed: w.feed, origin: w.origin, page: w.page, views: []*rocketmq.MessageView{&v}, base: m.Index})
	})
}

// DeliverAfter passes a message that has come early to the handler of its topic, for the same attempt.
func (m Message) DeliverAfter(wait time.Duration) {
	w := &work{feed: m.w.feed, origin: m.w.origin, page: m.Page, views: []*rocketmq.MessageView{m.View}, base: m.Index}
	m.After(wait, func() { w.feed.route(w) })
}

// After is [Feed.After] for the message's feed.
func (m Message) After(wait time.Duration, f func()) { m.w.feed.After(wait, f) }

// After calls do later, unless the feed was stopped by then. do must not block.
func (f *Feed) After(wait time.Duration, do func()) {
	f.d.timers.after(wait, func() {
		if !f.Cache.Stopped() {
			do()
		}
	})
}
