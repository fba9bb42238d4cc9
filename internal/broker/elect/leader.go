package elect

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

// ErrNotLeader is returned by methods that only the leader can serve.
var ErrNotLeader = errors.New("this member is not the leader")

var errUnlisted = errors.New("it cannot reach any name server")

var errDeposed = errors.New("this member is no longer the leader; the message may or may not be stored")

func (n *Node) isLeader() bool { return n.soft.RaftState == raft.StateLeader && !n.closed }

// established reports whether this member leads, and all entries of earlier terms are applied.
func (n *Node) established() bool {
	s := n.storage
	return n.isLeader() && s.table.at(n.applied).term == s.state.Term && n.raft.BasicStatus().LeadTransferee == raft.None
}

// mayServe reports whether the store accepts messages or can begin to.
func (n *Node) mayServe() bool {
	return n.serving || n.established() && n.storage.log.Committed() == n.storage.log.Stored() ||
		n.isLeader() && !n.cfg.obeys(serveWhenEstablished)
}

// asLeader calls f with the turn if this member leads. f may refuse by returning an error.
func (n *Node) asLeader(ctx context.Context, f func() error) error {
	refusal := ErrNotLeader
	err := n.handle(ctx, func() error {
		if !n.isLeader() {
			return nil
		}
		refusal = f()
		if err := n.advance(records{}, false); err != nil {
			return err
		}
		n.publish()
		return nil
	})
	if err != nil {
		return err
	}
	return refusal
}

// Lead makes the store accept messages, if [View.Elected] is still true in the given term. The
// store should have dispatched everything, as the group has no heartbeats while Lead waits for that.
func (n *Node) Lead(ctx context.Context, term uint64) error {
	return n.asLeader(ctx, func() error {
		if !n.mayServe() || n.storage.state.Term != term {
			return ErrNotLeader
		}
		err := n.cfg.Store.Lead(ctx)
		n.serving, n.servingFrom = err == nil, n.storage.log.Stored()
		return err
	})
}

// Resign makes the store refuse messages again. The member remains the leader.
func (n *Node) Resign(ctx context.Context) {
	_ = n.asLeader(ctx, func() error { return n.resign(errDeposed) })
}

func (n *Node) resign(cause error) error {
	n.serving = false
	return n.storage.log.Resign(cause)
}

// propose makes an entry of the messages that have arrived, once the previous entry is
// committed. So entries grow with the load.
func (n *Node) propose() error {
	log, fileSize := n.storage.log, n.cfg.Store.LogFileSize()
	from := log.Stored()
	if !n.serving || log.Committed() < from {
		return nil
	}
	if err := log.WritePending(); err != nil {
		return err
	}
	for from < log.Stored() {
		to := min(log.Stored(), from-from%fileSize+fileSize)
		if err := n.raft.Propose(span{from, to}.encode()); err != nil {
			return err
		}
		from = to
	}
	return n.advance(records{}, false)
}

// tickLeader replaces members that have lost data, and hands over if this member's disk is full.
func (n *Node) tickLeader() error {
	if !n.established() {
		return nil
	}
	if err := n.unfit(true); err != nil {
		if to, refusal := n.successor(""); refusal == nil {
			n.cfg.Logger.Warn("handing over, because this member cannot serve clients", "to", to.Name, "err", err)
			if err := n.transfer(to); err != nil {
				return err
			}
		}
	}
	n.repairMembers()
	if err := n.advance(records{}, false); err != nil {
		return err
	}
	return n.propose()
}

// unfit returns why this member should not lead. With lasting, recent problems with name servers do
// not count: if all of them are down, clients would not find a new leader.
func (n *Node) unfit(lasting bool) error {
	if err := n.writeError(); err != nil || n.cfg.Unlisted == nil {
		return err
	}
	if now, long := n.cfg.Unlisted(); long || now && !lasting {
		return errUnlisted
	}
	return nil
}

// writeError returns why this member could not accept messages.
func (n *Node) writeError() error {
	if n.failure != nil {
		return n.failure
	}
	if err := n.cfg.Store.WriteError(); err != nil {
		return err
	}
	return n.cfg.Store.SpaceError()
}

// lag returns how many bytes of the leader's log a member lacks, and whether it is receiving them.
func (n *Node) lag(m member) (bytes int64, receiving bool) {
	t := n.storage.table
	n.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if id == m.ID {
			bytes, receiving = t.end()-t.at(max(p.Match, t.base.Index)).end, p.State == tracker.StateReplicate
		}
	})
	return bytes, receiving
}

// caughtUp reports whether a member is about as far as the majority.
func (n *Node) caughtUp(m member) bool {
	lag, receiving := n.lag(m)
	log := n.storage.log
	return receiving && n.reachable(m) && lag <= log.Stored()-log.Committed()+maxInflight*batchBytes
}

// successor returns the voter with the longest log that can take over, or the one with the given name.
func (n *Node) successor(name string) (member, error) {
	s := n.storage
	list := slices.DeleteFunc(s.Members.without(s.ID), func(m member) bool {
		h, _ := n.greeting(m.Peer)
		return name != "" && m.Name != name || m.Learner || h == nil || h.Unfit != "" || !n.caughtUp(m)
	})
	switch _, known := s.Members.named(name); {
	case len(list) > 0:
	case name == "":
		return member{}, errors.New("no other member can take over: none is reachable, has caught up and can serve clients")
	case !known:
		return member{}, fmt.Errorf("the group has no member %s", name)
	default:
		return member{}, fmt.Errorf("%s cannot take over: it must be a reachable follower that has caught up and can serve clients", name)
	}
	best := list[0]
	for _, m := range list[1:] {
		lag, _ := n.lag(m)
		if least, _ := n.lag(best); lag < least {
			best = m
		}
	}
	return best, nil
}

func (n *Node) transfer(to member) error {
	n.raft.TransferLeader(to.ID)
	return n.resign(errDeposed)
}

// CheckHandover returns the error with which [Node.Handover] would refuse.
func (n *Node) CheckHandover(ctx context.Context, name string) error {
	return n.asLeader(ctx, func() error {
		_, err := n.successor(name)
		return err
	})
}

// Handover makes the named member the leader, or the best one if name is empty. It returns when
// another member leads. If it fails, this one may have to call [Node.Lead] again.
func (n *Node) Handover(ctx context.Context, name string) error {
	var to member
	err := n.asLeader(ctx, func() (err error) {
		if to, err = n.successor(name); err != nil {
			return err
		}
		return n.transfer(to)
	})
	if err != nil {
		return err
	}
	late := fmt.Errorf("%s has not taken over in time", to.Name)
	ctx, cancel := context.WithTimeoutCause(ctx, 4*n.cfg.Timeout, late)
	defer cancel()
	for {
		v, changed := n.View()
		switch {
		case v.Elected:
			return late
		case v.Leader != "" && v.Leader != n.cfg.Self:
			if name != "" && v.Leader != name {
				return fmt.Errorf("%s was elected instead of %s", v.Leader, name)
			}
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
