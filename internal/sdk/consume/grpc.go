package consume

import (
	"context"
	"errors"
	"slices"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
	"github.com/gorocketmq/rocketmq/internal/sdk/pop"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// gRPC can only pop. A consumer that uses it has a [poppedTopic] for each subscription and nothing else: no
// retry topic, no locks, and no membership besides the session of these sources.

// ErrPulls is the error of a consumer that has to pull, at a gRPC port.
var ErrPulls = client.NotOverGRPC("pulling", "use consumer.Simple")

// chooseProtocol makes the consumer use gRPC if there is nothing else, or if it pops behind a proxy.
func (c *HandlerConsumer) chooseProtocol(ctx context.Context) error {
	rt := c.cfg.Runtime
	switch has, err := rt.HasGRPC(ctx); {
	case !has:
		return err
	case rt.OnlyGRPC() && c.hc.NeedsRemoting != nil:
		return c.hc.NeedsRemoting
	case !rt.OnlyGRPC() && c.role.consumeType != wire.ConsumePop:
		return nil
	}
	c.tuning.Lock()
	defer c.tuning.Unlock()
	c.grpc, c.locks, c.ownership = true, nil, &popped{c}
	c.topics.remove(c.retries.topic)
	for _, t := range c.topics.all() {
		t.owner = c.ownership
	}
	return nil
}

// placed reports whether all brokers know where the group starts. Over gRPC only their first answers show that.
func (c *core) placed() bool {
	for _, s := range sourcesIn[*poppedTopic](&c.table, assigned) {
		if !s.src.Placed() {
			return false
		}
	}
	return true
}

// onLastAttempt reports whether the proxy would make dead letters of messages that are given back.
func (r *receipt) onLastAttempt() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.s.c.grpc && slices.ContainsFunc(r.open, func(d *pop.Delivery) bool { return d != nil && d.LastAttempt() })
}

// forward makes a message a dead letter over gRPC.
func (s *poppedTopic) forward(ctx context.Context, m cache.Message) error {
	for _, r := range s.receipts() {
		if r.page != m.Page {
			continue
		}
		if d := r.handle(m.Index); d != nil {
			if err := d.DeadLetter(ctx); !errors.Is(err, rocketmq.ErrHandle) {
				return err
			}
		}
	}
	s.c.log.Warn("a message is visible again before it has become a dead letter, so it is handled once more", "message", m.View)
	return nil
}
