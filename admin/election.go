package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// ElectionStatus describes a group of brokers that elects its master.
type ElectionStatus struct {
	Leader  string   // the name of the member that is the master; "" if there is none
	Term    uint64   // grows with every election
	Members []Member // sorted by name; empty if the server that was asked is in no group
	// Problem is nil if the group is healthy: it has a leader and at least three members, and
	// none of them has a problem.
	Problem error
}

// Member is one server of an elected group.
type Member struct {
	Name     string // its dLegerSelfId
	ID       int64  // its broker id while it is not the leader
	Addr     string // for clients; "" if it cannot be reached
	PeerAddr string // for the other members, as in dLegerPeers
	Voter    bool   // false until a new or emptied member has caught up
	Lag      int64  // bytes of the leader's log that it lacks; -1 if that is unknown
	Problem  error  // why the group cannot rely on it, or nil
}

// ElectionStatus describes an elected group as its leader sees it, or as another member does if
// there is no leader. An unhealthy group is not an error; see [ElectionStatus.Problem].
//
// Here and in the other methods for elected groups, broker is the name of the broker or the
// host:port at which one member serves clients. An address needs no name server. The methods
// fail for brokers that are not elected, and for Apache's DLedger groups.
func (a *Client) ElectionStatus(ctx context.Context, broker string) (s ElectionStatus, err error) {
	err = a.withGroup(ctx, broker, func(ctx context.Context, g *electedGroup) error {
		v, err := g.bestView(ctx)
		if err == nil {
			s = v.status()
		}
		return err
	})
	return s, err
}

func (v *memberView) status() ElectionStatus {
	s := ElectionStatus{Leader: v.Leader, Term: v.Term}
	if !v.leads() {
		s.Problem = errors.New(v.whyNoLeader())
	}
	for _, x := range v.Members {
		m := Member{Name: x.Name, ID: x.BrokerID, Addr: x.ClientAddr, PeerAddr: x.Addr, Voter: x.Voter, Lag: x.Lag}
		if x.Problem != "" || !x.Voter {
			m.Problem = errors.New(cmp.Or(x.Problem, "it has no vote until it has caught up"))
			s.Problem = cmp.Or(s.Problem, fmt.Errorf("%s: %w", m.Name, m.Problem))
		}
		s.Members = append(s.Members, m)
	}
	if s.Problem == nil && len(s.Members) < 3 {
		s.Problem = errors.New("a group needs three members to survive a failure")
	}
	return s
}

// Handover makes the named member the master of an elected group, and returns its address when it
// accepts messages. If member is empty, the leader chooses another one. Nothing is lost.
//
// Like AddMember and RemoveMember, it waits up to 10 s for a leader, and then returns
// [rocketmq.ErrUnavailable]. If the leader refuses, the error wraps a [rocketmq.BrokerError].
func (a *Client) Handover(ctx context.Context, broker, member string) (addr string, err error) {
	err = a.withGroup(ctx, broker, func(ctx context.Context, g *electedGroup) (err error) {
		addr, err = g.handOver(ctx, member)
		return err
	})
	return addr, err
}

// AddMember adds a running broker with an empty store to an elected group. peer is its entry in
// dLegerPeers, such as "n3-10.0.0.4:40911". The member gets its vote later, when it has copied the
// log. Adding a member twice has no effect.
func (a *Client) AddMember(ctx context.Context, broker, peer string) error {
	return a.withGroup(ctx, broker, func(ctx context.Context, g *electedGroup) error {
		return g.atLeader(ctx, func(leader *memberView) error { return g.request(ctx, leader, wire.ReqAddMember, peer) })
	})
}

// RemoveMember removes the named member from an elected group. It need not be running. If it is the
// leader, it hands over first. At least two members must remain, and a majority of them must be up.
func (a *Client) RemoveMember(ctx context.Context, broker, member string) error {
	return a.withGroup(ctx, broker, func(ctx context.Context, g *electedGroup) error {
		return g.atLeader(ctx, func(leader *memberView) error {
			if leader.Self == member {
				return cmp.Or(g.request(ctx, leader, wire.ReqHandover, ""), errLeaderChanged)
			}
			return g.request(ctx, leader, wire.ReqRemoveMember, member)
		})
	})
}

func (g *electedGroup) handOver(ctx context.Context, member string) (addr string, err error) {
	var next *memberView
	err = g.atLeader(ctx, func(leader *memberView) error { return g.request(ctx, leader, wire.ReqHandover, member) })
	if err == nil {
		err = g.atLeader(ctx, func(leader *memberView) error {
			next = leader
			// A handover to itself changes nothing, and only succeeds when the leader serves.
			return g.request(ctx, leader, wire.ReqHandover, leader.Self)
		})
	}
	switch {
	case err != nil:
		return "", err
	case member != "" && next.Self != member:
		return "", fmt.Errorf("%s was elected instead of %s: %w", next.Self, member, rocketmq.ErrUnavailable)
	}
	return next.addr, nil
}

// promoteMember is [Client.Promote] for an elected group.
func promoteMember(ctx context.Context, rt *client.Runtime, all []Replica, id int64) (addr string, err error) {
	g := &electedGroup{rt: rt}
	for _, r := range all {
		g.addrs = append(g.addrs, r.Addr)
	}
	if id == 0 {
		return g.handOver(ctx, "")
	}
	v, err := g.bestView(ctx)
	if err != nil {
		return "", err
	}
	i := slices.IndexFunc(v.Members, func(m wire.ElectionMember) bool { return m.BrokerID == id })
	if i < 0 {
		return "", fmt.Errorf("the master is elected, and no member of the group has id %d: %w", id, rocketmq.ErrNotFound)
	}
	return g.handOver(ctx, v.Members[i].Name)
}
