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
	c.member.GroupChanged()
	c.leases.GroupChanged()
	c.rebalanceSoon()
}

// ResetOffsets implements [client.Consumer]: an operator moves the offsets of a topic,
// forwards or back. What is cached of the queues is dropped.
func (c *core) ResetOffsets(_ context.Context, topic string, offsets map[wire.MessageQueue]int64) {
	for _, q := range sourcesIn[*queue](&c.table, anyStage) {
		if off, ok := offsets[q.topic.wireQueue(q.key)]; ok && q.topic.wireName == topic && q.reset(max(off, 0)) {
			c.log.Warn("an operator resets the offset", "queue", q.key, "to", max(off, 0))
		}
	}
}

// Offsets implements [client.Consumer].
func (c *core) Offsets(topic string) map[wire.MessageQueue]int64 {
	out := make(map[wire.MessageQueue]int64)
	for _, q := range c.queues() {
		if topic == "" || q.topic.wireName == topic {
			out[q.topic.wireQueue(q.key)] = q.resumeOffset()
		}
	}
	return out
}
