package testbroker

import (
	"bytes"
	"context"
	"io"
	"net"
	"sync"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/remoting"
)

// ports are the two ports of one run of the proxy. They sort their connections by protocol.
type ports struct {
	tap            *tap
	g              *run.Group
	listeners      []net.Listener
	remoting, grpc *feed
}

// openPorts accepts both protocols at one listener, and only gRPC at the other.
func openPorts(t *tap, both, only net.Listener) *ports {
	p := &ports{
		tap: t, g: run.NewGroup(context.Background()), listeners: []net.Listener{both, only},
		remoting: newFeed(both.Addr()), grpc: newFeed(only.Addr()),
	}
	p.accept(both, p.sort)
	p.accept(only, func(ctx context.Context, c *tapConn) {
		c.ignoreFrames()
		p.grpc.offer(ctx, c)
	})
	return p
}

func (p *ports) accept(l net.Listener, serve func(context.Context, *tapConn)) {
	p.g.Go(func(ctx context.Context) {
		remoting.Accept(ctx, l, clock.Real(), p.tap.log, func(nc net.Conn) {
			c := p.tap.wrap(nc, true, "")
			if !p.g.Go(func(ctx context.Context) { serve(ctx, c) }) {
				c.abort()
			}
		})
	})
}

// sort looks at the first byte. The preface of HTTP/2 begins with a P, which no frame of a valid size does.
func (p *ports) sort(ctx context.Context, c *tapConn) {
	first := make([]byte, 512)
	n, err := io.ReadAtLeast(c, first, 1)
	if err != nil {
		c.abort()
		return
	}
	to := p.remoting
	if first[0] == 'P' {
		c.ignoreFrames()
		to = p.grpc
	}
	to.offer(ctx, peeked{c, io.MultiReader(bytes.NewReader(first[:n]), c)})
}

// dialer returns the dialer of the gateway. It fails when the ports are closed.
func (p *ports) dialer(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		if p.g.Context().Err() != nil {
			return nil, net.ErrClosed
		}
		c, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		if p.g.Context().Err() != nil {
			_ = c.Close()
			return nil, net.ErrClosed
		}
		p.tap.faults.translated.Store(c.LocalAddr().String(), true)
		return c, nil
	}
}

// close breaks all connections of the proxy, including those that it has made.
func (p *ports) close() {
	p.g.Cancel(nil)
	for _, l := range p.listeners {
		_ = l.Close()
	}
	for _, c := range p.tap.connections() {
		c.abort()
	}
	p.g.Wait()
}

// ignoreFrames makes the tap forward the bytes of another protocol as they are.
func (c *tapConn) ignoreFrames() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range c.directions {
		w := &c.directions[i]
		w.ready = append(w.ready, w.stream.buffered...)
		w.stream = stream{invalid: true}
	}
}

// peeked is a connection whose first bytes are read again.
type peeked struct {
	net.Conn
	in io.Reader
}

// Read implements net.Conn.
func (c peeked) Read(b []byte) (int, error) { return c.in.Read(b) }

// feed is a listener for connections that were accepted elsewhere.
type feed struct {
	addr   net.Addr
	conns  chan net.Conn
	once   sync.Once
	closed chan struct{}
}

func newFeed(addr net.Addr) *feed {
	return &feed{addr: addr, conns: make(chan net.Conn), closed: make(chan struct{})}
}

func (f *feed) offer(ctx context.Context, c net.Conn) {
	select {
	case f.conns <- c:
	case <-ctx.Done():
		_ = c.Close()
	}
}

// Accept implements net.Listener.
func (f *feed) Accept() (net.Conn, error) {
	select {
	case c := <-f.conns:
		return c, nil
	case <-f.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (f *feed) Close() error {
	f.once.Do(func() { close(f.closed) })
	return nil
}

// Addr implements net.Listener.
func (f *feed) Addr() net.Addr { return f.addr }
