package dispatch

import (
	"context"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
)

const (
	// overdueEvery is the interval of checks for handlers that do not return.
	overdueEvery = 250 * time.Millisecond
	// overdueGrace is how long a handler may take to return after its context has ended.
	overdueGrace = time.Second
)

// settleBatch deals with an unordered call that did not return nil.
func (h *Handler) settleBatch(r report, outcomes []Outcome) {
	if r.w.mixed != nil {
		r.w.mixed.limitNextCalls()
	}
	for i, o := range outcomes {
		h.act(r.w, r.from+i, r.settled(r.from+i, o))
	}
}

// act does what the outcome of message i of the work asks for.
func (h *Handler) act(w *work, i int, o Outcome) {
	w, i = w.resolve(i)
	switch {
	case o.Kind == Done:
		w.finish(i)
	case w.feed.Cache.Interrupted():
		// The message is redelivered anyway.
	case o.Kind == Untried && w.page.Finished(w.at(i)):
		// An operator has skipped it.
	case o.Kind == Untried:
		again := w.part(i, i+1)
		if o.Postponed() {
			again.maxCall = 1 // Among messages that succeed, it would never pause.
		}
		h.pushAgain(again)
	default:
		w.origin.Fail(Message{w.message(i), h, w}, o)
	}
}

// pushAgain queues messages that a worker had.
func (h *Handler) pushAgain(w *work) {
	if !h.push(w) {
		w.failUnclaimed()
	}
	h.noteChange()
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
		for k := range l.all() {
			for _, w := range k.items.All() {
				if rest := w.takeRest(); rest != nil {
					left = append(left, rest)
				}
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
		w.settleWithoutCall(i, Unclaimed())
	}
}

// settleWithoutCall passes message i back to its origin. No attempt has been made, so the statistics and hooks learn nothing.
func (w *work) settleWithoutCall(i int, out Outcome) {
	if out.Kind == Done {
		w.finish(i)
		return
	}
	m := w.message(i)
	w.page.Begin(m.Index)
	out.Next = w.origin.Decide(m, out)
	w.origin.Fail(Message{Message: m, w: w}, out)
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
					me.leaveIsolation()
					r := c.w.report(c.from, c.msgs, c.began)
					h.settleBatch(r, r.classify(ErrHandlerTimeout))
				}
			}
		}
	}
}
