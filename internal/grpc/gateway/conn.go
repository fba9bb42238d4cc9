package gateway

import (
	"bufio"
	"context"
	"io"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/grpc/frames"
	"github.com/gorocketmq/rocketmq/internal/remoting"
)

const (
	// connCost is the memory of a connection without streams: the buffers and goroutines of net/http.
	connCost = 64 << 10
	// streamCost is the memory that net/http has for a stream: headers, buffers and a goroutine.
	streamCost = 32 << 10
)

// preface is what an HTTP/2 client sends first.
const preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

// listener passes the sockets to net/http. Their TLS is hidden, so it serves them all as unencrypted HTTP/2.
type listener struct {
	net.Listener
	life context.Context
	log  *slog.Logger
}

// Accept implements net.Listener.
func (l listener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	socket := nc.(*remoting.Socket)
	socket.Use(connCost)
	return &conn{
		Socket: socket, life: l.life, log: l.log,
		in: bufio.NewReader(socket), prefaceLeft: len(preface), streams: map[uint32]struct{}{},
	}, nil
}

// conn charges the streams of a connection to its socket. A handler cannot do that, because net/http responds
// to some requests without one, and writes the end of a response after the handler has returned. A client that
// stops reading keeps both kinds in memory.
type conn struct {
	*remoting.Socket
	life context.Context // ends when the server stops
	log  *slog.Logger

	// Only Read uses these.
	in          *bufio.Reader
	greeted     bool
	prefaceLeft int // bytes that precede the first frame
	received    frames.Scanner

	// Only Write uses these.
	sent       frames.Scanner
	sentGoAway bool

	mu         sync.Mutex // guards the fields below
	streams    map[uint32]struct{}
	lastStream uint32
}

// Read implements net.Conn.
func (c *conn) Read(b []byte) (int, error) {
	if !c.greeted && !c.greet() {
		return 0, io.EOF
	}
	n, err := c.in.Read(b)
	skipped := min(n, c.prefaceLeft)
	c.prefaceLeft -= skipped
	for h := range c.received.Scan(b[skipped:n]) {
		switch h.Type {
		case frames.Headers:
			c.openStream(h.Stream)
		case frames.Reset:
			c.closeStream(h.Stream)
		}
	}
	if err != nil {
		return n, io.EOF // net/http would log other errors, although clients may leave in any way.
	}
	return n, nil
}

// greet reports whether the client speaks HTTP/2. If not, it tells the client that the port does, where net/http
// would close the connection silently. A client with grpcmq.Enable chooses its protocol by that response.
func (c *conn) greet() bool {
	stop := context.AfterFunc(c.life, func() { _ = c.Close() })
	defer stop()
	head, err := c.in.Peek(len(preface))
	if err != nil {
		return false
	}
	c.greeted = string(head) == preface
	if !c.greeted {
		c.log.Info("refused another protocol at the gRPC port", "addr", c.RemoteAddr().String())
		const protocolError = "\x00\x00\x00\x00\x00\x00\x00\x01" // the last stream, and the code
		const reason = "the client does not speak HTTP/2; this port only serves the gRPC clients of RocketMQ 5"
		_ = c.SetWriteDeadline(time.Now().Add(stallTimeout))
		_, _ = c.Socket.Write(frames.Append(nil, frames.Header{Type: frames.GoAway}, []byte(protocolError+reason)))
	}
	return c.greeted
}

// Write implements net.Conn.
func (c *conn) Write(b []byte) (int, error) {
	n, err := c.Socket.Write(b)
	for h := range c.sent.Scan(b[:n]) {
		if h.EndsStream() {
			c.closeStream(h.Stream)
		}
		c.sentGoAway = c.sentGoAway || h.Type == frames.GoAway
	}
	if c.sentGoAway && c.sent.AtEnd() && c.idle() {
		_ = c.CloseWrite() // Otherwise an idle client stays, and net/http waits a second at each stop of the server.
	}
	return n, err
}

func (c *conn) openStream(id uint32) {
	c.mu.Lock()
	isNew := id > c.lastStream // Otherwise the headers are trailers.
	if isNew {
		c.lastStream = id
		c.streams[id] = struct{}{}
	}
	c.mu.Unlock()
	if isNew {
		c.Use(streamCost)
	}
}

func (c *conn) closeStream(id uint32) {
	c.mu.Lock()
	_, wasOpen := c.streams[id]
	delete(c.streams, id)
	c.mu.Unlock()
	if wasOpen {
		c.Use(-streamCost)
	}
}

func (c *conn) idle() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.streams) == 0
}
