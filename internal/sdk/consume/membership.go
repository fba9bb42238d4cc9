package consume

import (
	"context"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/groupcheck"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// join makes the consumer a member of its group. self is the whole consumer.
func (c *core) join(self client.Consumer) error {
	c.member = groupcheck.New(c.cfg.Runtime, self, c.log)
	c.member.GroupChanged()
	return c.cfg.Runtime.RegisterConsumer(self)
}

// introduce tells the brokers about a member, before its first rebalance.
func (c *core) introduce(ctx context.Context) {
	c.group.Go(c.heartbeatLoop)
	if c.role.model == wire.Clustering && slices.ContainsFunc(c.topics.all(), (*topic).proxied) {
		c.group.Go(c.pollMembers)
	}
	c.cfg.Runtime.Announce(ctx, c.group, c.Topics()...)
}

func (c *core) heartbeat(ctx context.Context) {
	if err := c.cfg.Runtime.HeartbeatNow(ctx); err != nil {
		c.log.Debug("heartbeat failed", "err", err) // the client repeats it, and warns
		c.noteRejection(err)
	}
}

// heartbeatLoop sends extra heartbeats: when a broker does not know this member, and
// when a subscription is removed.
func (c *core) heartbeatLoop(ctx context.Context) {
	for await(ctx, c.heartbeatKick) {
		c.heartbeat(ctx)
		c.rebalanceSoon()
		clock.Sleep(ctx, clock.Real(), heartbeatPause)
	}
}

// heartbeatPause is the least time between two extra heartbeats.
const heartbeatPause = 500 * time.Millisecond

// heartbeatSoon wakes the loop. It never blocks.
func (c *core) heartbeatSoon() { run.Kick(c.heartbeatKick) }
