package remoting

import (
	"sync/atomic"
	"time"
)

// On a slow line, a large frame delays its own call and all behind it, although the peer is alive.
// A call is in transit while one of these holds:
//
//   - The bytes of an incomplete frame keep arriving.
//   - Earlier calls keep being answered, and no later one has been. While output is backed up,
//     an answer from just before the call counts, too.
//   - A large request may not have arrived yet. Relays buffer megabytes, so that is estimated from
//     its size. On Linux the estimate counts from the last byte that the peer has taken. A relay
//     may take none for all that time, because TCP reopens a window in large steps. One-way
//     requests count until a later call is answered.
//   - The line was congested a moment ago, so the peer may just have got the request.
const (
	largeRequest = 64 << 10
	slowestRate  = 16 << 10 // bytes a second
	maxOneway    = 4 << 20  // more would let a stream of one-way requests hide a dead peer for too long

	frameGap  = int64(DefaultWriteStall) // the longest pause within a frame
	answerGap = int64(time.Second)       // the longest pause between two prompt responses
	takeGap   = 2 * frameGap             // the longest time in which the peer takes no byte, unless a request is on its way
	workTime  = int64(DefaultSilence)    // for the peer after a congestion

	recheckTransit = 5 * tick
)

// transferTime returns the nanoseconds that size bytes need on the slowest line.
func transferTime(size int) int64 { return int64(size) * int64(time.Second) / slowestRate }

// Extendable is an [Exchange] whose deadline is postponed while it is in transit.
type Extendable interface {
	// Latest returns the time beyond which it is not postponed, zero for none. It must not block.
	Latest() time.Time
}

// transit is what a connection knows about frames on their way. Only the sweeper uses the
// fields that are not atomic.
type transit struct {
	midFrame  atomic.Bool // the last read completed no frame
	congested atomic.Bool
	moving    atomic.Bool // the output is probably being taken

	oneway              onewayTransit
	responses           uint32
	answeredAt          int64
	answersUntil        int64 // when the next response is overdue
	frameSince, frameAt int64 // the first and the last tick at which a frame was arriving
	receivingUntil      int64
	workingUntil        int64
	untaken             int   // bytes in the kernel that the peer has not acknowledged
	takenAt             int64 // when that changed
	sending             bool  // a large request is on its way
	backedUp            bool  // output waits to be written
	draining            bool  // it did, and responses have been slow since: a relay has it now
	unheard             bool  // one was given up, and nothing has arrived since: the connection may be dead
}

// onewayTransit is the large one-way requests that are not known to have arrived.
type onewayTransit struct {
	added atomic.Int64 // bytes since the last tick
	size  int
	since int64  // when the first was sent
	last  uint32 // the tick of the last
}

// update is called at each tick, with the values of [pending.answers].
func (o *onewayTransit) update(now int64, ticks, answered uint32) {
	if int32(answered-o.last) > 0 {
		o.size = 0
	}
	if added := o.added.Swap(0); added > 0 {
		if o.size == 0 {
			o.since = now
		}
		o.size, o.last = int(min(int64(o.size)+added, maxOneway)), ticks
	}
}

// largeCall is a pending request of at least largeRequest bytes.
type largeCall struct {
	opaque int32
	size   int
}

// Congested reports whether a large frame holds up the connection, so that a new call would be
// faster over another one.
func (c *Conn) Congested() bool { return c.transit.congested.Load() }

