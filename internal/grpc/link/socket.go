package link

import (
	"cmp"
	"context"
	"errors"
	"net"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/grpc/frames"
)

var (
	errHTTP2Ended    = errors.New("the HTTP/2 connection has ended")
	errOtherProtocol = errors.New("the server responds in another protocol than HTTP/2, as one does that expects TLS")
)

// traffic is what arrives on all sockets of a link.
type traffic struct {
	active   chan struct{} // kicked by each read
	lastRead atomic.Int64  // as UnixNano
	bytes    atomic.Int64
}

// A socket is the connection below HTTP/2. It follows the frames, because net/http tells neither when the server's
// settings have come nor when the server has sent GOAWAY.
type socket struct {
	net.Conn
	traffic  *traffic
	end      context.CancelCauseFunc
	onGoAway func()
	ready    chan struct{} // closed when net/http knows the server's settings
	lastRead atomic.Int64  // as UnixNano

	frames frames.Scanner // only Read uses it
}

// Read implements net.Conn.
func (s *socket) Read(b []byte) (int, error) {
	// net/http asks for more only when it has processed the frames that it has.
	if s.frames.Complete() > 0 && !run.IsClosed(s.ready) {
		close(s.ready)
	}
	n, err := s.Conn.Read(b)
	if n > 0 {
		now := time.Now().UnixNano()
		s.lastRead.Store(now)
		s.traffic.lastRead.Store(now)
		s.traffic.bytes.Add(int64(n))
		run.Kick(s.traffic.active)
	}
	err = cmp.Or(s.scan(b[:n]), err)
	if err != nil {
		s.end(err)
	}
	return n, err
}

// Close implements net.Conn. net/http calls it when it has given up the connection.
func (s *socket) Close() error {
	s.end(errHTTP2Ended)
	return nil
}

// scan takes the next bytes from the server.
func (s *socket) scan(b []byte) error {
	for h := range s.frames.Scan(b) {
		if s.frames.Complete() == 0 && h.Type != frames.Settings {
			return errOtherProtocol
		}
		if h.Type == frames.GoAway {
			s.onGoAway()
		}
	}
	return nil
}
