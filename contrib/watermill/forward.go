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
		ctx, cancel := context.WithCancel(call)
		defer cancel()
		stop := context.AfterFunc(subscription, cancel)
		defer stop()
		msg.SetContext(ctx)
		if subscription.Err() != nil {
			return untried(subscription)
		}
		select {
		case out <- msg:
		case <-ctx.Done():
			return untried(ctx)
		}
		// Not ctx: returning would release the queue to another member while the application
		// still handles the message.
		select {
		case <-msg.Acked():
		case <-msg.Nacked():
		case <-subscription.Done():
		}
		switch {
		case !msg.Nack(): // It fails after an Ack. So an Ack just before Close counts, and a later one returns false.
			return nil
		case subscription.Err() != nil:
			return untried(subscription)
		}
		return consumer.RetryAfter(nackDelay, errNotAcked)
	})
}

// untried returns the result for a message that was interrupted by the end of ctx. It does not
// count as an attempt, so a shutdown creates no dead letters.
func untried(ctx context.Context) error {
	return errors.Join(context.Cause(ctx), consumer.Acked(0, nil))
}
