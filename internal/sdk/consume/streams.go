package consume

import (
	"context"
	"slices"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/guard"
	"github.com/gorocketmq/rocketmq/internal/sdk/lite"
	"github.com/gorocketmq/rocketmq/internal/sdk/pop"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A consumer of lite topics has one ordered [poppedTopic], whose lanes are the names. It sends no heartbeats and
// does not read the retry topic: brokers know it by the names that it follows.

// NewStreams makes a consumer for the only subscription of cfg. It does no I/O and starts nothing. onLost may be nil.
func NewStreams(cfg HandlerConfig, onLost func(ctx context.Context, name string)) (*HandlerConsumer, error) {
	c, err := newSharingConsumer(cfg, role{consumeType: wire.ConsumePop, orderly: true})
	if err != nil {
		return nil, err
	}
	c.assemble = func(p pop.Protocol) error {
		c.ownership = &popped{c: c, protocol: p}
		return nil
	}
	parent := c.topics.all()[0].name
	with := func(f func(s *poppedTopic)) {
		if s, ok := c.table.find(rocketmq.Queue{Topic: parent, ID: int(wire.AnyQueue)}, anyStage).(*poppedTopic); ok {
			f(s)
		}
	}
	c.names = lite.New(lite.Config{
		Runtime: cfg.Runtime, Group: cfg.Group, Topic: parent, Logger: c.log,
		Drop: func(name string) { with(func(s *poppedTopic) { s.dropLane(name) }) },
		Polling: func() (yes bool) {
			with(func(s *poppedTopic) { yes = s.src.Polling() })
			return yes
		},
		OnLost: func(ctx context.Context, name string) {
			if onLost == nil {
				c.log.Info("another member has taken a lite topic", "lite_topic", name)
				return
			}
			err := guard.Call[guard.Panic](func() error {
				onLost(ctx, name)
				return nil
			})
			guard.Log(c.log, err, "the function of OnNameLost panicked", "lite_topic", name)
		},
	})
	return c, nil
}

// Names returns the lite topics of a consumer from [NewStreams].
func (c *HandlerConsumer) Names() *lite.Set { return c.names }

// dropLane drops the pages of a name that is no longer followed.
func (s *poppedTopic) dropLane(lane string) {
	s.mu.Lock()
	pages := slices.Clone(s.lanes[lane])
	s.mu.Unlock()
	for _, r := range pages {
		r.drop(rocketmq.ErrRevoked)
	}
}
