package watermillrmq

import (
	"context"
	"errors"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
)

var errNotAcked = errors.New("watermillrmq: the message was not acknowledged")

// forward returns a handler that passes messages to out until the subscription ends.
func forward(subscription context.Context, out chan<- *message.Message, nackDelay time.Duration) consumer.Handler {
	return consumer.Each(func(call context.Context, m *rocketmq.MessageView) error {
		msg, err := unmarshal(m)
		if err != nil {
			return consumer.Undecodable(err)
		}
		ctx, cancel := context.WithCancel(subscription)
		defer cancel()
		stop := context.AfterFunc(call, cancel)
		defer stop()
		msg.SetContext(ctx)
		if !deliver(ctx, out, msg) {
			return consumer.RetryAfter(nackDelay, errNotAcked)
		}
		return nil
	})
}

// deliver sends msg to out and reports whether it was acknowledged.
func deliver(ctx context.Context, out chan<- *message.Message, msg *message.Message) bool {
	if ctx.Err() != nil {
		return false
	}
	select {
	case out <- msg:
	case <-ctx.Done():
		return false
	}
	select {
	case <-msg.Acked():
	case <-msg.Nacked():
	case <-ctx.Done():
	}
	// Nack fails after an Ack. So an Ack just before Close counts, and a later one returns false.
	return !msg.Nack()
}
