package testbroker

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/release"
)

// tap sits between a server and its connections. It applies the cluster's rules to
// frames, and holds traffic back while the server is frozen. Without rules it only
// tracks where frames begin.
//
// With TLS, the tap decrypts the traffic for the rules, and the server itself serves
// plain connections.
type tap struct {
	faults *faults
	server string      // its name in rules
	tls    *tls.Config // nil: plain connections
	log    *slog.Logger
	// buffered makes writes to other servers return at once. Members of an elected group rely on the
	// buffers of sockets, which the pipes of Virtual lack.
	buffered bool
	reorder  bool            // see reversal
	imitates release.Release // see Apache

	mu    sync.Mutex    // guards the fields below
	thaw  chan struct{} // see frozen
	conns map[*tapConn]struct{}
}

func newTap(f *faults, server string, cfg *tls.Config, log *slog.Logger) *tap {
	return &tap{faults: f, server: server, tls: cfg, log: log, conns: map[*tapConn]struct{}{}}
}

// listener returns l with all its connections wrapped by the tap.
func (t *tap) listener(l net.Listener) net.Listener { return tapListener{l, t} }

// replicationListener is like listener for the ports where slaves and the other members of
// an elected group connect. Rules do not apply there.
func (t *tap) replicationListener(l net.Listener) net.Listener { return replicationListener{l, t} }

type tapListener struct {
	net.Listener
	t *tap
}

type replicationListener tapListener

// Accept implements net.Listener.
func (l replicationListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.t.wrap(c, false, ""), nil
}

// Accept implements net.Listener.
func (l tapListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.t.wrap(c, true, ""), nil
}

// dialer wraps the connections that the server itself opens, so that they freeze,
// too. The tap at the other end applies the rules to them.
func (t *tap) dialer(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		peer := t.faults.cuts.serverAt(addr)
		blocked := func() <-chan struct{} { return cmp.Or(t.frozen(), t.faults.cuts.between(t.server, peer)) }
		if err := awaitOpen(ctx, blocked); err != nil {
			return nil, fmt.Errorf("dial %s: %w", addr, err)
		}
		c, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		t.faults.cuts.addServer(c.LocalAddr().String(), t.server)
		return t.wrap(c, false, peer), nil
	}
}

type dialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

func (t *tap) wrap(nc net.Conn, inspect bool, peer string) *tapConn {
	c := &tapConn{Conn: nc, t: t, inspect: inspect, peer: peer, writerWake: make(chan struct{}, 1), closed: make(chan struct{}), pending: map[callID]*pendingCall{}}
	if inspect && t.tls != nil {
		c.tls = tls.Server(nc, t.tls)
		c.Conn = c.tls
	}
	if !inspect { // no need to look for frames, if there are any
		c.directions[in].stream.invalid, c.directions[out].stream.invalid = true, true
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	c.wasFrozen.Store(t.thaw != nil)
	t.conns[c] = struct{}{}
	return c
}

// freeze stops all traffic. It fails if the server is already frozen.
func (t *tap) freeze() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.thaw != nil {
		return errors.New("the server is already frozen")
	}
	t.thaw = make(chan struct{})
	for c := range t.conns {
		c.wasFrozen.Store(true)
	}
	return nil
}

// unfreeze lets traffic continue. It reports whether the server was frozen.
func (t *tap) unfreeze() bool {
	t.mu.Lock()
	frozen := t.thaw != nil
	if frozen {
		close(t.thaw)
		t.thaw = nil
	}
	t.mu.Unlock()
	if frozen {
		t.wake()
	}
	return frozen
}

// wake makes all connections look again whether traffic may continue.
func (t *tap) wake() {
	for _, c := range t.connections() {
		c.mu.Lock()
		c.wakeReader()
		c.mu.Unlock()
		c.wakeWriter()
	}
}

func (t *tap) connections() []*tapConn {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Keys(t.conns))
}

// frozen returns a channel that is closed when the server is thawed, or nil if it is
// not frozen.
func (t *tap) frozen() <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.thaw
}

