package otelrmq_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"runtime/debug"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"go.opentelemetry.io/otel/baggage"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestContextThatDoesNotFitIsLeftOut(t *testing.T) {
	f := setup(t)
	full := order()
	for n := rocketmq.MaxProperties; full.Tag == "" || full.Validate() != nil; n -= 10 {
		full.Tag, full.Properties = "t", map[string]string{"p": strings.Repeat("x", n)}
	}
	huge := must(baggage.Baggage{}.SetMember(must(baggage.NewMemberRaw("k", strings.Repeat("x", 40_000)))))
	for _, m := range []*rocketmq.Message{order(), full} {
		must(f.p.Send(baggage.ContextWithBaggage(t.Context(), huge), m))
	}
	stored, spans := f.cluster.Messages("orders"), f.named(t, "send orders", 2)
	equal(t, stored[0].Properties.Get("traceparent") != "", true)
	equal(t, stored[1].Properties.Get("p"), full.Properties["p"])
	equal(t, len(spans[0].Events), 1)
	equal(t, len(spans[1].Events), 2)
}

func TestLargeBodyKeepsTheContext(t *testing.T) {
	f, m := setup(t), order()
	m.Body = make([]byte, rocketmq.MaxBody+1)
	must(f.Producer()(func(_ context.Context, sent *rocketmq.Message) (rocketmq.SendResult, error) {
		equal(t, sent.Properties["traceparent"] != "", true)
		return rocketmq.SendResult{}, nil
	})(t.Context(), m))
}

func TestSpansAreValidUTF8(t *testing.T) {
	f, bad := setup(t), "a\xff"
	_, _ = f.p.Send(t.Context(), &rocketmq.Message{Topic: bad})
	m := &rocketmq.MessageView{Topic: bad, ID: bad, Tag: bad, ShardingKey: bad, Keys: []string{bad}}
	err := f.Process(t.Context(), "billing", m, func(context.Context, *rocketmq.MessageView) error { return errors.New(bad) })
	f.OnConsume(t.Context(), rocketmq.ConsumeInfo{Message: m, Outcome: rocketmq.ConsumeRetry, Err: err})
	equal(t, m.Keys[0], bad)
	for _, s := range f.spans.GetSpans() {
		text, attrs := s.Name+s.Status.Description, s.Attributes
		for _, e := range s.Events {
			attrs = append(attrs, e.Attributes...)
		}
		for _, a := range attrs {
			text += fmt.Sprint(a.Value.AsInterface())
		}
		if !utf8.ValidString(text) {
			t.Errorf("OTLP cannot carry %q", text)
		}
	}
}

func TestSpansHaveNoSecretsOfURLs(t *testing.T) {
	f, m := setup(t), &rocketmq.MessageView{Topic: "orders"}
	failure := &url.Error{Op: "Get", URL: "https://pay.example/charge?access_token=SECRET", Err: io.EOF}
	_, _ = f.Producer()(func(context.Context, *rocketmq.Message) (rocketmq.SendResult, error) {
		return rocketmq.SendResult{}, failure
	})(t.Context(), order())
	err := f.Process(t.Context(), "billing", m, func(context.Context, *rocketmq.MessageView) error { return failure })
	equal(t, err, error(failure))
	f.OnConsume(t.Context(), rocketmq.ConsumeInfo{Message: m, Outcome: rocketmq.ConsumeRetry, Err: err})
	func() {
		defer func() { equal(t, recover(), any(failure)) }()
		_ = f.Process(t.Context(), "billing", m, func(context.Context, *rocketmq.MessageView) error { panic(failure) })
	}()

	equal(t, len(f.spans.GetSpans()), 4)
	for _, s := range f.spans.GetSpans() {
		equal(t, strings.HasSuffix(s.Status.Description, `Get "https://pay.example/charge?***": EOF`), true)
		equal(t, strings.Contains(fmt.Sprint(s.Events), "SECRET"), false)
	}
	event := f.named(t, "retry orders", 1)[0].Events[0]
	equal(t, event.Name, "exception")
	equal(t, attr(tracetest.SpanStub{Attributes: event.Attributes}, "exception.type"), "*url.Error")
}

func TestOnewayAndLingeringSends(t *testing.T) {
	f, ctx := setup(t), t.Context()
	p := must(producer.New(f.client, producer.WithMiddleware(f.Producer()), producer.WithLinger(20*time.Millisecond, 1<<16)))
	equal(t, p.SendOneway(ctx, order()), nil)
	for range 50 {
		p.SendAsync(ctx, order(), func(_ rocketmq.SendResult, err error) { equal(t, err, nil) })
	}
	equal(t, p.Close(ctx), nil)
	ids := map[string]bool{}
	for _, s := range f.named(t, "send orders", 51) {
		equal(t, attr(s, "rocketmq.send.attempts"), "1")
		ids[attr(s, "messaging.message.id")] = true
	}
	equal(t, len(ids), 51)
}

func TestFailedBatchReportsItsAttempts(t *testing.T) {
	f := setup(t)
	f.cluster.On(testbroker.SendMessage).Reply(rocketmq.CodeNoPermission, "no")
	_, _ = f.p.SendBatch(t.Context(), []*rocketmq.Message{order(), order()})
	for _, s := range f.named(t, "send orders", 2) {
		equal(t, attr(s, "error.type") != "", true)
		equal(t, attr(s, "rocketmq.send.attempts") != "", true)
	}
}

func TestHandlerTimeoutIsAnError(t *testing.T) {
	f, m := setup(t), &rocketmq.MessageView{Topic: "orders"}
	ctx, cancel := context.WithTimeoutCause(t.Context(), 0, consumer.ErrHandlerTimeout)
	defer cancel()
	equal(t, f.Process(ctx, "billing", m, func(context.Context, *rocketmq.MessageView) error { return nil }), nil)
	f.OnConsume(t.Context(), rocketmq.ConsumeInfo{Message: m, Outcome: rocketmq.ConsumeDeadLetter, Err: consumer.ErrHandlerTimeout})
	for _, name := range []string{"process orders", "dead-letter orders"} {
		s := f.named(t, name, 1)[0]
		equal(t, s.Status.Code, codes.Error)
		equal(t, attr(s, "error.type"), "timeout")
	}
}

func panickingHandler(context.Context, *rocketmq.MessageView) error { panic("boom") }

func TestPanicHasValueAndStack(t *testing.T) {
	f := setup(t)
	defer func() {
		equal(t, recover(), "boom")
		equal(t, strings.Contains(string(debug.Stack()), "panickingHandler"), true) // for the consumer's log
		s := f.named(t, "process orders", 1)[0]
		equal(t, s.Status.Description, "rocketmq: panic: boom")
		equal(t, strings.Contains(fmt.Sprint(s.Events), "panickingHandler"), true)
	}()
	_ = f.Process(t.Context(), "billing", &rocketmq.MessageView{Topic: "orders"}, panickingHandler)
}

func TestRejectedTopicsAreNotLabels(t *testing.T) {
	f := setup(t)
	for _, topic := range []string{"not valid", "not valid either", "missing1", "missing2"} {
		_, _ = f.p.Send(t.Context(), &rocketmq.Message{Topic: topic, Body: []byte("x")})
		equal(t, attr(f.named(t, "send "+topic, 1)[0], "messaging.destination.name"), topic)
	}
	var data metricdata.ResourceMetrics
	equal(t, f.metrics.Collect(t.Context(), &data), nil)
	equal(t, len(data.ScopeMetrics[0].Metrics[0].Data.(metricdata.Sum[int64]).DataPoints), 2)
}
