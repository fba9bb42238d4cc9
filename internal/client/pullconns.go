package client

import (
	"context"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Apache's proxy drops an answer if it is still writing a large one to the same connection, and a broker
// announces a reset only once. So behind the proxy, whoever pulls leases a connection of its own.

// maxPullConns limits these connections for one proxy. Further leases share them.
const maxPullConns = 32

// pullConns knows how the connections for pulls are used.
type pullConns struct {
	mu sync.Mutex // guards the map, its values, and Lease.use
	at map[string]*[maxPullConns]connUse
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
		return &Lease{ConnID: ConnID{Addr: addr}, all: p}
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

// bringsMessages reports whether a request is a pull whose answer may be large.
func bringsMessages(req *wire.Command) bool {
	h, ok := req.Ext.(*wire.PullRequest)
	return ok && string(h.Subscription) != noTag
}
