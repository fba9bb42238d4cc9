package interop

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
)

// An application seeks to repeat a message that has failed. If the queue is just leaving, its next owner has to do that.
func TestSeekInARevokedQueueLeavesTheMessageUncommitted(t *testing.T) {
	for name, opts := range map[string][]consumer.LitePullOption{"automatic": nil, "manual": {consumer.WithManualCommit()}} {
		plainVariant.inBubble(t, name, nil, func(t *testing.T, d *deployment) {
			x := newTrial(t, d)
			x.path = asLitePull
			o, ms := x.backlog(16)
			c, err := consumer.NewLitePull(x.subscriber(), x.name,
				append(optionsOf[consumer.LitePullOption](o, consumer.FromQueues(x.queues(o.topic)...)), opts...)...)
			x.ok(err)
			got, err := c.Poll(x.ctx)
			x.ok(err)
			x.ok(c.Assign())
			x.until("the queues are revoked", func() bool { return len(c.Assignment()) == 0 })
			require.ErrorIs(t, c.Seek(x.ctx, got[0].Queue, rocketmq.AtOffset(got[0].Offset)), rocketmq.ErrRevoked)
			if name == "manual" {
				x.ok(c.Commit(x.ctx))
			}
			ctx, cancel := context.WithTimeout(x.ctx, 5*time.Second)
			defer cancel()
			_, err = c.Poll(ctx)
			require.ErrorIs(t, err, context.DeadlineExceeded)
			x.ok(c.Close(x.ctx))

			in := &inbox{x: x}
			x.join(in, o)
			in.expect(ms...)
		})
	}
}

// Close still commits what the application confirms meanwhile, but Seek fails by then.
func TestSeekDuringCloseLeavesTheMessageUncommitted(t *testing.T) {
	for name, opts := range map[string][]consumer.LitePullOption{"automatic": nil, "manual": {consumer.WithManualCommit()}} {
		plainVariant.inBubble(t, name, nil, func(t *testing.T, d *deployment) {
			x := newTrial(t, d)
			x.path = asLitePull
			o, ms := x.backlog(16)
			var c *consumer.LitePull
			var got []*rocketmq.MessageView
			var seekErr, confirmErr error
			listener := consumer.OnRebalance(func(ctx context.Context, e consumer.Rebalance) {
				if e.Kind != consumer.Revoked {
					return
				}
				seekErr = c.Seek(ctx, got[0].Queue, rocketmq.AtOffset(got[0].Offset))
				if name == "manual" {
					confirmErr = c.Commit(ctx)
				} else {
					_, confirmErr = c.Poll(ctx)
				}
			})
			c, err := consumer.NewLitePull(x.subscriber(), x.name,
				append(optionsOf[consumer.LitePullOption](o, consumer.FromQueues(x.queues(o.topic)...), listener), opts...)...)
			x.ok(err)
			got, err = c.Poll(x.ctx)
			x.ok(err)
			x.ok(c.Close(x.ctx))
			require.ErrorIs(t, seekErr, rocketmq.ErrClosed)
			if name == "manual" {
				x.ok(confirmErr)
			}

			in := &inbox{x: x}
			x.join(in, o)
			in.expect(ms...)
		})
	}
}

// An application that gave up this Seek would confirm the message with its next poll.
func TestSeekAtABrokerThatHasLeftTheRouteIsRetryable(t *testing.T) {
	proxyVariant.inBubble(t, "killed", nil, func(t *testing.T, d *deployment) {
		x := newTrial(t, d)
		x.path = asLitePull
		o, _ := x.backlog(16)
		c, err := consumer.NewLitePull(x.subscriber(), x.name, optionsOf[consumer.LitePullOption](o, consumer.FromQueues(x.queues(o.topic)...))...)
		x.ok(err)
		got, err := c.Poll(x.ctx)
		x.ok(err)
		d.cluster.Kill(got[0].Queue.Broker)
		time.Sleep(2 * time.Minute) // virtual time, in which the broker leaves the route
		ctx, cancel := context.WithTimeout(x.ctx, 10*time.Second)
		defer cancel()
		err = c.Seek(ctx, got[0].Queue, rocketmq.AtOffset(got[0].Offset))
		d.cluster.Restart(got[0].Queue.Broker)
		require.ErrorIs(t, err, rocketmq.ErrUnavailable)
		require.True(t, rocketmq.IsRetryable(err))
	})
}
