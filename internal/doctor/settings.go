package doctor

import (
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
		if len(d.Members) > 0 || d.Lag.Total() > 0 {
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
				routes[q.Queue.Topic] = new(rocketmq.Route)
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
			if !errors.Is(err, rocketmq.ErrTopicNotFound) {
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
	}
}

// unreadableBroker reports a broker that lets no consumer read, once.
func (k *checkup) unreadableBroker(name string) {
	if !k.closed[name] {
		k.closed[name] = true
		k.brokerPermission(name, "lets no consumer read any of its topics, because of its brokerPermission")
	}
}

func (k *checkup) brokerPermission(name, problem string) {
	k.add(Finding{
		Kind: "broker-permission", Broker: name, Problem: name + " " + problem,
		Advice:  "Unless that is intended, allow reading and writing, and put that into the broker's configuration file:",
		Command: command("cluster config set", []string{name, "brokerPermission=6"}),
	})
}

// checkPermissions finds masters that serve no consumers, or that all refuse messages. That some do is
// how brokers are drained. permissions has the brokerPermission of those that tell it.
func (k *checkup) checkPermissions(permissions map[string]int32) {
	writable := slices.ContainsFunc(k.Servers, func(s admin.Server) bool {
		p, known := permissions[s.Broker]
		return s.ID == 0 && s.Err == nil && (!known || p&wire.PermWrite != 0)
	})
	for _, name := range slices.Sorted(maps.Keys(permissions)) {
		if permissions[name]&wire.PermRead == 0 {
			k.unreadableBroker(name)
		} else if !writable {
			k.brokerPermission(name, "accepts no messages because of its brokerPermission, and no other broker does")
		}
	}
}

func (k *checkup) checkRoute(ctx context.Context, r rocketmq.Route) {
	readable, most := map[string]int{}, 0 // numbers of queues, by broker
	for _, q := range r.Readable {
		readable[q.Broker] = max(readable[q.Broker], q.ID+1)
		most = max(most, q.ID+1)
	}
	// A broker's own permission narrows that of its topics in the route.
	closed := map[string]bool{}
	static := len(r.Readable) > 0 && strings.HasPrefix(r.Readable[0].Broker, wire.StaticBrokerName(""))
	if !static && slices.ContainsFunc(r.Brokers, func(b rocketmq.RouteBroker) bool { return readable[b.Name] == 0 }) {
		t, err := k.admin.Topic(ctx, r.Topic)
		if k.unchecked("topic "+r.Topic, err); len(t.Brokers) == 0 {
			return
		}
		for _, b := range t.Brokers {
			if closed[b.Broker] = readable[b.Broker] == 0 && b.ReadQueues > 0 && (b.Access == admin.ReadWrite || b.Access == admin.ReadOnly); closed[b.Broker] {
				k.unreadableBroker(b.Broker)
			}
		}
	}
	var hidden []rocketmq.Queue
	for _, q := range r.Publish {
		if most = max(most, q.ID+1); q.ID >= readable[q.Broker] && !closed[q.Broker] {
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
