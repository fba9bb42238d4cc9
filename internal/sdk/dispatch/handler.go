package dispatch

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/budget"
	"github.com/gorocketmq/rocketmq/internal/base/fifo"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
)

// Subscription is what is fixed about a [Handler].
type Subscription struct {
	Topic  string
	Handle func(ctx context.Context, msgs []*rocketmq.MessageView) error
	Budget *budget.Budget                       // for inflated bodies
	ByKey  bool                                 // the order is that of each key, not of each feed
	PerKey int                                  // the most calls for one key at a time, without order; 0: no limit
	Key    func(m *rocketmq.MessageView) string // nil: the sharding key
	Mover  Mover                                // with PerKey; nil: messages stay in their feeds
}

// Settings can be changed while a [Handler] is in use.
type Settings struct {
	Concurrency, Batch int
	BatchWait          time.Duration // for a batch to fill across feeds, without order; 0: no wait
	Rate               float64       // messages a second; 0: no limit
}

// A Handler gives the lanes of one subscription to its workers. Lanes take turns after each page or time slice.
//
// The invariant is that a lane which a worker could take is in ready, and that a worker is running or on its
// way while ready is not empty, unless the handler is paused, or waits for its rate or for a batch to fill.
type Handler struct {
	d       *Dispatcher
	sub     Subscription
	work    func() // h.run, made once
	unblock func() // h.endWait, likewise

	receivers atomic.Pointer[[]*Feed] // the feeds for whole topics; replaced and never changed

	batch   atomic.Int32
	rate    atomic.Pointer[limiter] // nil: no limit
	paused  atomic.Bool
	surplus atomic.Bool // there are more workers than limit

	lastPostponed atomic.Int64 // when a call was postponed or ended a long wait, in ns since 1970

	mu      sync.Mutex // guards all below
	limit   int
	active  int
	waking  bool // a worker was started and has not looked for work yet
	waiting bool // the rate allows no call now, and a timer is set
	closed  bool // its subscription was removed
	fill    batchWait
	lanes   map[*Feed]*lane
	ready   fifo.Queue[*lane]
	spare   []*worker // of workers that have ended
	workers []*worker // all, also the spare ones

	keys      map[string]*keyCalls // only with Subscription.PerKey
	spareKeys []*keyCalls
}

// Tune changes the settings at once.
func (h *Handler) Tune(s Settings) {
	h.batch.Store(int32(s.Batch))
	if old := h.rate.Load(); old == nil || s.Rate == 0 || newLimiter(s.Rate).share != old.share {
		h.rate.Store(newLimiter(s.Rate))
	}
	h.mu.Lock()
	h.limit = s.Concurrency
	h.fill.longest = s.BatchWait
	h.fill.pending = false
	h.surplus.Store(h.active > h.limit)
	for _, l := range h.lanes {
		h.offerLocked(l) // one lane may have more workers now
	}
	h.mu.Unlock()
	h.d.resizePool()
	h.endWait()
}

// SetPaused sets whether calls may begin.
func (h *Handler) SetPaused(paused bool) {
	h.paused.Store(paused)
	h.wakeWorkers()
}

// noteChange fills [Feed.Changed].
func (h *Handler) noteChange() {
	if feeds := h.receivers.Load(); feeds != nil {
		for _, f := range *feeds {
			run.Kick(f.changed)
		}
	}
}

// offerLocked puts a lane in line if a worker may take it. With a limit for its key, that may be another lane of the key.
func (h *Handler) offerLocked(l *lane) {
	if l.calls != nil {
		h.offerKeyLocked(l.calls, nil)
	} else if h.mayOfferLocked(l) {
		l.ready = true
		h.ready.Push(l)
	}
}

func (h *Handler) mayOfferLocked(l *lane) bool {
	return !l.ready && !l.removed && !l.suspended && len(l.workers) < h.workersPerLaneLocked(l) && l.next() != nil && !l.heldBack()
}

