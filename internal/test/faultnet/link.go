// Package faultnet makes the connections of a process faulty. A [Link] cuts, stalls or forgets the connections
// of a dialer, and [Connect] makes a connection slow. Both work in virtual time.
package faultnet

import (
	"context"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
)

// A Link is the network of one client. Its methods are safe for concurrent use.
type Link struct {
	// Over makes the connections.
	Over func(ctx context.Context, network, addr string) (net.Conn, error)
	// Only, if it is set, limits the faults to the connections to this address.
	Only string

	mu           sync.Mutex // guards the fields below
	conns        []net.Conn
	downUntil    time.Time
	stalledUntil time.Time
	epoch        int // counts the calls of Forget
}

// Dial has the signature of net.Dialer.DialContext.
func (l *Link) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	if l.Only != "" && l.Only != addr {
		return l.Over(ctx, network, addr)
	}
	if l.IsCut() {
		return nil, syscall.ECONNREFUSED
	}
	conn, err := l.Over(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	l.conns = append(l.conns, conn)
	epoch := l.epoch
	l.mu.Unlock()
	if l.IsCut() { // since the dial began
		_ = conn.Close()
		return nil, syscall.ECONNREFUSED
	}
	return linkConn{conn, l, epoch}, nil
}

// CutFor closes all connections, and refuses new ones for a time.
func (l *Link) CutFor(d time.Duration) {
	l.mu.Lock()
	conns := l.conns
	l.downUntil, l.conns = time.Now().Add(d), nil
	l.mu.Unlock()
	for _, conn := range conns {
		_ = conn.Close() // the client may have done so
	}
}

// Cut closes all connections, and refuses new ones until [Link.Restore].
func (l *Link) Cut() { l.CutFor(1_000_000 * time.Hour) }

// Restore ends a cut.
func (l *Link) Restore() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.downUntil = time.Time{}
}

// IsCut reports whether the link refuses connections.
func (l *Link) IsCut() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Now().Before(l.downUntil)
}

// StallFor holds back all that the client receives for a time. That keeps the order of each connection.
func (l *Link) StallFor(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stalledUntil = time.Now().Add(d)
}

// Forget loses all that the client writes to its present connections, like a firewall that has forgotten them.
func (l *Link) Forget() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.epoch++
}

type linkConn struct {
	net.Conn
	link  *Link
	epoch int
}

// Read returns nothing once a cut has begun. Otherwise a client could still get a response from
// one broker after another broker has seen the client leave.
func (c linkConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err != nil {
		return n, err
	}
	if c.link.IsCut() {
		return 0, net.ErrClosed
	}
	c.link.mu.Lock()
	stall := time.Until(c.link.stalledUntil)
	c.link.mu.Unlock()
	if stall > 0 {
		clock.Sleep(context.Background(), clock.Real(), stall)
	}
	return n, nil
}

// Write implements net.Conn.
func (c linkConn) Write(b []byte) (int, error) {
	c.link.mu.Lock()
	forgotten := c.epoch != c.link.epoch
	c.link.mu.Unlock()
	if forgotten {
		return len(b), nil
	}
	return c.Conn.Write(b)
}
