package remoting

import (
	"cmp"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// budget limits the memory of all connections of a [Guard].
type budget struct {
	max  int64
	used atomic.Int64

	mu    sync.Mutex // guards conns
	conns map[*account]spender
}

// spender is a connection that has an account.
type spender interface {
	delay() time.Duration // for how long it has kept the server waiting
	shed(bytes int64)     // closes it, and logs why
}

// account is the memory of one connection. In a pool without a guard it is nil, which
// counts nothing.
type account struct {
	budget *budget
	used   atomic.Int64
}

const (
	// granule is the unit in which accounts report to the budget, so that small changes do not write
	// to memory that all connections share.
	granule = 16 << 10
	// closedAccount is so far below zero that later changes do not hide it.
	closedAccount = math.MinInt64 / 2
)

func reported(used int64) int64 { return max(used, 0) &^ (granule - 1) }

// add records that the connection uses n more bytes; n may be negative.
func (a *account) add(n int) {
	if a == nil || n == 0 {
		return
	}
	used := a.used.Add(int64(n))
	if change := reported(used) - reported(used-int64(n)); change != 0 {
		a.budget.used.Add(change)
	}
}

// scarce reports whether empty buffers have to be released. That begins at half of the budget, so
// buffers that are only kept for speed never exhaust it.
func (a *account) scarce() bool { return a != nil && a.budget.used.Load() > a.budget.max/2 }

// open returns the account for a connection, before it starts.
func (b *budget) open(c spender) *account {
	a := &account{budget: b}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.conns[a] = c
	return a
}

// close returns all memory of a connection.
func (a *account) close() {
	if a == nil {
		return
	}
	a.budget.mu.Lock()
	defer a.budget.mu.Unlock()
	a.budget.remove(a)
}

func (b *budget) remove(a *account) {
	delete(b.conns, a)
	b.used.Add(-reported(a.used.Swap(closedAccount)))
}

// enforce closes the worst connections if the budget is exceeded. The caller holds no lock of a
// connection.
func (a *account) enforce() {
	if a == nil || a.budget.used.Load() <= a.budget.max {
		return
	}
	for _, o := range a.budget.removeWorst() {
		o.c.shed(o.bytes)
	}
}

func (b *budget) logShed(log *slog.Logger, addr string, bytes int64) {
	log.Warn("connections use too much memory, closing the largest and slowest", "addr", addr, "bytes", bytes, "limit", b.max)
}

func (c *Conn) shed(bytes int64) {
	c.memory.budget.logShed(c.cfg.Logger, c.peer, bytes)
	c.Close(errShed)
}

type offender struct {
	a     *account
	c     spender
	bytes int64
	harm  float64
}

// removeWorst removes connections until an eighth of the budget is free, so that it is not needed
// again at once. It weighs their memory by how long they have kept the server waiting: by size alone,
// one fast client with large messages would lose against a thousand that do not read.
func (b *budget) removeWorst() []offender {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.used.Load() <= b.max {
		return nil // another goroutine was first
	}
	var worst []offender
	for a, c := range b.conns {
		if n := reported(a.used.Load()); n > 0 {
			worst = append(worst, offender{a, c, n, float64(n) * (tick + c.delay()).Seconds()})
		}
	}
	slices.SortFunc(worst, func(x, y offender) int { return cmp.Compare(y.harm, x.harm) })
	n := 0
	for ; n < len(worst) && b.used.Load() > b.max-b.max/8; n++ {
		b.remove(worst[n].a)
	}
	return worst[:n]
}

// delay returns for how long the peer has been sending its current frame, or reading the current
// buffer of output.
func (c *Conn) delay() time.Duration {
	return max(c.frameAge(), time.Duration(c.out.ticks.Load())*tick)
}
