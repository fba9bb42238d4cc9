// Package elect makes brokers a group that elects its master, and decides which records of their
// commit logs are committed. The algorithm is that of go.etcd.io/raft. This package is its storage
// and its transport.
//
// A raft entry only says where a run of records begins and ends. The records are written once,
// into the commit log, and are sent along with the entry. docs/design/BROKER.md says how
// the broker uses this package, and FORMAT.md of package store describes the files.
//
// Raft has no goroutine here: the one that has an event takes Node.turn and handles it. Records are
// copied into the output buffer of each follower. Sending them from the file would be unsafe,
// because the next leader may replace them.
//
// # Members
//
// Raft is unsafe if a member forgets a vote or an entry. So a member's ID is random, and it takes a
// new one if
//
//   - its directory is empty,
//   - it acknowledged entries without a flush, was not closed, and the machine has restarted,
//   - its log and its table of entries disagree, or
//   - the leader says that it has acknowledged entries that it lacks.
//
// The new ID is a learner until it has caught up, and then replaces the old one (members.go). When a
// group is founded (bootstrap.go), a member with messages is the only voter until the others have
// caught up. That is how a single broker becomes a group, and how a group is repaired.
//
// Each member removes old files by itself. One that needs removed entries gets a snapshot, which has
// only the members and the beginning of the leader's log. It removes its own log, and receives the
// rest as entries.
//
// # Tests
//
// TestSimulation runs real nodes, stores and journals in virtual time, under overlapping faults of
// processes, disks, clocks and the network. It checks that each term has one leader, that everything
// readable is part of one log with all acknowledged data, and that the group recovers. TestRules
// breaks each rule of rules.go to show that these checks notice.
package elect

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/remoting"
)

// Times in ticks. electionTicks of them are [Config.Timeout].
const (
	heartbeatTicks = 2
	electionTicks  = 12
	retryTicks     = 20 // after a failure of the storage
)

// maxInflight is the limit of unanswered messages with entries per follower.
const maxInflight = 2

var errClosed = errors.New("the broker is closing")

// Node is one member of a group. All methods are safe for concurrent use.
type Node struct {
	cfg    Config
	group  *run.Group
	server *remoting.Server
	pool   *remoting.Pool

	view  atomic.Pointer[publishedView]
	hello atomic.Pointer[hello] // what other members are told

	// turn guards all fields below. The goroutine that has an event takes it and does the work,
	// because waking another one would take longer.
	turn        run.Turn
	closed      bool
	storage     *storage
	raft        *raft.RawNode // nil after a failure
	failure     error         // why it is nil
	retryIn     int           // ticks
	soft        raft.SoftState
	applied     uint64
	serving     bool  // the store accepts messages
	servingFrom int64 // the end of the log when serving began
	pacer       pacer
	early       earlyElection
	report      report

	links   map[Peer]*link            // to the other members
	callers map[uint64]*remoting.Conn // over which each member has sent its last request
	out     outgoing                  // reused
}

// Open opens the files of a member. It takes part in the group after [Node.Serve].
func Open(cfg Config) (*Node, error) {
	n := &Node{
		cfg: cfg, turn: run.NewTurn(), group: run.NewGroup(context.Background()),
		links: map[Peer]*link{}, callers: map[uint64]*remoting.Conn{}, report: report{troubled: map[string]int{}},
	}
	n.pacer.due = make(chan struct{}, 1)
	var err error
	if n.storage, err = openStorage(&n.cfg); err != nil {
		return nil, err
	}
	if err := guarded(n.restart); err != nil {
		return nil, errors.Join(err, n.storage.table.seq.Close())
	}
	n.openTransport()
	n.publish()
	return n, nil
}

// Serve accepts the other members on ln, and connects to them. The node closes ln.
func (n *Node) Serve(ln net.Listener) error {
	n.group.Go(n.run)
	return n.server.Serve(ln)
}

// Close ends the node before its store is closed. Without flush, the files stay as a killed
// process would leave them.
func (n *Node) Close(flush bool) error {
	n.turn.Take()
	if n.raft != nil && flush {
		n.commitLog()
	}
	n.closed = true
	err := n.resign(errClosed)
	n.publish()
	n.turn.Release()

	n.group.Stop()
	_ = n.server.Close(n.group.Context()) // the context has ended, so this does not wait
	n.pool.Close()
	if flush {
		err = errors.Join(err, n.storage.flushAll())
	}
	return errors.Join(err, n.storage.table.seq.Close())
}

// restart starts raft from what is in the files.
func (n *Node) restart() (err error) {
	s := n.storage
	if err := s.recover(); err != nil {
		return err
	}
	n.applied, n.soft = s.knownApplied(), raft.SoftState{}
	n.raft, err = raft.NewRawNode(&raft.Config{
		ID: s.ID, Storage: s, Applied: n.applied, Logger: raftLogger{n.cfg.Logger},
		ElectionTick: electionTicks, HeartbeatTick: heartbeatTicks, MaxInflightMsgs: maxInflight, MaxSizePerMsg: math.MaxUint64,
		PreVote: true, CheckQuorum: true, DisableProposalForwarding: true, StepDownOnRemoval: true,
	})
	if err == nil {
		n.commitLog()
		n.failure = nil
	}
	return err
}

