// Package otelrmq records OpenTelemetry traces and metrics of producers and consumers,
// following the semantic conventions for messaging.
package otelrmq

import (
	"errors"
	"fmt"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/propagation"
	semconv "go.opentelemetry.io/otel/semconv/v1.44.0"
	"go.opentelemetry.io/otel/trace"

	"github.com/gorocketmq/rocketmq"
)

const scope = "github.com/gorocketmq/rocketmq/contrib/otelrmq"

// schemaURL names the last version of the conventions that has our attributes. Version 1.45 renames messaging.system and
// messaging.rocketmq.*, and users' dashboards follow the names.
const schemaURL = semconv.SchemaURL

// Telemetry traces all sends and handlers of a client: pass it to rocketmq.WithMiddleware. It is safe for concurrent use.
//
// To trace only some producers and consumers, use [Telemetry.Producer] and [Telemetry.Process] instead, and pass it
// to [rocketmq.WithHooks], which records brokers, send attempts, retries, dead letters and skips.
type Telemetry struct {
	config
	tracer        trace.Tracer
	send, process instruments
	unfinished    metric.Int64Counter
	skipped       metric.Int64Counter
}

type config struct {
	tracers    trace.TracerProvider
	meters     metric.MeterProvider
	propagator propagation.TextMapPropagator
	namespace  string
	childSpans bool
}

// Option is an option of [New].
type Option func(*config)

// WithTracerProvider sets where spans go. The default is the global provider.
func WithTracerProvider(p trace.TracerProvider) Option { return func(c *config) { c.tracers = p } }

// WithMeterProvider sets where metrics go. The default is the global provider.
func WithMeterProvider(p metric.MeterProvider) Option { return func(c *config) { c.meters = p } }

// WithPropagator sets how the context is stored in message properties. The default is W3C
// Trace Context and Baggage, as in Java. It is not the global propagator, because that
// stores nothing unless it is set.
func WithPropagator(p propagation.TextMapPropagator) Option {
	return func(c *config) { c.propagator = p }
}

// WithNamespace reports the namespace that was given to [rocketmq.WithNamespace].
func WithNamespace(ns string) Option { return func(c *config) { c.namespace = ns } }

// WithChildSpans makes the spans of consumers children of the send span, so that one trace
// covers the life of a message. By default they only link to it.
func WithChildSpans() Option { return func(c *config) { c.childSpans = true } }

// New returns a Telemetry. It fails if a provider or the propagator is nil, or if the
// meter provider rejects an instrument.
func New(opts ...Option) (*Telemetry, error) {
	c := config{
		tracers:    otel.GetTracerProvider(),
		meters:     otel.GetMeterProvider(),
		propagator: propagation.NewCompositeTextMapPropagator(propagation.TraceContext{}, propagation.Baggage{}),
	}
	for _, o := range opts {
		o(&c)
	}
	if c.tracers == nil || c.meters == nil || c.propagator == nil {
		return nil, fmt.Errorf("%w: otelrmq: a provider or the propagator is nil; omit the option to get the default", rocketmq.ErrInvalidOption)
	}
	meter := c.meters.Meter(scope, metric.WithSchemaURL(schemaURL))
	send, sendErr := newInstruments(meter, "messaging.client.sent.messages", "messaging.client.operation.duration")
	process, processErr := newInstruments(meter, "messaging.client.consumed.messages", "messaging.process.duration")
	unfinished, unfinishedErr := meter.Int64Counter("messaging.rocketmq.unfinished.messages", metric.WithUnit("{message}"))
	skipped, skippedErr := meter.Int64Counter("messaging.rocketmq.skipped.messages", metric.WithUnit("{message}"))
	if err := errors.Join(sendErr, processErr, unfinishedErr, skippedErr); err != nil {
		return nil, fmt.Errorf("otelrmq: create instruments: %w", err)
	}
	send.anyTopic = true
	tracer := c.tracers.Tracer(scope, trace.WithSchemaURL(schemaURL))
	return &Telemetry{config: c, tracer: tracer, send: send, process: process, unfinished: unfinished, skipped: skipped}, nil
}
