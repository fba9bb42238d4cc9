package topology

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

func typeFlag(t TopicType) string { return "--type " + strings.ToLower(string(t)) }

func (c *comparison) topic(ctx context.Context, want Topic) error {
	want.Type = cmp.Or(want.Type, Normal)
	exists, err := c.hasTopic(ctx, want.Name)
	if err != nil {
		return err
	}
	if !exists {
		c.missingTopic(ctx, want)
		return nil
	}
	got, err := c.admin.Topic(ctx, want.Name)
	own := slices.DeleteFunc(slices.Clone(got.Brokers), func(b admin.TopicBroker) bool { return !c.scope.has(b.Broker) })
	for _, b := range own {
		c.brokers[b.Broker] = true
	}
	c.compareType(want, own)
	c.compareQueues(want, own)
	c.compareAccess(want, own, len(own) < len(got.Brokers))
	return c.scope.narrow(err)
}

// hasTopic reports whether a broker of the scope has a topic. It fails if only a broker that is down may have the topic.
func (c *comparison) hasTopic(ctx context.Context, name string) (bool, error) {
	route, err := c.admin.Route(ctx, name)
	if errors.Is(err, rocketmq.ErrTopicNotFound) {
		if errors.Is(err, admin.ErrBrokerMissing) && !c.scope.complete {
			return false, err
		}
		return false, nil
	}
	if err != nil {
		return false, err
	}
	if c.scope.cluster == "" || slices.ContainsFunc(route.Brokers, func(b rocketmq.RouteBroker) bool { return c.scope.hasCluster(b.Cluster) }) {
		return true, nil
	}
	behindProxy := len(c.scope.outside) == 0 // Otherwise the scope would know the brokers of this route.
	if c.scope.complete || behindProxy {
		return false, nil
	}
	return false, fmt.Errorf("no registered master of cluster %s has it, but a master is %w", c.scope.cluster, admin.ErrBrokerMissing)
}

func (c *comparison) compareType(want Topic, brokers []admin.TopicBroker) {
	verb := "topic update"
	if c.scope.cluster != "" {
		verb = "topic create" // It also sets the type, and unlike "topic update" it takes a cluster.
	}
	for _, b := range brokers {
		has := cmp.Or(TopicType(b.Attributes[wire.AttrMessageType]), Normal)
		if has != want.Type && has != Mixed && c.needsType(want.Type) {
			c.differs(c.scope.command(verb, want.Name, typeFlag(want.Type)), "topic %s has the type %s at %s, not %s", want.Name, has, b.Broker, want.Type)
			return
		}
	}
}

// compareQueues finds too few queues, and queues that are written but not read. The reverse is how a topic shrinks without a loss.
func (c *comparison) compareQueues(want Topic, brokers []admin.TopicBroker) {
	// Unlike "topic update", this removes no queue at another broker.
	growTo := func(queues int) string {
		return c.scope.command("topic create", want.Name, fmt.Sprint("--queues ", queues))
	}
	var unread admin.TopicBroker // the one with the most write queues, so that its command corrects all brokers
	for _, b := range brokers {
		if b.WriteQueues > max(b.ReadQueues, unread.WriteQueues) {
			unread = b
		}
	}
	if unread.WriteQueues > 0 {
		c.differs(growTo(unread.WriteQueues), "topic %s has %d write queues but %d read queues at %s, so some messages are never read",
			want.Name, unread.WriteQueues, unread.ReadQueues, unread.Broker)
	}
	if unread.WriteQueues >= want.Queues {
		return // That command also adds the queues of the plan.
	}
	for _, b := range brokers {
		if has := min(b.ReadQueues, b.WriteQueues); has < want.Queues {
			c.differs(growTo(want.Queues), "topic %s has %d queues at %s, not %d", want.Name, has, b.Broker, want.Queues)
			return
		}
	}
}

// compareAccess finds a topic that is written but not read. The reverse is how a broker is drained.
// shared says that other clusters have the topic too.
func (c *comparison) compareAccess(want Topic, brokers []admin.TopicBroker, shared bool) {
	i := slices.IndexFunc(brokers, func(b admin.TopicBroker) bool { return b.Access == admin.WriteOnly && b.WriteQueues > 0 })
	if i < 0 {
		return
	}
	warning := ""
	if shared { // "topic update" takes no cluster, and no other command sets the access.
		warning = "; the command also changes the topic in other clusters"
	}
	c.differs(command("topic update", want.Name, "--access "+string(admin.ReadWrite)),
		"topic %s is write-only at %s, so its messages there are never read%s", want.Name, brokers[i].Broker, warning)
}

func (c *comparison) missingTopic(ctx context.Context, want Topic) {
	config := admin.TopicConfig{Name: want.Name, Queues: want.Queues, Cluster: c.scope.cluster}
	var flags []string
	if c.needsType(want.Type) {
		config.Attributes = map[string]string{wire.AttrMessageType: string(want.Type)}
		flags = append(flags, typeFlag(want.Type))
	}
	if want.Queues > 0 {
		flags = append(flags, fmt.Sprint("--queues ", want.Queues))
	}
	c.missing(ctx, "topic "+want.Name, c.scope.where(), c.scope.command("topic create", want.Name, flags...), func() error {
		if err := c.admin.CreateTopic(ctx, config); err != nil {
			return err
		}
		// The brokers of the new topic need the groups, too.
		route, err := c.admin.Route(ctx, want.Name)
		if err != nil {
			c.skip("the brokers of the new topic "+want.Name, err.Error())
		}
		for _, b := range route.Brokers {
			if c.scope.has(b.Name) {
				c.brokers[b.Name] = true
			}
		}
		return nil
	})
}