// guarded calls f and returns a panic as an error. Raft panics if its storage is inconsistent.
func guarded(f func() error) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("%v", v)
			if _, bug := v.(runtime.Error); bug {
				err = fmt.Errorf("internal error: %w\n%s", err, debug.Stack())
			}
		}
	}()
	return f()
}

// handle runs an event while it holds the turn. If the event fails, the member pauses and then
// restarts from its files, as after a crash.
func (n *Node) handle(ctx context.Context, event func() error) error {
	if err := n.turn.TakeContext(ctx); err != nil {
		return err
	}
	defer n.turn.Release()
	if n.closed {
		return errClosed
	}
	err := guarded(event)
	if err != nil {
		if n.failure == nil {
			n.cfg.Logger.Error("this member cannot write its log and leaves the work to the others; trying again", "err", err)
		}
		n.raft, n.soft, n.failure, n.retryIn = nil, raft.SoftState{}, err, retryTicks
		_ = n.resign(err) // the store has logged it
		n.publish()
	}
	return err
}

func (n *Node) tickInterval() time.Duration { return n.cfg.Timeout / electionTicks }

// run handles time and new messages until ctx ends.
func (n *Node) run(ctx context.Context) {
	ticker := n.cfg.Liveness.NewTicker(n.tickInterval())
	defer ticker.Stop()
	_ = n.handle(ctx, n.tick)
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C():
			_ = n.handle(ctx, n.tick)
		case <-n.pacer.due:
			_ = n.handle(ctx, n.releaseHeld)
		case <-n.storage.log.Pending():
			_ = n.handle(ctx, n.propose)
		}
	}
}

func (n *Node) tick() error {
	n.updateLinks()
	n.publish()
	n.logProblems()
	if n.raft == nil {
		if n.retryIn--; n.retryIn > 0 {
			return nil
		}
		return n.restart()
	}
	if n.storage.GroupID == 0 {
		n.raft.Tick() // or it would refuse votes for ever, once it has heard a leader
		return n.found()
	}
	n.commitLog()
	if err := n.storage.compact(n.applied); err != nil {
		return err
	}
	n.raft.Tick()
	n.tickEarlyElection()
	if err := n.advance(records{}, false); err != nil {
		return err
	}
	return n.tickLeader()
}

// step handles a message of another member.
func (n *Node) step(from *remoting.Conn, m *pb.Message, received records) error {
	s := n.storage
	if n.raft == nil || m.GetTo() != s.ID && n.cfg.obeys(ignoreFormerID) { // addressed to a former ID of this member
		return nil
	}
	if m.GetType() == pb.MsgHeartbeat && m.GetCommit() > s.table.last && n.cfg.obeys(newIDIfEntriesAreMissing) {
		if err := errors.Join(n.resign(errDeposed), s.giveUpVote("it lacks entries that it has acknowledged")); err != nil {
			return err
		}
		return n.restart()
	}
	if isRequest(m.GetType()) {
		n.callers[m.GetFrom()] = from
	}
	if n.holdBack(m) {
		return nil
	}
	n.noteRival(m)
	_ = n.raft.Step(m) // only fails for responses of removed members
	if err := n.advance(received, isAck(m)); err != nil {
		return err
	}
	return n.propose()
}

// advance does what raft asks for. With quiet, it drops messages that only tell followers what is
// committed. They would double the traffic, and the next entry or heartbeat says the same.
func (n *Node) advance(received records, quiet bool) error {
	changed := false
	for n.raft.HasReady() {
		rd := n.raft.Ready()
		if rd.SoftState != nil {
			n.soft, changed = *rd.SoftState, true
		}
		// A leader flushes while its followers do. Followers answer after their flush.
		if n.isLeader() || !n.cfg.obeys(answerAfterSaving) {
			n.send(rd.Messages, quiet)
		}
		if !n.isLeader() && n.cfg.obeys(resignBeforeFollowing) { // before other records take the place of ours
			if err := n.resign(errDeposed); err != nil {
				return err
			}
		}
		if err := n.storage.save(&rd, received); err != nil {
			return err
		}
		if !n.isLeader() {
			n.send(rd.Messages, false)
		}
		if err := n.apply(rd.CommittedEntries); err != nil {
			return err
		}
		n.raft.Advance(rd)
	}
	if changed || n.isLeader() && !n.serving {
		n.publish()
	}
	return nil
}

// apply makes committed entries take effect.
func (n *Node) apply(entries []*pb.Entry) error {
	s := n.storage
	n.applied = max(n.applied, s.Base.Index)
	for _, e := range entries {
		if e.GetType() == pb.EntryConfChange && e.GetIndex() > s.MembersIndex {
			if err := n.applyChange(e); err != nil {
				return err
			}
		}
		n.applied = e.GetIndex()
	}
	if len(entries) > 0 && n.isLeader() { // followers have no waiting producers, and commit once per tick
		n.commitLog()
	}
	return nil
}

// commitLog makes the records of the applied entries readable.
func (n *Node) commitLog() { n.storage.log.Commit(n.storage.table.at(n.applied).end) }
