package otelrmq

import (
	"context"
	"errors"
	"maps"
	"slices"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/trace"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
)

// Consumer returns middleware for a push or ordered consumer of the group. It records a
// span for each handler call. The context of the handler has that span, and for a single
// message also the baggage of the sender.
func (t *Telemetry) Consumer(group string) consumer.Middleware {
	return func(next consumer.Handler) consumer.Handler {
		return consumer.HandlerFunc(func(ctx context.Context, msgs []*rocketmq.MessageView) (err error) {
			if len(msgs) == 0 {
				return next.Handle(ctx, msgs)
			}
			attrs := append(t.operationAttrs("process", "process", msgs[0].Topic), keyGroup.String(group))
			ctx, _ = t.startLinked(ctx, "process", msgs, trace.WithSpanKind(trace.SpanKindConsumer), trace.WithAttributes(attrs...))
			_ = t.process.measure(ctx, attrs, len(msgs), func() error {
				err = next.Handle(ctx, msgs)
				// After the timeout the consumer may have failed the messages, whatever the result.
				if cause := context.Cause(ctx); err == nil && errors.Is(cause, consumer.ErrHandlerTimeout) {
					return cause
				}
				return err
			})
			return err
		})
	}
}

// WrapHandle implements rocketmq.Middleware. It records a span for each message, also in a batch, where each span
// lasts as long as the whole call. The context of the message has that span and the baggage of its sender.
func (t *Telemetry) WrapHandle(group string, next func(context.Context, *rocketmq.MessageView) error) func(context.Context, *rocketmq.MessageView) error {
	h := t.Consumer(group)(consumer.Each(next))
	return func(ctx context.Context, m *rocketmq.MessageView) error {
		return h.Handle(ctx, []*rocketmq.MessageView{m})
	}
}

// Process calls f, records the call like that of a handler, and returns its error. It is
// for the messages of pull, lite pull and simple consumers.
func (t *Telemetry) Process(ctx context.Context, group string, m *rocketmq.MessageView, f func(context.Context, *rocketmq.MessageView) error) error {
	return t.Consumer(group)(consumer.Each(f)).Handle(ctx, []*rocketmq.MessageView{m})
}

// OnConsume implements [rocketmq.HookConsume]. For a message that is not done, it marks the
// decision of the consumer with a span, such as "retry orders", "dead-letter orders" or "postponed orders",
// and counts it.
func (t *Telemetry) OnConsume(ctx context.Context, c rocketmq.ConsumeInfo) {
	if c.Outcome == rocketmq.ConsumeDone {
		return
	}
	name, postponed := c.Outcome.String(), c.Outcome == rocketmq.ConsumeUntried && c.Err != nil
	if postponed {
		name = "postponed"
	}
	attrs := append(t.operationAttrs("settle", name, c.Message.Topic), keyGroup.String(c.Group))
	t.unfinished.Add(ctx, 1, metric.WithAttributes(attrs...))
	_, span := t.startLinked(ctx, name, []*rocketmq.MessageView{c.Message}, trace.WithSpanKind(trace.SpanKindClient), trace.WithAttributes(attrs...))
	if c.Err != nil {
		recordError(span, c.Err)
	}
	if c.Err != nil && !postponed {
		markFailed(span, c.Err)
	}
	span.End()
}

// startLinked starts a span with links to the send spans of msgs.
func (t *Telemetry) startLinked(ctx context.Context, operation string, msgs []*rocketmq.MessageView, opts ...trace.SpanStartOption) (context.Context, trace.Span) {
	for _, m := range msgs {
		// Not ctx: its span would be taken for the sender of a message that has no context.
		if link := trace.LinkFromContext(t.extract(context.Background(), m), keyID.String(validText(m.ID))); link.SpanContext.IsValid() {
			opts = append(opts, trace.WithLinks(link))
		}
	}
	name := operation + " " + validText(msgs[0].Topic)
	if len(msgs) > 1 {
		return t.tracer.Start(ctx, name, append(opts, trace.WithAttributes(attribute.Int("messaging.batch.message_count", len(msgs))))...)
	}
	parent := t.extract(ctx, msgs[0])
	if !t.childSpans {
		parent = trace.ContextWithSpan(parent, trace.SpanFromContext(ctx))
	}
	return t.tracer.Start(parent, name, append(opts, trace.WithAttributes(receivedAttrs(msgs[0])...))...)
}

func (t *Telemetry) extract(ctx context.Context, m *rocketmq.MessageView) context.Context {
	return t.propagator.Extract(ctx, carrier{m})
}

// carrier lets a propagator read the properties of a message without copying them.
type carrier struct{ m *rocketmq.MessageView }

func (c carrier) Get(name string) string { return c.m.Properties.Get(name) }
func (c carrier) Keys() []string         { return slices.Collect(maps.Keys(c.m.Properties.User())) }
func (carrier) Set(_, _ string)          {}
