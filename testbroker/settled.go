package testbroker

import (
	"context"
	"fmt"

	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// WaitSettled waits until a service has nothing left to do: its outboxes are empty, and its consumers have handled all messages that
// are due, including the messages that handlers have added meanwhile. An outbox is a *sqlmq.Store whose relay runs.
//
// Apart from the outboxes it is like [Cluster.WaitIdle]. For consumers of a [Cluster.Client] it also waits for handlers over gRPC,
// and for their retries. A postponed message counts as due.
func (c *Cluster) WaitSettled(ctx context.Context, outboxes ...interface{ WaitSent(context.Context) error }) error {
	return c.waitSettled(ctx, outboxes...)
}

// outbox is a *sqlmq.Store.
type outbox = interface{ WaitSent(context.Context) error }

func (c *Cluster) waitSettled(ctx context.Context, outboxes ...outbox) error {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	for {
		before, err := c.countStored(ctx)
		if err != nil {
			return err
		}
		if err := c.waitIdle(ctx); err != nil {
			return err
		}
		if err := c.waitAcknowledged(ctx); err != nil {
			return err
		}
		for _, outbox := range outboxes {
			if err := outbox.WaitSent(ctx); err != nil {
				return fmt.Errorf("testbroker: %w", err)
			}
		}
		if after, err := c.countStored(ctx); err != nil || after == before {
			return err
		}
	}
}

// countStored returns a number that grows with each message in a topic that somebody consumes.
func (c *Cluster) countStored(ctx context.Context) (n int64, err error) {
	err = c.inTurnUntil(ctx, func(ctx context.Context) error {
		for _, b := range c.up() {
			if err := b.Store().WaitDispatched(ctx); err != nil {
				return err
			}
		}
		for group, topics := range c.subscriptions(false) {
			for topic := range topics {
				for _, b := range c.up() {
					l := backlogOf(b, group, topic, nil)
					n += l.finished + l.left
				}
			}
		}
		return nil
	})
	return n, err
}

// waitAcknowledged waits for the messages that consumers with handlers have popped.
func (c *Cluster) waitAcknowledged(ctx context.Context) error {
	var last client.Source
	err := c.await(ctx, func(ctx context.Context, _ bool) (done bool, err error) {
		for _, s := range c.absent.sources() {
			if s.Queue.QueueID != wire.AnyQueue {
				continue
			}
			last = s
			for _, b := range c.up() {
				unread := backlogOf(b, s.Group, s.Queue.Topic, nil).left // first, or a message that is popped meanwhile is in neither count
				open, err := b.Unacknowledged(ctx, s.Group, s.Queue.Topic)
				if err != nil || unread+open > 0 {
					return false, err
				}
			}
		}
		return true, nil
	})
	if err != nil {
		return fmt.Errorf("testbroker: group %s has not finished its messages of %s: %w", last.Group, last.Queue.Topic, err)
	}
	return nil
}
