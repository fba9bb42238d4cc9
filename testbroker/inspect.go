package testbroker

import (
	"context"
	"fmt"
	"slices"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/broker"
	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/sdk/consume"
)

// Messages returns all messages that are stored for a topic on the brokers
// that are up, ordered by broker, queue and offset. It needs no consumer and
// does not affect any. A topic that does not exist has no messages. A damaged
// body that cannot be decompressed is returned as stored.
func (c *Cluster) Messages(topic string) []*rocketmq.MessageView {
	c.helper()
	c.faults.strict.noteInspected("", topic)
	var all []*rocketmq.MessageView
	c.must(c.inspect(func(ctx context.Context) error {
		all = nil
		return c.eachQueue(ctx, topic, collect(&all))
	}))
	return all
}

// collect returns a function that adds the messages of a queue to all.
func collect(all *[]*rocketmq.MessageView) func(*broker.Broker, rocketmq.Queue) error {
	return func(b *broker.Broker, q rocketmq.Queue) error {
		views, err := readQueue(b.Store(), q)
		*all = append(*all, views...)
		return err
	}
}

// Offset returns the offset that a group has committed for a queue: that of
// the next message to consume. ok is false if the group has committed none,
// or if the broker is unknown or down. Consumers commit every few seconds and
// when they are closed; see [Cluster.WaitConsumed].
func (c *Cluster) Offset(group string, q rocketmq.Queue) (offset int64, ok bool) {
	c.helper()
	c.must(c.inspect(func(context.Context) error {
		if b := c.serving(q.Broker); b != nil {
			offset, ok = b.Offset(group, q.Topic, int32(q.ID))
		}
		return nil
	}))
	return offset, ok
}

// Lag returns how many messages of a topic a group has not finished yet,
// according to its committed offsets on the brokers that are up.
func (c *Cluster) Lag(group, topic string) int64 {
	c.helper()
	c.faults.strict.noteInspected(group, topic)
	var lag int64
	c.must(c.inspect(func(ctx context.Context) error {
		lag = 0
		for _, b := range c.up() {
			if err := b.Store().WaitDispatched(ctx); err != nil {
				return fmt.Errorf("%s: %w", b.Name(), err)
			}
			lag += uncommitted(b, group, topic)
		}
		return nil
	}))
	return lag
}

// inspect is like inTurn for functions that ask the masters. It may call f again; see
// betweenElections.
func (c *Cluster) inspect(f func(ctx context.Context) error) error {
	return c.inTurn(func(ctx context.Context) error { return c.betweenElections(ctx, f) })
}

// eachQueue calls f for the queues of a topic that have messages. The caller
// holds the turn, so that no broker stops meanwhile.
func (c *Cluster) eachQueue(ctx context.Context, topic string, f func(*broker.Broker, rocketmq.Queue) error) error {
	for _, b := range c.up() {
		if err := eachQueueOf(ctx, b, topic, f); err != nil {
			return err
		}
	}
	return nil
}

func eachQueueOf(ctx context.Context, b *broker.Broker, topic string, f func(*broker.Broker, rocketmq.Queue) error) error {
	// Messages appear in the queues shortly after they are in the log.
	if err := b.Store().WaitDispatched(ctx); err != nil {
		return fmt.Errorf("%s: %w", b.Name(), err)
	}
	for _, id := range slices.Sorted(slices.Values(b.Store().Queues(topic))) {
		if err := f(b, rocketmq.Queue{Topic: topic, Broker: b.Name(), ID: int(id)}); err != nil {
			return err
		}
	}
	return nil
}

// readQueue returns all messages of a queue.
func readQueue(s *store.Store, q rocketmq.Queue) ([]*rocketmq.MessageView, error) {
	var all []*rocketmq.MessageView
	req := store.GetRequest{Topic: []byte(q.Topic), QueueID: int32(q.ID), MaxMsgs: 32, Offset: s.MinOffset(q.Topic, int32(q.ID))}
	for req.Offset < s.MaxOffset(q.Topic, int32(q.ID)) {
		body, res := s.Get(nil, req) // the views keep body
		if res.Status == store.MessageWasRemoving || res.Status == store.OffsetTooSmall {
			req.Offset = res.NextOffset // the oldest file was just removed; see FillDisk
			continue
		}
		if res.Status != store.Found {
			return all, fmt.Errorf("%s at offset %d: %s", q, req.Offset, res.Status)
		}
		views, err := consume.Views(q, body)
		if all = append(all, views...); err != nil {
			return all, fmt.Errorf("%s: %w", q, err)
		}
		req.Offset = res.NextOffset
	}
	return all, nil
}
