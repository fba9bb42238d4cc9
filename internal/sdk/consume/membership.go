package consume

import (
	"context"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/groupcheck"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// membership says whether brokers list the consumer. It is listed only while it has a subscription: a member
// gets a share of the queues of the others' topics, and its heartbeats remove their subscriptions.
// After join, only the rebalance loop changes it.
type membership struct {
	self    client.Consumer // the whole consumer
	listed  bool
	late    bool // it had no subscription at first
	proxied bool // see noticeProxy
	// noticeTime is how long members with other filters need to notice this one, which must not be ready earlier.
	noticeTime time.Duration

	mu    sync.Mutex // is held while the consumer registers, and guards ended
	ended bool
}

// join makes the consumer a member of its group, now or with its first subscription.
func (c *core) join(ctx context.Context, self client.Consumer) error {
	c.member = groupcheck.New(c.cfg.Runtime, self, c.log, c.renewSubscriptions)
	c.member.GroupChanged()
	c.rebalancer.takeAdded() // the first heartbeat has all topics
	m := &c.membership
	if m.self, m.late = self, c.topics.idle(); m.late {
		c.log.Info("the consumer has no subscription; it joins its group with the first")
		return nil
	}
	m.noticeTime = c.beforeJoining(ctx)
	return c.register()
}

// beforeJoining is called before the brokers hear of a subscription. It returns how long to wait afterwards.
func (c *core) beforeJoining(ctx context.Context) time.Duration {
	if !c.comparesFilters() {
		return 0
	}
	var openFor time.Duration // Pulls skip nothing until their response is used.
	if c.role.consumeType == wire.ConsumePop {
		openFor = client.PollTime
	}
	return c.member.Filters().BeforeJoining(ctx, openFor)
}

func (c *core) register() error {
	m := &c.membership
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.ended {
		return rocketmq.ErrClosed
	}
	err := c.cfg.Runtime.RegisterConsumer(m.self)
	m.listed = err == nil
	return err
}

// updateMembership joins or leaves the group after subscriptions have changed. added is whether there are new ones.
func (c *core) updateMembership(ctx context.Context, added bool) error {
	m := &c.membership
	switch idle := c.topics.idle(); {
	case idle && m.listed && !c.drainsClaimedQueues():
		m.listed = false
		ctx, cancel := c.cfg.Runtime.Limited(ctx)
		defer cancel()
		return c.cfg.Runtime.UnregisterConsumer(ctx, c.Group())
	case idle:
		return nil
	case m.listed && !added:
		return nil
	}
	noticeTime := c.beforeJoining(ctx)
	if !m.listed {
		if err := c.register(); err != nil {
			return err
		}
	}
	c.cfg.Runtime.Reannounce(ctx, c.group)
	clock.Sleep(ctx, clock.Real(), noticeTime)
	return nil
}

// drainsClaimedQueues reports whether other members wait for a claim, which counts only while this one is listed.
// A rebalance follows each release.
func (c *core) drainsClaimedQueues() bool {
	return c.leases.NeedsMembership() && len(sourcesIn[*queue](&c.table, assigned|releasing)) > 0
}

// unregister leaves the group for good.
func (c *core) unregister(ctx context.Context) error {
	c.membership.end()
	return c.cfg.Runtime.UnregisterConsumer(ctx, c.Group())
}

// end keeps the consumer from joining again.
func (m *membership) end() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ended = true
}

func (m *membership) hasEnded() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.ended
}

// introduce tells the brokers about a member, before its first rebalance.
func (c *core) introduce(ctx context.Context) {
	c.group.Go(c.heartbeatLoop)
	c.noticeProxy(ctx)
	if c.membership.listed {
		c.cfg.Runtime.Announce(ctx, c.group, c.Topics()...)
		clock.Sleep(ctx, clock.Real(), c.membership.noticeTime)
	}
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
