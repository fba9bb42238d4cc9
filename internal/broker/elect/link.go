package elect

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// maxClockDifference is how far clocks may differ without a warning. Delays count from the store
// time, so a new leader delivers them early or late by that much.
const maxClockDifference = 2 * time.Second

var errSilent = errors.New("it does not answer")

// hello is how a member describes itself.
type hello struct {
	Group      string    `json:"group"`
	Name       string    `json:"name"`
	Peers      string    `json:"peers"`
	ClientAddr string    `json:"clientAddr"`
	FileSize   int64     `json:"fileSize"`
	Time       time.Time `json:"time"`

	ID           uint64   `json:"id"`
	GroupID      uint64   `json:"groupID"`
	Members      []string `json:"members"`
	MembersIndex uint64   `json:"membersIndex"`
	HasLog       bool     `json:"hasLog"`
	Unfit        string   `json:"unfit"` // why it should not lead

	// These only explain the status.
	Addrs   []Peer `json:"addrs"`   // of Members
	Moved   string `json:"moved"`   // see Node.whyMoved
	Pending string `json:"pending"` // see Config.Pending
}

// link keeps a connection to another member, and requests its hello periodically. That detects
// dead connections, and members that have a new ID.
type link struct {
	stop context.CancelFunc
	last atomic.Pointer[greeting]

	// What the member has said about its address, and when. Node.turn guards both.
	moved   string
	movedAt time.Time
}

// greeting is the result of one attempt.
type greeting struct {
	hello *hello
	err   error
	at    time.Time
}

func (n *Node) helloTimeout() time.Duration { return 5 * n.cfg.Timeout }

// updateLinks starts and stops links when the members have changed.
func (n *Node) updateLinks() {
	var peers []Peer
	for _, m := range n.storage.Members {
		peers = append(peers, m.Peer)
	}
	if peers == nil {
		peers = n.cfg.Peers
	}
	for p, l := range n.links {
		if !slices.Contains(peers, p) {
			l.stop()
			delete(n.links, p)
		}
	}
	for _, p := range peers {
		if n.links[p] == nil && p.Name != n.cfg.Self {
			ctx, stop := context.WithCancel(n.group.Context())
			l := &link{stop: stop}
			l.last.Store(&greeting{err: errNotConnected})
			n.links[p] = l
			n.group.Go(func(context.Context) { n.keepLink(ctx, p, l) })
		}
	}
}

func (n *Node) keepLink(ctx context.Context, p Peer, l *link) {
	for warned := false; ; {
		before := n.cfg.Clock.Now()
		h, err := n.greet(ctx, p)
		l.last.Store(&greeting{h, err, n.cfg.Liveness.Now()})
		pause := heartbeatTicks * n.tickInterval()
		if err == nil {
			off := max(before.Sub(h.Time), h.Time.Sub(n.cfg.Clock.Now()))
			if off > maxClockDifference && !warned {
				n.cfg.Logger.With("member", p.Name).Warn("the clock of a member differs; delayed messages may be early or late after a failover", "by", off.Round(time.Second))
			}
			warned, pause = off > maxClockDifference, n.cfg.Timeout/2
		}
		if !clock.Sleep(ctx, n.cfg.Liveness, pause) {
			return
		}
	}
}

// greet returns the hello of a peer if its settings fit ours.
func (n *Node) greet(ctx context.Context, p Peer) (*hello, error) {
	ctx, cancel := context.WithTimeout(ctx, n.helloTimeout())
	defer cancel()
	conn, err := n.pool.Get(ctx, p.Addr)
	if err != nil {
		return nil, err
	}
	request := &wire.Command{Code: codeHello}
	if own := n.hello.Load(); own.Moved != "" { // the others cannot ask for it
		request.Body = toJSON(own)
	}
	f, err := conn.Call(ctx, request)
	if errors.Is(err, remoting.ErrTimeout) { // after a partition, TCP would take long to continue
		conn.Close(errSilent)
		return nil, errSilent
	}
	if err != nil {
		return nil, err
	}
	var h hello
	switch {
	case f.Code != wire.RespSuccess || json.Unmarshal(f.Body, &h) != nil:
		return nil, fmt.Errorf("%s is not the port of a member; dLegerPeers needs other ports than listenPort", p.Addr)
	case h.Group != n.cfg.Group:
		return nil, fmt.Errorf("it has %s instead of %s", h.Group, n.cfg.Group)
	case h.Name != p.Name:
		return nil, fmt.Errorf("the broker at %s has dLegerSelfId=%s", p.Addr, h.Name)
	case h.FileSize != n.cfg.Store.LogFileSize():
		return nil, fmt.Errorf("it has mappedFileSizeCommitLog=%d instead of %d", h.FileSize, n.cfg.Store.LogFileSize())
	}
	return &h, nil
}

// noteMoved handles the hello that a member with another address sends along with its requests.
func (n *Node) noteMoved(body []byte) {
	var h hello
	if len(body) == 0 || json.Unmarshal(body, &h) != nil || h.Group != n.cfg.Group {
		return
	}
	_ = n.handle(context.Background(), func() error {
		for p, l := range n.links {
			if p.Name == h.Name {
				l.moved, l.movedAt = h.Moved, n.cfg.Liveness.Now()
			}
		}
		return nil
	})
}

// checkOrigin returns an error if a peer has data that is not from this group.
func (n *Node) checkOrigin(h *hello) error {
	switch own := n.storage.GroupID; {
	case own == 0 || h.GroupID == own || h.GroupID == 0 && !h.HasLog:
		return nil
	case n.isLeader():
		return errors.New("its store has the data of another broker or group; it can only join with an empty store directory")
	}
	return differentStores(n.cfg.Self, h.Name)
}

// seeRepair is the advice while there is no leader. Only the operator can then tell which store is the best.
const seeRepair = `delete nothing, and see "Repair a group" in docs/broker/ELECTED.md`

func differentStores(a, b string) error {
	return fmt.Errorf("the stores of %s and %s both have data, but are not in the same group; %s", a, b, seeRepair)
}

// greeting returns the recent hello of a peer, or why there is none.
func (n *Node) greeting(p Peer) (*hello, error) {
	if p.Name == n.cfg.Self {
		return n.hello.Load(), nil
	}
	l := n.links[p]
	if l == nil {
		return nil, errNotConnected
	}
	g := l.last.Load()
	switch {
	case g.err != nil && l.moved != "" && n.cfg.Liveness.Now().Sub(l.movedAt) <= 2*n.cfg.Timeout:
		return nil, errors.New(l.moved)
	case g.err != nil:
		return nil, g.err
	case n.pool.Lookup(p.Addr) == nil:
		return nil, errNotConnected
	case n.cfg.Liveness.Now().Sub(g.at) > 2*n.cfg.Timeout:
		return nil, errSilent
	}
	if err := n.checkOrigin(g.hello); err != nil {
		return nil, err
	}
	return g.hello, nil
}

// reachable reports whether a member answers and has not lost data.
func (n *Node) reachable(m member) bool {
	h, _ := n.greeting(m.Peer)
	return h != nil && h.ID == m.ID
}
