package otelrmq_test

import (
	"context"
	"errors"
	"maps"
	"slices"
	"testing"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	semconv "go.opentelemetry.io/otel/semconv/v1.44.0"
	"go.opentelemetry.io/otel/semconv/v1.44.0/messagingconv"

	"github.com/gorocketmq/rocketmq"
)

// recordEverything makes spans and metrics with every attribute.
func recordEverything(t *testing.T, f *fixture) {
	ctx := t.Context()
	must(f.p.Send(ctx, &rocketmq.Message{Topic: "orders", Body: []byte("42"), Tag: "t", Keys: []string{"k"}, ShardingKey: "s"}))
	for _, delay := range []rocketmq.Delay{rocketmq.DelayLevel(1), rocketmq.DelayFor(time.Hour)} {
		must(f.p.Send(ctx, &rocketmq.Message{Topic: "orders", Body: []byte("42"), Delay: delay}))
	}
	m := f.cluster.Messages("orders")[0]
	fail := func(context.Context, *rocketmq.MessageView) error { return errors.New("no") }
	err := f.Process(ctx, "billing", m, fail)
	f.OnConsume(ctx, rocketmq.ConsumeInfo{Group: "billing", Message: m, Outcome: rocketmq.ConsumeRetry, Err: err})
	f.OnSkip(rocketmq.SkipInfo{Group: "billing", Queue: m.Queue, To: 1, Cause: rocketmq.SkipExpired})
}

func sameNames[T ~string](t *testing.T, got map[T]bool, want ...T) {
	t.Helper()
	slices.Sort(want)
	if names := slices.Sorted(maps.Keys(got)); !slices.Equal(names, want) {
		t.Errorf("got  %v\nwant %v", names, want)
	}
}

// Each name is in the version of the conventions that the schema URL declares, or is an addition that the README lists.
func TestNamesFollowTheDeclaredSchema(t *testing.T) {
	f := setup(t)
	recordEverything(t, f)
	keys := map[attribute.Key]bool{}
	note := func(attrs []attribute.KeyValue) {
		for _, a := range attrs {
			keys[a.Key] = true
		}
	}
	for _, s := range f.spans.GetSpans() {
		equal(t, s.InstrumentationScope.SchemaURL, semconv.SchemaURL)
		note(s.Attributes)
		for _, e := range s.Events {
			note(e.Attributes)
		}
	}
	var data metricdata.ResourceMetrics
	equal(t, f.metrics.Collect(t.Context(), &data), nil)
	metrics := map[string]bool{}
	for _, scope := range data.ScopeMetrics {
		equal(t, scope.Scope.SchemaURL, semconv.SchemaURL)
		for _, m := range scope.Metrics {
			metrics[m.Name] = true
			if sum, ok := m.Data.(metricdata.Sum[int64]); ok { // Each histogram has the attributes of a counter.
				for _, p := range sum.DataPoints {
					note(p.Attributes.ToSlice())
				}
			}
		}
	}

	sameNames(t, keys,
		semconv.MessagingSystemKey, semconv.MessagingOperationTypeKey, semconv.MessagingOperationNameKey,
		semconv.MessagingDestinationNameKey, semconv.MessagingConsumerGroupNameKey,
		semconv.MessagingMessageIDKey,
		semconv.MessagingRocketMQNamespaceKey, semconv.MessagingRocketMQMessageTypeKey, semconv.MessagingRocketMQMessageTagKey,
		semconv.MessagingRocketMQMessageKeysKey, semconv.MessagingRocketMQMessageGroupKey,
		semconv.MessagingRocketMQMessageDelayTimeLevelKey, semconv.MessagingRocketMQMessageDeliveryTimestampKey,
		semconv.ServerAddressKey, semconv.ServerPortKey, semconv.ErrorTypeKey, semconv.ExceptionTypeKey, semconv.ExceptionMessageKey,
		"rocketmq.send.attempts", "rocketmq.delivery.attempt", "messaging.rocketmq.skip.cause")
	sameNames(t, metrics,
		messagingconv.ClientSentMessages{}.Name(), messagingconv.ClientOperationDuration{}.Name(),
		messagingconv.ClientConsumedMessages{}.Name(), messagingconv.ProcessDuration{}.Name(),
		"messaging.rocketmq.unfinished.messages", "messaging.rocketmq.skipped.messages")
}
