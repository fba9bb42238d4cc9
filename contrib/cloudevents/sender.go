package cermq

import (
	"cmp"
	"context"
	"errors"

	"github.com/cloudevents/sdk-go/v2/binding"
	cecontext "github.com/cloudevents/sdk-go/v2/context"

	"github.com/gorocketmq/rocketmq/producer"
)

// Sender is a protocol.Sender. It is safe for concurrent use.
type Sender struct {
	producer *producer.Producer
	topic    string
}

// NewSender returns a Sender that sends to topic, unless WithTopic of the CloudEvents
// context package names another one. The caller remains the owner of p.
func NewSender(p *producer.Producer, topic string) *Sender {
	return &Sender{producer: p, topic: topic}
}

// Send waits until the broker has stored the event, and finishes in. The result is nil,
// which is an ACK, or an error of [Encode], [producer.Producer.Send] or in.Finish.
func (s *Sender) Send(ctx context.Context, in binding.Message, transformers ...binding.Transformer) error {
	m, err := Encode(ctx, cmp.Or(cecontext.TopicFrom(ctx), s.topic), in, transformers...)
	if err == nil {
		_, err = s.producer.Send(ctx, m)
	}
	return errors.Join(err, in.Finish(err))
}
