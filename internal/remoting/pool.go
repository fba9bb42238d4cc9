package remoting

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// PoolConfig configures a [Pool].
type PoolConfig struct {
	// Config applies to each connection. Silence defaults to 3 s here. Handler serves the
	// requests that servers send to this client.
	Config

	// Dial opens a connection; network is "tcp", addr is host:port. Nil means a
	// net.Dialer. It runs on a goroutine of the pool and must return within ConnectTimeout.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)

	// Open, if not nil, makes the connection to an address from the sockets that it dials. The address
	// need not be host:port then.
	Open func(ctx context.Context, addr string, dial DialSocket) (net.Conn, error)

	// Admit, if not nil, is called with each new connection before callers get it, and may make calls
	// over it. An error closes the connection and fails the dial.
	Admit func(ctx context.Context, c *Conn) error

	// TLS, if not nil, encrypts every connection. Without a ServerName the
	// certificate is checked against the host of the address.
	TLS *tls.Config

	// TLSOption is the name of the option with which users set TLS. If it is not empty, errors
	// that look like a mismatch with the server's settings have a hint that names it.
	TLSOption string

	// Guard, if not nil, counts the buffers of the connections towards [Limits.Memory].
	Guard *Guard

	// ConnectTimeout limits one dial including its TLS handshake. Zero means 3 s.
	ConnectTimeout time.Duration

	// Backoff is the delay before an address is dialed again after a failed dial, and
	// Reconnect the delay after a connection that was lost soon. Zero values mean 100 ms,
	// doubling up to 10 s.
	Backoff, Reconnect retry.Policy
}

// DialSocket opens a socket for [PoolConfig.Open], with TLS if the pool has it. protocols are offered by ALPN.
// A connection may keep the function, to open further sockets.
type DialSocket func(ctx context.Context, hostPort string, protocols ...string) (net.Conn, error)

// A Translator is a result of [PoolConfig.Open] that carries out requests in another protocol.
type Translator interface {
	// SetAwaited is called before the first request. awaited reports whether anybody still waits for a response.
	SetAwaited(awaited func(opaque int32) bool)
}

// Pool keeps one connection per address, and further ones on request. All methods are safe for
// concurrent use.
type Pool struct {
	cfg                *Config
	dialer             func(ctx context.Context, network, addr string) (net.Conn, error)
	open               func(ctx context.Context, addr string, dial DialSocket) (net.Conn, error) // may be nil
	admit              func(ctx context.Context, c *Conn) error                                  // may be nil
	tls                *tls.Config
	guard              *Guard // may be nil
	tlsOption          string
	timeout            time.Duration
	backoff, reconnect retry.Policy
	lasting            time.Duration // a connection that lives longer resets the backoff
	g                  *run.Group
	sweeper            *sweeper

	table atomic.Pointer[map[string]*entry] // replaced, never modified

	mu     sync.Mutex // guards the fields below, and replacing table
	closed bool
	conns  map[*Conn]struct{} // including retired ones
}

// entry is the state of one address.
type entry struct {
	addr     string
	via      string // what is dialed: addr, or one address of its host
	numbered bool   // see [Pool.GetNumbered]
	conn     atomic.Pointer[Conn]
	late     atomic.Int64 // responses that arrived after their call had ended

	limited  atomic.Bool // see [Pool.LimitCalls]
	answered atomic.Bool // a connection that has ended had received something

	mu    sync.Mutex // guards the fields below
	dial  *dial      // running or waiting for the backoff; nil: none
	fresh bool       // no dial since the backoff was reset
	made  time.Time  // when the last dial succeeded; zero: it failed, or there was none
	until time.Time  // no dial before this
	err   *ConnError // of the last dial, or of the connection it made

	backoff, reconnect *retry.Backoff
}

// dial is one attempt, shared by all callers that wait for it. It first waits for the rest of
// the backoff.
type dial struct {
	ctx     context.Context
	cancel  context.CancelCauseFunc
	pause   context.Context // ends with ctx, or when hurry ends the backoff
	hurry   context.CancelFunc
	callers int // guarded by entry.mu; callers that were not cancelled, including those that timed out
	done    chan struct{}
	conn    *Conn
	err     *ConnError
}

