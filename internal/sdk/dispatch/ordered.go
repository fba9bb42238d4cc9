package dispatch

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
	"github.com/gorocketmq/rocketmq/internal/sdk/retrypolicy"
)

const (
	// handlerAgain is how long a lane waits if its next message is for another handler, which is
	// paused or has reached its rate.
	handlerAgain = 100 * time.Millisecond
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
	if w.maxCall > 0 {
		size = min(size, w.maxCall)
	}
	if f.byKey {
		if size = f.handover.admit(w.views[i : i+size]); size == 0 {
			return false // They are left to the next owner.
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
func (h *Handler) settleInOrder(ctx context.Context, me *worker, r report, outcomes []Outcome) bool {
	w, l, first := me.work, me.lane, r.from
	for ; len(outcomes) > 0 && outcomes[0].Kind == Done; first, outcomes = first+1, outcomes[1:] {
		r.settled(first, outcomes[0])
		w.finish(first)
	}
	if len(outcomes) == 0 {
		return true
	}
	w.pos.Store(int32(first))
	if interrupted, out := w.interrupted(ctx), outcomes[0]; interrupted || out.Kind == Untried {
		for i, o := range outcomes {
			if !o.Postponed() && !w.feed.Cache.Interrupted() {
				o = Outcome{}
			}
			r.settled(first+i, Outcome{Kind: Untried, Err: o.Err, Delay: o.Delay})
		}
		pauses := first == r.from || out.Delay > 0 // without progress and a pause it would spin
		if out.split {
			w.maxCall, pauses = 1, false
		}
		if !interrupted && pauses {
			h.postponeLane(l, w.message(first), out)
		}
		return !interrupted && !pauses
	}
	w.views = slices.Clone(w.views) // views that a handler has had are not changed
	pause := time.Duration(0)       // before the next attempt, if there is one
	for i, out := range outcomes {
		v := w.views[first+i]
		if out.Kind != Failed {
			r.settled(first+i, Outcome{Kind: Untried})
			continue
		}
		out = r.settled(first+i, out)
		switch out.Next.Kind {
		case retrypolicy.Deliver:
			return false
		case retrypolicy.DeadLetter, retrypolicy.Drop:
			l.markDead(v, out)
		default:
			again := *v
			again.Attempt++
			if w.views[first+i] = &again; pause == 0 {
				pause = out.Next.Pause
				h.holdBack(l, v, pause, out.Err)
			}
		}
	}
	return pause == 0
}

// postponeLane suspends a lane whose next message was postponed, or not tried.
func (h *Handler) postponeLane(l *lane, m cache.Message, out Outcome) {
	wait, why := cmp.Or(out.Delay, retrypolicy.Suspension), failure{view: m.View, err: cmp.Or(out.Err, errNotTried)}
	if out.Postponed() {
		logPostponed(h.d.log, m.View, out)
		h.mu.Lock()
		why.pause = nextPause(l.failure.pause, m, 1, out.Err, wait)
		h.mu.Unlock()
	}
	h.suspendFor(l, wait, why)
	l.feed.failedInHandover(m.View.Offset, handoverAttempts, time.Time{}) // a handler that is shutting down declines for ever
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

// giveUp makes message i, which the lane is at, a dead letter. The lane is suspended until that is stored.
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
				refused := failure{view: m.View, err: err, storing: true}
				next := NotStored(h.d.log, m.View, out.Next, 0, err)
				if next.Kind == retrypolicy.Hold {
					h.suspend(l, time.Time{}, refused)
					return
				}
				h.suspend(l, time.Now().Add(next.Pause), refused)
				h.d.timers.after(next.Pause, try)
			}
		})
	}
	if out.Next.Kind == retrypolicy.Drop {
		LogFailed(h.d.log, m.View, out.Err, "skipping it because "+out.Next.Why)
		w.finish(i)
		w.pos.Store(int32(i + 1))
		return
	}
	LogFailed(h.d.log, m.View, out.Err, "sending it to the dead letters")
	try()
}
