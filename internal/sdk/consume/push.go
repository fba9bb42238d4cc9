package consume

import (
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/rebalance"
)

// Push handles messages in parallel. The members of its group divide the queues, offsets are
// kept at the brokers, and failed messages are redelivered from the group's retry topic.
type Push struct{ *HandlerConsumer }

// PushConfig configures a [Push].
type PushConfig struct {
	HandlerConfig // MaxAttempts 0: the group's limit at the broker
	Strategy      rebalance.Strategy
}

// NewPush makes a consumer. It does no I/O and starts nothing.
func NewPush(cfg PushConfig) (*Push, error) {
	c := newSharingConsumer(cfg.HandlerConfig, cfg.Strategy, false)
	return &Push{c}, c.subscribeWithRetries(c.ownership)
}

// newSharingConsumer makes a consumer whose group shares the messages, and keeps its offsets at the brokers.
func newSharingConsumer(cfg HandlerConfig, strategy rebalance.Strategy, ordered bool) *HandlerConsumer {
	c := newHandlerConsumer(cfg, role{model: wire.Clustering, strategy: strategy.Name(), orderly: ordered})
	c.offsets = brokerOffsets{c.core, commitAgain}
	c.ownership = &balanced{c: c.core, strategy: strategy}
	if ordered {
		c.locks = &locked{balanced{c: c.core, strategy: strategy}, newLockSchedule()}
		c.ownership = c.locks
	}
	return c
}
