package dispatch

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
)

const (
	// overdueEvery is the interval of checks for handlers that do not return.
	overdueEvery = 250 * time.Millisecond
	// overdueGrace is how long a handler may take to return after its context has ended.
	overdueGrace = time.Second
	// postponeFor is the default pause of postponed messages, and how often a longer one looks for a reason to end.
	postponeFor = 500 * time.Millisecond
)

// postponed reports whether a call has postponed its first message, and has tried none of its n.
func (h *Handler) postponed(err error, n int) bool {
	for i := range n {
		if o := h.d.cfg.Classify(err, i); o.Kind != Untried || i == 0 && o.Err == nil {
			return false
		}
	}
	return true
}

// A postponement is the pause of a worker with the messages of such a call.
type postponement struct {
	why      error
	until    time.Time
	messages int
}

// keep pauses with the messages of such a call, and reports whether to offer them again. Back in their
// lane, popped ones would be given back to the broker, which counts an attempt before 5.5.
func (w *worker) keep(ctx context.Context, to *Handler, r report, why error) bool {
	var longest time.Duration
	for i := range r.msgs {
		longest = max(longest, to.d.cfg.Classify(why, i).Delay)
	}
	logPostponed(to.d.log, r.msgs[0], why, longest)
	until := time.Now().Add(cmp.Or(longest, postponeFor))
	w.postponed.Store(&postponement{why, until, len(r.msgs)})
	defer w.postponed.Store(nil)
	for {
		to.lastPostponed.Store(time.Now().UnixNano())
		slept := clock.Sleep(ctx, clock.Real(), min(time.Until(until), postponeFor))
		if !slept || r.w.feed.Cache.Stopped() || to.paused.Load() || r.w.page.Finished(r.w.at(r.from)) {
			return false
		}
		if now := time.Now(); !now.Before(until) {
			wait := to.reserveRate(len(r.msgs), now)
			if wait <= 0 {
				break
			}
			until = now.Add(wait)
		}
	}
	for i := range r.msgs {
		r.tell(r.from+i, rocketmq.ConsumeUntried, Outcome{})
	}
	return true
}

// reserveRate takes n messages from the handler's rate, or returns how long to wait for that.
func (h *Handler) reserveRate(n int, now time.Time) time.Duration {
	if rate := h.rate.Load(); rate != nil {
		return rate.reserve(n, now)
	}
	return 0
}

// Postponing reports whether the handler has just postponed messages, or waits so long that it is likely to.
func (h *Handler) Postponing() bool {
	// The workers come first, because a long wait sets lastPostponed when it ends.
	return slices.ContainsFunc(h.workersAtWork(), (*worker).waitsLong) ||
		time.Since(time.Unix(0, h.lastPostponed.Load())) < 2*postponeFor+overdueGrace
}

// settleBatch deals with an unordered call that did not return nil.
func (h *Handler) settleBatch(r report, err error) {
	for i := range r.msgs {
		h.settle(r, r.from+i, h.d.cfg.Classify(err, i))
	}
}

// settle does what the outcome of message i of the work asks for.
func (h *Handler) settle(r report, i int, o Outcome) {
	w := r.w
	r.count(i, o, w.origin.Decide(w.views[i], o))
	switch {
	case o.Kind == Done:
		w.finish(i)
	case w.feed.Cache.Interrupted():
		// The message is redelivered anyway.
	case o.Kind == Untried && w.page.Finished(w.at(i)):
		// An operator has skipped it.
	case o.Kind == Untried:
		h.pushAgain(w.part(i, i+1))
	default:
		w.origin.Fail(Message{w.message(i), h, w}, o)
	}
}

// pushAgain queues messages that a worker had.
func (h *Handler) pushAgain(w *work) {
	if !h.push(w) {
		w.failUnclaimed()
	}
	run.Kick(h.changed)
}

// close fails what waits of the feeds that also serve other handlers, and refuses more of it.
func (h *Handler) close() {
	var left []*work
	h.mu.Lock()
	h.closed = true
	for f, l := range h.lanes {
		if f.Handler != nil {
			continue
		}
		for _, w := range l.items.All() {
			if from, to := w.nextBatch(len(w.views)); from < to {
				left = append(left, w.part(from, to))
			}
		}
	}
	h.mu.Unlock()
	for _, w := range left {
		w.failUnclaimed()
	}
}

// failUnclaimed returns messages that no subscription is for.
func (w *work) failUnclaimed() {
	w.feed.d.log.Warn("retried messages of a topic that is not subscribed, leaving them to other members",
		"topic", w.views[0].Topic, "queue", w.feed.Queue, "offset", w.views[0].Offset, "messages", len(w.views))
	for i := range w.views {
		w.page.Begin(w.at(i))
		w.origin.Fail(Message{Message: w.message(i), w: w}, Outcome{Kind: Unclaimed, Err: errUnclaimed})
	}
}

// failOverdueCalls fails the messages of handlers that do not return although their context has
// ended a while ago. Such a call keeps its worker, and its result is ignored. Ordered calls are
// never abandoned, because their lane would then have two calls.
func (d *Dispatcher) failOverdueCalls(ctx context.Context) {
	for clock.Sleep(ctx, clock.Real(), overdueEvery) {
		before := time.Now().Add(-d.cfg.Timeout - overdueGrace)
		for _, h := range d.Handlers() {
			for _, me := range h.workersAtWork() {
				if c, ok := me.abandonCall(before); ok {
					d.log.Warn("handler does not return, its messages have failed",
						"queue", c.w.feed.Queue, "offset", c.msgs[0].Offset, "messages", len(c.msgs), "since", c.began)
					h.settleBatch(c.w.report(c.from, c.msgs, c.began), ErrHandlerTimeout)
				}
			}
		}
	}
}
