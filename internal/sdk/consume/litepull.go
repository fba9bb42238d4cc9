package consume

import (
	"context"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/rebalance"
	"github.com/gorocketmq/rocketmq/selector"
)

// LitePull is polled by its application. The members of its group divide the queues.
type LitePull struct{ *PollConsumer }

// LitePullConfig configures a [LitePull].
type LitePullConfig struct {
	PollConfig
	Topics   []PollTopic
	Strategy rebalance.Strategy
}

// PollTopic is a topic that a [LitePull] subscribes to.
type PollTopic struct {
	Topic string
	Expr  selector.Expr
	Settings
}

// NewLitePull makes a consumer. It does no I/O and starts nothing.
func NewLitePull(cfg LitePullConfig) (*LitePull, error) {
	l := newPollConsumer(cfg.PollConfig, role{strategy: cfg.Strategy.Name()})
	l.ownership = &balanced{c: l.core, strategy: cfg.Strategy}
	l.openCore = func(ctx context.Context) error {
		if err := l.findTopics(ctx); err != nil {
			return err
		}
		if err := l.join(l); err != nil {
			return err
		}
		l.start(run.NewGroup(context.WithoutCancel(ctx)))
		return nil
	}
	l.expected = func(_ rocketmq.Queue, ready bool) bool { return !ready }
	for _, s := range cfg.Topics {
		t, err := l.newTopic(s.Topic, s.Expr, s.Settings)
		if err == nil {
			err = l.topics.add(t)
		}
		if err != nil {
			return nil, err
		}
	}
	return &LitePull{l}, nil
}
