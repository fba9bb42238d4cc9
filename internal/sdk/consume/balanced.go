package consume

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/alloc"
	"github.com/gorocketmq/rocketmq/internal/base/guard"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/rebalance"
)

// errUnlisted says that the brokers do not list this member yet.
var errUnlisted = errors.New("the group's member list does not have this client yet")

// balanced is the [ownership] of queues that the members of a group divide among
// themselves with a strategy.
type balanced struct {
	c        *core
	strategy rebalance.Strategy

	// What other brokers say about the members, see memberList.expect.
	elsewhere      []string
	elsewhereRound int // the rebalance in which they were asked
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
	listed, connected, err := rt.Members(ctx, string(b.c.groupWire), t.wireName)
	if err != nil {
		return nil, err
	}
	if !t.retry {
		b.c.findListedPoppers(listed)
	}
	if t.division.members.empty() {
		t.division.members.expect(b.membersElsewhere(ctx, t))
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

// membersElsewhere asks other brokers for the members. The answer is used for all topics of
// one rebalance. Later it could name members that have left.
func (b *balanced) membersElsewhere(ctx context.Context, t *topic) []string {
	if b.elsewhereRound != b.c.rebalancer.round {
		ids, asked := b.c.cfg.Runtime.MembersElsewhere(ctx, string(b.c.groupWire), t.wireName)
		b.elsewhere = ids
		if asked {
			b.elsewhereRound = b.c.rebalancer.round
		}
	}
	return b.elsewhere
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
func (b *balanced) acquire(ctx context.Context, t *topic, gained []rocketmq.Queue, shared bool) error {
	return b.c.acquireEach(ctx, t, gained, func(ctx, attempt context.Context, q *queue) error {
		ready := q.lease.Ready()
		if !ready && q.ordered() {
			return nil // The member that has the lock has given the group an offset.
		}
		start, err := t.start.Start(ctx, q.key, shared && !ready)
		q.isNew = start.New
		switch {
		case err != nil:
			return err
		case ready:
			q.open(attempt, start)
		default: // The consumer is ready all the same, because the offset will not be lost.
			q.mu.Lock()
			q.stored = start.Offset
			q.mu.Unlock()
		}
		return nil
	})
}
