package consumer_test

import (
	"context"
	"net"
	"sync"
	"syscall"
)

// breakableNetwork is the network of one client. It can be interrupted.
type breakableNetwork struct {
	dial func(ctx context.Context, network, addr string) (net.Conn, error)
	addr string // if set, only connections to this address are interrupted

	mu    sync.Mutex // guards all below
	down  bool
	conns []net.Conn
}

func (n *breakableNetwork) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := n.dial(ctx, network, addr)
	if err != nil || n.addr != "" && n.addr != addr {
		return conn, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.down {
		_ = conn.Close()
		return nil, syscall.ECONNREFUSED
	}
	n.conns = append(n.conns, conn)
	return breakableConn{conn, n}, nil
}

// breakableConn reads nothing once an interruption has begun. Otherwise a client could still
// get answers from one broker after another has seen it leave.
type breakableConn struct {
	net.Conn
	network *breakableNetwork
}

func (c breakableConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	if c.network.down && err == nil {
		return 0, net.ErrClosed
	}
	return n, err
}

// interrupt closes all connections and refuses new ones until restore is called.
func (n *breakableNetwork) interrupt() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.down = true
	for _, conn := range n.conns {
		_ = conn.Close()
	}
}

func (n *breakableNetwork) restore() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.down = false
}
