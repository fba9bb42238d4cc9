package remoting

import (
	"context"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Mode says who writes a frame, and whether the sender waits if the output buffer is full.
type Mode uint8

const (
	// Inline lets the caller write if no other goroutine is writing. It yields first, so that
	// others can add their frames. This is fastest for callers that wait for the response
	// anyway. With TLS, Inline is the same as Later.
	Inline Mode = iota
	// Later leaves the writing to the connection's flusher goroutine. It is for callers that
	// have other work to do, such as asynchronous sends.
	Later
	// Try is like Later but never waits: if the output buffer is full or no turn is free, it fails with
	// [ErrBusy]. It is for [Exchange.Done] and handlers, which must not block the reader.
	Try
	// Urgent is like Try, but a few such requests may exceed a full output buffer. It is for what a server
	// must tell a client whose large answers are still on their way.
	Urgent
	// Now is like Inline, but does not yield, and fails like Try if the output buffer is full. It is
	// for small frames of a caller that has the connection to itself.
	Now
	// ReadOwn is like Inline, for a caller that holds no lock and has nothing to do but wait for the response.
	// It may spend about 2 ms reading that itself; see readown.go.
	ReadOwn
)

// Appender encodes a frame. AppendFrame appends one frame with the given opaque to dst and
// returns the extended slice. It is called once, with the output buffer locked, so it must
// not block or use the connection. It may return dst unchanged to send nothing. Unless the
// request is one-way, its call must then be cancelled.
type Appender interface {
	AppendFrame(dst []byte, opaque int32) []byte
}

// Sized is an [Appender] whose body may be large. The connection reuses its memory for such frames.
type Sized interface {
	BodySize() int
}

// Exchange is a request and its response. Done is called exactly once, with no lock held,
// with the response or an error: [ErrTimeout], [ErrGoAway] or a [*ConnError]. The frame and
// its slices are only valid until Done returns; see [wire.Frame.Keep]. Done runs on the goroutine that
// reads, or on the sweeper, and must not block. If it starts another call, it must use the mode [Try].
type Exchange interface {
	Appender
	Done(f *wire.Frame, err error)
}

// Token identifies a started call for [Conn.Cancel]. The zero Token identifies no call.
type Token struct{ opaque int32 }

// Conn is one end of a connection. All methods are safe for concurrent use.
type Conn struct {
	cfg       *Config
	nc        net.Conn // what frames are read from and written to
	raw       net.Conn // the socket below, the same without TLS
	resumable bool     // a write ended by a deadline can be continued
	local     netip.AddrPort
	remote    netip.AddrPort
	peer      string
	dialed    string    // the address that was dialed; "" on a server
	numbered  bool      // see [Pool.GetNumbered]
	base      time.Time // times are stored as nanoseconds since base
	sweeper   *sweeper

	hint func(op string, err error) string // for the error that ends the connection; nil on a server

	peerRelease   atomic.Pointer[release.Release] // nil until the first response
	askingRelease run.Turn

	pend pending
	out  output
	kick chan struct{} // hands the right to write to the flusher

	turn readTurn

	// Reader's.
	spin        spinReader
	alone       int // reads in a row, while no other connection had any
	in          input
	frame       wire.Frame
	req         Request
	unsent      int // replies of the reader that have not been written
	unsentBytes int

	// Limits. Only a server enforces them; in a pool, guard and relief are nil, and memory may be.
	guard   *Guard
	memory  *account
	pause   time.Duration // before the reader takes the next frame
	held    atomic.Int64  // bytes of unanswered requests
	relief  chan struct{} // tells the reader that held or active has fallen
	backlog atomic.Bool   // the reader has to wait for the output
	partial atomic.Int64  // since when the current frame is incomplete; 0: it is not
	wasIdle atomic.Bool   // the sweeper asks the reader to shrink its buffer

	received atomic.Uint64 // reads that returned bytes
	sent     atomic.Uint64 // bytes written
	active   atomic.Int32  // requests in handlers
	retired  atomic.Bool   // the peer said GO_AWAY, or it will soon be closed as idle
	late     *atomic.Int64 // late responses of all connections to the address; nil: not counted
	limited  *atomic.Bool  // see [Pool.LimitCalls]; nil: never
	draining *atomic.Bool  // of the server; if true, the response to new requests is GO_AWAY
	idle     func()        // called when active falls to zero while draining

	watched atomic.Bool // the sweeper looks at it each tick
	sweep   sweepState
	transit transit

	closing atomic.Bool
	done    chan struct{}
	err     error         // written before done is closed
	ended   chan struct{} // closed after done, when all pending calls have failed
}

// newConn wraps a connected socket. raw is nc or the socket below its TLS.
func newConn(nc, raw net.Conn, cfg *Config, sw *sweeper) *Conn {
	c := &Conn{
		cfg: cfg, nc: nc, raw: raw, sweeper: sw,
		base:          cfg.Clock.Now(),
		kick:          make(chan struct{}, 1),
		askingRelease: run.NewTurn(),
		done:          make(chan struct{}), ended: make(chan struct{}),
		peer: nc.RemoteAddr().String(),
	}
	c.local, c.remote = addrPort(nc.LocalAddr()), addrPort(nc.RemoteAddr())
	// With TLS, an interrupted write breaks the stream. The same may be true for connections
	// without deadlines.
	_, secure := nc.(interface{ VerifyHostname(string) error })
	c.resumable = partialWrites && !secure && nc.SetWriteDeadline(time.Time{}) == nil
	c.in.max, c.in.resized = cfg.ReadBuffer, c.inputResized
	// Apache's proxy reports some failures with the number of its own request, which counts from 0.
	c.pend.last = 1<<30 + rand.Int32N(1<<29)
	c.spin.open(nc)
	c.req.c, c.req.f = c, &c.frame
	return c
}

// start runs the connection on g. If g has ended, it closes the connection and returns false.
func (c *Conn) start(g *run.Group) bool {
	c.sweeper.add(c)
	if g.Go(func(context.Context) { c.flush() }) && g.Go(func(context.Context) { c.read() }) {
		return true
	}
	c.sweeper.remove(c)
	c.Close(nil)
	return false
}

func addrPort(a net.Addr) netip.AddrPort {
	switch a := a.(type) {
	case *net.TCPAddr:
		p := a.AddrPort()
		return netip.AddrPortFrom(p.Addr().Unmap(), p.Port())
	case nil:
		return netip.AddrPort{}
	}
	p, _ := netip.ParseAddrPort(a.String())
	return p
}

// Start sends x without waiting for the response, which is passed to [Exchange.Done],
// possibly before Start returns. If Start returns an error, nothing was sent and Done is not
// called. A zero deadline means none. If more than Config.HighWater bytes are queued, Start
// waits for room, and returns ErrTimeout after the deadline. In mode [Inline] it may also
// block while it writes, but for no more than about 100 ms after the deadline.
// It waits for a turn as it does for room, see turns.go.
func (c *Conn) Start(x Exchange, deadline time.Time, m Mode) (Token, error) {
	return c.StartContext(context.Background(), x, deadline, m)
}

// StartContext is like [Conn.Start], but stops waiting when ctx ends.
func (c *Conn) StartContext(ctx context.Context, x Exchange, deadline time.Time, m Mode) (Token, error) {
	deadline, err := c.waitRoom(ctx, x, deadline, m)
	if err != nil {
		return Token{}, err
	}
	deadline, t, err := c.takeTurn(ctx, x, deadline, m)
	if err != nil {
		return Token{}, err
	}
	opaque, ok := c.pend.add(x, nanos(c.base, deadline), t)
	if !ok {
		return Token{}, c.Err()
	}
	writer, err := c.request(x, opaque)
	if err != nil {
		if c.pend.take(opaque) == nil {
			return Token{opaque}, nil // failed already: Done has been called
		}
		if err == ErrClosed {
			err = c.Err()
		}
		return Token{}, err
	}
	c.watch()
	if writer {
		c.launch(m, c.pend.n.Load() > 1)
	}
	if c.turn.resume != nil {
		c.expectResponse(m)
	}
	return Token{opaque}, nil
}

// request appends a frame. If its encoder panics, it removes the call.
func (c *Conn) request(a Appender, opaque int32) (writer bool, err error) {
	ok := false
	defer func() {
		if !ok {
			c.pend.take(opaque)
		}
	}()
	size, writer, err := c.out.request(c.cfg.MaxFrame, a, opaque)
	if ok = true; size >= largeRequest {
		c.pend.addLarge(opaque, size)
	}
	return writer, err
}

// launch writes the output, or leaves that to the flusher. The caller must be the writer.
func (c *Conn) launch(m Mode, yield bool) {
	if (m == Inline || m == ReadOwn || m == Now) && c.resumable {
		c.write(true, yield && m != Now)
		return
	}
	c.watch()
	c.kick <- struct{}{}
}

// waitRoom blocks while the output buffer is full. It returns the deadline, which is later if a
// slow line has used up the time of an [Extendable].
func (c *Conn) waitRoom(ctx context.Context, a Appender, deadline time.Time, m Mode) (time.Time, error) {
	if c.out.full(c.cfg.HighWater) == nil {
		return deadline, nil
	}
	if m == Urgent && c.out.admitUrgent() {
		return deadline, nil
	}
	if m == Try || m == Now || m == Urgent {
		return deadline, ErrBusy
	}
	for {
		err := c.waitRoomSlow(ctx, deadline)
		before := deadline
		if deadline = c.postponeWait(a, deadline); err != ErrTimeout || ctx.Err() != nil || deadline.Equal(before) {
			return deadline, err
		}
	}
}

// after returns a channel that is closed at a deadline, unless that is zero or stop is called before.
func (c *Conn) after(deadline time.Time) (late <-chan struct{}, stop func() bool) {
	if deadline.IsZero() {
		return nil, func() bool { return false }
	}
	passed := make(chan struct{})
	return passed, c.cfg.Clock.AfterFunc(deadline.Sub(c.cfg.Clock.Now()), func() { close(passed) }).Stop
}

func (c *Conn) waitRoomSlow(ctx context.Context, deadline time.Time) error {
	late, stop := c.after(deadline)
	defer stop()
	for room := c.out.full(c.cfg.HighWater); room != nil; room = c.out.full(c.cfg.HighWater) {
		select {
		case <-room:
		case <-c.done:
			return c.err
		case <-ctx.Done():
			return ctxError(ctx)
		case <-late:
			return ErrTimeout
		}
	}
	return nil
}

// Cancel cancels a call. If it returns true, Done was not called and will not be; the
// request may have been sent. A call that is cancelled after its deadline counts as a
// timeout.
func (c *Conn) Cancel(t Token) bool { return c.pend.cancel(t.opaque, nanos(c.base, c.cfg.Clock.Now())) }

// Oneway sends a request that has no response. An error means that it was not sent; nil means
// that it was queued, not that it arrived. Oneway waits for room like [Conn.Start].
func (c *Conn) Oneway(a Appender, deadline time.Time, m Mode) error {
	return c.OnewayContext(context.Background(), a, deadline, m)
}

// OnewayContext is like [Conn.Oneway], but its wait for room also ends with ctx.
func (c *Conn) OnewayContext(ctx context.Context, a Appender, deadline time.Time, m Mode) error {
	if _, err := c.waitRoom(ctx, a, deadline, m); err != nil {
		return err
	}
	size, writer, err := c.out.request(c.cfg.MaxFrame, a, c.pend.next())
	if err != nil {
		if err == ErrClosed {
			err = c.Err()
		}
		return err
	}
	if _, patient := a.(Extendable); patient && size >= largeRequest {
		c.transit.oneway.added.Add(int64(size))
		c.watch()
	}
	if writer {
		c.launch(m, true)
	}
	return nil
}

// Flush waits until everything queued so far has been written. It returns an error if ctx
// ends or the connection is closed before.
func (c *Conn) Flush(ctx context.Context) error {
	for {
		select {
		case <-c.done:
			return c.err
		default:
		}
		busy := c.out.busy()
		if busy == nil {
			return nil
		}
		select {
		case <-busy:
		case <-c.done:
			return c.err
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// Close closes the connection immediately: it drops queued output, and pending calls fail with
// cause. [Conn.Err] also returns cause; nil means [ErrClosed]. Close does not wait for
// handlers. Only the first call has an effect.
func (c *Conn) Close(cause error) {
	if cause == nil {
		cause = ErrClosed
	}
	c.fail("close", cause)
}

// fail closes the connection because operation op failed. late holds overdue calls that the sweeper
// has removed from c.pend. They time out after the close, so that a retry gets a new connection.
func (c *Conn) fail(op string, err error, late ...Exchange) {
	if !c.closing.CompareAndSwap(false, true) {
		timeOut(late)
		return
	}
	ce := &ConnError{Addr: c.peer, Op: op, Err: err}
	if c.hint != nil {
		ce.hint = c.hint(op, err)
	}
	c.err = ce
	close(c.done)
	_ = c.raw.Close()
	c.out.close()
	timeOut(late)
	for _, x := range c.pend.close() {
		x.Done(nil, c.err)
	}
	close(c.ended)
}

// Done returns a channel that is closed when the connection is closed.
func (c *Conn) Done() <-chan struct{} { return c.done }

// Err returns a [*ConnError] that says why the connection was closed, or nil if it is open.
func (c *Conn) Err() error {
	select {
	case <-c.done:
		return c.err
	default:
		return nil
	}
}

// usable reports whether new calls should go to this connection.
func (c *Conn) usable() bool {
	select {
	case <-c.done:
		return false
	default:
		return !c.retired.Load()
	}
}

// RemoteAddr returns the peer's address; zero if the connection is not over IP.
func (c *Conn) RemoteAddr() netip.AddrPort { return c.remote }

// LocalAddr returns this end's address; zero if the connection is not over IP.
func (c *Conn) LocalAddr() netip.AddrPort { return c.local }

// Remote returns the peer's address as text.
func (c *Conn) Remote() string { return c.peer }

// NetConn returns what the frames are written to.
func (c *Conn) NetConn() net.Conn { return c.nc }

// Dialed returns the address that was passed to [Pool.Get], "" for connections of a server.
func (c *Conn) Dialed() string { return c.dialed }

// Made returns when the connection was opened.
func (c *Conn) Made() time.Time { return c.base }

// Reads returns how often bytes have arrived.
func (c *Conn) Reads() uint64 { return c.received.Load() }

// Pending returns the number of calls without a response.
func (c *Conn) Pending() int { return int(c.pend.n.Load()) }
