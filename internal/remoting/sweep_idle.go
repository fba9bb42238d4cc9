package remoting

import "time"

// An idle consumer always has long polls pending, and waking up at every tick for them would be
// most of its CPU time. So a connection on which nothing can become due for idleSweep is idle: it is
// not watched until that time is over, or until the next call or write.
const idleSweep = time.Second

// idleConns are the idle connections of a sweeper. Only its goroutine uses them.
type idleConns struct {
	since map[*Conn]int64 // nanoseconds after the connection's base
	until time.Time       // when all of them are watched again
}

// rewatch is called before each tick. Once in idleSweep it watches the connections again.
func (d *idleConns) rewatch(now time.Time) {
	if now.Before(d.until) {
		return
	}
	d.until = now.Add(idleSweep)
	for c := range d.since {
		c.watch()
	}
}

// remove is called before c is checked. If c was idle, it makes up for the skipped ticks.
func (d *idleConns) remove(c *Conn, now int64) {
	since, ok := d.since[c]
	if !ok {
		return
	}
	delete(d.since, c)
	if ticks := min(time.Duration(now-since), idleSweep) / tick; ticks > 1 {
		c.pend.age(uint32(ticks - 1))
	}
}

// mayIdle reports whether no pending call needs a tick within idleSweep.
func (c *Conn) mayIdle(now int64) bool {
	quiet := now - c.sweep.heard
	return quiet > 0 && c.pend.calm(now, quiet, c.cfg.OnSilence != nil && !c.sweep.reported)
}

// calm reports whether all calls began before the last tick and are far from their deadlines. With
// report set, none of them may become [pending.unanswered] within idleSweep either.
func (p *pending) calm(now, quiet int64, report bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range p.slots {
		s := &p.slots[i]
		if _, supervised := s.x.(Supervised); supervised || s.turn.taken {
			return false
		}
		if s.x == nil || s.deadline == noDeadline {
			continue
		}
		if s.tick == p.ticks || s.deadline-now <= shortCall {
			return false
		}
		waited := int64(p.waited(s)) * int64(tick)
		if report && suspicious(min(waited, quiet)+int64(idleSweep), waited+s.deadline-now) {
			return false
		}
	}
	return true
}

// age adds to the waiting time of the calls that began before the last tick.
func (p *pending) age(ticks uint32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.answered -= ticks
	for i := range p.slots {
		if s := &p.slots[i]; s.tick != p.ticks {
			s.tick -= ticks
		}
	}
}
