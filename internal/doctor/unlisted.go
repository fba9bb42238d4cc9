package doctor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/filter"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Apache's brokers do not list the gRPC members of a proxy in cluster mode. Only their requests show.

var errUnlisted = errors.New("it has just received by POP, but brokers list no member; unless it has stopped since, it is behind Apache's proxy, and its members, queues and tags are unknown")

const (
	// sampleFor is how long the filters of unlisted members are sampled. Each member of this SDK polls meanwhile.
	sampleFor   = client.PollTime + time.Second
	sampleEvery = 20 * time.Millisecond
	// examinedAtOnce limits the groups or topics that are examined at the same time.
	examinedAtOnce = 32
)

// poppedTopic is a topic that unlisted members may receive.
type poppedTopic struct {
	group, name string
	broker      string    // one of its brokers
	addr        string    // of that broker
	first       time.Time // the last POP before the sampling
	filters     map[string]bool
}

// findUnlisted sets k.unlisted.
func (k *checkup) findUnlisted(ctx context.Context) {
	var asked []*poppedTopic
	for _, d := range k.Groups {
		asked = append(asked, k.mayBePopped(d)...)
	}
	var silent sync.Map // the error of each broker that has timed out, so that its other topics do not wait, too
	errs := run.EachLimited(ctx, examinedAtOnce, asked, func(ctx context.Context, t *poppedTopic) error {
		if err, ok := silent.Load(t.broker); ok {
			return err.(error)
		}
		err := k.askLastPop(ctx, t)
		if errors.Is(err, rocketmq.ErrTimeout) {
			silent.Store(t.broker, err)
		}
		return err
	})
	k.unlisted = map[string][]*poppedTopic{}
	failed := map[string]bool{}
	for i, t := range asked {
		switch {
		case errs[i] == nil && !t.first.IsZero():
			k.unlisted[t.group] = append(k.unlisted[t.group], t)
		case errs[i] != nil && !errors.Is(errs[i], rocketmq.ErrUnsupported) && !failed[t.group]:
			failed[t.group] = true
			k.optional("gRPC members of group "+t.group, errs[i])
		}
	}
	k.sampleFilters(ctx, slices.Concat(slices.Collect(maps.Values(k.unlisted))...))
	// The polls of other clients can outlast the sampling. Only for these does the broker's clock have to be right.
	active := func(t *poppedTopic) bool { return len(t.filters) > 0 || time.Since(t.first).Abs() < client.ReadsEvery }
	for group, topics := range k.unlisted {
		if !slices.ContainsFunc(topics, active) {
			delete(k.unlisted, group)
		}
	}
}

// mayBePopped returns the topics of a group at which a broker can show unlisted members.
func (k *checkup) mayBePopped(d admin.Diagnosis) (all []*poppedTopic) {
	// The last request for the retry topic of POP shows the POPs, unless a listed member makes such requests.
	mayReadRetries := func(m admin.GroupMember) bool {
		mayPop := m.Language != "GO" && !m.Ordered // Java's push consumer pops if the broker tells it to
		return mayPop || m.Mode != "push" || m.Err != nil || slices.ContainsFunc(m.Queues, isPopped)
	}
	if d.Err != nil || slices.ContainsFunc(d.Members, mayReadRetries) {
		return nil
	}
	rt := bridge.Of(k.client).Runtime
	last := ""
	for _, q := range d.Lag.Queues {
		name := q.Queue.Topic
		if name == last || wire.IsRetryTopic(name) || slices.Contains(d.Lag.Stale, q.Queue.Broker) {
			continue
		}
		last = name
		if !pullsAny(rt, d.Members, wire.PopRetryTopics(rt.Wrap(d.Lag.Group), rt.Wrap(name))) {
			all = append(all, &poppedTopic{group: d.Lag.Group, name: name, broker: q.Queue.Broker, filters: map[string]bool{}})
		}
	}
	return all
}

