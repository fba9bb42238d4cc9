package cermq

import (
	"context"

	"github.com/cloudevents/sdk-go/v2/event"
	"github.com/cloudevents/sdk-go/v2/protocol"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
)

// Handler returns a handler that calls f for each event. The event is done if f returns
// nil or an ACK. Other results, including a NACK, are errors of a [consumer.Handler].
// A malformed event fails with [consumer.Undecodable]. If that makes it a dead letter,
// [rocketmq.MessageView.DecodeFailure] returns the reason.
func Handler(f func(ctx context.Context, e event.Event) error) consumer.Handler {
	if f == nil {
		return nil // reported by Subscribe
	}
	return consumer.Each(func(ctx context.Context, m *rocketmq.MessageView) error {
		e, err := Decode(m)
		if err != nil {
			return consumer.Undecodable(err)
		}
		if result := f(context.WithValue(ctx, messageKey{}, m), e); !protocol.IsACK(result) {
			return result
		}
		return nil
	})
}

type messageKey struct{}

// MessageFrom returns the message whose event is being handled with ctx, or nil.
func MessageFrom(ctx context.Context) *rocketmq.MessageView {
	m, _ := ctx.Value(messageKey{}).(*rocketmq.MessageView)
	return m
}
