package link

import (
	"cmp"
	"context"
	"errors"
	"net"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/run"
)

// The parts of HTTP/2 that a socket looks at.
const (
	frameHeaderLen = 9
	frameSettings  = 4
	frameGoAway    = 7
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

	frames frameScanner // only Read uses it
}

// Read implements net.Conn.
func (s *socket) Read(b []byte) (int, error) {
	// net/http asks for more only when it has processed the frames that it has.
	if s.frames.hasSettings && !run.IsClosed(s.ready) {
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
	goAway, scanErr := s.frames.scan(b[:n])
	if goAway {
		s.onGoAway()
	}
	err = cmp.Or(scanErr, err)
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

// A frameScanner finds the headers of frames in the bytes from a server.
type frameScanner struct {
	header      [frameHeaderLen]byte
	filled      int  // bytes of header
	payload     int  // bytes until the next header
	hasSettings bool // the first frame is complete
}

// scan takes the next bytes, and reports whether a GOAWAY has begun in them.
func (f *frameScanner) scan(b []byte) (goAway bool, err error) {
	for len(b) > 0 {
		if f.filled < frameHeaderLen {
			n := copy(f.header[f.filled:], b)
			b = b[n:]
			f.filled += n
			if f.filled < frameHeaderLen {
				break
			}
			kind := f.header[3]
			if !f.hasSettings && kind != frameSettings {
				return false, errOtherProtocol
			}
			goAway = goAway || kind == frameGoAway
			f.payload = int(f.header[0])<<16 | int(f.header[1])<<8 | int(f.header[2])
		}
		n := min(f.payload, len(b))
		b = b[n:]
		f.payload -= n
		if f.payload == 0 {
			f.filled = 0
			f.hasSettings = true
		}
	}
	return goAway, nil
}
