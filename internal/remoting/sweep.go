package remoting

import (
	"context"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
)

// tick is how often watched connections are checked, and so the longest delay until a
// missed deadline is noticed.
const tick = 50 * time.Millisecond

// minSilence is the shortest time without an answer that Config.OnSilence reports.
const minSilence = int64(6 * tick)

// shortCall is the longest time limit of a call that is expected to be answered at once.
const shortCall = int64(5 * time.Second)

// suspendedAfter is how late the sweeper must wake to conclude that the process has been suspended.
const suspendedAfter = time.Second

// sweeper is the goroutine of a server or pool that checks all time limits. It ticks only
// while a connection is watched. Otherwise it wakes a few times per idle timeout, and
// without connections not at all.
type sweeper struct {
	clock  clock.Clock
	idle   time.Duration // how often all connections are checked; 0: never
	wake   chan struct{}
	idlers idleConns

	mu      sync.Mutex // guards the fields below
	all     map[*Conn]struct{}
	watched []*Conn
}

// sweepState is the sweeper's state of a connection. Only its goroutine uses it.
type sweepState struct {
	moved    uint64 // sent+received when last looked at
	movedAt  int64
	received uint64
	heard    int64 // when something had been received
	missing  int64 // since when calls have not been answered and nothing else was received
	silent   bool  // missing is meaningful
	reported bool  // Config.OnSilence was called since then
	write    progress
}

// newSweeper starts the sweeper on g.
func newSweeper(cfg *Config, g *run.Group) *sweeper {
	s := &sweeper{clock: cfg.Clock, wake: make(chan struct{}, 1), all: make(map[*Conn]struct{})}
	s.idlers.since = make(map[*Conn]int64)
	if cfg.IdleTimeout > 0 {
		s.idle = max(cfg.IdleTimeout/8, time.Millisecond)
	}
	g.Go(s.run)
	return s
}

func (s *sweeper) add(c *Conn) {
	s.mu.Lock()
	s.all[c] = struct{}{}
	first := len(s.all) == 1
	s.mu.Unlock()
	if first {
		s.poke()
	}
}

func (s *sweeper) remove(c *Conn) {
	s.mu.Lock()
	delete(s.all, c)
	s.mu.Unlock()
}

func (s *sweeper) poke() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// watch makes the sweeper check the connection at each tick, as long as necessary.
func (c *Conn) watch() {
	if c.watched.Load() || !c.watched.CompareAndSwap(false, true) {
		return
	}
	s := c.sweeper
	s.mu.Lock()
	s.watched = append(s.watched, c)
	first := len(s.watched) == 1
	s.mu.Unlock()
	if first {
		s.poke()
	}
}

func (s *sweeper) run(ctx context.Context) {
	fired := make(chan struct{}, 1)
	fire := func() {
		select {
		case fired <- struct{}{}:
		default:
		}
	}
	var timer clock.Timer
	var idleAt time.Time // when all connections are looked at next
	for {
		s.mu.Lock()
		conns, watched := len(s.all), len(s.watched)
		s.mu.Unlock()
		now := s.clock.Now()
		var d time.Duration = -1 // sleep until woken
		if conns > 0 && s.idle > 0 {
			if idleAt.IsZero() {
				idleAt = now.Add(s.idle)
			}
			d = max(idleAt.Sub(now), 0)
		} else {
			idleAt = time.Time{}
		}
		if watched > 0 {
			d = sooner(d, tick)
		} else if len(s.idlers.since) > 0 {
			d = sooner(d, max(s.idlers.until.Sub(now), 0))
		}
		if d >= 0 {
			if timer == nil {
				timer = s.clock.AfterFunc(d, fire)
			} else {
				timer.Reset(d)
			}
		}
		due := false
		select {
		case <-ctx.Done():
		case <-s.wake:
		case <-fired:
			due = true
		}
		if timer != nil {
			timer.Stop()
		}
		if ctx.Err() != nil {
			return
		}
		if d >= 0 && s.clock.Now().Sub(now)-d > suspendedAfter {
			s.forgetSilence()
		}
		if !due {
			continue
		}
		s.idlers.rewatch(s.clock.Now())
		s.look(s.takeWatched())
		if now := s.clock.Now(); !idleAt.IsZero() && !now.Before(idleAt) {
			idleAt = time.Time{}
			s.lookIdle()
		}
	}
}

// forgetSilence is for a process that has been suspended. What its peers have sent meanwhile has not been read yet. If it
// closed their connections, brokers would remove its consumers from their groups before these have committed.
func (s *sweeper) forgetSilence() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.all {
		c.sweep.heard, c.sweep.silent = int64(s.clock.Now().Sub(c.base)), false
	}
}

// sooner returns the shorter of two waits. A negative d means for ever.
func sooner(d, other time.Duration) time.Duration {
	if d < 0 {
		return other
	}
	return min(d, other)
}

