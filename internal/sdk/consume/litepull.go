package consume

import (
	"context"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/sdk/lease"
	"github.com/gorocketmq/rocketmq/rebalance"
	"github.com/gorocketmq/rocketmq/selector"
)

// PollTopic is a topic that a polled consumer subscribes to.
type PollTopic struct {
	Topic string
	Expr  selector.Expr
	Settings
}

// NewLitePull makes a polled consumer whose group divides the queues. It does no I/O and starts nothing.
func NewLitePull(cfg PollConfig, topics []PollTopic, strategy rebalance.Strategy) (*PollConsumer, error) {
	l := newPollConsumer(cfg, role{strategy: strategy.Name()})
	l.ownership = &balanced{c: l.core, strategy: strategy}
	l.useLeases(lease.Claim)
	l.openCore = func(ctx context.Context) error {
		if err := l.findTopics(ctx); err != nil {
			return err
		}
		if err := l.join(ctx, l); err != nil {
			return err
		}
		l.start(run.NewGroup(context.WithoutCancel(ctx)))
		return nil
	}
	l.expected = func(_ rocketmq.Queue, ready bool) bool { return !ready }
	for _, s := range topics {
		t, err := l.newTopic(s.Topic, s.Expr, s.Settings)
		if err == nil {
			err = l.topics.add(t)
		}
		if err != nil {
			return nil, err
		}
	}
	return l, nil
}
