package consumer

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
	"github.com/gorocketmq/rocketmq/internal/sdk/msgtrace"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// WithTrace records in a trace topic when each message was handled, by whom, how long that took,
// and the text of the handler's error. The console, "rmq msg history" and Apache's tools read these
// records. An empty topic means RMQ_SYS_TRACE_TOPIC, which exists on brokers with
// traceTopicEnable. Any other topic must have been created, and belongs to the client's
// namespace. The default is that of [rocketmq.WithTrace], or no traces.
//
// Whoever may read the trace topic sees the errors. Queries and user information of URLs are hidden; keep other secrets out of them.
//
// Tracing never delays a message or makes it fail. Records are sent in the background, at the
// latest after 5 s. Records that cannot be sent, or that are produced faster than they can be
// sent, are dropped and the number is logged. When the consumer closes it sends the remaining
// records and waits up to 5 s for that. There are no records of messages that brokers exclude
// from tracing (traceOn=false).
func WithTrace(topic string) HandlerOption {
	return option(func(c *config) {
		if topic == "" {
			topic = wire.TopicTrace
		} else if err := wire.ValidateTopic(topic); err != nil {
			c.fault("WithTrace", "%w", err)
		} else if !wire.MaySendTo(topic) {
			c.fault("WithTrace", "the topic %q is reserved for the system", topic)
		}
		c.trace = topic
	})
}

// inheritTrace takes the trace topic of the client, unless the consumer has its own.
func (c *config) inheritTrace(h *bridge.Handle) { c.trace = cmp.Or(c.trace, h.Trace) }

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