func (s *sweeper) takeWatched() []*Conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := s.watched
	s.watched = nil
	return w
}

// look sweeps the watched connections and keeps those that still need it.
func (s *sweeper) look(conns []*Conn) {
	kept := conns[:0]
	for _, c := range conns {
		now := int64(s.clock.Now().Sub(c.base))
		s.idlers.remove(c, now)
		c.tick(now)
		if c.needsWatch(now) {
			kept = append(kept, c)
			continue
		}
		c.watched.Store(false)
		// Check again: a call that started between the two lines above did not call watch,
		// because the connection was still watched.
		if c.needsWatch(now) && c.watched.CompareAndSwap(false, true) {
			kept = append(kept, c)
		} else if c.pend.n.Load() > 0 {
			s.idlers.since[c] = now
		}
	}
	clear(conns[len(kept):])
	s.mu.Lock()
	s.watched = append(s.watched, kept...)
	s.mu.Unlock()
}

func (c *Conn) needsWatch(now int64) bool {
	return c.Err() == nil && (c.pend.n.Load() > 0 && !c.mayIdle(now) || c.retired.Load() || c.out.unwritten() || c.transit.sending || c.Congested())
}

// tick checks for overdue calls, a write without progress, a silent peer, and a retired
// connection that can be closed.
func (c *Conn) tick(now int64) {
	st := &c.sweep
	r := c.received.Load()
	heard := r != st.received
	if heard {
		st.received, st.heard, st.silent, st.reported = r, now, false, false
	}
	if !c.updateTransit(now, heard) {
		c.fail("write", ErrStalled)
		return
	}
	if quiet := now - st.heard; c.cfg.OnSilence != nil && !st.reported && quiet >= minSilence {
		if waited := c.pend.unanswered(now, quiet); waited > 0 {
			st.reported = true
			c.cfg.OnSilence(c, time.Duration(waited))
		}
	}
	held := int64(c.pend.supervise(now)) * int64(tick)
	keepOpen := held > 0 && c.cfg.OnLongSilence != nil
	if keepOpen && (min(held, now-st.heard) >= int64(c.cfg.Silence/2) || st.silent && now-st.missing >= int64(c.cfg.Silence)) && !c.lineMoves(now) {
		c.cfg.OnLongSilence(c)
	}
	late, waited := c.pend.overdue(c.base, now, c.postpone)
	stall := c.cfg.WriteStall
	if c.lineMoves(now) {
		if stall = 0; c.transit.sending {
			waited = 0
		}
	}
	if waited > 0 && c.silentFor(now, now-int64(waited)*int64(tick)) && !keepOpen {
		c.fail("read", ErrSilent, late...)
		return
	}
	timeOut(late)
	if c.out.stuck(&st.write, now, stall, c.endWrite) {
		c.fail("write", ErrStalled)
		return
	}
	if c.retired.Load() && c.pend.n.Load() == 0 && !c.out.unwritten() {
		c.fail("close", ErrGoAway)
	}
}

// timeOut ends calls whose deadline has passed.
func timeOut(late []Exchange) {
	for _, x := range late {
		x.Done(nil, ErrTimeout)
	}
}

// silentFor records a call without a response, and reports whether the peer has been silent
// for too long. The times of several calls add up as long as nothing arrives between them.
func (c *Conn) silentFor(now, began int64) bool {
	st := &c.sweep
	if since := max(began, st.heard); !st.silent || since < st.missing {
		st.missing, st.silent = since, true
	}
	return c.cfg.Silence > 0 && now-st.missing >= int64(c.cfg.Silence-2*tick)
}

// lookIdle closes the connections on which nothing has moved, or a frame is incomplete, for too long.
func (s *sweeper) lookIdle() {
	s.mu.Lock()
	conns := make([]*Conn, 0, len(s.all))
	for c := range s.all {
		conns = append(conns, c)
	}
	s.mu.Unlock()
	for _, c := range conns {
		c.tickIdle(int64(s.clock.Now().Sub(c.base)))
	}
}

func (c *Conn) tickIdle(now int64) {
	if c.frameAge() >= c.cfg.IdleTimeout {
		c.fail("read", errSlowFrame)
		return
	}
	st := &c.sweep
	if m := c.sent.Load() + c.received.Load(); m != st.moved || c.pend.n.Load() > 0 {
		st.moved, st.movedAt = m, now
		return
	}
	c.out.shrink()
	c.wasIdle.Store(true)
	switch idle := time.Duration(now - st.movedAt); {
	case idle >= c.cfg.IdleTimeout:
		c.fail("close", ErrIdle)
	case idle >= c.cfg.IdleTimeout/4*3 && c.dialed != "":
		c.retired.Store(true) // or a call could begin just as either end closes it
	}
}
