package consumer

import (
	"context"
	"errors"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
	"github.com/gorocketmq/rocketmq/internal/sdk/msgtrace"
)

// lateAfter is how long after its timeout a handler may still return a result that counts.
const lateAfter = time.Second

// traceCalls returns middleware that records the calls of handlers. An ordered consumer
// waits for a handler that has timed out, so its result always counts.
func traceCalls(t *msgtrace.Tracer, timeout time.Duration, ordered bool) Middleware {
	record := func(ctx context.Context, msgs []*rocketmq.MessageView, h Handler) (err error) {
		began := time.Now()
		call := t.Begin(msgs)
		outcome, late := msgtrace.Panicked, true // if h does not return
		defer func() {
			call.End(outcome, func(i int) (bool, error) {
				result := classify(err, i)
				return !late && result.Kind == dispatch.Done, result.Err
			})
		}()
		err = h.Handle(ctx, msgs)
		took := time.Since(began)
		late = timeout > 0 && took >= timeout+lateAfter && !ordered
		var pe *rocketmq.PanicError
		switch {
		case timeout > 0 && took >= timeout:
			outcome = msgtrace.TimedOut
		case errors.As(err, &pe): // Each recovers panics in a batch
			outcome = msgtrace.Panicked
		case err != nil:
			outcome = msgtrace.Failed
		default:
			outcome = msgtrace.Succeeded
		}
		return err
	}
	return func(next Handler) Handler {
		return HandlerFunc(func(ctx context.Context, msgs []*rocketmq.MessageView) error { return record(ctx, msgs, next) })
	}
}
