package consume

import (
	"context"
	"slices"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/sdk/lease"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Apache's proxy keeps the members of a group itself. Brokers get no heartbeats, and members get no
// notice when the group changes. This file makes up for both.

// noticeProxy starts what a member needs behind the proxy, when its first topic there has a route.
func (c *core) noticeProxy(ctx context.Context) {
	m := &c.membership
	if m.proxied || c.role.model != wire.Clustering || !slices.ContainsFunc(c.topics.all(), (*topic).proxied) {
		return
	}
	m.proxied = true
	c.group.Go(c.pollMembers)
	if m.late && c.retries != nil {
		c.createRetryTopic(ctx)
	}
}

// pollMembers does what a broker's notice would.
func (c *core) pollMembers(ctx context.Context) {
	var known []string
	for clock.Sleep(ctx, clock.Real(), lease.MemberPoll) {
		topics := c.topics.all()
		if len(topics) == 0 || topics[0].retry {
			continue
		}
		ids, _, err := c.cfg.Runtime.Members(ctx, c.Group(), topics[0].wireName)
		if slices.Sort(ids); err == nil && !slices.Equal(ids, known) {
			known = ids
			c.IDsChanged()
		}
		c.learnFilters(ctx)
	}
}

// createRetryTopic asks the brokers of the subscribed topics to create the retry topic, if they are behind
// the proxy. If that fails, they create it with the first retry.
func (c *core) createRetryTopic(ctx context.Context) {
	var brokers []client.Broker
	for _, t := range c.topics.all() {
		route := t.firstRoute()
		if route == nil || !route.Proxied {
			continue
		}
		for name, b := range route.Brokers {
			if b.Master() != "" && !slices.ContainsFunc(brokers, func(o client.Broker) bool { return o.Name == name }) {
				brokers = append(brokers, b)
			}
		}
	}
	err := forEach(ctx, brokers, func(ctx context.Context, b client.Broker) error {
		return c.cfg.Runtime.CreateRetryTopic(ctx, b, c.Group())
	})
	if err != nil {
		c.log.Debug("retry topic not created yet", "err", err)
	}
}
