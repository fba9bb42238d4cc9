package admin

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Connection is a client that has joined a consumer group.
type Connection struct {
	ClientID string
	Addr     string // as a broker sees it
	Language string // such as GO or JAVA
	// Mode and Broadcasting are what the broker has last heard from any member of the group.
	Mode         string // push, pull or pop
	Broadcasting bool
	// Duplicates counts further connections with this ClientID at one broker. Processes that share
	// an id take the same queues, and leave others unread.
	Duplicates int

	broker string // the address of a broker that it is connected to
}

// GroupMember is what a member of a consumer group says about itself.
type GroupMember struct {
	Connection
	Subscriptions []Subscription   // sorted by topic, without that for retries
	Queues        []rocketmq.Queue // assigned to it, sorted
	Ordered       bool             // it handles the messages of a queue or key in order
	// Conflicts lists the topics for which it differs from another member: only one of them
	// subscribes, or their filters differ. Such a group holds up or misses messages.
	Conflicts []string
	// Err is set if the member does not answer, or is behind Apache's proxy, which passes on no
	// questions. Then only the Connection is known.
	Err error
}

// Subscription is a topic with a filter.
type Subscription struct {
	Topic  string
	Filter string // "*", tags with || between them, or an SQL condition
	SQL    bool
}

// Connections returns the clients of a group that are online, sorted by id. Unlike
// [Client.Members] it only asks brokers. If there is none, the error is [rocketmq.ErrNotFound].
// It is [rocketmq.ErrUnsupported] for a group that follows lite topics, whose members brokers do not list.
func (a *Client) Connections(ctx context.Context, group string) ([]Connection, error) {
	rt, brokers, err := a.memberHolders(ctx, group)
	if err != nil {
		return nil, err
	}
	all, err := connections(ctx, rt, brokers, group)
	if len(all) > 0 || err != nil {
		return all, err
	}
	_, err = gather(ctx, "listing members of group "+group, brokers, func(ctx context.Context, _, addr string) ([]struct{}, error) {
		return nil, a.refuseLite(ctx, rt, addr, group, liteMembers)
	})
	if lite, ok := errors.AsType[liteError](err); ok {
		return nil, lite
	}
	return nil, cmp.Or(err, notFound("no member of group %s is online; brokers do not list the gRPC members of Apache's proxy", group))
}

func connections(ctx context.Context, rt *client.Runtime, brokers brokerSet, group string) ([]Connection, error) {
	all, err := gather(ctx, "listing members of group "+group, brokers, func(ctx context.Context, _, addr string) ([]Connection, error) {
		return connectionsOf(ctx, rt, addr, group)
	})
	return merge(all, func(c *Connection) string { return c.ClientID }, func(c, other *Connection) { c.Duplicates = max(c.Duplicates, other.Duplicates) }), err
}

func connectionsOf(ctx context.Context, rt *client.Runtime, addr, group string) (all []Connection, err error) {
	d, err := connectionsAt(ctx, rt, addr, group)
	for _, c := range d.Connections {
		all = append(all, Connection{c.ClientID, c.ClientAddr, c.Language, wire.ConsumeMode(d.ConsumeType), d.Model == wire.Broadcasting, 0, addr})
	}
	return merge(all, func(c *Connection) string { return c.ClientID }, func(c, _ *Connection) { c.Duplicates++ }), err
}

func connectionsAt(ctx context.Context, rt *client.Runtime, addr, group string) (wire.ConsumerConnection, error) {
	d, err := query(ctx, rt, addr, wire.ReqGetConsumerConnectionList, &wire.GroupRequest{Group: rt.Wrap(group)}, wire.DecodeConsumerConnection)
	if refused(err, rocketmq.CodeConsumerNotOnline) {
		err = nil
	}
	return d, err
}

