package chaos

import (
	"context"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/vnet"
	"github.com/gorocketmq/rocketmq/internal/test/faultnet"
)

type dialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

// network adds latency and partitions to a virtual network. As with TCP, a partition neither loses
// bytes nor ends connections: everything arrives when it is over.
type network struct {
	vnet.Network
	ctx     context.Context // ends all connections
	latency time.Duration   // the longest, in one direction

	mu      sync.Mutex // guards the fields below
	cuts    []*cut
	healed  chan struct{}  // closed and replaced when a cut ends
	crashes map[string]int // by host
}

// cut reports whether it blocks the way from one host to another.
type cut func(from, to string) bool

func newNetwork(ctx context.Context, latency time.Duration) *network {
	return &network{ctx: ctx, latency: latency, healed: make(chan struct{}), crashes: map[string]int{}}
}

func (n *network) block(c cut) (heal func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cuts = append(n.cuts, &c)
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.cuts = slices.DeleteFunc(n.cuts, func(x *cut) bool { return x == &c })
		close(n.healed)
		n.healed = make(chan struct{})
	}
}

func (n *network) isolate(host string) (heal func()) {
	return n.block(func(from, to string) bool { return from == host || to == host })
}

// crash discards what a host writes to its present connections from now on.
func (n *network) crash(host string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.crashes[host]++
}

func (n *network) crashCount(host string) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.crashes[host]
}

// awaitOpen waits until no cut blocks the way. It returns false if ctx ends first.
func (n *network) awaitOpen(ctx context.Context, from, to string) bool {
	for {
		n.mu.Lock()
		blocked, healed := slices.ContainsFunc(n.cuts, func(c *cut) bool { return (*c)(from, to) }), n.healed
		n.mu.Unlock()
		if !blocked {
			return true
		}
		select {
		case <-healed:
		case <-ctx.Done():
			return false
		}
	}
}

func (n *network) dialer(from string) dialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		to, _, _ := net.SplitHostPort(addr)
		if !n.awaitOpen(ctx, from, to) || !n.awaitOpen(ctx, to, from) {
			return nil, &net.OpError{Op: "dial", Net: network, Addr: vnet.Addr(addr), Err: ctx.Err()}
		}
		server, err := n.Dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return faultnet.Connect(n.ctx, server, n.path(from, to), n.path(to, from)), nil
	}
}

func (n *network) path(from, to string) faultnet.Path {
	crashes := n.crashCount(from)
	return faultnet.Path{
		Packet: 8 << 10,
		Buffer: 2 << 20,
		Jitter: n.latency,
		Broken: func() bool { return n.crashCount(from) != crashes },
		Open:   func() bool { return n.awaitOpen(n.ctx, from, to) },
	}
}
