package txn

import (
	"time"

	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
)

// WithTimeout sets the timeouts of a send and of an attempt. That turns off the protection against pauses of
// brokers; see [producer.WithAttemptTimeout].
//
// Deprecated: Use [WithProducer], usually with [producer.WithTimeout] alone.
//
//go:fix inline
func WithTimeout(total, attempt time.Duration) Option {
	return WithProducer(producer.WithTimeout(total), producer.WithAttemptTimeout(attempt))
}

// WithRetries sets how often a send is retried.
//
// Deprecated: Use [WithProducer].
//
//go:fix inline
func WithRetries(n int) Option { return WithProducer(producer.WithRetries(n)) }

// WithSelector sets how queues are chosen.
//
// Deprecated: Use [WithProducer].
//
//go:fix inline
func WithSelector(s selector.QueueSelector) Option { return WithProducer(producer.WithSelector(s)) }
