package dispatch

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/guard"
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
			h.noteChange()
			return
		}
		if more {
			h.startWorker()
		}
		if me == nil {
			at.noteGoroutine()
		}
		me = at
		if me.pieces != nil {
			h.processPieces(me)
		} else if f := me.work.feed; f.Cache.BeginUse() {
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
	defer w.feed.endUse()
	defer me.idle(w.feed.Stats)
	defer me.holdBodies(h.sub.Budget, 0, 0)
	defer me.endInflating(h.sub.Budget)
	if h.sorts(me.lane) && !h.mayCallDirectly(me) {
		h.sortByKey(me, w)
		return
	}
	var first int64 // when the first call began
	for !w.feed.halted() && !h.surplus.Load() && h.turn(me) {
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
	size, direct := int(h.batch.Load()), h.sorts(me.lane)
	if direct {
		size = 1
	}
	more, wait := h.next(ctx, me, h, size)
	if wait > 0 {
		h.waitForRate(wait)
	}
	if direct {
		return more && me.quick
	}
	return more && (me.lane.calls == nil || me.inflating) // Keys take turns after each call.
}

// next calls to with the next batch, of at most size messages. more is false if the worker must
// leave its work. If the rate of to is the reason, wait is the time until the next call.
func (h *Handler) next(ctx context.Context, me *worker, to *Handler, size int) (more bool, wait time.Duration) {
	w, rate := me.work, to.rate.Load()
	asked := min(size, w.left())
	if asked <= 0 || to.paused.Load() {
		return false, 0
	}
	if w.page.AnyNeedsDecoding() {
		if large := w.nextLargeSize(); !me.tryInflating(h.sub.Budget, large) {
			me.awaitInflating(ctx, h.sub.Budget, large)
			return ctx.Err() == nil, 0 // that may have taken long, so the origin is asked again
		}
	}
	if rate != nil {
		if wait := rate.reserve(asked, time.Now()); wait > 0 {
			return false, wait
		}
	}
	from, msgs, err := h.take(me, w, size, 0)
	me.endInflating(h.sub.Budget)
	if rate != nil {
		rate.giveBack(asked - len(msgs))
	}
	switch {
	case err == cache.ErrNoRoom:
		return true, 0 // The worker that comes to it next waits for a turn of its size.
	case err != nil:
		return h.settleUnreadable(ctx, me, w, from, err), 0
	case len(msgs) == 0:
		return false, 0
	}
	me.tick(w.feed.Stats)
	if !h.deliver(ctx, me, to, w, from, msgs) {
		return false, 0
	}
	me.holdBodies(h.sub.Budget, 0, 0)
	return true, 0
}

// take takes a batch, decompresses its bodies and marks it as begun. The batch ends before the first message
// that cannot be read, and when the bodies reach a limit of the cache. An error is about message from,
// which is not taken if that is [cache.ErrNoRoom].
// held is the size of the bodies that the worker has inflated for the same call already.
func (h *Handler) take(me *worker, w *work, size int, held int64) (from int, msgs []*rocketmq.MessageView, err error) {
	from, to := w.nextBatch(size)
	if from >= to || h.sorts(me.lane) && !h.beginDirectCall(me, w, from) {
		return from, nil, nil
	}
	if w.feed.WholeTopic {
		h.noteChange()
	}
	if msgs = w.views[from:to:to]; w.page.AnyNeedsDecoding() {
		limit := w.feed.Cache.Limits.MaxBytes()
		fits := func(size, next int64) bool {
			withinLimit := held+size == 0 || held+size+next <= limit
			me.bodiesFull = !withinLimit || !me.tryInflating(h.sub.Budget, next)
			return !me.bodiesFull
		}
		msgs, err = w.page.OpenAll(&h.d.inflate, msgs, func(i int) int { return w.at(from + i) }, fits, func(size, last int64) bool {
			me.bodiesFull = !me.holdBodies(h.sub.Budget, held+size, last) || held+size >= limit
			return !me.bodiesFull
		})
		end := from + max(len(msgs), 1)
		if err == cache.ErrNoRoom {
			end = from
		}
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
func (h *Handler) deliver(ctx context.Context, me *worker, to *Handler, w *work, from int, msgs []*rocketmq.MessageView) (ok bool) {
	cfg := &h.d.cfg
	var cancel context.CancelCauseFunc
	if w.feed.WholeTopic && !cfg.Ordered {
		ctx, cancel = context.WithCancelCause(ctx)
		defer cancel(nil)
	}
	if (cfg.Timeout > 0 || cancel != nil) && !cfg.Ordered {
		ctx = context.WithValue(ctx, workerKey{}, me)
	}
	defer me.endDelivery()
	for {
		var refusal error
		if cancel != nil {
			if ok, refusal = h.admit(ctx, me, w, from); !ok {
				h.keepUntried(w, from, len(msgs))
				return false
			}
		}
		r, outcomes, ok := h.callOnce(ctx, me, to, call{w: w, from: from, msgs: msgs, cancel: cancel}, refusal)
		if outcomes == nil {
			return ok
		}
		me.leaveIsolation()
		if !me.keep(ctx, to, r, outcomes) {
			h.keepUntried(w, from, len(msgs))
			return true
		}
	}
}

// keepUntried puts messages of an unordered call back into their lane.
func (h *Handler) keepUntried(w *work, from, n int) {
	for i := range n {
		h.act(w, from+i, Outcome{Kind: Untried})
	}
}

// callOnce makes one call, unless err takes the place of its result, and settles the messages. If an unordered
// call has postponed all of them, it returns their outcomes instead. ok is as for deliver.
func (h *Handler) callOnce(ctx context.Context, me *worker, to *Handler, c call, err error) (r report, postponed []Outcome, ok bool) {
	cfg := &h.d.cfg
	tracked := cfg.Timeout > 0 || c.cancel != nil
	if tracked || cfg.Hooks != nil {
		c.began = time.Now()
	}
	if tracked {
		me.beginCall(c)
	}
	defer func() {
		ok = true
		if tracked && !me.endCall() {
			return // The call was abandoned, and its messages are settled.
		}
		if err == nil {
			h.finishAll(me, c)
			return
		}
		if pe, panicked := errors.AsType[*rocketmq.PanicError](err); panicked {
			h.d.log.Error("handler panicked", "queue", c.w.feed.Queue, "offset", c.w.views[c.from].Offset, "messages", len(c.msgs),
				"panic", fmt.Sprint(pe.Value), "stack", string(pe.Stack))
		}
		r = c.w.report(c.from, c.msgs, c.began)
		switch outcomes := r.classify(err); {
		case cfg.Ordered:
			ok = h.settleInOrder(ctx, me, r, outcomes)
		case allPostponed(outcomes):
			postponed = outcomes
		default:
			h.settleBatch(r, outcomes)
		}
	}()
	if err == nil {
		err = errEnded // unless the handler returns
		err = to.Call(ctx, c.msgs)
	}
	return r, postponed, ok
}

// finishAll deals with a call that has returned nil.
func (h *Handler) finishAll(me *worker, c call) {
	if c.w.mixed != nil {
		c.w.mixed.countDone()
	} else {
		me.ok += len(c.msgs)
	}
	for i := range c.msgs {
		c.w.finish(c.from + i)
	}
	if h.d.cfg.Hooks != nil {
		r := c.w.report(c.from, c.msgs, c.began)
		r.succeeded()
	}
}

// Call runs the application's handler, and turns its panic into an error; see [guard.Inline].
func (h *Handler) Call(ctx context.Context, msgs []*rocketmq.MessageView) error {
	if t := h.d.cfg.Timeout; t > 0 {
		limited := &timeoutContext{parent: ctx, deadline: time.Now().Add(t)}
		defer limited.end()
		ctx = limited
	}
	return guard.Inline[rocketmq.PanicError](func() error { return h.sub.Handle(ctx, msgs) })
}

// settleUnreadable deals with message i, which no handler can get. It returns false if the lane must not
// continue now.
func (h *Handler) settleUnreadable(ctx context.Context, me *worker, w *work, i int, why error) bool {
	out := Unreadable(why)
	r := w.report(i, w.views[i:i+1], time.Now())
	switch {
	case why == cache.ErrDamaged: // The source has logged it.
		r.settled(i, out)
		w.finish(i)
	case h.d.cfg.Ordered:
		return h.settleInOrder(ctx, me, r, []Outcome{out})
	default:
		h.act(w, i, r.settled(i, out))
	}
	return true
}
