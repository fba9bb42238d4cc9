package elect

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// View is what the broker needs to know to choose its role.
type View struct {
	Term       uint64
	Leader     string // its name; empty if none is known
	LeaderAddr string // for clients; may be empty
	Elected    bool   // this member leads, and everything of earlier leaders can be read
	Serving    bool   // the store accepts messages, see [Node.Lead]
	BrokerID   int64  // of this member while it follows; 0 if it is not in the group
	NoMajority bool   // too few members can be reached to elect a leader
	Problem    string // why no leader is known
}

type publishedView struct {
	View
	changed chan struct{}
}

// View returns the present view without waiting, and a channel that is closed when it changes.
func (n *Node) View() (View, <-chan struct{}) {
	v := n.view.Load()
	return v.View, v.changed
}

// publish updates the hello and the view.
func (n *Node) publish() {
	s := n.storage
	h := &hello{
		Group: n.cfg.Group, Name: n.cfg.Self, ClientAddr: n.cfg.ClientAddr, FileSize: n.cfg.Store.LogFileSize(),
		ID: s.ID, GroupID: s.GroupID, MembersIndex: s.MembersIndex, HasLog: s.log.Stored() > 0,
	}
	if s.GroupID == 0 {
		h.Peers = FormatPeers(n.cfg.Peers)
	}
	for _, m := range s.Members {
		h.Members, h.Addrs = append(h.Members, m.Name), append(h.Addrs, m.Peer)
	}
	h.Moved = n.whyMoved(n.newestHello(h).Addrs)
	if err := n.unfit(false); err != nil {
		h.Unfit = err.Error()
	}
	if n.cfg.Pending != nil {
		h.Pending = n.cfg.Pending()
	}
	n.hello.Store(h)

	v := View{Term: s.state.Term, Elected: n.mayServe(), Serving: n.serving}
	removed := n.removed()
	if self, ok := s.Members.named(n.cfg.Self); ok && !removed {
		v.BrokerID = self.BrokerID
	}
	if leader, ok := s.Members.withID(n.soft.Lead); ok && !removed && (n.reachable(leader) || n.hasVote()) {
		v.Leader = leader.Name
		if h, _ := n.greeting(leader.Peer); h != nil {
			v.LeaderAddr = h.ClientAddr
		}
	} else {
		reachable, voters := n.countVoters(s.Members)
		v.Problem, v.NoMajority = n.whyNoLeader(), 2*reachable <= voters
	}
	if old := n.view.Load(); old == nil || old.View != v {
		n.view.Store(&publishedView{v, make(chan struct{})})
		if old != nil {
			close(old.changed)
		}
	}
}

// hasVote reports whether this member is a voter. Others never notice that a leader is silent.
func (n *Node) hasVote() bool {
	self, ok := n.storage.Members.withID(n.storage.ID)
	return ok && !self.Learner
}

// removed reports whether the newest list of members lacks this one. Raft does not tell it.
func (n *Node) removed() bool {
	return n.storage.GroupID != 0 && !slices.Contains(n.newestHello(n.hello.Load()).Members, n.cfg.Self)
}

// newestHello returns the hello with the newest list of members.
func (n *Node) newestHello(own *hello) *hello {
	newest := own
	for p := range n.links {
		if h, _ := n.greeting(p); h != nil && h.MembersIndex > newest.MembersIndex {
			newest = h
		}
	}
	return newest
}

// whyMoved explains that this member is configured with another address than in known, or returns "".
func (n *Node) whyMoved(known []Peer) string {
	isSelf := func(p Peer) bool { return p.Name == n.cfg.Self }
	i, j := slices.IndexFunc(n.cfg.Peers, isSelf), slices.IndexFunc(known, isSelf)
	if i < 0 || j < 0 || n.cfg.Peers[i] == known[j] {
		return ""
	}
	return fmt.Sprintf(`%s has %s in its dLegerPeers, but the group knows it at %s; see "Change addresses" in docs/broker/ELECTED.md`,
		n.cfg.Self, n.cfg.Peers[i].Addr, known[j].Addr)
}

// longElectionTicks is longer than an election takes, and shorter than firstReportTicks.
const longElectionTicks = 3 * electionTicks

func (n *Node) whyNoLeader() string {
	list := n.storage.Members
	reachable, voters := n.countVoters(list)
	switch {
	case n.failure != nil:
		return "this member cannot write its log: " + n.failure.Error()
	case n.hello.Load().Moved != "":
		return n.hello.Load().Moved
	case n.storage.GroupID == 0:
		if _, wait := n.founders(); wait != nil {
			return wait.Error()
		}
	case n.removed():
		return "this broker was removed from its group"
	case 2*reachable <= voters:
		var missing []string
		for _, m := range list {
			if !m.Learner && !n.reachable(m) {
				missing = append(missing, m.Name+": "+n.problemOf(m))
			}
		}
		return fmt.Sprintf("no leader: only %d of %d members can vote, which is no majority (%s)", reachable, voters, strings.Join(missing, "; "))
	case n.report.leaderless > longElectionTicks:
		self, _ := list.named(n.cfg.Self)
		return fmt.Sprintf("no leader has contacted %s, although it reaches a majority; if that lasts, check that the others can reach it at %s",
			n.cfg.Self, self.Addr)
	}
	return "no leader: an election is under way"
}

// problemOf returns what is wrong with a member, or "".
func (n *Node) problemOf(m member) string {
	h, err := n.greeting(m.Peer)
	switch {
	case err != nil:
		return err.Error()
	case h.ID != m.ID:
		return "it may have lost data and needs a leader to rejoin"
	}
	return cmp.Or(h.Unfit, h.Moved)
}

// Status describes the group as this member sees it. Only the leader knows how far the others are.
func (n *Node) Status(ctx context.Context) (st wire.ElectionStatus, err error) {
	err = n.handle(ctx, func() error {
		n.publish()
		v, _ := n.View()
		s := n.storage
		st = wire.ElectionStatus{
			Self: n.cfg.Self, Leader: v.Leader, Term: v.Term, Problem: v.Problem, Stored: s.log.Stored(), Committed: s.log.Committed(),
		}
		if n.removed() {
			return nil
		}
		for i, m := range s.Members {
			if _, replaced := s.Members[i+1:].named(m.Name); replaced {
				continue
			}
			x := wire.ElectionMember{Name: m.Name, Addr: m.Addr, BrokerID: m.BrokerID, Voter: !m.Learner, Lag: -1, Problem: n.problemOf(m)}
			if h, _ := n.greeting(m.Peer); h != nil {
				x.ClientAddr, x.Voter = h.ClientAddr, x.Voter && h.ID == m.ID
				x.Problem = cmp.Or(x.Problem, h.Pending)
			}
			if n.isLeader() && n.reachable(m) {
				x.Lag, _ = n.lag(m)
				if x.Problem == "" && m.ID != s.ID && !n.caughtUp(m) {
					x.Problem = "it is catching up"
				}
			}
			st.Members = append(st.Members, x)
		}
		return nil
	})
	slices.SortFunc(st.Members, func(a, b wire.ElectionMember) int { return cmp.Compare(a.Name, b.Name) })
	return st, err
}
