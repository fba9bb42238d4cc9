package dispatch

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
)

const (
	// suspension is how long a lane waits after a failure, as in Java's client.
	suspension = time.Second
	// handlerAgain is how long a lane waits if its next message is for another handler, which is
	// paused or has reached its rate.
	handlerAgain = 100 * time.Millisecond
	// StoreAgain is the pause after no broker has taken a failed message, as in Java's client.
	StoreAgain = 5 * time.Second
	// SkipDeadLetter is what the log says about a dead letter that is given up.
	SkipDeadLetter = "skipping it because it is a dead letter already"
)

// turnInOrder is [Handler.turn] for a lane with one worker. The lanes of keys take turns after each call.
func (h *Handler) turnInOrder(ctx context.Context, me *worker) bool {
	w, l, f := me.work, me.lane, me.work.feed
	i := int(w.pos.Load())
	if i >= len(w.views) {
		return false
	}
	if s := f.skip.Load(); s != nil && s.is(w.views[i]) && f.skip.CompareAndSwap(s, nil) {
		l.markDead(w.views[i], s.out)
	}
	size := l.beforeDead(w.views[i:])
	if size == 0 {
		h.giveUp(ctx, me, i, l.takeDead(w.views[i]))
		return false
	}
	to := h
	if f.Handler == nil {
		to = h.d.HandlerOf(w.views[0].Topic)
	}
	if to != h && (to == nil || to.paused.Load()) {
		h.suspendFor(l, handlerAgain, failure{})
		return false
	}
	size = min(size, int(to.batch.Load()))
	if f.byKey {
		if size = f.handover.admit(w.views[i : i+size]); size == 0 {
			w.pos.Store(int32(len(w.views))) // they are left to the next owner
			return false
		}
	}
	more, wait := h.next(ctx, me, to, size)
	switch {
	case wait > 0 && to == h:
		h.waitForRate(wait)
	case wait > 0:
		h.suspendFor(l, max(wait, handlerAgain), failure{})
	}
	return more && (l.parent == nil || me.inflating) // with the turn to inflate, its call is still to come
}

// settleInOrder finishes the messages of a call up to the first that was not done. That one and all
// after it are handled again after a pause, except those that have had all their attempts. It returns
// false if the lane must not continue now.
func (h *Handler) settleInOrder(ctx context.Context, me *worker, r report, err error) bool {
	w, l, classify := me.work, me.lane, h.d.cfg.Classify
	first, to, out := r.from, r.from+len(r.msgs), Outcome{}
	for ; first < to; first++ {
		if out = classify(err, first-r.from); out.Kind != Done {
			break
		}
		r.count(first, out, 0)
		w.finish(first)
	}
	if first == to {
		return true
	}
	w.pos.Store(int32(first))
	if interrupted := w.interrupted(ctx); interrupted || out.Kind == Untried {
		for i := first; i < to; i++ {
			r.count(i, Outcome{Kind: Untried, Err: err}, 0)
		}
		pauses := first == r.from || out.Delay > 0 // without progress and a pause it would spin
		if !interrupted && pauses {
			logPostponed(h.d.log, w.views[first], err, out.Delay)
			h.suspendFor(l, cmp.Or(out.Delay, suspension), failure{view: w.views[first], err: err, postponed: out.Err != nil})
			w.feed.failedInHandover(w.views[first].Offset, handoverAttempts, time.Time{}) // a handler that is shutting down declines for ever
		}
		return !interrupted && !pauses
	}
	w.views = slices.Clone(w.views) // views that a handler has had are not changed
	pause := time.Duration(0)       // before the next attempt, if there is one
	for i := first; i < to; i++ {
		v, out := w.views[i], classify(err, i-r.from)
		if out.Kind != Failed {
			r.count(i, Outcome{Kind: Untried}, 0)
			continue
		}
		after := w.origin.Decide(v, out)
		r.count(i, out, after)
		if after != rocketmq.ConsumeRetry {
			l.markDead(v, out)
			continue
		}
		again := *v
		again.Attempt++
		if w.views[i] = &again; pause == 0 {
			pause = out.Pause(v, h.d.cfg.Backoff, suspension)
			h.holdBack(l, v, pause, out.Err)
		}
	}
	return pause == 0
}

// holdBack suspends a lane because v has failed.
func (h *Handler) holdBack(l *lane, v *rocketmq.MessageView, pause time.Duration, why error) {
	if l.feed.byKey {
		LogFailed(h.d.log, v, why, "suspending its key", "key", l.key, "retry_in", pause)
	} else {
		LogFailed(h.d.log, v, why, "suspending its queue", "retry_in", pause)
	}
	h.suspendFor(l, pause, failure{view: v, err: why})
	l.feed.failedInHandover(v.Offset, v.Attempt, time.Now().Add(pause))
}

// giveUp makes message i, which the lane is at, a dead letter. The lane is suspended until that is stored,
// however often it has to be tried.
func (h *Handler) giveUp(ctx context.Context, me *worker, i int, out Outcome) {
	w, l := me.work, me.lane
	if w.interrupted(ctx) {
		return
	}
	m, c := w.message(i), w.feed.Cache
	var try func()
	try = func() {
		suspension := h.suspend(l, time.Time{}, failure{view: m.View, err: out.Err, storing: true})
		if !c.BeginUse() {
			return
		}
		if _, ok := w.origin.Begin(); !ok { // the page is lost, and its lane may have another
			c.EndUse()
			h.resume(l, suspension)
			return
		}
		w.origin.GiveUp(m, out, func(err error) {
			if err == nil {
				w.finish(i)
				w.pos.Store(int32(i + 1))
			}
			w.origin.End()
			c.EndUse()
			switch {
			case c.Stopped():
			case err == nil:
				h.resume(l, suspension)
			default:
				LogNotStored(h.d.log, m.View, err)
				h.suspend(l, time.Now().Add(StoreAgain), failure{view: m.View, err: err, storing: true})
				h.d.timers.after(StoreAgain, try)
			}
		})
	}
	if w.origin.Decide(m.View, out) == rocketmq.ConsumeDropped {
		LogFailed(h.d.log, m.View, out.Err, SkipDeadLetter)
		w.finish(i)
		w.pos.Store(int32(i + 1))
		return
	}
	LogFailed(h.d.log, m.View, out.Err, "sending it to the dead letters")
	try()
}
