package explore

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/base/guard"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/sdk/inject"
)

// A handlerCall calls a handler with its messages. A fault may do so once, twice or not at all.
type handlerCall func(ctx context.Context) error

// InjectCalls implements [inject.Injector].
func (r *Run) InjectCalls(from inject.Consumer, next inject.HandleFunc) inject.HandleFunc {
	return func(ctx context.Context, views []*rocketmq.MessageView) error {
		if err := r.stillHeld(from, views); err != nil {
			return err
		}
		r.awaitSends(views)
		c, f := r.beginCall(from, views)
		if c == nil {
			return next(ctx, views)
		}
		defer r.endCall(c)
		handle := func(ctx context.Context) error {
			err := errAborted
			defer func() { r.tellResult(c, views, err) }()
			err = next(context.WithValue(ctx, callKey{}, c), views)
			return err
		}
		switch {
		case r.fault == nil:
			return handle(observeContext(ctx, func(u use) bool { return r.noteUse(c, u) }))
		case f != nil:
			return r.injectCall(ctx, f, c, views, handle)
		}
		if held := r.takeOverlapping(c); held != nil {
			return r.overlap(ctx, c, handle, held)
		}
		return r.hasten(c, handle(ctx))
	}
}

var errAborted = errors.New("the handler has panicked or ended its goroutine")

func (r *Run) injectCall(ctx context.Context, f *fault, c *call, views []*rocketmq.MessageView, handle handlerCall) error {
	switch f.kind {
	case repeated:
		if err := handle(ctx); err != nil {
			return err
		}
		r.strike(c)
		return r.holdBack(c, views, nil)
	case overtaken, late:
		r.strike(c)
		return r.holdBack(c, views, nil)
	case overlapping:
		return r.holdBack(c, views, handle)
	case twiceAtOnce:
		r.strike(c)
		first, second := r.together(ctx, handle, handle)
		return r.hasten(c, cmp.Or(first, second))
	case takenOver:
		return r.hasten(c, r.takeOver(ctx, f.point, c, handle))
	}
	return r.hasten(c, r.cancel(ctx, f, c, handle))
}

// cancel ends the context of a call. The handler's own result counts, so an error that it swallows stays swallowed.
func (r *Run) cancel(ctx context.Context, f *fault, c *call, handle handlerCall) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	strike := func() {
		r.strike(c)
		cancel(errCancelled)
	}
	switch {
	case f.kind == cancelled:
		strike()
		return handle(ctx)
	case f.point.after > 0:
		return atTime(ctx, f.point.after, strike, handle)
	}
	return handle(observeContext(ctx, func(u use) (hidden bool) {
		here := u.operationID == f.point.operation
		if here && u.begins {
			strike()
		}
		return here && f.kind == cancelledEnd
	}))
}

// takeOver begins a second call while the first one is at a point, and then cancels the first. Only the second result counts.
func (r *Run) takeOver(ctx context.Context, at point, c *call, handle handlerCall) error {
	firstCtx, cancelFirst := context.WithCancelCause(ctx)
	defer cancelFirst(nil)
	second := run.NewGroup(ctx)
	result := make(chan error, 1)
	strike := func() {
		r.strike(c)
		returned := make(chan struct{})
		second.Go(func(context.Context) {
			defer close(returned)
			result <- guarded(ctx, handle)
		})
		r.explorer.realTime.wait(returned)
		cancelFirst(errCancelled)
	}
	var err error
	if at.after > 0 {
		err = atTime(firstCtx, at.after, strike, handle)
	} else {
		err = guarded(observeContext(firstCtx, func(u use) bool {
			if u.operationID == at.operation && u.pauses {
				strike()
			}
			return false
		}), handle)
	}
	second.Stop()
	select {
	case err = <-result:
	default: // The first call has not reached the point.
	}
	return err
}

// atTime runs a call, and calls strike if it still runs after d.
func atTime(ctx context.Context, d time.Duration, strike func(), handle handlerCall) error {
	timer := run.NewGroup(context.WithoutCancel(ctx))
	defer timer.Stop()
	timer.Go(func(ctx context.Context) {
		select {
		case <-time.After(d):
			strike()
		case <-ctx.Done():
		}
	})
	return guarded(ctx, handle)
}

