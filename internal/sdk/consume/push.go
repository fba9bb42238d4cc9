package consume

import (
	"github.com/gorocketmq/rocketmq/internal/sdk/lease"
	"github.com/gorocketmq/rocketmq/internal/sdk/pop"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/rebalance"
)

// NewPush makes a consumer whose group divides the queues. It does no I/O and starts nothing.
//
// Without order, failed messages are redelivered from the group's retry topic, and MaxAttempts 0 means the
// group's limit at the broker. With order, queues are locked, a message that fails is handled again before
// the next one, and MaxAttempts 0 means no limit.
func NewPush(cfg HandlerConfig, strategy rebalance.Strategy, ordered bool) (*HandlerConsumer, error) {
	c, err := newSharingConsumer(cfg, role{consumeType: wire.ConsumePassively, strategy: strategy.Name(), orderly: ordered})
	if err != nil {
		return nil, err
	}
	c.assemble = func(p pop.Protocol) error { return c.assemblePush(p, strategy) }
	return c, nil
}

// newSharingConsumer makes a consumer whose group shares the messages, and keeps its offsets at the brokers.
func newSharingConsumer(cfg HandlerConfig, r role) (*HandlerConsumer, error) {
	r.model = wire.Clustering
	c := newHandlerConsumer(cfg, r)
	c.offsets = brokerOffsets{c.core, commitAgain}
	t, err := c.newRetryTopic(wire.RetryTopic(cfg.Group), cfg.Defaults)
	if err != nil {
		return nil, err
	}
	c.retries.topic = t
	return c, c.subscribeAll()
}

// divideQueues makes the consumer a member that divides pulled queues with the others. It returns their ownership.
func (c *HandlerConsumer) divideQueues(strategy rebalance.Strategy) ownership {
	c.joins = true
	if c.role.orderly {
		c.useLeases(lease.Lock)
	} else {
		c.useLeases(lease.Claim)
	}
	return &balanced{c: c.core, strategy: strategy}
}

// pullRetries makes the consumer read the group's retry topic. The caller holds tuning.
func (c *HandlerConsumer) pullRetries(owner ownership) error {
	c.retries.topic.owner = owner
	c.limitRetries()
	return c.topics.add(c.retries.topic)
}
