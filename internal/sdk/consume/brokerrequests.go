package consume

import (
	"context"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// What brokers ask a member of a group, see [client.Consumer]. RunningInfo and
// ConsumeDirectly are in handlers.go and pollconsumer.go.

// Group implements [client.Consumer].
func (c *core) Group() string { return string(c.groupWire) }

// HeartbeatData implements [client.Consumer].
func (c *core) HeartbeatData() wire.ConsumerData {
	d := wire.ConsumerData{Group: string(c.groupWire), ConsumeType: c.role.consumeType, Model: c.role.model, From: wire.FromLastOffset}
	switch c.cfg.Start.Kind() {
	case rocketmq.PositionEarliest:
		d.From = wire.FromFirstOffset
	case rocketmq.PositionTime:
		d.From = wire.FromTimestamp
	}
	for _, t := range c.topics.all() {
		d.Subscriptions = append(d.Subscriptions, t.subscription())
	}
	return d
}

// Topics implements [client.Consumer].
func (c *core) Topics() []string {
	var names []string
	for _, t := range c.topics.all() {
		names = append(names, t.wireName)
	}
	return names
}

// IDsChanged implements [client.Consumer].
func (c *core) IDsChanged() {
	c.membership.groupChanged()
	c.rebalanceSoon()
}

// ResetOffsets implements [client.Consumer]: an operator moves the offsets of a topic,
// forwards or back. What is cached of the queues is dropped.
func (c *core) ResetOffsets(_ context.Context, topic string, offsets map[wire.MessageQueue]int64) {
	moved := func(q *queue) (int64, bool) {
		off, ok := offsets[q.topic.wireQueue(q.key)]
		return max(off, 0), ok && q.topic.wireName == topic
	}
	for _, q := range c.queues() {
		if off, ok := moved(q); ok {
			c.log.Warn("an operator resets the offset", "queue", q.key, "to", off)
			c.ownership.restart(q, off)
		}
	}
	_, releasing := c.queuesAndReleasing() // also those that were assigned a moment ago
	for _, q := range releasing {
		if off, ok := moved(q); ok {
			c.ownership.moveReleased(q, off)
		}
	}
}

// Offsets implements [client.Consumer].
func (c *core) Offsets(topic string) map[wire.MessageQueue]int64 {
	out := make(map[wire.MessageQueue]int64)
	for _, q := range pulled(c.queues()) {
		if topic == "" || q.topic.wireName == topic {
			out[q.topic.wireQueue(q.key)] = q.resumeOffset()
		}
	}
	return out
}
