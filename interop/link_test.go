package interop

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
)

// A link is the network of one client, which a test can cut or stall at any deployment.
type link struct {
	dial func(ctx context.Context, network, addr string) (net.Conn, error)

	mu           sync.Mutex
	downUntil    time.Time
	stalledUntil time.Time
	conns        []net.Conn
}

func (x *trial) link() *link {
	if x.d.cluster != nil {
		return &link{dial: x.d.cluster.Dial}
	}
	return &link{dial: new(net.Dialer).DialContext}
}

var errCut = errors.New("the test has cut the link")

// options make a client use the link.
func (l *link) options() []rocketmq.Option {
	return []rocketmq.Option{rocketmq.WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
		if l.isDown() {
			return nil, errCut
		}
		conn, err := l.dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		l.mu.Lock()
		l.conns = append(l.conns, conn)
		l.mu.Unlock()
		if l.isDown() { // since the dial began
			return nil, errors.Join(errCut, conn.Close())
		}
		return linkConn{conn, l}, nil
	})}
}

func (l *link) isDown() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Now().Before(l.downUntil)
}

// cutFor closes all connections, and refuses new ones for a time.
func (l *link) cutFor(d time.Duration) {
	l.mu.Lock()
	conns := l.conns
	l.downUntil, l.conns = time.Now().Add(d), nil
	l.mu.Unlock()
	for _, conn := range conns {
		_ = conn.Close() // the client may have done so
	}
}

// stallFor holds back all that the client receives for a time. That keeps the order of each connection.
func (l *link) stallFor(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stalledUntil = time.Now().Add(d)
}

type linkConn struct {
	net.Conn
	link *link
}

func (c linkConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.link.mu.Lock()
	stall := time.Until(c.link.stalledUntil)
	c.link.mu.Unlock()
	if err == nil {
		time.Sleep(stall)
	}
	return n, err
}
