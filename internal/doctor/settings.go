package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// checkDisabled finds groups that brokers do not serve. Java members do not report that.
func (k *checkup) checkDisabled(ctx context.Context, groups []admin.Diagnosis) {
	active := map[string]bool{}
	for _, d := range groups {
		if len(d.Members) > 0 || d.Lag.Total() > 0 || d.Lag.LiteParent != "" {
			active[d.Lag.Group] = true
		}
	}
	if len(active) == 0 {
		return
	}
	settings, err := k.groupSettings(ctx)
	if !errors.Is(err, rocketmq.ErrNotFound) {
		k.unchecked("settings of groups", err)
	}
	k.disabled = map[string]bool{}
	for _, g := range settings {
		if active[g.Name] && !g.Enabled {
			k.disabled[g.Name] = true
			k.add(Finding{
				Kind: "disabled-group", Group: g.Name, Problem: "group " + g.Name + " is disabled, so it gets no messages",
				Advice: "Unless that is intended:", Command: command("group update", []string{g.Name}, "enabled", true),
			})
		}
	}
}

func (k *checkup) groupSettings(ctx context.Context) ([]admin.Group, error) {
	if k.Group == "" {
		return k.admin.Groups(ctx)
	}
	g, err := k.admin.Group(ctx, k.Group)
	return []admin.Group{g}, err
}

// checkUnreadable finds queues of the groups' topics that only producers can use. Brokers may
// leave those out of the lag.
func (k *checkup) checkUnreadable(ctx context.Context, groups []admin.Diagnosis) {
	routes := map[string]*rocketmq.Route{}
	for _, d := range groups {
		for _, q := range d.Queues {
			if !wire.IsRetryTopic(q.Queue.Topic) {
				routes[cmp.Or(d.Lag.LiteParent, q.Queue.Topic)] = new(rocketmq.Route)
			}
		}
		for _, m := range d.Members {
			for _, s := range m.Subscriptions {
				routes[s.Topic] = new(rocketmq.Route)
			}
		}
	}
	k.unreadable = map[rocketmq.Queue]bool{}
	for topics := range slices.Chunk(slices.Sorted(maps.Keys(routes)), 16) {
		for i, err := range run.Each(ctx, topics, func(ctx context.Context, topic string) (err error) {
			*routes[topic], err = k.admin.Route(ctx, topic)
			return err
		}) {
			if !errors.Is(err, rocketmq.ErrTopicNotFound) || errors.Is(err, admin.ErrBrokerMissing) {
				k.unchecked("topic "+topics[i], err)
			}
			k.lacking = k.lacking || len(routes[topics[i]].Missing) > 0
			k.checkRoute(ctx, *routes[topics[i]])
		}
	}
	for _, d := range groups {
		for _, q := range d.Queues {
			if k.closed[q.Queue.Broker] {
				k.unreadable[q.Queue] = true
			}
		}
		for _, topic := range topicsOf(d) {
			if r := routes[topic]; r != nil {
				k.checkUnread(ctx, d, *r)
			}
		}
	}
}

// checkPermissions finds the brokers whose own permission narrows that of a topic in its route: those that
// let nobody read, and all if none lets anybody write. That some do not is how brokers are drained. It
// returns false if that cannot be told.
func (k *checkup) checkPermissions(ctx context.Context, r rocketmq.Route, readable map[string]int) bool {
	static := len(r.Readable) > 0 && strings.HasPrefix(r.Readable[0].Broker, wire.StaticBrokerName(""))
	if static || !slices.ContainsFunc(r.Brokers, func(b rocketmq.RouteBroker) bool { return readable[b.Name] == 0 || len(r.Publish) == 0 }) {
		return true
	}
	t, err := k.admin.Topic(ctx, r.Topic)
	k.unchecked("topic "+r.Topic, err)
	for _, b := range t.Brokers {
		hasMaster := slices.ContainsFunc(r.Brokers, func(listed rocketmq.RouteBroker) bool { return listed.Name == b.Broker && listed.Addrs[0] != "" })
		switch {
		case readable[b.Broker] == 0 && b.ReadQueues > 0 && (b.Access == admin.ReadWrite || b.Access == admin.ReadOnly):
			k.closed[b.Broker] = true
			k.brokerPermission(b.Broker, "lets no consumer read any of its topics, because of its brokerPermission")
		case len(r.Publish) == 0 && hasMaster && b.WriteQueues > 0 && (b.Access == admin.ReadWrite || b.Access == admin.WriteOnly):
			k.brokerPermission(b.Broker, "is listed as read-only, as after wipeWritePerm or by its brokerPermission, and no other broker takes messages of "+r.Topic)
		}
	}
	return len(t.Brokers) > 0
}

// brokerPermission adds one finding for a broker. Its command also makes the broker register anew, which undoes wipeWritePerm.
func (k *checkup) brokerPermission(name, problem string) {
	const kind = "broker-permission"
	if !k.noted[kind+name] {
		k.noted[kind+name] = true
		k.add(Finding{
			Kind: kind, Broker: name, Problem: name + " " + problem,
			Advice:  "Unless that is intended, allow reading and writing, also in the broker's configuration file:",
			Command: command("cluster config set", []string{name, "brokerPermission=6"}),
		})
	}
}

func (k *checkup) checkRoute(ctx context.Context, r rocketmq.Route) {
	readable, most := map[string]int{}, 0 // numbers of queues, by broker
	for _, q := range r.Readable {
		readable[q.Broker] = max(readable[q.Broker], q.ID+1)
		most = max(most, q.ID+1)
	}
	if !k.checkPermissions(ctx, r, readable) {
		return
	}
	var hidden []rocketmq.Queue
	for _, q := range r.Publish {
		if most = max(most, q.ID+1); q.ID >= readable[q.Broker] && !k.closed[q.Broker] {
			hidden, k.unreadable[q] = append(hidden, q), true
		}
	}
	if len(hidden) == 0 {
		return
	}
	f := Finding{
		Kind: "unreadable-queues", Topic: r.Topic, Broker: hidden[0].Broker,
		Problem: fmt.Sprintf("producers write to %s of %s that no consumer can read", count(len(hidden), "queue"), r.Topic),
		Advice:  "Let consumers read all queues:", Command: command("topic update", []string{r.Topic}, "queues", most),
	}
	if readable[f.Broker] == 0 {
		f.Advice, f.Command = "The topic is write-only. Unless that is intended:", command("topic update", []string{r.Topic}, "access", admin.ReadWrite)
	}
	k.add(f)
}
