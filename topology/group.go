package topology

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/base/run"
)

func (c *comparison) group(ctx context.Context, want Group) error {
	all, err := c.groups()
	err = c.scope.narrow(err)
	settings := c.settingsByBroker(all, want.Name)
	if len(settings) == 0 && err != nil {
		return err
	}
	if len(settings) == 0 {
		change := c.changeFor(want, admin.Group{Enabled: true, MaxRetries: -1})
		create := func() error { return c.admin.SetGroup(ctx, change.config) }
		c.missing(ctx, "group "+want.Name, c.scope.where(), c.scope.command("group create", want.Name, change.flags...), create)
		return nil
	}
	reported := map[string]bool{} // by command, because each command changes all brokers
	for _, broker := range slices.Sorted(maps.Keys(settings)) {
		change := c.changeFor(want, settings[broker])
		update := c.scope.command("group update", want.Name, change.flags...)
		if len(change.flags) > 0 && !reported[update] {
			reported[update] = true
			c.differs(update, "group %s has %s at %s", want.Name, strings.Join(change.from, " and "), broker)
		}
	}
	var lacking []string
	for _, broker := range slices.Sorted(maps.Keys(c.brokers)) {
		if _, has := settings[broker]; !has && succeededAt(err, broker) {
			lacking = append(lacking, broker)
		}
	}
	if len(lacking) > 0 {
		c.missingAt(ctx, want.Name, lacking)
	}
	return err
}

// startGroup gives a group offsets in those of its topics that are new to it.
func (c *comparison) startGroup(ctx context.Context, g Group) error {
	return errors.Join(run.EachLimited(ctx, parallelSubjects, g.Topics, func(ctx context.Context, topic string) error {
		return c.admin.StartGroup(ctx, g.Name, topic)
	})...)
}

// settingsByBroker returns a group as each broker of the scope has it.
func (c *comparison) settingsByBroker(all []admin.Group, name string) map[string]admin.Group {
	i, exists := slices.BinarySearchFunc(all, name, func(g admin.Group, name string) int { return strings.Compare(g.Name, name) })
	if !exists {
		return nil
	}
	settings := map[string]admin.Group{}
	for _, broker := range all[i].Brokers {
		settings[broker] = all[i]
	}
	for _, variant := range all[i].Variants {
		settings[variant.Brokers[0]] = variant
	}
	maps.DeleteFunc(settings, func(broker string, _ admin.Group) bool { return !c.scope.has(broker) })
	return settings
}

// missingAt handles a group that only some brokers lack. Such a broker refuses the group's members, or creates the group
// with the default settings. The call and the command name no settings, so they copy the group and change it nowhere.
func (c *comparison) missingAt(ctx context.Context, group string, brokers []string) {
	subject := "group " + group + " at " + strings.Join(brokers, ", ")
	c.missing(ctx, subject, "", c.scope.command("group create", group), func() error {
		err := c.admin.SetGroup(ctx, admin.GroupConfig{Name: group, Cluster: c.scope.cluster})
		for _, broker := range brokers {
			if !succeededAt(err, broker) {
				return err
			}
		}
		return nil // A service can start while another broker is down.
	})
}

// succeededAt reports whether a call to all brokers, which has returned err, has succeeded at one broker.
func succeededAt(err error, broker string) bool {
	if partial, ok := errors.AsType[*admin.PartialError](err); ok {
		return slices.Contains(partial.Succeeded, broker)
	}
	return err == nil
}

// A groupChange gives a group the settings of the plan.
type groupChange struct {
	config admin.GroupConfig
	flags  []string // the same for rmq
	from   []string // the settings that it replaces
}

func (c *comparison) changeFor(want Group, got admin.Group) groupChange {
	change := groupChange{config: admin.GroupConfig{Name: want.Name, MaxRetries: want.MaxRetries, Cluster: c.scope.cluster}}
	if !got.Enabled {
		change.config.Enabled = new(true)
		change.flags = append(change.flags, "--enabled=true")
		change.from = append(change.from, "Enabled false")
	}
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
	if want.Exclusive && !got.Exclusive {
		change.config.Exclusive = new(true)
		change.flags = append(change.flags, "--exclusive")
		change.from = append(change.from, "Exclusive false")
	}
	return change
}
