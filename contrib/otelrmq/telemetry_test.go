package otelrmq_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/baggage"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/contrib/otelrmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

type fixture struct {
	*otelrmq.Telemetry
	cluster *testbroker.Cluster
	client  *rocketmq.Client
	p       *producer.Producer
	spans   *tracetest.InMemoryExporter
	metrics *sdkmetric.ManualReader
	tracer  trace.Tracer
}

func setup(t *testing.T, opts ...otelrmq.Option) *fixture {
	f := &fixture{spans: tracetest.NewInMemoryExporter(), metrics: sdkmetric.NewManualReader()}
	tracers := sdktrace.NewTracerProvider(sdktrace.WithSyncer(f.spans))
	meters := sdkmetric.NewMeterProvider(sdkmetric.WithReader(f.metrics))
	f.tracer = tracers.Tracer("shop")
	f.Telemetry = must(otelrmq.New(append(opts, otelrmq.WithTracerProvider(tracers), otelrmq.WithMeterProvider(meters))...))
	f.cluster = testbroker.New(t, testbroker.Topic("orders", 1))
	f.client = f.cluster.Client(t, rocketmq.WithHooks(f.Telemetry))
	f.p = must(producer.New(f.client, producer.WithMiddleware(f.Producer())))
	return f
}

func (f *fixture) named(t *testing.T, name string, n int) tracetest.SpanStubs {
	t.Helper()
	spans := slices.DeleteFunc(f.spans.GetSpans(), func(s tracetest.SpanStub) bool { return s.Name != name })
	if len(spans) != n {
		t.Fatalf("%d spans %q, want %d", len(spans), name, n)
	}
	return spans
}

func attr(s tracetest.SpanStub, key attribute.Key) string {
	set := attribute.NewSet(s.Attributes...)
	if v, ok := set.Value(key); ok {
		return fmt.Sprint(v.AsInterface())
	}
	return ""
}

func equal[T comparable](t *testing.T, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("got %v, want %v", got, want)
	}
}

func order() *rocketmq.Message { return &rocketmq.Message{Topic: "orders", Body: []byte("42")} }

func TestEverySendCarriesItsOwnSpan(t *testing.T) {
	f := setup(t)
	ctx, request := f.tracer.Start(t.Context(), "request")
	m := order()
	m.Properties = map[string]string{"shop": "a", "tracestate": "stale=1"}
	must(f.p.Send(ctx, m))
	must(f.p.SendBatch(ctx, []*rocketmq.Message{m, m}))
	done := make(chan error, 1)
	f.p.SendAsync(ctx, m, func(_ rocketmq.SendResult, err error) { done <- err })
	equal(t, <-done, nil)
	check := func(context.Context, *rocketmq.MessageView) (txn.State, error) { return txn.Commit, nil }
	tx := must(txn.NewProducer(f.client, "shop", check, txn.WithProducer(producer.WithMiddleware(f.TxnProducer()))))
	must(tx.Send(ctx, m, func(context.Context, txn.Tx) (txn.State, error) { return txn.Commit, nil }))
	equal(t, f.cluster.WaitDecided(ctx), nil)

	equal(t, fmt.Sprint(m.Properties), "map[shop:a tracestate:stale=1]")
	stored := map[string]rocketmq.Properties{}
	for _, v := range f.cluster.Messages("orders") {
		stored[v.ID] = v.Properties
	}
	spans := f.named(t, "send orders", 5)
	for _, s := range spans {
		props := stored[attr(s, "messaging.message.id")]
		equal(t, props.Get("traceparent"), fmt.Sprintf("00-%s-%s-01", s.SpanContext.TraceID(), s.SpanContext.SpanID()))
		equal(t, props.Get("tracestate"), "")
		equal(t, props.Get("shop"), "a")
		equal(t, s.Parent.SpanID(), request.SpanContext().SpanID())
		equal(t, attr(s, "rocketmq.send.attempts"), "1")
	}
	equal(t, attr(spans[4], "messaging.rocketmq.message.type"), "transaction")
}

