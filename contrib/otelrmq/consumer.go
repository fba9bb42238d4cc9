package otelrmq

import (
	"context"
	"errors"
	"maps"
	"slices"

	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/trace"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
)

// WrapHandle implements rocketmq.Middleware. It records a span for each message, also in a batch, where each span
// lasts as long as the whole call. The context of the message has that span and the baggage of its sender.
func (t *Telemetry) WrapHandle(group string, next func(context.Context, *rocketmq.MessageView) error) func(context.Context, *rocketmq.MessageView) error {
	return func(ctx context.Context, m *rocketmq.MessageView) error { return t.Process(ctx, group, m, next) }
}

// Process calls f, records it as a handler's call, and returns its error. It is for the messages
// of pull, lite pull and simple consumers, and for handlers whose client does not have t as middleware.
func (t *Telemetry) Process(ctx context.Context, group string, m *rocketmq.MessageView, f func(context.Context, *rocketmq.MessageView) error) (err error) {
	attrs := append(t.operationAttrs("process", "process", m.Topic), keyGroup.String(group))
	ctx, _ = t.startLinked(ctx, "process", m, trace.WithSpanKind(trace.SpanKindConsumer), trace.WithAttributes(attrs...))
	_ = t.process.measure(ctx, attrs, func() error {
		err = f(consumer.ContextOf(ctx, m), m)
		// After the timeout the consumer may have failed the message, whatever the result.
		if cause := context.Cause(ctx); err == nil && errors.Is(cause, consumer.ErrHandlerTimeout) {
			return cause
		}
		return err
	})
	return err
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
	_, span := t.startLinked(ctx, name, c.Message, trace.WithSpanKind(trace.SpanKindClient), trace.WithAttributes(attrs...))
	if c.Err != nil {
		recordError(span, c.Err)
	}
	if c.Err != nil && !postponed {
		markFailed(span, c.Err)
	}
	span.End()
}

// startLinked starts a span with a link to the send span of m.
func (t *Telemetry) startLinked(ctx context.Context, operation string, m *rocketmq.MessageView, opts ...trace.SpanStartOption) (context.Context, trace.Span) {
	// Not ctx: its span would be taken for the sender of a message that has no context.
	if link := trace.LinkFromContext(t.extract(context.Background(), m), keyID.String(validText(m.ID))); link.SpanContext.IsValid() {
		opts = append(opts, trace.WithLinks(link))
	}
	parent := t.extract(ctx, m)
	if !t.childSpans {
		parent = trace.ContextWithSpan(parent, trace.SpanFromContext(ctx))
	}
	opts = append(opts, trace.WithAttributes(receivedAttrs(m)...))
	return t.tracer.Start(parent, operation+" "+validText(m.Topic), opts...)
}

func (t *Telemetry) extract(ctx context.Context, m *rocketmq.MessageView) context.Context {
	return t.propagator.Extract(ctx, carrier{m})
}

// carrier lets a propagator read the properties of a message without copying them.
type carrier struct{ m *rocketmq.MessageView }

func (c carrier) Get(name string) string { return c.m.Properties.Get(name) }
func (c carrier) Keys() []string         { return slices.Collect(maps.Keys(c.m.Properties.User())) }
func (carrier) Set(_, _ string)          {}