// The two directions of a connection, as seen by the server.
const (
	in = iota
	out
)

// tapConn is the server's end of a connection. Read must not be called concurrently,
// nor must Write.
type tapConn struct {
	net.Conn
	t       *tap
	inspect bool      // rules apply to its frames
	peer    string    // the server at the other end; "" if that has made the connection
	tls     *tls.Conn // the same as Conn; nil without TLS

	wasFrozen atomic.Bool // its frames may arrive late
	fragile   atomic.Bool // Chaos must not close it, see survivesCut

	once       sync.Once
	closed     chan struct{}
	writerWake chan struct{} // wakes writeLoop

	mu            sync.Mutex // guards the fields below; not held during I/O
	directions    [2]direction
	handshakeDone bool // of TLS
	interrupted   bool // a read was interrupted because ready has new bytes
	direct        bool // a Write is bypassing the rules
	writing       bool // writeLoop is writing
	writerStarted bool // writeLoop was started
	reversal      reversal
	pending       map[callID]*pendingCall
}

// direction is the state of one direction.
type direction struct {
	stream stream // splits the traffic into frames
	ready  []byte // to be read by the server or written to the peer
	later  []byte // whole frames to insert after the one that is being forwarded
	err    error  // returned by Read after ready; only for in
}

// passThrough reports whether bytes can be forwarded without buffering. The caller
// holds mu.
func (c *tapConn) passThrough(w *direction) bool {
	return !(c.inspect && c.t.faults.watching()) && !c.reorders(w) && len(w.ready) == 0 && len(w.later) == 0 && len(w.stream.buffered) == 0
}

// blocked returns a channel that is closed when traffic in a direction may continue, or nil
// if it may.
func (c *tapConn) blocked(dir int) <-chan struct{} {
	thaw := c.t.frozen()
	switch {
	case thaw != nil || c.peer == "":
		return thaw
	case dir == in:
		return c.t.faults.cuts.find(cut{c.peer, c.t.server})
	}
	return c.t.faults.cuts.find(cut{c.t.server, c.peer})
}

// frozenBuffer is how many bytes a connection to a frozen server accepts before the
// peer blocks. It stands for the buffers of the operating system. It is well above the window of the gRPC
// port: net/http's client holds a mutex while a write blocks, and virtual time stands still for a mutex.
const frozenBuffer = 2 << 20