func TestFailuresAndMetrics(t *testing.T) {
	f := setup(t)
	_, err := f.p.Send(t.Context(), &rocketmq.Message{Topic: "orders"})
	equal(t, errors.Is(err, rocketmq.ErrInvalidMessage), true)
	equal(t, attr(f.named(t, "send orders", 1)[0], "error.type"), "invalid_message")
	func() {
		defer func() { equal(t, recover(), "boom") }()
		_ = f.Process(t.Context(), "billing", &rocketmq.MessageView{Topic: "orders"}, func(context.Context, *rocketmq.MessageView) error { panic("boom") })
	}()
	equal(t, attr(f.named(t, "process orders", 1)[0], "error.type"), "panic")

	var data metricdata.ResourceMetrics
	equal(t, f.metrics.Collect(t.Context(), &data), nil)
	equal(t, len(data.ScopeMetrics[0].Metrics), 4)
	for _, m := range data.ScopeMetrics[0].Metrics {
		switch d := m.Data.(type) {
		case metricdata.Sum[int64]:
			equal(t, d.DataPoints[0].Value, 1)
			equal(t, d.DataPoints[0].Attributes.HasValue("error.type"), true)
		case metricdata.Histogram[float64]:
			equal(t, d.DataPoints[0].Count, 1)
		default:
			t.Errorf("%s is a %T", m.Name, d)
		}
	}
}

func TestSkipsAreCounted(t *testing.T) {
	f := setup(t)
	f.OnSkip(rocketmq.SkipInfo{Group: "billing", Queue: rocketmq.Queue{Topic: "orders"}, From: 3, To: 10, Cause: rocketmq.SkipExpired})
	var data metricdata.ResourceMetrics
	equal(t, f.metrics.Collect(t.Context(), &data), nil)
	skipped := data.ScopeMetrics[0].Metrics[0]
	equal(t, skipped.Name, "messaging.rocketmq.skipped.messages")
	point := skipped.Data.(metricdata.Sum[int64]).DataPoints[0]
	equal(t, point.Value, 7)
	cause, _ := point.Attributes.Value("messaging.rocketmq.skip.cause")
	equal(t, cause.AsString(), "expired")
}

func TestSimpleConsumerLinksAndGetsBaggage(t *testing.T) {
	f, ctx := setup(t), t.Context()
	must(f.p.Send(baggage.ContextWithBaggage(ctx, must(baggage.Parse("user=ann"))), order()))
	c := must(consumer.NewSimple(f.client, "billing", consumer.FromTopic("orders", selector.All()), consumer.StartFrom(rocketmq.Earliest())))
	m := must(c.Receive(ctx, 1, time.Minute))[0]
	equal(t, f.Process(ctx, "billing", m.MessageView, func(ctx context.Context, _ *rocketmq.MessageView) error {
		equal(t, baggage.FromContext(ctx).String(), "user=ann")
		return m.Ack(ctx)
	}), nil)
	s := f.named(t, "process orders", 1)[0]
	equal(t, s.Parent.IsValid(), false)
	equal(t, s.Links[0].SpanContext.SpanID(), f.named(t, "send orders", 1)[0].SpanContext.SpanID())
}

