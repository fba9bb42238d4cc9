package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/alloc"
	"github.com/gorocketmq/rocketmq/internal/base/guard"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/sdk/offset"
	"github.com/gorocketmq/rocketmq/rebalance"
)

// errUnlisted says that the brokers do not list this member yet.
var errUnlisted = errors.New("the group's member list does not have this client yet")

// balanced is the [ownership] of queues that the members of a group divide among
// themselves with a strategy.
type balanced struct {
	c        *core
	strategy rebalance.Strategy
}

// assign asks a broker for the members and the strategy for this member's queues.
func (b *balanced) assign(ctx context.Context, t *topic) (*assignment, error) {
	rt := b.c.cfg.Runtime
	route, err := t.updateRoute(ctx)
	if err != nil {
		if t.retry && errors.Is(err, client.ErrTopicNotFound) {
			return awaitRetryTopic(t), nil
		}
		return nil, err
	}
	queues := t.readable(route)
	self := rt.ClientID()
	listed, connected, err := b.c.rebalancer.members.Members(ctx, t.wireName)
	if err != nil {
		return nil, err
	}
	if !t.retry {
		b.c.findListedPoppers(listed)
	}
	if t.division.members.empty() {
		t.division.members.expect(b.membersElsewhere(ctx, route))
	}
	members, again := t.division.members.update(listed, connected)
	if !slices.Contains(listed, self) {
		// The broker was restarted, or has had no heartbeat yet. This member keeps its
		// queues for one more round. If it is not listed then, others have them, if there are any.
		b.c.heartbeatSoon()
		if t.division.unlisted++; t.division.unlisted == 1 {
			return nil, errUnlisted
		}
		// A broker that does not create groups ignores the heartbeats of one that does not exist.
		if len(queues) > 0 && len(b.c.sources()) == 0 {
			if err := rt.CreateGroup(ctx, t.start.Place(queues[0])); unknownGroup(err) {
				return nil, err
			}
		}
		if len(listed) == 0 {
			return nil, errUnlisted
		}
	} else {
		t.division.unlisted = 0
	}
	others := slices.DeleteFunc(slices.Clone(members), func(id string) bool { return id == self })
	t.otherMembers.Store(&others)
	b.c.leases.Join(&t.leases, queues)
	a := &assignment{again: again, shared: len(others) > 0}
	if t.isOverflow() { // A member without the option would leave its share unread.
		members = t.division.readers.Among(ctx, b.c.member, route, members)
	}
	if len(queues) > 0 && len(members) > 0 {
		alloc.SortMembers(members)
		// A broker lists a member once for each of its connections: twice while it has
		// not noticed that an old one is dead. The member has one share all the same.
		members = slices.Compact(members)
		alloc.SortQueues(queues)
		a.queues, err = b.allocate(rebalance.Input{Group: b.c.cfg.Group, Topic: t.name, BrokerTopic: t.wireName, Self: self, Members: members, Queues: queues})
		if err != nil {
			return nil, err
		}
	}
	if t.division.unlisted > 0 {
		return a, errUnlisted
	}
	return a, nil
}

// awaitRetryTopic returns the assignment of a retry topic without a route, or nil to leave it as it is. A broker creates
// the topic at the first heartbeat, but may respond before the name servers have it.
func awaitRetryTopic(t *topic) *assignment {
	const quickRounds = 4
	if t.route.Load() != nil || t.division.rounds >= quickRounds {
		return nil
	}
	return &assignment{again: time.Second << t.division.rounds}
}

// membersElsewhere asks other brokers of a route for the members, see [memberList.expect]. If the route has
// only one broker, it uses the route of another topic.
func (b *balanced) membersElsewhere(ctx context.Context, route *client.Route) []string {
	for _, t := range b.c.topics.all() {
		if len(route.Brokers) > 1 {
			break
		}
		route = cmp.Or(t.route.Load(), route)
	}
	return b.c.rebalancer.members.Elsewhere(ctx, route)
}

// allocate calls the strategy. It may be the application's own: it gets copies of the
// slices, its result is checked, and a panic is an error.
func (b *balanced) allocate(in rebalance.Input) (mine []rocketmq.Queue, err error) {
	own := in
	own.Members, own.Queues = slices.Clone(in.Members), slices.Clone(in.Queues)
	err = guard.Call[rocketmq.PanicError](func() (err error) {
		mine, err = b.strategy.Allocate(own)
		return err
	})
	if p, ok := errors.AsType[*rocketmq.PanicError](err); ok {
		b.c.log.Error("the rebalance strategy panicked", "topic", in.Topic, "panic", fmt.Sprint(p.Value), "stack", string(p.Stack))
	}
	if err != nil {
		return nil, fmt.Errorf("the rebalance strategy: %w", err)
	}
	if err := checkAllocation(mine, in.Queues); err != nil {
		return nil, fmt.Errorf("rebalance strategy %s: %w", b.strategy.Name(), err)
	}
	return mine, nil
}

// checkAllocation rejects queues that do not exist or come twice.
func checkAllocation(mine, queues []rocketmq.Queue) error {
	seen := make(map[rocketmq.Queue]bool, len(mine))
	for _, q := range queues {
		seen[q] = false
	}
	for _, q := range mine {
		taken, ok := seen[q]
		switch {
		case !ok:
			return fmt.Errorf("queue %s is not one of the topic's", q)
		case taken:
			return fmt.Errorf("queue %s comes twice", q)
		}
		seen[q] = true
	}
	return nil
}

// acquire starts new queues. Those whose previous owner may still be at work get their cursor later, in [queue.acquire].
func (b *balanced) acquire(ctx context.Context, all []gained) error {
	return b.c.acquireEach(ctx, all, func(ctx context.Context, q newcomer) error {
		if q.ordered() {
			return prepareLocked(ctx, q)
		}
		return prepareClaimed(ctx, q)
	})
}

func prepareLocked(ctx context.Context, q newcomer) error {
	attempt := q.currentAttempt()
	if err := q.awaitLease(); err != nil || !q.lease.Ready() {
		return err // The member that has the lock has given the group an offset.
	}
	start, err := q.topic.start.Start(ctx, q.key, false)
	if err == nil {
		q.isNew = start.New
		q.open(attempt, start)
	}
	return err
}

// prepareClaimed makes sure that the group has an offset, which needs no claim.
func prepareClaimed(ctx context.Context, q newcomer) error {
	attempt := q.currentAttempt()
	start, err := q.topic.start.Start(ctx, q.key, q.shared)
	if err == nil {
		err = q.awaitLease()
	}
	if err != nil {
		return err
	}
	q.isNew = start.New
	if !q.lease.Ready() { // The consumer is ready all the same, because the offset will not be lost.
		q.mu.Lock()
		q.stored = start.Offset
		q.mu.Unlock()
		return nil
	}
	if !start.Chosen { // A previous owner may have committed while its claim was tested.
		last, err := q.topic.start.AwaitLastCommit(ctx, q.key, start.Offset)
		if err != nil {
			return err
		}
		start = offset.Start{Offset: last, New: start.New && last == start.Offset}
	}
	q.open(attempt, start)
	return nil
}
