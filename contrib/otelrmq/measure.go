package otelrmq

import (
	"context"
	"errors"
	"runtime/debug"
	"slices"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/metric"
	semconv "go.opentelemetry.io/otel/semconv/v1.44.0"
	"go.opentelemetry.io/otel/trace"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
)

var errGoexit = errors.New("the goroutine has exited")

// instruments are the metrics of one operation.
type instruments struct {
	messages metric.Int64Counter
	duration metric.Float64Histogram
	anyTopic bool // the topic may be invalid or missing; such names are left out to limit the series
}

func newInstruments(m metric.Meter, messages, duration string) (instruments, error) {
	c, counterErr := m.Int64Counter(messages, metric.WithUnit("{message}"))
	h, histogramErr := m.Float64Histogram(duration, metric.WithUnit("s"),
		metric.WithExplicitBucketBoundaries(.005, .01, .025, .05, .075, .1, .25, .5, .75, 1, 2.5, 5, 7.5, 10))
	return instruments{messages: c, duration: h}, errors.Join(counterErr, histogramErr)
}

// measure calls f, an operation on one message. It records the outcome and ends the span of
// ctx, even if f panics.
func (in instruments) measure(ctx context.Context, attrs []attribute.KeyValue, f func() error) (err error) {
	began := time.Now()
	err = errGoexit // until f returns
	defer func() {
		span, failure := trace.SpanFromContext(ctx), err
		if v := recover(); v != nil {
			defer panic(v) // the stack still has the frames of the first panic
			failure = &rocketmq.PanicError{Value: v}
			recordError(span, failure, semconv.ExceptionStacktrace(string(debug.Stack())))
		}
		if isUntried(failure) {
			attrs = append(attrs, attribute.String("error.type", "untried"))
		} else if failure != nil {
			attrs = append(attrs, markFailed(span, failure))
		}
		if in.anyTopic && (errors.Is(failure, rocketmq.ErrInvalidMessage) || errors.Is(failure, rocketmq.ErrTopicNotFound)) {
			attrs = slices.DeleteFunc(attrs, func(a attribute.KeyValue) bool { return a.Key == keyTopic })
		}
		set := metric.WithAttributes(attrs...)
		in.messages.Add(ctx, 1, set)
		in.duration.Record(ctx, time.Since(began).Seconds(), set)
		span.End()
	}()
	return f()
}

// markFailed sets the status and the error.type of span, and returns that attribute.
func markFailed(span trace.Span, err error) attribute.KeyValue {
	class := attribute.String("error.type", errorType(err))
	span.SetAttributes(class)
	span.SetStatus(codes.Error, errorText(err))
	return class
}

// isPostponed reports whether a handler has returned consumer.Postpone. Acked without an error also leaves a message untried, but has no delay.
func isPostponed(err error) bool {
	outcome, delay := consumer.OutcomeOf(err)
	return outcome == rocketmq.ConsumeUntried && delay > 0
}

// isUntried reports whether a message was left for another call, because an earlier one of its batch has failed.
func isUntried(err error) bool {
	outcome, _ := consumer.OutcomeOf(err)
	return outcome == rocketmq.ConsumeUntried && errors.Unwrap(err) == nil
}

// errorType returns one of a few words, which keeps the number of time series bounded.
func errorType(err error) string {
	if _, ok := errors.AsType[*rocketmq.PanicError](err); ok {
		return "panic"
	}
	if isPostponed(err) {
		return "postponed"
	}
	for _, c := range []struct {
		err  error
		name string
	}{
		{errGoexit, "panic"},
		{context.Canceled, "canceled"},
		{context.DeadlineExceeded, "timeout"},
		{rocketmq.ErrTimeout, "timeout"},
		{rocketmq.ErrInvalidMessage, "invalid_message"},
		{rocketmq.ErrTopicNotFound, "topic_not_found"},
		{rocketmq.ErrUnauthorized, "unauthorized"},
		{rocketmq.ErrBusy, "busy"},
		{rocketmq.ErrConnection, "connection"},
	} {
		if errors.Is(err, c.err) {
			return c.name
		}
	}
	return "_OTHER"
}