// NewPool returns an empty pool. Close it to end its goroutines.
func NewPool(cfg PoolConfig) *Pool {
	p := &Pool{
		dialer: cfg.Dial, open: cfg.Open, admit: cfg.Admit, tls: cfg.TLS, guard: cfg.Guard, tlsOption: cfg.TLSOption, backoff: cfg.Backoff, reconnect: cfg.Reconnect,
		timeout: orDefault(cfg.ConnectTimeout, 3*time.Second),
		g:       run.NewGroup(context.Background()),
		conns:   make(map[*Conn]struct{}),
	}
	if p.dialer == nil {
		p.dialer = new(net.Dialer).DialContext
	}
	p.table.Store(&map[string]*entry{})
	cfg.Silence = orDefault(cfg.Silence, DefaultSilence)
	if cfg.Silence == 0 {
		cfg.Silence = -1
	}
	onClose := cfg.OnClose
	cfg.OnClose = func(c *Conn, err error) {
		p.forget(c, err)
		if onClose != nil {
			onClose(c, err)
		}
	}
	p.cfg = cfg.Config.withDefaults()
	longest := max(orDefault(cfg.Backoff.Max, retry.DefaultMax), orDefault(cfg.Reconnect.Max, retry.DefaultMax))
	p.lasting = 2 * longest // longer than any delay, even with jitter
	p.sweeper = newSweeper(p.cfg, p.g)
	return p
}

// Get returns the open connection to addr (host:port), or dials one. Concurrent callers
// share one dial. If the ctx of a caller ends, the dial continues for the others. It is
// cancelled only if all callers are cancelled, not if their deadlines pass.
//
// After a failed dial, and after a connection that was lost soon, the pool waits before it
// dials the address again. If the deadline of ctx allows, Get waits for the next dial.
// Otherwise it immediately returns the last error with [ConnError.RetryIn] set. All errors
// are a [*ConnError]. If ctx ended, it wraps [ErrTimeout] or the cause.
func (p *Pool) Get(ctx context.Context, addr string) (*Conn, error) { return p.get(ctx, addr, true) }

// GetNow is like [Pool.Get], but never waits for the next dial.
func (p *Pool) GetNow(ctx context.Context, addr string) (*Conn, error) {
	return p.get(ctx, addr, false)
}

// The key of a further connection to an address is that address, keySeparator, and what is dialed.
// Another keySeparator and a number may follow.
const keySeparator = "\x00"

// GetUncongested is like [Pool.Get], but returns a second connection while the first is
// [Conn.Congested]. It is for requests that the server does not tie to a connection.
func (p *Pool) GetUncongested(ctx context.Context, addr string) (*Conn, error) {
	if c := p.Lookup(addr); c != nil && c.Congested() {
		return p.GetSecond(ctx, addr)
	}
	return p.get(ctx, addr, true)
}

// GetSecond is like [Pool.Get] for the second connection to addr.
func (p *Pool) GetSecond(ctx context.Context, addr string) (*Conn, error) {
	return p.get(ctx, addr+keySeparator+addr, true)
}

// GetNumbered is like [Pool.Get] for one of several connections to addr. That of Get has the number 0.
// If it goes silent or is replaced, the others are closed: their calls may be long polls, which would notice late.
func (p *Pool) GetNumbered(ctx context.Context, addr string, n int) (*Conn, error) {
	if n > 0 {
		addr += keySeparator + addr + keySeparator + strconv.Itoa(n)
	}
	return p.get(ctx, addr, true)
}

// GetVia is like [Pool.GetNow], but returns a further connection to addr, for which it dials via: one
// of the addresses of its host. Certificates are still checked against addr.
func (p *Pool) GetVia(ctx context.Context, addr, via string) (*Conn, error) {
	return p.get(ctx, addr+keySeparator+via, false)
}

// Replace makes a connection from [Pool.GetVia] the one that [Pool.Get] returns. It ends the former
// one, or its dial, with cause.
func (p *Pool) Replace(c *Conn, cause error) {
	e := p.entry(c.dialed)
	e.mu.Lock()
	former := e.conn.Swap(c)
	if e.dial != nil {
		e.dial.cancel(cause)
		e.dial = nil
	}
	e.mu.Unlock()
	if former != nil && former != c {
		former.Close(cause)
	}
	p.closeNumbered(e.addr, cause)
}

func (p *Pool) closeNumbered(addr string, cause error) {
	for _, e := range *p.table.Load() {
		if c := e.conn.Load(); c != nil && e.numbered && e.addr == addr {
			c.Close(cause)
		}
	}
}

