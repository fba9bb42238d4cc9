package testbroker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Leader returns the name of the server that is the master of a broker. With [Elected] it waits
// until a majority has elected one and the name servers know it, so it never returns a server that was
// just killed, frozen or cut off. If there is no majority, the test fails.
//
//	old := cluster.Leader("broker-a")
//	cluster.Kill(old)
//	next := cluster.Leader("broker-a")
func (c *Cluster) Leader(brokerName string) (server string) {
	c.helper()
	c.must(c.onGroup("Leader", brokerName, func(ctx context.Context) error {
		n, err := c.awaitMaster(ctx, brokerName)
		if err != nil {
			return err
		}
		server = n.name
		return c.awaitRegistered(ctx, n)
	}))
	return server
}

// election is the state of an elected group. The cluster knows the faults, so it knows that a leader
// is lost before the members do.
//
// Members know each other by name, so a later cluster with other ports can use the same directory.
type election struct {
	leader    *node  // serves, and reaches a majority that follows it; nil if there is none
	term      uint64 // of the leader
	connected bool   // a member reaches a majority
	possible  bool   // likewise, counting only members with a vote
}

func (c *Cluster) membersOf(brokerName string) []*node {
	return c.serversOf(brokerName)[:c.cfg.members]
}

func (c *Cluster) electionOf(brokerName string) (e election) {
	if c.serversOf(brokerName) == nil {
		return e
	}
	members := c.membersOf(brokerName)
	views := make([]wire.ElectionStatus, len(members))
	for i, n := range members {
		views[i] = n.status()
	}
	for i, n := range members {
		majority := func(counts func(wire.ElectionStatus) bool) bool {
			count := 0
			for j, m := range members {
				if c.connected(n, m) && counts(views[j]) {
					count++
				}
			}
			return 2*count > len(members)
		}
		e.connected = e.connected || majority(func(wire.ElectionStatus) bool { return true })
		e.possible = e.possible || majority(func(s wire.ElectionStatus) bool { return votes(s, s.Self) })
		followed := majority(func(s wire.ElectionStatus) bool { return s.Leader == n.name && s.Term == views[i].Term })
		if b := n.broker(); followed && b != nil && b.Leads() {
			e.leader, e.term = n, views[i].Term
		}
	}
	return e
}

// awaitLeader waits until an elected group has a leader. The caller holds the turn.
func (c *Cluster) awaitLeader(ctx context.Context, brokerName string) (leader *node, err error) {
	if !c.electionOf(brokerName).connected {
		return nil, fmt.Errorf("%s has no majority: %d of its %d members must be up, not frozen, and reach each other",
			brokerName, c.cfg.members/2+1, c.cfg.members)
	}
	err = until(ctx, func() error {
		if leader = c.masterOf(brokerName); leader == nil {
			return c.whyNoLeader(brokerName)
		}
		return nil
	})
	return leader, err
}

func (c *Cluster) whyNoLeader(brokerName string) error {
	var text strings.Builder
	text.WriteString(brokerName + " has no leader")
	for _, n := range c.membersOf(brokerName) {
		if problem := n.status().Problem; problem != "" {
			text.WriteString(fmt.Sprintf("; %s says %q", n.name, problem))
		}
	}
	return errors.New(text.String())
}

// elections returns the state of all groups, and an error if one is electing a leader.
func (c *Cluster) elections() (all []election, err error) {
	for _, name := range c.Brokers() {
		e := c.electionOf(name)
		if e.leader == nil && e.possible {
			return nil, c.whyNoLeader(name)
		}
		all = append(all, e)
	}
	return all, nil
}

// betweenElections calls f when each group that can elect a leader has one. It calls f again if a
// leader has changed meanwhile, which needs no fault on a busy machine. The caller holds the turn.
func (c *Cluster) betweenElections(ctx context.Context, f func(context.Context) error) error {
	if !c.cfg.elected {
		return f(ctx)
	}
	for {
		var before []election
		err := until(ctx, func() (err error) {
			before, err = c.elections()
			return err
		})
		if err != nil {
			return err
		}
		err = f(ctx)
		if after, _ := c.elections(); slices.Equal(before, after) || err != nil && ctx.Err() != nil {
			return err
		}
	}
}

// commitTables makes the progress that a test has waited for survive the leaders. They would commit
// it a moment later.
func (c *Cluster) commitTables(ctx context.Context) error {
	for _, name := range c.Brokers() {
		if n := c.masterOf(name); n != nil && n.isMember() {
			if err := n.broker().CommitTables(ctx); err != nil {
				return fmt.Errorf("%s: %w", n.name, err)
			}
		}
	}
	return nil
}

// promoteMember makes a member the leader, unless it is.
func (c *Cluster) promoteMember(ctx context.Context, n *node) error {
	if !n.isMember() {
		return errors.New("it is a slave behind the elected group; only members can lead")
	}
	old, err := c.awaitLeader(ctx, n.cfg.Name)
	if err != nil {
		return err
	}
	if !c.connected(old, n) {
		return fmt.Errorf("the leader %s does not reach it", old.name)
	}
	err = until(ctx, func() error { // the leader refuses until n has caught up
		for {
			leader, err := c.awaitLeader(ctx, n.cfg.Name)
			if err != nil || leader == n {
				return err
			}
			if err := leader.broker().Handover(ctx, n.name); err != nil {
				return err
			}
		}
	})
	if err != nil {
		return err
	}
	return c.awaitRegistered(ctx, n)
}

// electionPoll is how often the cluster looks at a group that it waits for.
const electionPoll = 5 * time.Millisecond

// until calls check until it succeeds. When ctx ends, it returns the last error.
func until(ctx context.Context, check func() error) error {
	for {
		err := check()
		if err == nil {
			return nil
		}
		if !clock.Sleep(ctx, clock.Real(), electionPoll) {
			return fmt.Errorf("%w: %w", err, context.Cause(ctx))
		}
	}
}