// Members asks each member of a group for its subscriptions and queues, and compares the
// subscriptions. The result is sorted by client id. Errors are those of [Client.Connections].
func (a *Client) Members(ctx context.Context, group string) ([]GroupMember, error) {
	conns, err := a.Connections(ctx, group)
	if len(conns) == 0 {
		return nil, err
	}
	known := len(a.h.Runtime.Roster().Brokers())
	members, stopped := collect(ctx, conns, func(ctx context.Context, c Connection) ([]GroupMember, error) {
		return []GroupMember{askMember(ctx, a.h.Runtime, group, c, false).GroupMember}, context.Cause(ctx)
	})
	markConflicts(members)
	return members, a.orNewlyMissing(ctx, "listing members of group "+group, known, cmp.Or(err, stopped))
}

// takeTurn waits until no other question is on its way to a client or server, or ctx ends. Apache's broker and client
// block each other until the timeout if they get those for many groups of one process at once.
func (a *Client) takeTurn(ctx context.Context, who string) (done func()) {
	for turn := make(chan struct{}); ; {
		other, taken := a.turns.LoadOrStore(who, turn)
		if !taken {
			return func() {
				a.turns.Delete(who)
				close(turn)
			}
		}
		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
			return func() {}
		}
	}
}

// memberState is a member with the details of its running info.
type memberState struct {
	GroupMember
	info      wire.RunningInfo
	states    map[rocketmq.Queue]wire.ProcessQueueInfo // of Queues
	reporting bool                                     // it reports on its queues, and can skip messages
	reports   []wire.QueueReport
}

func askMember(ctx context.Context, rt *client.Runtime, group string, c Connection, stacks bool) memberState {
	asked := time.Now()
	info, err := query(ctx, rt, c.broker, wire.ReqGetConsumerRunningInfo, &wire.RunningInfoRequest{Group: rt.Wrap(group), ClientID: c.ClientID, JStack: stacks}, wire.DecodeRunningInfo)
	m := memberState{Connection: c, Err: err, info: info, states: map[rocketmq.Queue]wire.ProcessQueueInfo{}}
	hearOfBrokers(rt, info, asked)
	m.Ordered = info.Properties[wire.InfoOrderly] == "true"
	if text, ok := info.Properties[wire.InfoQueueReports]; ok {
		m.reports, err = wire.DecodeQueueReports(text)
		m.reporting = err == nil
	}
	if agent, ok := strings.CutPrefix(info.Properties[wire.InfoVersion], "gRPC "); ok {
		m.Language, _, _ = strings.Cut(agent, " ") // brokers only know that of the proxy
	}
	for _, s := range info.Subscriptions {
		if !wire.IsRetryTopic(s.Topic) {
			m.Subscriptions = append(m.Subscriptions, subscriptionOf(rt, s))
		}
	}
	for q, state := range info.Queues {
		if !state.Dropped {
			m.Queues, m.states[queueOf(rt, q)] = append(m.Queues, queueOf(rt, q)), state
		}
	}
	slices.SortFunc(m.Subscriptions, func(a, b Subscription) int { return strings.Compare(a.Topic, b.Topic) })
	slices.SortFunc(m.Queues, rocketmq.Queue.Compare)
	return m
}

// subscriptionOf normalizes tag filters, so that they can be compared.
func subscriptionOf(rt *client.Runtime, s wire.Subscription) Subscription {
	if s.ExprType == wire.ExprSQL {
		return Subscription{rt.Unwrap(s.Topic), s.Expr, true}
	}
	tags := wire.TagSubscription(s.Topic, s.Expr).Tags
	slices.Sort(tags)
	return Subscription{Topic: rt.Unwrap(s.Topic), Filter: cmp.Or(strings.Join(slices.Compact(tags), " || "), "*")}
}

// markConflicts finds the subscriptions that not all members share.
func markConflicts(members []GroupMember) {
	var answered []*GroupMember
	count := map[Subscription]int{}
	for i := range members {
		if m := &members[i]; m.Err == nil {
			answered = append(answered, m)
			for _, s := range m.Subscriptions {
				count[s]++
			}
		}
	}
	topics := map[string]bool{}
	for s, n := range count {
		if n < len(answered) {
			topics[s.Topic] = true
		}
	}
	for _, m := range answered {
		m.Conflicts = slices.Sorted(maps.Keys(topics))
	}
}
