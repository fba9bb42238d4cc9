package otelrmq

import (
	"net"
	"strconv"
	"time"

	"go.opentelemetry.io/otel/attribute"

	"github.com/gorocketmq/rocketmq"
)

const (
	keyTopic    attribute.Key = "messaging.destination.name"
	keyGroup    attribute.Key = "messaging.consumer.group.name"
	keyID       attribute.Key = "messaging.message.id"
	keyType     attribute.Key = "messaging.rocketmq.message.type"
	keyDelivery attribute.Key = "messaging.rocketmq.message.delivery_timestamp"
)

// operationAttrs returns the attributes that spans and metrics share.
func (t *Telemetry) operationAttrs(kind, name, topic string) []attribute.KeyValue {
	return []attribute.KeyValue{
		attribute.String("messaging.system", "rocketmq"),
		attribute.String("messaging.operation.type", kind),
		attribute.String("messaging.operation.name", name),
		keyTopic.String(validText(topic)),
		attribute.String("messaging.rocketmq.namespace", t.namespace),
	}
}

func labelAttrs(tag, shardingKey string, keys []string) (attrs []attribute.KeyValue) {
	if tag != "" {
		attrs = append(attrs, attribute.String("messaging.rocketmq.message.tag", validText(tag)))
	}
	if shardingKey != "" {
		attrs = append(attrs, attribute.String("messaging.rocketmq.message.group", validText(shardingKey)))
	}
	if len(keys) > 0 {
		attrs = append(attrs, attribute.StringSlice("messaging.rocketmq.message.keys", validTexts(keys)))
	}
	return attrs
}

func sentAttrs(m *rocketmq.Message, transactional bool) []attribute.KeyValue {
	attrs := labelAttrs(m.Tag, m.ShardingKey, m.Keys)
	switch {
	case transactional:
		return append(attrs, keyType.String("transaction"))
	case !m.Delay.IsZero():
		return append(attrs, keyType.String("delay"), delayAttr(m.Delay))
	case m.ShardingKey != "":
		return append(attrs, keyType.String("fifo"))
	default:
		return append(attrs, keyType.String("normal"))
	}
}

func delayAttr(d rocketmq.Delay) attribute.KeyValue {
	switch d.Kind() {
	case rocketmq.DelayByLevel:
		return attribute.Int("messaging.rocketmq.message.delay_time_level", d.Level())
	case rocketmq.DelayUntil:
		return keyDelivery.Int64(d.Time().UnixMilli())
	default:
		return keyDelivery.Int64(time.Now().Add(d.Duration()).UnixMilli())
	}
}

func receivedAttrs(m *rocketmq.MessageView) []attribute.KeyValue {
	attrs := append(labelAttrs(m.Tag, m.ShardingKey, m.Keys), keyID.String(validText(m.ID)), attribute.Int("rocketmq.delivery.attempt", m.Attempt))
	return append(attrs, serverAttrs(m.StoreHost.String())...)
}

// serverAttrs returns nothing if addr is empty or not an address: no broker was involved.
func serverAttrs(addr string) []attribute.KeyValue {
	host, service, splitErr := net.SplitHostPort(addr)
	port, portErr := strconv.Atoi(service)
	if splitErr != nil || portErr != nil {
		return nil
	}
	return []attribute.KeyValue{attribute.String("server.address", host), attribute.Int("server.port", port)}
}
