package explore

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/base/guard"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/sdk/inject"
)

// injectCall makes a call with its fault, and returns the result for the consumer.
func (r *Run) injectCall(ctx context.Context, f *fault, c *call, views []*rocketmq.MessageView, next inject.HandleFunc) error {
	handle := func(ctx context.Context) error { return r.callHandler(ctx, c, views, next) }
	switch f.kind {
	case repeated:
		if err := handle(ctx); err != nil {
			return err
		}
		r.noteFault(c)
		return r.retrySoon(c, handle(ctx))
	case repeatedInBatch:
		return r.retrySoon(c, r.repeatInBatch(ctx, c, views, next))
	case operationFails:
		return r.retrySoon(c, r.failOperation(ctx, f.point.operation, c, handle))
	case repeatedLater:
		if err := handle(ctx); err != nil {
			return err
		}
		r.noteFault(c)
		return r.holdBack(c, views, nil)
	case overtaken, late:
		r.noteFault(c)
		return r.holdBack(c, views, nil)
	case overlapping:
		r.noteFault(c)
		return r.holdBack(c, views, &boundCall{context.WithoutCancel(ctx), handle})
	case twiceAtOnce:
		r.noteFault(c)
		first, second := r.inLockstep(boundCall{ctx, handle}, boundCall{ctx, handle})
		return r.retrySoon(c, cmp.Or(first, second))
	case takenOver:
		return r.retrySoon(c, r.takeOver(ctx, f.point, c, handle))
	}
	err := r.cancel(ctx, f, c, handle)
	if failsPlainly(err, len(views)) && ctx.Err() == nil {
		return handle(ctx) // The next member gets the messages of a cancelled call with the same attempt.
	}
	return r.retrySoon(c, err)
}

// failsPlainly reports whether all messages of a call have failed, and the handler has not chosen what happens to them.
func failsPlainly(err error, messages int) bool {
	for i := range messages {
		outcome, delay := consumer.OutcomeOf(consumer.ErrorOf(err, i))
		if outcome != rocketmq.ConsumeRetry || delay > 0 {
			return false
		}
	}
	return true
}

// repeatInBatch calls a handler with a copy of the first message after that message, if the batch has capacity for it.
func (r *Run) repeatInBatch(ctx context.Context, c *call, views []*rocketmq.MessageView, next inject.HandleFunc) error {
	if len(views) >= c.consumer.Batch {
		return r.callHandler(ctx, c, views, next)
	}
	r.noteFault(c)
	duplicate := *views[0]
	err := r.callHandler(ctx, c, slices.Insert(slices.Clone(views), 1, &duplicate), next)
	if err == nil {
		return nil
	}
	results := consumer.BatchError{cmp.Or(consumer.ErrorOf(err, 0), consumer.ErrorOf(err, 1))}
	for i := range views[1:] {
		results = append(results, consumer.ErrorOf(err, i+2))
	}
	return results
}

// failOperation shows one operation a context that has timed out. So that operation fails, and the later ones succeed.
func (r *Run) failOperation(ctx context.Context, failing operationID, c *call, handle handlerCall) error {
	// A select that has found Done closed asks for the error on another line, which is another operation.
	var owesError atomic.Bool
	return handle(observeContext(ctx, func(u use) view {
		if u.operationID == failing {
			if u.begins {
				r.noteFault(c)
			}
			owesError.Store(!u.isErr)
			return timedOut
		}
		if u.isErr && owesError.Swap(false) {
			return timedOut
		}
		return asItIs
	}))
}

// cancel ends the context of a call. The handler's own result counts, so an error that it swallows stays swallowed.
func (r *Run) cancel(ctx context.Context, f *fault, c *call, handle handlerCall) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	interrupt := func() {
		r.noteFault(c)
		cancel(errCancelled)
	}
	switch {
	case f.kind == cancelled:
		interrupt()
		return handle(ctx)
	case f.point.after > 0:
		return atTime(ctx, f.point.after, interrupt, handle)
	}
	return handle(observeContext(ctx, func(u use) view {
		here := u.operationID == f.point.operation
		if here && u.begins {
			interrupt()
		}
		if here && f.kind == cancelledEnd {
			return neverEnding
		}
		return asItIs
	}))
}

