package testbroker

import (
	"math"
	"slices"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// OrderedGroup creates a consumer group with consumeMessageOrderly=true on each broker. gRPC consumers
// keep the order of messages only in such a FIFO group. Like one from package admin, it has no limit of retries by default.
func OrderedGroup(name string) Option {
	return func(c *config) { c.orderedGroup(name).ConsumeMessageOrderly = true }
}

// GroupMaxRetries creates a consumer group on each broker, and sets its retryMaxTimes, 16 by default.
// gRPC consumers get a message n+1 times before it becomes a dead letter. It can be combined with [OrderedGroup], but
// over gRPC an ordered consumer of this SDK needs consumer.WithMaxAttempts to start with fewer than 1,000.
func GroupMaxRetries(name string, n int) Option {
	return func(c *config) {
		c.group(name).RetryMaxTimes = int32(max(min(n, math.MaxInt32), -1))
		c.retriesGiven = append(c.retriesGiven, name)
	}
}

// LiteGroup creates a consumer group on each broker that follows the lite topics of a parent, which needs
// [TypeLite]. Members that follow the same name take turns. It can be combined with [GroupMaxRetries].
func LiteGroup(name, parent string) Option {
	return func(c *config) {
		c.orderedGroup(name).Attributes = map[string]string{wire.AttrLiteParent: parent}
		c.topics = append(c.topics, topic{name: wire.DLQTopic(name), queues: 1}) // as admin.Client.SetGroup does
	}
}

// ExclusiveLiteGroup is like [LiteGroup], but a member that follows a name takes it from the others.
func ExclusiveLiteGroup(name, parent string) Option {
	return func(c *config) {
		LiteGroup(name, parent)(c)
		c.group(name).Attributes[wire.AttrLiteModel] = wire.LiteExclusive
	}
}

// group returns the settings of a group, and adds them if they are missing.
func (c *config) group(name string) *wire.SubscriptionGroup {
	i := slices.IndexFunc(c.groups, func(g wire.SubscriptionGroup) bool { return g.Name == name })
	if i < 0 {
		i, c.groups = len(c.groups), append(c.groups, wire.NewSubscriptionGroup(name))
	}
	return &c.groups[i]
}

// orderedGroup is like group, for one that keeps an order.
func (c *config) orderedGroup(name string) *wire.SubscriptionGroup {
	g := c.group(name)
	if !slices.Contains(c.retriesGiven, name) {
		g.RetryMaxTimes = wire.UnlimitedRetries
	}
	return g
}

func (c *config) validateGroups(bad func(format string, args ...any)) {
	for _, g := range c.groups {
		if err := wire.ValidateGroup(g.Name); err != nil {
			bad("OrderedGroup, LiteGroup or GroupMaxRetries of %q: %v", g.Name, err)
		}
		if g.RetryMaxTimes < 0 {
			bad("GroupMaxRetries of %q: must not be negative", g.Name)
		}
	}
}
