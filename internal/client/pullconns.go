package client

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Apache's proxy drops an answer if it is still writing a large one to the same connection, and a broker
// announces a reset only once. So behind the proxy, whoever pulls leases a connection of its own.

const (
	// maxPullConns limits these connections for one proxy. Further leases share them.
	maxPullConns = 32
	// maxSpareConns limits the additional ones for pulls that are sent ahead, and maxSpareDials how many of
	// them are being opened at a time.
	maxSpareConns = 32
	maxSpareDials = 4
	// A spare connection is closed if it was not used for spareIdle, at most twice that time after its last use.
	spareIdle = 15 * time.Second
	// spareRest is how long none is opened after a dial has failed.
	spareRest = 5 * time.Second
)

// pullConns knows how the connections for pulls are used.
type pullConns struct {
	mu    sync.Mutex // guards the maps, the values of at, and Lease.use
	at    map[string]*[maxPullConns]connUse
	spare map[string]*SpareConns
}

type connUse struct {
	leases int
	until  time.Time // a pull that was given up may still be answered
}

func (u *connUse) load(now time.Time) int {
	if now.Before(u.until) {
		return u.leases + 1
	}
	return u.leases
}

// ConnID names one of the connections to an address. That of [Runtime.Conn] has the number 0.
type ConnID struct {
	Addr   string
	Number int
}

// A Lease is the use of a connection for one pull at a time. End and Shared accept a nil Lease.
type Lease struct {
	ConnID
	all *pullConns
	use *connUse // nil: it has ended, or is for the connection 0
}