// workersPerLaneLocked returns one for an ordered lane. Others get all workers, less a quarter if there are other
// feeds. A call that does not return keeps its worker: without this the messages of one queue could occupy all.
func (h *Handler) workersPerLaneLocked(l *lane) int {
	switch {
	case h.d.cfg.Ordered:
		return 1
	case l.calls != nil:
		return h.sub.PerKey
	case len(h.lanes) < 2, l.feed.WholeTopic, h.fill.longest > 0: // With a batch wait, each call has messages of most lanes.
		return h.limit
	}
	return max(1, h.limit-max(1, h.limit/4))
}

func (h *Handler) laneLocked(f *Feed) *lane {
	l := cmp.Or(f.lane, h.lanes[f])
	if l == nil {
		l = &lane{feed: f}
		h.lanes[f] = l
	}
	return l
}

// laneOfLocked returns the lane that a page is pushed to, nil if there is none.
func (h *Handler) laneOfLocked(f *Feed, p *cache.Page) *lane {
	l := cmp.Or(f.lane, h.lanes[f])
	if l != nil && p.Lane != "" && !f.byKey {
		return l.keys[laneID{page: p.Lane}]
	}
	return l
}

// lanesOfLocked returns the lanes that may have work of a page.
func (h *Handler) lanesOfLocked(f *Feed, p *cache.Page) []*lane {
	l := h.laneOfLocked(f, p)
	if l == nil {
		return nil
	}
	all := []*lane{l}
	for id, k := range l.keys {
		if id.page == p.Lane {
			all = append(all, k)
		}
	}
	return all
}

// push adds work and wakes a worker. It refuses that of a feed without a Handler if the subscription was removed.
func (h *Handler) push(w *work) bool {
	h.mu.Lock()
	if closed := h.closed; w.feed.Handler == nil && (closed || w.feed.Cache.Stopped()) { // detach may have been called
		h.mu.Unlock()
		return !closed
	}
	l := h.laneLocked(w.feed)
	if w.page.Lane != "" && !w.feed.byKey {
		l = l.ofKey(laneID{page: w.page.Lane})
	}
	l.items.Push(w)
	h.offerLocked(l)
	h.notePushLocked(l, w)
	h.wakeAndUnlock(l.ready)
	return true
}

// wakeAndUnlock unlocks mu, and starts a worker if one is wanted and may run.
func (h *Handler) wakeAndUnlock(wanted bool) {
	wake := wanted && !h.blockedLocked() && !h.fill.pending && h.addWorkerLocked()
	h.mu.Unlock()
	if wake {
		h.startWorker()
	}
}

// blockedLocked reports whether no worker may take anything.
func (h *Handler) blockedLocked() bool { return h.waiting || h.paused.Load() }

// addWorkerLocked accounts for another worker, unless the limit is reached or one is on its way.
// That one starts the next if it leaves work behind. So slow handlers get all workers, and quick
// ones do not wake workers that would find nothing to do.
func (h *Handler) addWorkerLocked() bool {
	if h.waking || h.active >= h.limit {
		return false
	}
	h.waking = true
	h.active++
	return true
}

// startWorker runs a worker that has been accounted for. The pool has room for the workers
// of all handlers. If it has none just now, because a worker has left the handler and
// not yet the pool, the worker gets a goroutine of its own. When the consumer ends both
// refuse, and the work is abandoned.
func (h *Handler) startWorker() {
	if h.d.pool.TryGo(h.work) || h.d.group.Go(func(context.Context) { h.run() }) {
		return
	}
	h.mu.Lock()
	h.active--
	h.waking = false
	h.mu.Unlock()
}

// wakeWorkers starts a worker if there is work that it may take.
func (h *Handler) wakeWorkers() {
	h.noteChange()
	h.mu.Lock()
	h.wakeAndUnlock(h.ready.Len() > 0)
}

// waitForRate keeps workers from taking anything for a while.
func (h *Handler) waitForRate(wait time.Duration) {
	h.mu.Lock()
	first := !h.waiting
	h.waiting = true
	h.mu.Unlock()
	if first {
		h.d.timers.after(wait, h.unblock)
	}
}

// endWait ends the wait for the rate.
func (h *Handler) endWait() {
	h.mu.Lock()
	h.waiting = false
	h.mu.Unlock()
	h.wakeWorkers()
}

