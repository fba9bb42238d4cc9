package remoting

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
)

// Sockets returns a listener for another protocol, with the TLS and the guard of a [Server]. Its
// connections have the type [*Socket]. Closing it closes ln, but not the accepted connections.
func Sockets(ln net.Listener, cfg ServerConfig) net.Listener {
	l := &socketListener{Listener: ln, server: NewServer(cfg), ready: make(chan *Socket)}
	l.server.start = l.offer
	_ = l.server.Serve(ln) // a new server is not closed
	return l
}

type socketListener struct {
	net.Listener
	server *Server
	ready  chan *Socket
}

func (l *socketListener) offer(nc, raw net.Conn, first []byte, leave func()) {
	s := &Socket{Conn: nc, raw: raw, leave: leave, addr: addrPort(raw.RemoteAddr()).Addr(), cfg: l.server.cfg, guard: l.server.guard}
	s.in = io.MultiReader(bytes.NewReader(first), nc)
	s.opened = s.cfg.Clock.Now()
	s.memory = s.guard.memory.open(s)
	select {
	case l.ready <- s:
	case <-l.server.g.Context().Done():
		_ = s.Close()
	}
}

// Accept implements net.Listener.
func (l *socketListener) Accept() (net.Conn, error) {
	select {
	case s := <-l.ready:
		return s, nil
	case <-l.server.g.Context().Done():
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *socketListener) Close() error { return l.server.Close(context.Background()) }

// heavySocket is more memory than a socket needs while it only waits.
const heavySocket = 1 << 20

// Socket is a connection from [Sockets]. If it uses TLS, the handshake is complete.
type Socket struct {
	net.Conn
	raw    net.Conn
	in     io.Reader
	addr   netip.Addr
	cfg    *Config
	guard  *Guard
	memory *account
	leave  func()
	opened time.Time
	closed sync.Once

	heavySince atomic.Int64 // its age when it last grew to heavySocket

	verifying   sync.Mutex // so that concurrent calls cannot all try a password before the first one fails
	pausedUntil time.Time
}

// Addr returns the IP address of the peer.
func (s *Socket) Addr() netip.Addr { return s.addr }

// Read implements net.Conn.
func (s *Socket) Read(b []byte) (int, error) { return s.in.Read(b) }

// Close implements net.Conn. It does not wait for a peer that has stopped reading.
func (s *Socket) Close() error {
	s.closed.Do(func() {
		s.leave()
		s.memory.close()
		if s.Conn != s.raw && s.age() < shortLife {
			s.guard.penalties.charge(Host(s.addr), s.cfg.Clock.Now(), churnCost)
		}
	})
	return s.raw.Close()
}

// CloseWrite lets the peer read all that was written, and then the end. After Close, the system answers unread input
// with a reset, which can discard that output. A connection that cannot be closed in one direction is closed.
func (s *Socket) CloseWrite() error {
	if half, ok := s.raw.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return s.Close()
}

// Use records that the peer occupies n more bytes of [Limits.Memory]; n may be negative. If that is
// exceeded, the worst connections are closed.
func (s *Socket) Use(n int) {
	if used := s.memory.used.Load(); used < heavySocket && used+int64(n) >= heavySocket {
		s.heavySince.Store(int64(s.age()))
	}
	s.memory.add(n)
	s.memory.enforce()
}

// Authenticate calls verify, which must not block, and returns its error. If that often fails for the
// peer's host, the next call on the socket first waits for up to two seconds, or until ctx ends.
func (s *Socket) Authenticate(ctx context.Context, verify func() error) error {
	for {
		pause, err := s.verifyUnlessPaused(verify)
		if pause <= 0 {
			return err
		}
		if !clock.Sleep(ctx, s.cfg.Clock, pause) {
			return ctx.Err()
		}
	}
}

func (s *Socket) verifyUnlessPaused(verify func() error) (pause time.Duration, err error) {
	s.verifying.Lock()
	defer s.verifying.Unlock()
	now := s.cfg.Clock.Now()
	if now.Before(s.pausedUntil) {
		return s.pausedUntil.Sub(now), nil
	}
	if err = verify(); err != nil {
		s.pausedUntil = now.Add(s.guard.penalties.wrongPassword(Host(s.addr), now))
	}
	return 0, err
}

func (s *Socket) age() time.Duration { return s.cfg.Clock.Now().Sub(s.opened) }

func (s *Socket) delay() time.Duration {
	if s.memory.used.Load() < heavySocket {
		return 0
	}
	return s.age() - time.Duration(s.heavySince.Load())
}

func (s *Socket) shed(bytes int64) {
	s.guard.memory.logShed(s.cfg.Logger, s.RemoteAddr().String(), bytes)
	s.guard.penalties.charge(Host(s.addr), s.cfg.Clock.Now(), failureCost)
	_ = s.Close()
}