// updateTransit is called at each tick. heard says that bytes have arrived since the last one. It
// returns false if the peer has stopped taking a large request.
func (c *Conn) updateTransit(now int64, heard bool) bool {
	t := &c.transit
	large, waited, ended := c.pend.oldestLarge()
	responses, ticks, answered := c.pend.answers() // afterwards, so that it has the response of a call that has ended
	t.unheard = (t.unheard || ended) && !heard && responses == t.responses
	switch {
	case responses != t.responses:
		t.responses, t.answeredAt = responses, now
		took := int64(ticks-answered+1) * int64(tick)
		t.draining = took > answerGap && (t.backedUp || t.draining && now < t.answersUntil)
		// If that response was slow, the next request may be one that is just not large.
		t.answersUntil = now + min(max(answerGap, 2*took), transferTime(largeRequest))
		t.receivingUntil = min(t.receivingUntil, now+answerGap)
	case heard && t.midFrame.Load():
		if now >= t.receivingUntil {
			t.frameSince = now
		}
		t.frameAt, t.receivingUntil = now, now+frameGap
	}
	if t.oneway.update(now, ticks, answered); large.size == 0 && t.oneway.size > 0 {
		waited = now - t.oneway.since
	}
	size, untaken := large.size+t.oneway.size, 0
	if size > 0 {
		untaken = unacknowledged(c.raw)
	}
	if untaken != t.untaken {
		t.untaken, t.takenAt = untaken, now
	}
	t.sending = !t.unheard && min(waited, now-c.sweep.heard, now-t.takenAt) < transferTime(size)
	t.backedUp = c.out.unwritten()
	const noticeable = int64(recheckTransit)
	t.congested.Store(now < t.receivingUntil && t.frameAt-t.frameSince >= noticeable || t.sending && waited >= noticeable)
	t.moving.Store(t.sending || now < t.answersUntil)
	if t.congested.Load() {
		t.workingUntil = now + workTime
	}
	return untaken == 0 || now-t.takenAt < takeGap || c.lineMoves(now) && !hostLost(c.raw)
}

// lineMoves reports whether a client has reason to believe that its requests still get through, even
// if the peer takes no byte. A server does not wait for slow clients.
func (c *Conn) lineMoves(now int64) bool {
	t := &c.transit
	return c.dialed != "" && (t.sending || now < max(t.answersUntil, t.receivingUntil))
}

// postpone returns the new deadline of an overdue call, which is not after now if it has timed
// out. pending.mu is held.
func (c *Conn) postpone(s *slot, now int64) int64 {
	t := &c.transit
	x, patient := s.x.(Extendable)
	began := now - int64(c.pend.waited(s))*int64(tick)
	inLine := !c.pend.overtaken(s) && (t.sending || (t.answeredAt > began || t.backedUp || t.draining) && now < t.answersUntil)
	if !patient || !inLine && now >= max(t.receivingUntil, t.workingUntil) {
		return now
	}
	return min(now+int64(recheckTransit), nanos(c.base, x.Latest()))
}

// postponeWait returns the deadline of a sender that has waited for room.
func (c *Conn) postponeWait(a Appender, deadline time.Time) time.Time {
	x, patient := a.(Extendable)
	if !patient || deadline.IsZero() || !c.transit.moving.Load() {
		return deadline
	}
	until := c.cfg.Clock.Now().Add(time.Duration(answerGap))
	if latest := x.Latest(); !latest.IsZero() && latest.Before(until) {
		until = latest
	}
	if until.Before(deadline) {
		return deadline
	}
	return until
}

// overtaken reports whether a call that began clearly later has been answered. Concurrent calls may be
// written and answered in any order. mu is held.
func (p *pending) overtaken(s *slot) bool { return int32(p.answered-s.tick) > 1 }

// addLarge notes the size of a request.
func (p *pending) addLarge(opaque int32, size int) {
	p.mu.Lock()
	p.large = append(p.large, largeCall{opaque, size})
	p.mu.Unlock()
}

// answers returns the number of responses so far, the current tick, and that of the latest call with a response.
func (p *pending) answers() (responses, ticks, answered uint32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.responses, p.ticks, p.answered
}

// oldestLarge returns the oldest large request that is not known to have arrived, with the
// nanoseconds that it has waited. ended reports that an earlier one has ended.
func (p *pending) oldestLarge() (large largeCall, waited int64, ended bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for ; len(p.large) > 0; p.large, ended = p.large[1:], true {
		if s := p.find(p.large[0].opaque); s != nil && !p.overtaken(s) {
			return p.large[0], int64(p.waited(s)) * int64(tick), ended
		}
	}
	return largeCall{}, 0, ended
}