// takeOver cancels a call at a point, and makes a second call before the first one can clean up. Only the second result counts.
func (r *Run) takeOver(ctx context.Context, at point, c *call, handle handlerCall) error {
	firstCtx, cancelFirst := context.WithCancelCause(ctx)
	defer cancelFirst(nil)
	second := run.NewGroup(ctx)
	defer second.Stop()
	var secondErr error
	var cancelled, begun atomic.Bool
	returned := make(chan struct{})
	cancel := func() {
		cancelled.Store(true)
		r.noteFault(c)
		cancelFirst(errCancelled)
	}
	// beginSecond reports whether the second call may need virtual time to return.
	beginSecond := func() (sleeps bool) {
		if begun.Swap(true) {
			return false
		}
		second.Go(func(context.Context) {
			defer close(returned)
			secondErr = guarded(ctx, handle)
		})
		return r.explorer.realTime.wait(returned) == allBlocked
	}
	var firstErr error
	if at.after > 0 {
		firstErr = atTime(firstCtx, at.after, func() {
			beginSecond()
			cancel()
		}, handle)
	} else {
		// The first call pauses when it asks for its error. Pausing it before its operation could let a timer of that
		// operation fire, and a select would then choose at random between that timer and the context.
		firstErr = guarded(observeContext(firstCtx, func(u use) view {
			if u.operationID == at.operation && u.begins {
				cancel()
			}
			if u.isErr && cancelled.Load() && beginSecond() && timeCanPass() {
				select {
				case <-returned:
				case <-time.After(time.Second):
				}
			}
			return asItIs
		}), handle)
	}
	if !cancelled.Load() {
		return firstErr // It has not reached the point.
	}
	beginSecond()
	<-returned
	return secondErr
}

// atTime runs a call, and calls interrupt if it still runs after d.
func atTime(ctx context.Context, d time.Duration, interrupt func(), handle handlerCall) error {
	timer := run.NewGroup(context.WithoutCancel(ctx))
	defer timer.Stop()
	timer.Go(func(ctx context.Context) {
		select {
		case <-time.After(d):
			interrupt()
		case <-ctx.Done():
		}
	})
	return guarded(ctx, handle)
}

// overlap runs a call together with a copy of the call that is held back. The held message still comes again from the broker.
func (r *Run) overlap(c *call, own, held boundCall) error {
	// The later message begins, whichever has arrived first.
	if slices.ContainsFunc(c.deliveries, func(d delivery) bool { return d.key == r.fault.partner }) {
		err, _ := r.inLockstep(own, held)
		return err
	}
	_, err := r.inLockstep(held, own)
	return err
}

// inLockstep runs two calls at once.
func (r *Run) inLockstep(first, second boundCall) (firstErr, secondErr error) {
	steps := newLockstep(r.explorer.realTime)
	calls := []boundCall{first, second}
	errs := run.Each(context.Background(), []int{0, 1}, func(_ context.Context, i int) error {
		return guarded(calls[i].ctx, func(ctx context.Context) error { return steps.handle(ctx, i, calls[i].handle) })
	})
	return errs[0], errs[1]
}

// guarded makes an error of a panic, as a consumer does.
func guarded(ctx context.Context, handle handlerCall) error {
	return guard.Call[rocketmq.PanicError](func() error { return handle(ctx) })
}

// retrySoon asks for the earliest retry after a call that the fault has failed. Otherwise the backoff would cost real time with an
// ordered consumer, and could pass a timer of the service, which is another fault.
func (r *Run) retrySoon(c *call, err error) error {
	r.mu.Lock()
	faulted := c.faulted
	r.mu.Unlock()
	if !faulted || err == nil {
		return err
	}
	for i := range c.deliveries {
		if _, delay := consumer.OutcomeOf(consumer.ErrorOf(err, i)); delay > 0 {
			return err // The handler has chosen its own.
		}
	}
	return consumer.RetryAfter(time.Millisecond, err)
}