func TestOneTraceFromRequestToDeadLetter(t *testing.T) {
	f := setup(t, otelrmq.WithChildSpans())
	h := consumer.Each(func(context.Context, *rocketmq.MessageView) error {
		return consumer.RetryAfter(time.Second, errors.New("card declined"))
	})
	f.cluster.Run(t, must(consumer.NewPush(f.cluster.Client(t, rocketmq.WithMiddleware(f.Telemetry)), "billing", consumer.Subscribe("orders", selector.All(), h),
		consumer.WithMaxAttempts(2), consumer.StartFrom(rocketmq.Earliest()))))
	ctx, request := f.tracer.Start(t.Context(), "POST /orders")
	m := order()
	m.Delay = rocketmq.DelayLevel(1)
	must(f.p.Send(ctx, m))
	request.End()
	if err := f.cluster.WaitConsumed(t.Context(), "billing", "%RETRY%billing", 1); err != nil {
		t.Fatal(err)
	}
	equal(t, f.Process(t.Context(), "support", f.cluster.DeadLetters("billing")[0], func(context.Context, *rocketmq.MessageView) error { return nil }), nil)

	send := f.named(t, "send orders", 1)[0]
	equal(t, attr(send, "messaging.rocketmq.message.delay_time_level"), "1")
	for _, s := range slices.Concat(f.named(t, "process orders", 3), f.named(t, "retry orders", 1), f.named(t, "dead-letter orders", 1)) {
		equal(t, s.Parent.SpanID(), send.SpanContext.SpanID())
	}
	if *update {
		equal(t, os.WriteFile("trace.svg", draw(f.spans.GetSpans()), 0o644), nil)
	}
}

func TestPostponedMessage(t *testing.T) {
	f := setup(t)
	must(f.p.Send(t.Context(), order()))
	var calls atomic.Int32
	handler := consumer.Each(func(context.Context, *rocketmq.MessageView) error {
		if calls.Add(1) == 1 {
			return consumer.Postpone(time.Millisecond, context.DeadlineExceeded)
		}
		return nil
	})
	f.cluster.Run(t, must(consumer.NewPush(f.cluster.Client(t, rocketmq.WithMiddleware(f.Telemetry)), "billing", consumer.Subscribe("orders", selector.All(), handler))))
	equal(t, f.cluster.WaitIdle(t.Context()), nil)
	equal(t, attr(f.named(t, "process orders", 2)[0], "error.type"), "postponed")
	decision := f.named(t, "postponed orders", 1)[0]
	equal(t, attr(decision, "error.type"), "")
	equal(t, len(decision.Events), 1)

	var data metricdata.ResourceMetrics
	equal(t, f.metrics.Collect(t.Context(), &data), nil)
	all := data.ScopeMetrics[0].Metrics
	i := slices.IndexFunc(all, func(m metricdata.Metrics) bool { return m.Name == "messaging.rocketmq.unfinished.messages" })
	point := all[i].Data.(metricdata.Sum[int64]).DataPoints[0]
	operation, _ := point.Attributes.Value("messaging.operation.name")
	equal(t, operation.AsString(), "postponed")
	equal(t, point.Value, 1)
}

func TestMiddlewareOfClientGivesEachMessageOfABatchItsSpan(t *testing.T) {
	f := setup(t, otelrmq.WithChildSpans())
	client := f.cluster.Client(t, rocketmq.WithMiddleware(f.Telemetry))
	p := must(producer.New(client))
	for range 3 {
		must(p.Send(t.Context(), order()))
	}
	traces := make(chan trace.TraceID, 3)
	var failed atomic.Bool
	handler := consumer.Each(func(ctx context.Context, m *rocketmq.MessageView) error {
		if m.Offset == 1 && !failed.Swap(true) {
			return consumer.RetryAfter(time.Millisecond, errors.New("not yet"))
		}
		traces <- trace.SpanContextFromContext(ctx).TraceID()
		return nil
	})
	c := must(consumer.NewOrdered(client, "billing", consumer.StartFrom(rocketmq.Earliest()),
		consumer.Subscribe("orders", selector.All(), handler, consumer.Batch(3))))
	f.cluster.Run(t, c)
	for _, send := range f.named(t, "send orders", 3) {
		equal(t, <-traces, send.SpanContext.TraceID())
		equal(t, attr(send, "rocketmq.send.attempts"), "1")
	}
	equal(t, c.Close(t.Context()), nil)
	failures := slices.DeleteFunc(f.named(t, "process orders", 5), func(s tracetest.SpanStub) bool { return attr(s, "error.type") == "" })
	equal(t, len(failures), 1)
}
