package dispatch

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
)

// run is a worker.
func (h *Handler) run() {
	var me *worker
	ended := false
	defer func() {
		if !ended {
			// A handler ended its goroutine (runtime.Goexit): a new worker takes its place.
			h.mu.Lock()
			h.leaveLaneLocked(me)
			h.mu.Unlock()
			h.startWorker()
		}
	}()
	for {
		at, more := h.claim(me)
		if at == nil {
			ended = true
			run.Kick(h.changed)
			return
		}
		if more {
			h.startWorker()
		}
		if me == nil {
			at.noteGoroutine()
		}
		me = at
		if f := me.work.feed; f.Cache.BeginUse() {
			h.process(me)
		} else {
			h.detach(f)
		}
	}
}

// timeSlice is how long a worker begins calls with one piece of work, before other lanes have their turn. With slow
// calls a page takes minutes, and retries would wait behind it.
const timeSlice = 100 * time.Millisecond

// process handles a worker's piece of work until it is used up, its time slice is over, or its lane must not continue now.
func (h *Handler) process(me *worker) {
	w := me.work
	defer w.feed.Cache.EndUse()
	defer me.idle(w.feed.Stats)
	defer me.holdBodies(h.sub.Budget, 0, 0)
	defer me.endInflating(h.sub.Budget)
	if w.feed.byKey && me.lane.parent == nil {
		h.sortByKey(me.lane, w)
		return
	}
	var first int64 // when the first call began
	for !w.feed.Cache.Stopped() && !h.surplus.Load() && h.turn(me) {
		latest := me.callBegan()
		if first == 0 {
			first = latest
		}
		if latest-first >= int64(timeSlice) && !w.feed.WholeTopic { // popped pages are as small as their calls are slow
			return
		}
	}
}

// turn makes at most one call, and reports whether the worker may stay at its work.
func (h *Handler) turn(me *worker) (more bool) {
	ctx, ok := me.work.origin.Begin()
	if !ok {
		return false
	}
	defer me.work.origin.End()
	if h.d.cfg.Ordered {
		return h.turnInOrder(ctx, me)
	}
	more, wait := h.next(ctx, me, h, int(h.batch.Load()))
	if wait > 0 {
		h.waitForRate(wait)
	}
	return more
}

// next calls to with the next batch, of at most size messages. more is false if the worker must
// leave its work. If the rate of to is the reason, wait is the time until the next call.
func (h *Handler) next(ctx context.Context, me *worker, to *Handler, size int) (more bool, wait time.Duration) {
	w, rate := me.work, to.rate.Load()
	asked := min(size, w.left())
	if asked <= 0 || to.paused.Load() {
		return false, 0
	}
	if w.page.AnyNeedsDecoding() && !me.inflating {
		if me.inflating = h.sub.Budget.TryInflating(); !me.inflating {
			me.inflating = h.sub.Budget.AwaitInflating(ctx) == nil
			return ctx.Err() == nil, 0 // that may have taken long, so the origin is asked again
		}
	}
	if rate != nil {
		if wait := rate.reserve(asked, time.Now()); wait > 0 {
			return false, wait
		}
	}
	from, msgs, err := h.take(me, size)
	if rate != nil {
		rate.giveBack(asked - len(msgs))
	}
	switch {
	case err != nil:
		return h.settleUnreadable(ctx, me, from, err), 0
	case len(msgs) == 0:
		return false, 0
	}
	me.tick(w.feed.Stats)
	if !h.deliver(ctx, me, to, from, msgs) {
		return false, 0
	}
	me.holdBodies(h.sub.Budget, 0, 0)
	return true, 0
}

