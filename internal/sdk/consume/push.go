package consume

import (
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/rebalance"
)

// NewPush makes a consumer whose group divides the queues. It does no I/O and starts nothing.
//
// Without order, failed messages are redelivered from the group's retry topic, and MaxAttempts 0 means the
// group's limit at the broker. With order, queues are locked, a message that fails is handled again before
// the next one, and MaxAttempts 0 means no limit.
func NewPush(cfg HandlerConfig, strategy rebalance.Strategy, ordered bool) (*HandlerConsumer, error) {
	c := newSharingConsumer(cfg, strategy, ordered)
	return c, c.subscribeWithRetries(c.ownership)
}

// newSharingConsumer makes a consumer whose group shares the messages, and keeps its offsets at the brokers.
func newSharingConsumer(cfg HandlerConfig, strategy rebalance.Strategy, ordered bool) *HandlerConsumer {
	c := newHandlerConsumer(cfg, role{model: wire.Clustering, strategy: strategy.Name(), orderly: ordered})
	c.offsets = brokerOffsets{c.core, commitAgain}
	c.ownership = &balanced{c: c.core, strategy: strategy}
	if ordered {
		c.locks = &locked{balanced{c: c.core, strategy: strategy}, newLockSchedule()}
		c.ownership = c.locks
	} else {
		c.claims = newClaims(c.core)
	}
	return c
}