// handshake performs the TLS handshake. If the server is frozen, it waits.
func (c *tapConn) handshake() error {
	if c.tls == nil || c.handshakeDone { // only set by this goroutine
		return nil
	}
	for thaw := c.t.frozen(); thaw != nil; thaw = c.t.frozen() {
		select {
		case <-thaw:
		case <-c.closed:
			return net.ErrClosed
		}
	}
	if err := c.tls.Handshake(); err != nil {
		c.t.log.Warn("connection refused, TLS is required", "client", c.RemoteAddr().String(), "err", err)
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.handshakeDone = true
	return nil
}

// Read implements net.Conn.
func (c *tapConn) Read(p []byte) (int, error) {
	if err := c.handshake(); err != nil {
		return 0, err
	}
	w := &c.directions[in]
	for {
		c.mu.Lock()
		if c.interrupted {
			c.interrupted = false
			_ = c.Conn.SetReadDeadline(time.Time{})
		}
		// Check this after interrupted: wake interrupts the reader.
		thaw := c.blocked(in)
		n, err := 0, w.err
		if thaw == nil {
			n = copy(p, w.ready)
			w.ready = w.ready[:copy(w.ready, w.ready[n:])]
		}
		full := len(w.ready) >= frozenBuffer
		c.mu.Unlock()
		switch {
		case n > 0:
			return n, nil
		case thaw != nil && (err != nil || full):
			select {
			case <-thaw:
				continue
			case <-c.closed:
				return 0, net.ErrClosed
			}
		case err != nil:
			return 0, err
		}
		select {
		case <-c.closed:
			return 0, net.ErrClosed
		default:
		}
		n, err = c.Conn.Read(p)
		c.mu.Lock()
		if err != nil && c.interrupted && errors.Is(err, os.ErrDeadlineExceeded) {
			err = nil
		}
		if c.passThrough(w) && c.blocked(in) == nil {
			w.stream.skip(p[:n])
			c.mu.Unlock()
			if n > 0 || err != nil {
				return n, err
			}
			continue
		}
		w.err = err
		c.mu.Unlock()
		c.process(in, p[:n])
	}
}

// Write implements net.Conn.
func (c *tapConn) Write(p []byte) (int, error) {
	w := &c.directions[out]
	c.mu.Lock()
	if c.passThrough(w) && !c.writing && c.blocked(out) == nil && (c.inspect || !c.t.buffered) {
		c.direct = true
		c.mu.Unlock()
		n, err := c.Conn.Write(p)
		c.mu.Lock()
		c.direct = false
		w.stream.skip(p[:n])
		c.forward(out)
		c.mu.Unlock()
		return n, err
	}
	c.mu.Unlock()
	select {
	case <-c.closed:
		return 0, net.ErrClosed
	default:
	}
	c.process(out, p)
	return len(p), nil
}

// process applies the rules to bytes of one direction and forwards what they let
// through. Only the goroutine that reads or writes this direction calls it.
func (c *tapConn) process(dir int, b []byte) {
	w := &c.directions[dir]
	c.mu.Lock()
	w.ready = append(w.ready, w.stream.buffer(b)...)
	c.mu.Unlock()
	for {
		c.mu.Lock()
		frame, ok := w.stream.next()
		c.mu.Unlock()
		if frame != nil && ok && c.inspect && c.t.faults.watching() {
			frame = c.t.faults.applyRules(c, dir, frame)
			ok = frame != nil // nil: a rule dropped or holds it
			if !ok {
				continue
			}
		}
		c.mu.Lock()
		if frame == nil {
			if c.reorders(w) {
				c.scheduleRelease()
			}
			c.forward(dir)
			c.mu.Unlock()
			return
		}
		if ok && c.reorders(w) {
			c.reversal.frames = append(c.reversal.frames, frame)
		} else {
			w.ready = append(w.ready, frame...)
		}
		c.mu.Unlock()
	}
}

// forward inserts waiting frames if no frame has been forwarded in part, and wakes the
// writer. The caller holds mu.
func (c *tapConn) forward(dir int) {
	w := &c.directions[dir]
	if len(w.later) > 0 && !w.stream.midFrame() {
		w.ready = append(w.ready, w.later...)
		w.later = nil
	}
	if dir == out && len(w.ready) > 0 {
		c.wakeWriter()
		if !c.writerStarted {
			c.writerStarted = c.t.faults.g.Go(c.writeLoop)
		}
	}
}

func (c *tapConn) wakeWriter() {
	select {
	case c.writerWake <- struct{}{}:
	default:
	}
}

// inject inserts a whole frame into one direction, between two others.
func (c *tapConn) inject(dir int, frame []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	w := &c.directions[dir]
	w.later = append(w.later, frame...)
	if dir == out && c.direct {
		return // the current Write forwards it
	}
	c.forward(dir)
	if dir == in {
		c.wakeReader()
	}
}

// wakeReader interrupts a blocked Read so that it returns new bytes. It does not
// interrupt a TLS handshake: Read checks for new bytes after it. The caller holds mu.
func (c *tapConn) wakeReader() {
	if !c.interrupted && (c.tls == nil || c.handshakeDone) {
		c.interrupted = true
		_ = c.Conn.SetReadDeadline(time.Unix(1, 0))
	}
}

// writeLoop writes the bytes that Write does not write itself. When the connection is
// closed, it writes the remaining ones and returns.
func (c *tapConn) writeLoop(ctx context.Context) {
	w := &c.directions[out]
	for {
		c.mu.Lock()
		var b []byte
		if !c.direct && c.blocked(out) == nil {
			b, w.ready = w.ready, nil
		}
		c.writing = len(b) > 0
		c.mu.Unlock()
		for len(b) > 0 {
			n, err := c.Conn.Write(b)
			b = b[n:]
			if err == nil {
				continue
			}
			select {
			case <-c.closed:
				err = net.ErrClosed
			default:
			}
			if c.tls != nil || !errors.Is(err, os.ErrDeadlineExceeded) {
				c.abort() // TLS cannot continue after a partial record
				return
			}
			_ = c.Conn.SetWriteDeadline(time.Time{}) // set by the server for an earlier write
		}
		if c.idle() {
			select {
			case <-c.writerWake:
			case <-c.closed:
				if c.idle() {
					c.abort()
					return
				}
			case <-ctx.Done():
				c.abort()
				return
			}
		}
	}
}

// idle reports whether writeLoop has nothing to write.
func (c *tapConn) idle() bool {
	blocked := c.blocked(out) != nil
	c.mu.Lock()
	defer c.mu.Unlock()
	c.writing = false
	return len(c.directions[out].ready) == 0 || c.direct || blocked
}

// closeLinger is how long Close leaves the connection open for sending the remaining
// bytes.
const closeLinger = time.Second

// Close implements net.Conn. Bytes that the server has written are still sent in the
// background, for up to closeLinger.
func (c *tapConn) Close() error {
	err := net.ErrClosed
	c.once.Do(func() {
		c.markClosed()
		c.mu.Lock()
		w := &c.directions[out]
		left := c.writerStarted && (c.writing || len(w.ready) > 0)
		c.mu.Unlock()
		if left && c.blocked(out) == nil {
			err = nil
			_ = c.Conn.SetReadDeadline(time.Unix(1, 0))
			_ = c.Conn.SetWriteDeadline(time.Now().Add(closeLinger))
			return
		}
		err = c.hangUp()
	})
	return err
}

// abort closes the connection immediately.
func (c *tapConn) abort() {
	c.once.Do(c.markClosed)
	_ = c.hangUp()
}

func (c *tapConn) markClosed() {
	if c.inspect {
		c.t.faults.ending(c.t.server, c.RemoteAddr().String())
	}
	close(c.closed)
	c.t.remove(c)
}

// hangUp closes the underlying connection. The peer must not notice that during a freeze or
// a partition, so then it only interrupts Read and Write, and closes it afterwards.
func (c *tapConn) hangUp() error {
	later := c.blocked(out) != nil && c.t.faults.g.Go(func(ctx context.Context) {
		_ = awaitOpen(ctx, func() <-chan struct{} { return c.blocked(out) })
		_ = c.Conn.Close()
	})
	if !later {
		return c.Conn.Close()
	}
	_ = c.Conn.SetDeadline(time.Unix(1, 0))
	return nil
}

// awaitOpen waits for the channels that blocked returns, until it returns nil.
func awaitOpen(ctx context.Context, blocked func() <-chan struct{}) error {
	for ended := blocked(); ended != nil; ended = blocked() {
		select {
		case <-ended:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// remove removes a closed connection.
func (t *tap) remove(c *tapConn) {
	t.mu.Lock()
	delete(t.conns, c)
	t.mu.Unlock()
	if c.peer != "" {
		t.faults.cuts.removeServer(c.LocalAddr().String())
		t.faults.translated.Delete(c.LocalAddr().String())
	} else {
		t.faults.translated.Delete(c.RemoteAddr().String())
	}
	t.faults.connClosed(c)
}

// afterFunc calls f after d, unless the connection is closed before.
func (c *tapConn) afterFunc(d time.Duration, f func()) {
	c.t.faults.g.Go(func(ctx context.Context) {
		t := time.NewTimer(d)
		defer t.Stop()
		select {
		case <-t.C:
			f()
		case <-c.closed:
		case <-ctx.Done():
		}
	})
}