// overlap runs a call together with a copy of the call that was held back. That message still comes again from the broker.
func (r *Run) overlap(ctx context.Context, c *call, handle, held handlerCall) error {
	r.strike(c)
	err, _ := r.together(ctx, handle, held)
	return r.hasten(c, err)
}

// together runs two calls in lockstep.
func (r *Run) together(ctx context.Context, first, second handlerCall) (firstErr, secondErr error) {
	steps := newLockstep(r.explorer.realTime)
	other := run.NewGroup(ctx)
	defer other.Stop()
	other.Go(func(context.Context) {
		secondErr = guarded(ctx, func(ctx context.Context) error { return steps.handle(ctx, 1, second) })
	})
	firstErr = guarded(ctx, func(ctx context.Context) error { return steps.handle(ctx, 0, first) })
	other.Wait()
	return firstErr, secondErr
}

// guarded makes an error of a panic, as a consumer does.
func guarded(ctx context.Context, handle handlerCall) error {
	return guard.Call[rocketmq.PanicError](func() error { return handle(ctx) })
}

// hasten asks for the earliest retry after a call that the fault has failed. Otherwise the backoff would cost real time with an
// ordered consumer, and could pass a timer of the service, which is another fault.
func (r *Run) hasten(c *call, err error) error {
	r.mu.Lock()
	struck := c.struck
	r.mu.Unlock()
	if !struck || err == nil {
		return err
	}
	for i := range c.deliveries {
		if _, delay := consumer.OutcomeOf(consumer.ErrorOf(err, i)); delay > 0 {
			return err // The handler has chosen its own.
		}
	}
	return consumer.RetryAfter(time.Millisecond, err)
}

// beginCall records a call, and returns its fault or nil. The call is nil after the test's end.
func (r *Run) beginCall(from inject.Consumer, views []*rocketmq.MessageView) (c *call, f *fault) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended {
		return nil, nil
	}
	c = &call{consumer: from, topic: views[0].Topic}
	for _, v := range views {
		m := r.messageOfLocked(v)
		key, nth := r.nextKey(m.key + " call " + from.Group)
		c.deliveries = append(c.deliveries, delivery{m, key, nth})
		m.calls = append(m.calls, c)
		f = cmp.Or(f, r.claimLocked(key))
	}
	least := c.least()
	c.step = step{key: least.key, nth: least.nth, phase: len(r.waits), began: r.cluster.Now()}
	r.calls = append(r.calls, c)
	r.running++
	return c, f
}

// least returns the delivery that gives a call its key. The order of a batch can differ between runs.
func (c *call) least() delivery {
	return slices.MinFunc(c.deliveries, func(a, b delivery) int { return strings.Compare(a.key, b.key) })
}

func (r *Run) endCall(c *call) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c.ended = r.cluster.Now()
	r.running--
	close(r.changed)
	r.changed = make(chan struct{})
}

// tellResult adds what a handler has returned to the story.
func (r *Run) tellResult(c *call, views []*rocketmq.MessageView, err error) {
	var results []string
	for i := range views {
		result := "done"
		if err := consumer.ErrorOf(err, i); err != nil {
			result = quoted(err)
		}
		results = append(results, result)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	c.failure = ""
	for i, d := range c.deliveries {
		if results[i] != "done" {
			c.failure = r.nameOf(d.message) + ": " + results[i]
		}
		r.tellLocked("%s handles %s, attempt %d: %s", c.consumer.Group, r.nameOf(d.message), views[i].Attempt, results[i])
	}
}

// noteUse records the operations of a call in the first run.
func (r *Run) noteUse(c *call, u use) (hidden bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended || !c.ended.IsZero() || u.nth > maxRounds {
		return false
	}
	i := slices.IndexFunc(c.operations, func(o operation) bool { return o.operationID == u.operationID })
	if i < 0 {
		i = len(c.operations)
		c.operations = append(c.operations, operation{operationID: u.operationID, derives: u.derives, inTransaction: c.open > 0})
	}
	c.operations[i].pausable = c.operations[i].pausable || u.pauses
	return false
}

// maxRounds is how many rounds of a loop in a handler are explored. The second one shows what becomes of partial work.
const maxRounds = 2
