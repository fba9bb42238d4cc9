package watermillrmq

import (
	"context"
	"errors"
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/producer"
)

// PublisherConfig configures a [Publisher].
type PublisherConfig struct {
	// Client says how to reach the cluster, for example with [rocketmq.WithNameServers].
	Client []rocketmq.Option
	// Producer has the options of the producer, if any.
	Producer []producer.Option
	// ShardingKey returns the key of a message. Messages with the same key are delivered in
	// order. If it is nil or returns "", messages are spread over all queues.
	ShardingKey func(topic string, msg *message.Message) string
}

// Publisher implements [message.Publisher]. It is safe for concurrent use.
type Publisher struct {
	client      *rocketmq.Client
	producer    *producer.Producer
	shardingKey func(string, *message.Message) string
}

// NewPublisher returns a publisher. It does no I/O. An invalid configuration is
// [rocketmq.ErrInvalidOption].
func NewPublisher(cfg PublisherConfig) (*Publisher, error) {
	client, err := rocketmq.NewClient(cfg.Client...)
	if err != nil {
		return nil, err
	}
	p, err := producer.New(client, cfg.Producer...)
	if err != nil {
		return nil, errors.Join(err, client.Close(context.Background()))
	}
	return &Publisher{client: client, producer: p, shardingKey: cfg.ShardingKey}, nil
}

// Publish sends the messages one by one and waits until they are stored. It stops at the
// first error, which wraps that of [producer.Producer.Send].
//
// It uses the values of a message's context, but ignores its end. [producer.WithTimeout]
// limits each send.
func (p *Publisher) Publish(topic string, msgs ...*message.Message) error {
	name := TopicName(topic)
	for _, msg := range msgs {
		m := marshal(name, msg)
		if p.shardingKey != nil {
			m.ShardingKey = p.shardingKey(topic, msg)
		}
		// Watermill publishes messages whose context has ended, for example after Timeout or InstantAck.
		if _, err := p.producer.Send(context.WithoutCancel(msg.Context()), m); err != nil {
			return fmt.Errorf("watermillrmq: publish message %q to %q: %w", msg.UUID, topic, withHint(err))
		}
	}
	return nil
}

// Close waits for running sends and closes the connections. It may be called more than once.
func (p *Publisher) Close() error {
	return p.client.Close(context.Background())
}
