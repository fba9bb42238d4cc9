package topology

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gorocketmq/rocketmq/admin"
)

func (c *comparison) group(ctx context.Context, want Group) error {
	all, err := c.groups()
	i, exists := slices.BinarySearchFunc(all, want.Name, func(g admin.Group, name string) int { return strings.Compare(g.Name, name) })
	if !exists && err != nil {
		return err
	}
	settings := c.changeFor(want, admin.Group{MaxRetries: -1})
	create := func() error { return c.admin.SetGroup(ctx, settings.config) }
	if !exists {
		c.missing("group "+want.Name, command("group create", want.Name, settings.flags...), create)
		return nil
	}
	for _, got := range slices.Concat(all[i:i+1], all[i].Variants) {
		if change := c.changeFor(want, got); len(change.flags) > 0 {
			c.differs(command("group update", want.Name, change.flags...), "group %s has %s at %s", want.Name, strings.Join(change.from, " and "), got.Brokers[0])
			return err
		}
	}
	if err != nil || len(settings.flags) == 0 {
		return err
	}
	// A broker that was added later would create the group with the default settings.
	for _, broker := range slices.Sorted(maps.Keys(c.brokers)) {
		if !slices.Contains(all[i].Brokers, broker) {
			c.missing("group "+want.Name+" at "+broker, command("group create", want.Name, settings.flags...), create)
			break
		}
	}
	return nil
}

// A groupChange gives a group the settings of the plan.
type groupChange struct {
	config admin.GroupConfig
	flags  []string // the same for rmq
	from   []string // the settings that it replaces
}

func (c *comparison) changeFor(want Group, got admin.Group) groupChange {
	change := groupChange{config: admin.GroupConfig{Name: want.Name, MaxRetries: want.MaxRetries}}
	if got.Ordered != want.Ordered && !c.isUntyped() {
		change.config.Ordered = &want.Ordered
		change.flags = append(change.flags, fmt.Sprint("--ordered=", want.Ordered))
		change.from = append(change.from, fmt.Sprint("Ordered ", got.Ordered))
	}
	if want.MaxRetries != nil && got.MaxRetries != *want.MaxRetries {
		change.flags = append(change.flags, fmt.Sprint("--max-retries ", *want.MaxRetries))
		change.from = append(change.from, fmt.Sprint("MaxRetries ", got.MaxRetries))
	}
	if got.LiteParent != want.LiteParent {
		change.config.LiteParent = &want.LiteParent
		change.flags = append(change.flags, "--lite-topics-of "+quote(want.LiteParent))
		change.from = append(change.from, fmt.Sprintf("LiteParent %q", got.LiteParent))
	}
	return change
}