// detach keeps workers off the lanes of a feed for good.
func (h *Handler) detach(f *Feed) {
	h.mu.Lock()
	l := h.lanes[f]
	if l == nil {
		h.mu.Unlock()
		return
	}
	delete(h.lanes, f)
	ready := false
	for k := range l.all() {
		ready, k.ready, k.removed = ready || k.ready, false, true
	}
	if ready {
		h.ready.DeleteFunc(func(k *lane) bool { return k.feed == f })
	}
	for k := range l.all() {
		h.leaveKeyLocked(k)
	}
	h.wakeAndUnlock(h.sub.PerKey > 0 && h.ready.Len() > 0) // The keys may have work in other feeds.
}

// suspend keeps workers off a lane until resume is called with the result. until is when that
// will be, zero if it is unknown.
func (h *Handler) suspend(l *lane, until time.Time, why failure) (suspension int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if why.since = time.Now(); why.view != nil && l.failure.of(why.view) && l.failure.pause == nil {
		why.since = l.failure.since
	}
	l.suspended, l.until, l.failure = true, until, why
	l.suspensions++
	return l.suspensions
}

// suspendFor suspends a lane for a while.
func (h *Handler) suspendFor(l *lane, pause time.Duration, why failure) {
	suspension := h.suspend(l, time.Now().Add(pause), why)
	h.d.timers.after(pause, func() { h.resume(l, suspension) })
}

func (h *Handler) resume(l *lane, suspension int) {
	h.mu.Lock()
	if !l.suspended || l.suspensions != suspension {
		h.mu.Unlock()
		return
	}
	l.suspended, l.until = false, time.Time{}
	h.offerLocked(l)
	h.retireLocked(l)
	h.wakeAndUnlock(h.ready.Len() > 0)
}

// claim gives a worker its next piece of work, which stays in its lane until it is used up,
// or ends the worker and returns nil. For a new worker me is nil. more says that another
// worker has been accounted for and must be started.
func (h *Handler) claim(me *worker) (at *worker, more bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if me == nil {
		me, h.waking = h.newWorkerLocked(), false
	}
	h.leaveLaneLocked(me)
	for h.ready.Len() > 0 && h.active <= h.limit && !h.blockedLocked() {
		if h.fill.longest > 0 {
			if !h.claimBatchLocked(me) {
				break
			}
			return me, h.ready.Len() > 0 && h.addWorkerLocked()
		}
		l := h.ready.Pop()
		l.ready = false
		others := h.ready.Len() > 0
		w := l.next()
		if w == nil {
			h.offerLocked(l)
			h.retireLocked(l)
			continue
		}
		me.lane, me.work = l, w
		l.workers = append(l.workers, me)
		leavesWork := w.left() > int(h.batch.Load()) || l.items.Len() > 1
		if l.calls != nil {
			h.beginKeyCallLocked(me, leavesWork)
			more = h.ready.Len() > 0
		} else {
			h.offerLocked(l)
			more = others || l.ready && leavesWork
		}
		return me, more && h.addWorkerLocked()
	}
	h.active--
	h.surplus.Store(h.active > h.limit)
	h.spare = append(h.spare, me)
	return nil, false
}

func (h *Handler) newWorkerLocked() *worker {
	n := len(h.spare)
	if n == 0 {
		h.workers = append(h.workers, &worker{})
		return h.workers[len(h.workers)-1]
	}
	me := h.spare[n-1]
	h.spare = h.spare[:n-1]
	return me
}

func (h *Handler) leaveLaneLocked(me *worker) {
	if me.lane == nil {
		return
	}
	h.endKeyCallLocked(me)
	h.removeWorkerLocked(me.lane, me)
	for _, l := range me.moreLanes {
		h.removeWorkerLocked(l, me)
	}
	me.lane, me.work = nil, nil
	me.moreLanes, me.pieces = nil, nil
}

func (h *Handler) removeWorkerLocked(l *lane, me *worker) {
	if i := slices.Index(l.workers, me); i >= 0 {
		l.workers = slices.Delete(l.workers, i, i+1)
	}
	h.offerLocked(l)
	h.retireLocked(l)
}

// workersAtWork returns the workers that have a piece of work.
func (h *Handler) workersAtWork() (ws []*worker) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, l := range h.lanes {
		for k := range l.all() {
			ws = append(ws, k.workers...)
		}
	}
	return ws
}