// askLastPop sets t.addr, and t.first if the group has popped the topic.
func (k *checkup) askLastPop(ctx context.Context, t *poppedTopic) error {
	rt := bridge.Of(k.client).Runtime
	route, err := rt.Route(ctx, rt.Wrap(t.name))
	if err != nil || route.MasterOf(t.broker) == "" {
		return nil // other checks report that
	}
	group := rt.Wrap(t.group)
	t.addr = route.MasterOf(t.broker)
	t.first, err = rt.LastRead(ctx, t.addr, group, wire.PopRetryTopics(group, route.Topic)...)
	return err
}

// pullsAny reports whether a member has a queue of one of some topics.
func pullsAny(rt *client.Runtime, members []admin.GroupMember, topics []string) bool {
	return slices.ContainsFunc(members, func(m admin.GroupMember) bool {
		return slices.ContainsFunc(m.Queues, func(q rocketmq.Queue) bool { return slices.Contains(topics, rt.Wrap(q.Topic)) })
	})
}

// sampleFilters collects the filters of POPs. It can miss a member, so finding one filter proves nothing.
func (k *checkup) sampleFilters(ctx context.Context, topics []*poppedTopic) {
	rt := bridge.Of(k.client).Runtime
	ctx, cancel := context.WithTimeout(ctx, sampleFor)
	defer cancel()
	for len(topics) > 0 && clock.Sleep(ctx, clock.Real(), sampleEvery) {
		for _, t := range topics {
			s, err := rt.LastSubscription(ctx, t.addr, rt.Wrap(t.group), rt.Wrap(t.name))
			if err == nil && time.UnixMilli(s.Version).After(t.first) {
				t.filters[strconv.Quote(filter.Normalize(s.ExprType, s.Expr))] = true
			}
		}
	}
}

func (k *checkup) checkUnlisted(ctx context.Context, d admin.Diagnosis) {
	rt := bridge.Of(k.client).Runtime
	group := d.Lag.Group
	for _, t := range k.unlisted[group] {
		if len(t.filters) > 1 {
			k.add(Finding{
				Kind: "different-subscriptions", Group: group, Topic: t.name,
				Problem: fmt.Sprintf("group %s holds up or misses messages of %s: its members ask for %s", group, t.name, strings.Join(slices.Sorted(maps.Keys(t.filters)), " and ")),
				Advice:  "Give all members the same subscriptions, or use several groups.",
			})
		}
		if len(d.Members) == 0 {
			k.unchecked("group "+group, errUnlisted)
			continue
		}
		popped, err := rt.LastRead(ctx, t.addr, rt.Wrap(group), wire.PopRetryTopics(rt.Wrap(group), rt.Wrap(t.name))...)
		k.unchecked("group "+group, err)
		if popped.After(t.first) {
			k.addMixed(group, t.name)
		}
	}
}

// checkListedSessions finds mixed protocols behind a proxy whose sessions the brokers list.
func (k *checkup) checkListedSessions(d admin.Diagnosis) {
	group := bridge.Of(k.client).Runtime.Wrap(d.Lag.Group)
	hasSession := false
	pulled := ""
	for _, m := range d.Members {
		_, isSession := client.SessionOwner(m.ClientID, group)
		hasSession = hasSession || isSession
		for _, q := range m.Queues {
			if !isSession && !isPopped(q) && !wire.IsRetryTopic(q.Topic) {
				pulled = q.Topic
			}
		}
	}
	if hasSession && pulled != "" {
		k.addMixed(d.Lag.Group, pulled)
	}
}

func isPopped(q rocketmq.Queue) bool { return q.ID == int(wire.AnyQueue) }

func (k *checkup) addMixed(group, topic string) {
	k.add(Finding{
		Kind: "mixed-protocols", Group: group, Topic: topic,
		Problem: fmt.Sprintf("some members of group %s pull %s and others receive it over gRPC, so messages are repeated and lose their order", group, topic),
		Advice:  "Stop the members of one kind. To change the protocol, stop all of them and run this, or the same with --to remoting:",
		Command: command("group change-protocol", []string{group}, "to", "grpc"),
	})
}