// take takes a batch, decompresses its bodies and marks it as begun. The batch ends before the first message
// that cannot be read, and when the bodies reach a limit of the cache. An error is about message from.
func (h *Handler) take(me *worker, size int) (from int, msgs []*rocketmq.MessageView, err error) {
	w := me.work
	from, to := w.nextBatch(size)
	if from >= to {
		return from, nil, nil
	}
	if w.feed.WholeTopic {
		run.Kick(h.changed)
	}
	if msgs = w.views[from:to:to]; w.page.AnyNeedsDecoding() {
		limit := w.feed.Cache.Limits.MaxBytes()
		msgs, err = w.page.OpenAll(&h.d.inflate, msgs, func(i int) int { return w.at(from + i) }, func(size, last int64) bool {
			return me.holdBodies(h.sub.Budget, size, last) && size < limit
		})
		me.endInflating(h.sub.Budget)
		end := from + max(len(msgs), 1)
		switch {
		case end == to:
		case h.d.cfg.Ordered: // no other worker takes messages from w
			w.pos.Store(int32(end))
		default:
			h.pushAgain(w.part(end, to))
		}
		to = end
	}
	for i := from; i < to; i++ {
		w.page.Begin(w.at(i))
	}
	return from, msgs, err
}

// deliver calls to with one batch and settles each of its messages, also if the handler ends its
// goroutine. It returns false if the lane must not continue now.
func (h *Handler) deliver(ctx context.Context, me *worker, to *Handler, from int, msgs []*rocketmq.MessageView) (ok bool) {
	w, cfg := me.work, &h.d.cfg
	var cancel context.CancelCauseFunc
	if w.feed.WholeTopic && !cfg.Ordered {
		ctx, cancel = context.WithCancelCause(ctx)
		defer cancel(nil)
	}
	tracked := cfg.Timeout > 0 || cancel != nil
	if tracked && !cfg.Ordered {
		ctx = context.WithValue(ctx, workerKey{}, me)
	}
	var began time.Time
	if cfg.Hooks != nil {
		began = time.Now()
	}
	err := errEnded
	defer func() {
		if err == nil || tracked && !me.endCall() {
			return
		}
		if pe, panicked := errors.AsType[*rocketmq.PanicError](err); panicked {
			h.d.log.Error("handler panicked", "queue", w.feed.Queue, "offset", w.views[from].Offset, "messages", len(msgs),
				"panic", fmt.Sprint(pe.Value), "stack", string(pe.Stack))
		}
		if r := w.report(from, msgs, began); cfg.Ordered {
			ok = h.settleInOrder(ctx, me, r, err)
		} else {
			ok = true
			h.settleBatch(r, err)
		}
	}()
	for {
		if tracked {
			me.beginCall(from, msgs, cancel)
		}
		if err = to.Call(ctx, msgs); err == nil {
			break
		}
		if cfg.Ordered || !h.postponed(err, len(msgs)) {
			return true
		}
		if tracked && !me.endCall() {
			err = nil // the call was abandoned, and its messages are settled
			return true
		}
		if !me.keep(ctx, to, w.report(from, msgs, began), err) {
			return true
		}
		err, began = errEnded, time.Now()
	}
	if tracked && !me.endCall() {
		return true
	}
	me.ok += len(msgs)
	for i := range msgs {
		w.finish(from + i)
	}
	if cfg.Hooks != nil {
		r := w.report(from, msgs, began)
		for i := range msgs {
			r.tell(from+i, rocketmq.ConsumeDone, Outcome{})
		}
	}
	return true
}

// Call runs the application's function, and turns a panic into an error.
func (h *Handler) Call(ctx context.Context, msgs []*rocketmq.MessageView) (err error) {
	if t := h.d.cfg.Timeout; t > 0 {
		limited := &timeoutContext{parent: ctx, deadline: time.Now().Add(t)}
		defer limited.end()
		ctx = limited
	}
	defer func() {
		if v := recover(); v != nil {
			err = &rocketmq.PanicError{Value: v, Stack: debug.Stack()}
		}
	}()
	return h.sub.Handle(ctx, msgs)
}

// settleUnreadable deals with message i, which no handler can get. It returns false if the lane must not
// continue now.
func (h *Handler) settleUnreadable(ctx context.Context, me *worker, i int, why error) bool {
	w, out := me.work, Unreadable(why)
	r := w.report(i, w.views[i:i+1], time.Now())
	switch {
	case why == cache.ErrDamaged:
		r.count(i, out, rocketmq.ConsumeDropped)
		w.finish(i)
	case h.d.cfg.Ordered:
		r.count(i, out, w.origin.Decide(w.views[i], out))
		w.pos.Store(int32(i))
		h.giveUp(ctx, me, i, out)
		return false
	default:
		h.settle(r, i, out)
	}
	return true
}
