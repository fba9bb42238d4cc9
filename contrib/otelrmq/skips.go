package otelrmq

import (
	"context"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/gorocketmq/rocketmq"
)

const keySkipCause = attribute.Key("messaging.rocketmq.skip.cause")

// OnSkip implements [rocketmq.HookSkip].
func (t *Telemetry) OnSkip(s rocketmq.SkipInfo) {
	attrs := append(t.operationAttrs("process", "skip", s.Queue.Topic), keyGroup.String(s.Group), keySkipCause.String(string(s.Cause)))
	t.skipped.Add(context.Background(), max(s.To-s.From, 0), metric.WithAttributes(attrs...))
}
