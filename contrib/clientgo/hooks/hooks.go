// Package hooks has the types for consumer.WithFilterMessageHook.
package hooks

import "github.com/apache/rocketmq-client-go/v2/primitive"

// FilterMessageHook returns the messages that the consumer is to handle. The others count as consumed.
// After an error, all are handled.
type FilterMessageHook func(ctx *FilterMessageContext) ([]*primitive.MessageExt, error)

// FilterMessageContext has messages of one queue.
type FilterMessageContext struct {
	ConsumerGroup string
	Msg           []*primitive.MessageExt
	MQ            *primitive.MessageQueue
	Arg           any
	UnitMode      bool
}
