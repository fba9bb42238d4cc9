package consume

import (
	"github.com/gorocketmq/rocketmq/rebalance"
)

// Ordered handles the messages of each queue one after the other. The members of its group
// divide the queues and lock them, and offsets are kept at the brokers. A message that fails
// is handled again before the next one.
type Ordered struct{ *HandlerConsumer }

// OrderedConfig configures an [Ordered].
type OrderedConfig struct {
	HandlerConfig // MaxAttempts 0: no limit
	Strategy      rebalance.Strategy
}

// NewOrdered makes a consumer. It does no I/O and starts nothing.
func NewOrdered(cfg OrderedConfig) (*Ordered, error) {
	c := newSharingConsumer(cfg.HandlerConfig, cfg.Strategy, true)
	return &Ordered{c}, c.subscribeWithRetries(c.ownership)
}
