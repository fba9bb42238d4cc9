package otelrmq_test

import (
	"context"
	"fmt"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/contrib/otelrmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func Example() {
	ctx := context.Background()
	cluster := must(testbroker.Start(ctx, testbroker.Topic("orders", 1)))
	defer cluster.Close(ctx)

	spans := tracetest.NewInMemoryExporter() // in production, an OTLP exporter
	tracers := sdktrace.NewTracerProvider(sdktrace.WithSyncer(spans))
	tel := must(otelrmq.New(otelrmq.WithTracerProvider(tracers), otelrmq.WithChildSpans()))
	client := must(rocketmq.NewClient(rocketmq.WithNameServers(cluster.NameServers()...), rocketmq.WithMiddleware(tel)))
	defer client.Close(ctx)

	p := must(producer.New(client))
	requestCtx, request := tracers.Tracer("shop").Start(ctx, "POST /orders")
	must(p.Send(requestCtx, &rocketmq.Message{Topic: "orders", Body: []byte("42")}))
	request.End()

	running, stop := context.WithCancel(ctx)
	defer stop()
	bill := consumer.Each(func(context.Context, *rocketmq.MessageView) error {
		stop() // one message is enough
		return nil
	})
	c := must(consumer.NewPush(client, "billing", consumer.Subscribe("orders", selector.All(), bill)))
	if err := c.Run(running); err != nil {
		panic(err)
	}

	for _, s := range spans.GetSpans() {
		fmt.Println(s.Name, "- same trace:", s.SpanContext.TraceID() == request.SpanContext().TraceID())
	}
	// Output:
	// send orders - same trace: true
	// POST /orders - same trace: true
	// process orders - same trace: true
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