func (p *Pool) get(ctx context.Context, key string, patient bool) (*Conn, error) {
	if c := p.Lookup(key); c != nil {
		return c, nil
	}
	e := p.entry(key)
	addr := e.addr
	if ctx.Err() != nil {
		return nil, &ConnError{Addr: addr, Op: "dial", Err: ctxError(ctx)}
	}
	d, err := p.join(ctx, e, patient)
	if err != nil {
		return nil, err
	}
	select {
	case <-d.done:
		if c := p.Lookup(key); c != nil { // it may have replaced the dial
			return c, nil
		}
		if d.err != nil {
			return nil, d.err
		}
		return d.conn, nil
	case <-ctx.Done():
		err := ctxError(ctx)
		if err != ErrTimeout {
			e.leave(d)
		}
		return nil, &ConnError{Addr: addr, Op: "dial", Err: err}
	}
}

// Lookup returns the open connection to addr, or nil. It never dials or waits.
func (p *Pool) Lookup(addr string) *Conn {
	if e := (*p.table.Load())[addr]; e != nil {
		if c := e.conn.Load(); c != nil && c.usable() {
			return c
		}
	}
	return nil
}

// RetryAt returns when addr will be dialed again, see [Pool.Get], and zero if it is
// connected or can be dialed now.
func (p *Pool) RetryAt(addr string) time.Time {
	if p.Lookup(addr) != nil {
		return time.Time{}
	}
	e := (*p.table.Load())[addr]
	if e == nil {
		return time.Time{}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	// A dial that has succeeded meanwhile has set until, too.
	if c := e.conn.Load(); c != nil && c.usable() || !e.until.After(p.cfg.Clock.Now()) {
		return time.Time{}
	}
	return e.until
}

// EndBackoff lets addr be dialed at once, because its server is known to be back.
func (p *Pool) EndBackoff(addr string) {
	e := p.entry(addr)
	e.mu.Lock()
	defer e.mu.Unlock()
	e.until = time.Time{}
	if e.dial != nil {
		e.dial.hurry()
	}
}

// CancelDial makes the callers that wait for a connection to addr fail with cause.
func (p *Pool) CancelDial(addr string, cause error) {
	e := p.entry(addr)
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.dial != nil {
		e.dial.cancel(cause)
	}
}

// Flush calls [Conn.Flush] for all connections. It ignores connections that are closed
// meanwhile.
func (p *Pool) Flush(ctx context.Context) error {
	p.mu.Lock()
	conns := slices.Collect(maps.Keys(p.conns))
	p.mu.Unlock()
	for _, c := range conns {
		if err := c.Flush(ctx); err != nil && ctx.Err() != nil {
			return err
		}
	}
	return nil
}

// Call calls [Conn.Call] on the connection to addr. If the response is GO_AWAY, it repeats
// the call once on a new connection.
func (p *Pool) Call(ctx context.Context, addr string, req *wire.Command) (*wire.Frame, error) {
	for again := true; ; again = false {
		c, err := p.Get(ctx, addr)
		if err != nil {
			return nil, err
		}
		f, err := c.Call(ctx, req)
		if err == ErrGoAway && again {
			continue
		}
		return f, err
	}
}

// Late returns the number of responses from addr that arrived after their call had ended.
func (p *Pool) Late(addr string) int64 {
	if e := (*p.table.Load())[addr]; e != nil {
		return e.late.Load()
	}
	return 0
}

// Addrs returns the addresses with an open connection, in no particular order.
func (p *Pool) Addrs() []string {
	var addrs []string
	for addr, e := range *p.table.Load() {
		if addr == e.addr && p.Lookup(addr) != nil {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

// Close closes all connections immediately and waits for the pool's goroutines. It must not
// be called from a handler or [Exchange.Done]. To write queued output first, call
// [Pool.Flush].
func (p *Pool) Close() {
	p.mu.Lock()
	p.closed = true
	conns := slices.Collect(maps.Keys(p.conns))
	p.mu.Unlock()
	p.g.Cancel(ErrClosed)
	for _, c := range conns {
		c.Close(nil)
	}
	p.g.Wait()
}

// entry returns the entry of addr, and creates it if necessary.
func (p *Pool) entry(addr string) *entry {
	if e := (*p.table.Load())[addr]; e != nil {
		return e
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	old := *p.table.Load()
	if e := old[addr]; e != nil {
		return e
	}
	name, via, _ := strings.Cut(addr, keySeparator)
	via, _, numbered := strings.Cut(via, keySeparator)
	e := &entry{addr: name, via: cmp.Or(via, name), fresh: true, backoff: p.backoff.New(), reconnect: p.reconnect.New(), numbered: numbered}
	m := maps.Clone(old)
	m[addr] = e
	p.table.Store(&m)
	return e
}

// join returns the current dial to an address, or starts one. It returns an error if the
// deadline of ctx passes before the backoff ends, or if the caller is not patient and it has
// not ended.
func (p *Pool) join(ctx context.Context, e *entry, patient bool) (*dial, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if c := e.conn.Load(); c != nil && c.usable() { // opened meanwhile
		d := &dial{done: make(chan struct{}), conn: c}
		close(d.done)
		return d, nil
	}
	wait := e.until.Sub(p.cfg.Clock.Now())
	if by, ok := ctx.Deadline(); wait > 0 && (!patient || ok && by.Before(e.until)) {
		return nil, e.resting(wait)
	}
	d := e.dial
	if d == nil || d.ctx.Err() != nil {
		d = &dial{done: make(chan struct{})}
		d.ctx, d.cancel = context.WithCancelCause(p.g.Context())
		d.pause, d.hurry = context.WithCancel(d.ctx)
		if !p.g.Go(func(context.Context) { p.run(e, d, wait) }) {
			d.cancel(nil)
			return nil, &ConnError{Addr: e.addr, Op: "dial", Err: ErrClosed}
		}
		e.dial = d
	}
	d.callers++
	return d, nil
}

// resting returns the error for callers that cannot wait for the backoff. The caller holds mu.
func (e *entry) resting(wait time.Duration) error {
	err := ConnError{Addr: e.addr, Op: "close", Err: ErrGoAway}
	if e.err != nil {
		err = *e.err
	} else if c := e.conn.Load(); c != nil && c.Err() != nil {
		err = *endOf(e, c.Err())
	}
	err.RetryIn = wait
	return &err
}

// endOf returns the error for a connection that was lost.
func endOf(e *entry, err error) *ConnError {
	if ce, ok := err.(*ConnError); ok {
		return &ConnError{Addr: e.addr, Op: ce.Op, Err: ce.Err, hint: ce.hint}
	}
	return &ConnError{Addr: e.addr, Op: "close", Err: err}
}

// leave removes a cancelled caller. The last one cancels the dial.
func (e *entry) leave(d *dial) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if d.callers--; d.callers == 0 {
		d.cancel(errAbandoned)
	}
}

// run is the goroutine of one dial.
func (p *Pool) run(e *entry, d *dial, wait time.Duration) {
	defer close(d.done)
	defer d.cancel(nil)
	if !clock.Sleep(d.pause, p.cfg.Clock, wait) && d.ctx.Err() != nil {
		d.err = &ConnError{Addr: e.addr, Op: "dial", Err: context.Cause(d.ctx)}
		return
	}
	began := p.cfg.Clock.Now()
	c, err := p.connect(d.ctx, e)
	if err == nil && p.admit != nil {
		if err = p.admit(d.ctx, c); err != nil {
			c.Close(err)
			c = nil
		}
	}
	if err != nil {
		d.err = &ConnError{Addr: e.addr, Op: "dial", Err: err}
	}
	d.conn = c
	e.mu.Lock()
	useless := e.dial != d // this dial was cancelled and replaced
	if e.dial == d {
		e.dial = nil
		e.dialed(began, p.cfg.Clock.Now(), p.lasting, d.err)
		if c != nil {
			e.conn.Store(c)
		}
	}
	e.mu.Unlock()
	if useless && c != nil {
		c.Close(nil)
	}
}

// dialed sets when the address may be dialed again. Some servers accept connections and
// close them immediately, such as a load balancer without a backend. They must not be dialed
// more often than servers that refuse connections. Therefore only a connection that lasts
// resets the backoff. The first connection after a reset may be replaced immediately, because
// servers restart and send GO_AWAY. The caller holds mu.
func (e *entry) dialed(began, now time.Time, lasting time.Duration, err *ConnError) {
	if !e.made.IsZero() && began.Sub(e.made) >= lasting {
		e.backoff.Reset()
		e.reconnect.Reset()
		e.fresh = true
	}
	e.until = now
	switch {
	case err != nil:
		e.until = now.Add(e.backoff.Next())
	case !e.fresh:
		e.until = now.Add(e.reconnect.Next())
	}
	e.fresh, e.err, e.made = false, err, time.Time{}
	if err == nil {
		e.made = now
	}
}

// connect dials and starts a connection.
func (p *Pool) connect(ctx context.Context, e *entry) (*Conn, error) {
	dctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	dial := func(within context.Context, hostPort string, protocols ...string) (net.Conn, error) {
		if within != dctx { // a further socket, after this dial has ended
			return p.socket(within, within, e, hostPort, protocols)
		}
		return p.socket(ctx, dctx, e, hostPort, protocols)
	}
	var nc net.Conn
	var err error
	if p.open == nil {
		nc, err = dial(dctx, e.addr)
	} else if nc, err = p.open(dctx, e.addr, dial); err == context.DeadlineExceeded {
		err = p.dialError(ctx, dctx, err)
	}
	if err != nil {
		return nil, err
	}
	raw := nc
	if t, ok := nc.(*tls.Conn); ok && p.tls != nil {
		raw = t.NetConn()
	}
	c := newConn(nc, raw, p.cfg, p.sweeper)
	if _, ok := nc.(*net.TCPConn); ok { // others may not survive an interrupted read
		c.turn.resume = make(chan struct{}, 1)
	}
	if t, ok := nc.(Translator); ok {
		t.SetAwaited(c.pend.has)
	}
	first := p.entry(e.addr)
	c.late, c.dialed, c.numbered = &first.late, e.addr, e.numbered
	if !e.numbered {
		c.limited, c.pend.turns, c.pend.targets = &first.limited, make(chan struct{}, MaxTurns), make(map[string]*target)
	}
	c.hint = func(op string, err error) string { return p.hintAtEnd(e, c, op, err) }
	if p.guard != nil {
		c.memory = p.guard.memory.open(c)
		c.out.memory = c.memory
	}
	p.mu.Lock()
	closed := p.closed
	if !closed {
		p.conns[c] = struct{}{}
	}
	p.mu.Unlock()
	if closed || !c.start(p.g) {
		c.Close(nil)
		c.memory.close()
		return nil, ErrClosed
	}
	return c, nil
}

// socket dials hostPort for e within dctx, and makes the TLS handshake.
func (p *Pool) socket(ctx, dctx context.Context, e *entry, hostPort string, protocols []string) (net.Conn, error) {
	via := hostPort
	if e.via != e.addr {
		via = e.via
	}
	raw, err := p.dialer(dctx, "tcp", via)
	if err != nil {
		return nil, p.dialError(ctx, dctx, err)
	}
	if p.tls == nil {
		return raw, nil
	}
	cfg := clientTLS(p.tls, hostPort)
	if protocols != nil {
		cfg = cfg.Clone()
		cfg.NextProtos = protocols
	}
	t := tls.Client(raw, cfg)
	if err := t.HandshakeContext(dctx); err != nil {
		_ = raw.Close()
		return nil, fmt.Errorf("tls handshake: %w", p.explainHandshake(e, p.dialError(ctx, dctx, err)))
	}
	return t, nil
}

// dialError returns the error of a dial. If a context ended it, the error says which one.
func (p *Pool) dialError(ctx, dctx context.Context, err error) error {
	switch {
	case p.g.Context().Err() != nil:
		return ErrClosed
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case dctx.Err() != nil:
		return fmt.Errorf("no connection within %v: %w", p.timeout, errors.Join(ErrTimeout, err))
	}
	return err
}

var errAbandoned = errors.New("all callers were cancelled")

// forget removes a closed connection from the pool.
func (p *Pool) forget(c *Conn, err error) {
	c.memory.close()
	p.mu.Lock()
	delete(p.conns, c)
	p.mu.Unlock()
	if !c.numbered && (errors.Is(err, ErrSilent) || errors.Is(err, ErrStalled)) {
		p.closeNumbered(c.dialed, ErrSilent)
	}
	for _, e := range *p.table.Load() {
		if e.conn.Load() != c {
			continue
		}
		e.mu.Lock()
		if e.conn.CompareAndSwap(c, nil) {
			e.err = endOf(e, err)
		}
		e.mu.Unlock()
	}
}