// LeasePullConn chooses the connection for pulls at addr: the least used one at a proxy, else the usual one.
func (r *Runtime) LeasePullConn(addr string) *Lease {
	p := &r.pullConns
	if !r.IsProxy(addr) {
		return &Lease{Addr: addr, all: p}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.at[addr] == nil {
		p.at[addr] = new([maxPullConns]connUse)
	}
	uses, now, best := p.at[addr], time.Now(), 0
	for i := range uses {
		if uses[i].load(now) < uses[best].load(now) {
			best = i
		}
	}
	uses[best].leases++
	return &Lease{ConnID: ConnID{addr, 1 + best}, all: p, use: &uses[best]}
}

// End ends the lease. pending is how long its last pull may still be answered.
func (l *Lease) End(pending time.Duration) {
	if l == nil {
		return
	}
	l.all.mu.Lock()
	defer l.all.mu.Unlock()
	if u := l.use; u != nil {
		if until := time.Now().Add(pending); until.After(u.until) {
			u.until = until
		}
		u.leases--
		l.use = nil
	}
}

// Shared reports whether the answers to other pulls can displace those of this lease.
func (l *Lease) Shared() bool {
	if l == nil {
		return false
	}
	l.all.mu.Lock()
	defer l.all.mu.Unlock()
	return l.use != nil && l.use.load(time.Now()) > 1
}

// ConnOf is like [Runtime.Conn] for any of the connections to an address.
func (r *Runtime) ConnOf(ctx context.Context, id ConnID) (*remoting.Conn, error) {
	return r.conn(ctx, id.Addr, func(p *remoting.Pool, ctx context.Context, addr string) (*remoting.Conn, error) {
		return p.GetNumbered(ctx, addr, id.Number)
	})
}

// SpareConns are the connections to a proxy for pulls that are sent ahead. Each carries one pull at a time,
// and a [Lease] never gets one of them. They are opened on demand, and closed when they are idle.
type SpareConns struct {
	r    *Runtime
	addr string

	mu      sync.Mutex // guards the fields below, and those of a spareConn
	kept    [maxSpareConns]bool
	free    []*spareConn // the last is used first, so that those that are not needed become idle
	dials   int
	resting time.Time // no dial until then
}

type spareConn struct {
	conn *remoting.Conn
	used bool // since it was last looked at
}

// SpareConns returns the spare connections to the proxy at addr.
func (r *Runtime) SpareConns(addr string) *SpareConns {
	p := &r.pullConns
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.spare == nil {
		p.spare = make(map[string]*SpareConns)
	}
	if p.spare[addr] == nil {
		p.spare[addr] = &SpareConns{r: r, addr: addr}
	}
	return p.spare[addr]
}

// Start is like [remoting.Conn.Start] on a connection that x has to itself until it is done. If none is
// free, it returns [remoting.ErrBusy] and has one opened for a later call, so that no pull waits for a dial.
func (s *SpareConns) Start(x remoting.Exchange, deadline time.Time, m remoting.Mode) (remoting.Token, error) {
	c := s.take()
	if c == nil {
		s.grow()
		return remoting.Token{}, remoting.ErrBusy
	}
	token, err := c.conn.Start(&sparePull{Exchange: x, from: s, conn: c}, deadline, m)
	if err != nil {
		c.conn.Close(err)
	}
	return token, err
}

// take returns nil if no connection is free.
func (s *SpareConns) take() *spareConn {
	s.mu.Lock()
	defer s.mu.Unlock()
	last := len(s.free) - 1
	if last < 0 {
		return nil
	}
	c := s.free[last]
	s.free, c.used = slices.Delete(s.free, last, last+1), true
	return c
}

func (s *SpareConns) put(c *spareConn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free = append(s.free, c)
}

// discard closes a connection whose pull has failed, because the answer may still come. It also closes the free
// ones: if the network has forgotten them too, each would hold up a queue until its pull times out.
func (s *SpareConns) discard(c *spareConn, cause error) {
	s.mu.Lock()
	free := s.free
	s.free = nil
	s.mu.Unlock()
	c.conn.Close(cause)
	for _, c := range free {
		c.conn.Close(remoting.ErrIdle)
	}
}

// grow begins to open a connection, if the limits allow it.
func (s *SpareConns) grow() {
	s.mu.Lock()
	i := slices.Index(s.kept[:], false)
	may := i >= 0 && s.dials < maxSpareDials && !time.Now().Before(s.resting)
	if may {
		s.kept[i] = true
		s.dials++
	}
	s.mu.Unlock()
	if may {
		s.r.group.Go(func(ctx context.Context) { s.keep(ctx, i) })
	}
}

// keep opens the spare connection i, and returns when that has ended.
func (s *SpareConns) keep(ctx context.Context, i int) {
	c := new(spareConn)
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.kept[i] = false
		s.removeLocked(c)
	}()
	if !s.open(ctx, c, ConnID{s.addr, 1 + maxPullConns + i}) {
		return
	}
	tick := time.NewTicker(spareIdle)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.conn.Done():
			return
		case <-tick.C:
		}
		s.mu.Lock()
		idle := !c.used && s.removeLocked(c)
		c.used = false
		s.mu.Unlock()
		if idle {
			c.conn.Close(remoting.ErrIdle)
		}
	}
}

// open dials c and makes it a free connection. It reports whether that has worked.
func (s *SpareConns) open(ctx context.Context, c *spareConn, id ConnID) bool {
	ctx, cancel := s.r.Limited(ctx)
	defer cancel()
	conn, err := s.r.ConnOf(ctx, id)
	if err != nil {
		s.r.cfg.Logger.Debug("no further connection for reading ahead", "addr", s.addr, "err", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dials--; err != nil {
		s.resting = time.Now().Add(spareRest)
		return false
	}
	c.conn, s.free = conn, append(s.free, c)
	return true
}

// removeLocked takes c from the free connections, and reports whether it was one.
func (s *SpareConns) removeLocked(c *spareConn) bool {
	i := slices.Index(s.free, c)
	if i >= 0 {
		s.free = slices.Delete(s.free, i, i+1)
	}
	return i >= 0
}

// A sparePull gives back its connection when it is done.
type sparePull struct {
	remoting.Exchange
	from *SpareConns
	conn *spareConn
}

var _ remoting.Extendable = (*sparePull)(nil)

// Latest implements [remoting.Extendable]: another pull would only ask for the same bytes again.
func (x *sparePull) Latest() time.Time { return time.Time{} }

// Done implements [remoting.Exchange]. The connection is free first, so that the next pull can have it.
func (x *sparePull) Done(f *wire.Frame, err error) {
	if err == nil {
		x.from.put(x.conn)
	} else {
		x.from.discard(x.conn, err)
	}
	x.Exchange.Done(f, err)
}
