// Package rocketmq has the API of rocketmq-client-go 2.1.2 on the engine of github.com/gorocketmq/rocketmq.
// It is not the Apache Software Foundation's client, and has none of its code.
//
// A replace directive in go.mod makes a program use it. README.md has the line, and
// lists what behaves differently. Package native leads to the engine's own API.
package rocketmq

import (
	"context"
	"time"

	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
)

// Producer sends messages between Start and Shutdown. Several messages in one call must have one topic.
// They may take several requests, so after an error some of them may be stored.
type Producer interface {
	Start() error
	// Shutdown waits up to 5 s for the sends in progress and their callbacks.
	Shutdown() error
	// SendSync waits until the broker has stored the messages. Check the Status of the result, too.
	SendSync(ctx context.Context, msgs ...*primitive.Message) (*primitive.SendResult, error)
	// SendAsync either returns an error, or calls the function once, on a goroutine of its own. It returns when the
	// request is written. If that takes 3 s, or a broker is down at the deadline of ctx, the send goes on in the
	// background. That is logged, and until a send succeeds again, further calls do not wait.
	SendAsync(ctx context.Context, done func(context.Context, *primitive.SendResult, error), msgs ...*primitive.Message) error
	// SendOneWay returns when the request is written. It asks for no response, so messages may be lost.
	SendOneWay(ctx context.Context, msgs ...*primitive.Message) error
	producerSince211
}

// TransactionProducer sends messages that are delivered only if a local transaction commits.
type TransactionProducer interface {
	Start() error
	Shutdown() error
	// SendMessageInTransaction returns no error for a rollback or an unknown outcome; see the State of the
	// result. It returns a result and an error if the broker did not follow that state.
	SendMessageInTransaction(ctx context.Context, msg *primitive.Message) (*primitive.TransactionSendResult, error)
}

// PushConsumer calls a function with the messages of each subscribed topic.
type PushConsumer interface {
	// Start returns when the consumer has its queues, or after 10 s. It fails if a topic has no route,
	// or if a broker refuses the consumer.
	Start() error
	// Shutdown waits up to 5 s for running calls, commits the offsets and leaves the group.
	Shutdown() error
	// Subscribe adds or replaces the subscription of a topic, before or after Start.
	Subscribe(topic string, selector consumer.MessageSelector, f func(context.Context, ...*primitive.MessageExt) (consumer.ConsumeResult, error)) error
	Unsubscribe(topic string) error
	pushConsumerSince211
	pushConsumerSince212
}

// PullConsumer returns messages on request. Use either Poll and ACK, or Pull, UpdateOffset and PersistOffset.
type PullConsumer interface {
	Start() error
	Subscribe(topic string, selector consumer.MessageSelector) error
	Unsubscribe(topic string) error
	// Shutdown commits what was acknowledged or updated, and leaves the group.
	Shutdown() error
	// Poll returns messages of one queue, or [consumer.ErrNoNewMsg] after the timeout. They come in the order
	// of the queue as long as each Poll has followed the ACK of the one before.
	Poll(ctx context.Context, timeout time.Duration) (*consumer.ConsumeRequest, error)
	// ACK finishes the messages of a Poll. With another result than success they are retried.
	ACK(ctx context.Context, cr *consumer.ConsumeRequest, result consumer.ConsumeResult)
	// Pull reads one of the member's queues at its offset, which only UpdateOffset moves. From the first
	// call of either on, Subscribe fails.
	Pull(ctx context.Context, numbers int) (*primitive.PullResult, error)
	// PullFrom reads any queue at any offset. It waits up to 20 s for a message.
	PullFrom(ctx context.Context, queue *primitive.MessageQueue, offset int64, numbers int) (*primitive.PullResult, error)
	// UpdateOffset sets the offset of a queue. It is committed within 5 s, or by PersistOffset.
	UpdateOffset(queue *primitive.MessageQueue, offset int64) error
	PersistOffset(ctx context.Context, topic string) error
	// CurrentOffset returns the offset of a queue, -1 if the group has none.
	CurrentOffset(queue *primitive.MessageQueue) (int64, error)
}

// NewProducer returns a producer that is not started yet.
func NewProducer(opts ...producer.Option) (Producer, error) {
	return producer.NewDefaultProducer(opts...)
}

// NewTransactionProducer returns a producer that is not started yet.
func NewTransactionProducer(listener primitive.TransactionListener, opts ...producer.Option) (TransactionProducer, error) {
	return producer.NewTransactionProducer(listener, opts...)
}

// NewPushConsumer returns a consumer that is not started yet.
func NewPushConsumer(opts ...consumer.Option) (PushConsumer, error) {
	return consumer.NewPushConsumer(opts...)
}

// NewPullConsumer returns a consumer that is not started yet.
func NewPullConsumer(opts ...consumer.Option) (PullConsumer, error) {
	return consumer.NewPullConsumer(opts...)
}
