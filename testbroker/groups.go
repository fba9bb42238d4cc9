package testbroker

import (
	"slices"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// OrderedGroup creates a consumer group with consumeMessageOrderly=true on each broker. gRPC consumers
// keep the order of messages only in such a FIFO group. Like one from package admin, it has no limit of retries by default.
// For other settings, use [Declare].
func OrderedGroup(name string) Option {
	return func(c *config) { c.orderedGroup(name).ConsumeMessageOrderly = true }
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
			bad("OrderedGroup of %q: %v", g.Name, err)
		}
	}
}
