package remoting

import (
	"sync/atomic"
	"time"
)

// On a slow line, a large frame delays its own call and all behind it, although the peer is alive.
// A call is in transit while one of these holds:
//
//   - The bytes of an incomplete frame keep arriving.
//   - Earlier calls keep being answered, and no later one has been. While output waits to be written,
//     an answer from just before the call counts, too.
//   - A large request may not have arrived yet. Relays buffer megabytes, so that is estimated from
//     its size. On Linux the estimate counts from the last byte that the peer has taken.
//   - The line was congested a moment ago, so the peer may just have got the request.
const (
	largeRequest = 64 << 10
	slowestRate  = 16 << 10 // bytes a second

	frameGap  = int64(DefaultWriteStall) // the longest pause within a frame
	answerGap = int64(time.Second)       // the longest pause between two responses
	takeGap   = 2 * frameGap             // the longest time in which the peer takes no byte; TCP reopens its window in large steps
	workTime  = int64(DefaultSilence)    // for the peer after a congestion

	recheckTransit = 5 * tick
)

// Patient is an [Exchange] whose deadline is postponed while it is in transit.
type Patient interface {
	// Latest returns the time beyond which it is not postponed, zero for none. It must not block.
	Latest() time.Time
}

// transit is what a connection knows about frames on their way. Only the sweeper uses the
// fields that are not atomic.
type transit struct {
	midFrame  atomic.Bool // the last read completed no frame
	congested atomic.Bool
	moving    atomic.Bool // the output is probably being taken

	responses           uint32
	answeredAt          int64
	frameSince, frameAt int64 // the first and the last tick at which a frame was arriving
	receivingUntil      int64
	workingUntil        int64
	untaken             int   // bytes in the kernel that the peer has not acknowledged
	takenAt             int64 // when that changed
	sending             bool  // a large request is on its way
	backedUp            bool  // output waits to be written
	unheard             bool  // one was given up, and nothing has arrived since: the connection may be dead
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
	responses, large, waited, ended := c.pend.oldestLarge()
	t.unheard = (t.unheard || ended) && !heard && responses == t.responses
	switch {
	case responses != t.responses:
		t.responses, t.answeredAt = responses, now
		t.receivingUntil = min(t.receivingUntil, now+answerGap)
	case heard && t.midFrame.Load():
		if now >= t.receivingUntil {
			t.frameSince = now
		}
		t.frameAt, t.receivingUntil = now, now+frameGap
	}
	untaken := 0
	if large.size > 0 {
		untaken = unacknowledged(c.raw)
	}
	if untaken != t.untaken {
		t.untaken, t.takenAt = untaken, now
	}
	t.sending = !t.unheard && min(waited, now-c.sweep.heard, now-t.takenAt) < int64(large.size)*int64(time.Second)/slowestRate
	t.backedUp = c.out.unwritten()
	const noticeable = int64(recheckTransit)
	t.congested.Store(now < t.receivingUntil && t.frameAt-t.frameSince >= noticeable || t.sending && waited >= noticeable)
	t.moving.Store(t.sending || now-t.answeredAt < answerGap)
	if t.congested.Load() {
		t.workingUntil = now + workTime
	}
	return untaken == 0 || now-t.takenAt < takeGap
}

// postpone returns the new deadline of an overdue call, which is not after now if it has timed
// out. pending.mu is held.
func (c *Conn) postpone(s *slot, now int64) int64 {
	t := &c.transit
	x, patient := s.x.(Patient)
	began := now - int64(c.pend.waited(s))*int64(tick)
	inLine := !c.pend.overtaken(s) && (t.sending || (t.answeredAt > began || t.backedUp && t.responses > 0) && now-t.answeredAt < answerGap)
	if !patient || !inLine && now >= max(t.receivingUntil, t.workingUntil) {
		return now
	}
	return min(now+int64(recheckTransit), nanos(c.base, x.Latest()))
}

// postponeWait returns the deadline of a sender that has waited for room.
func (c *Conn) postponeWait(a Appender, deadline time.Time) time.Time {
	x, patient := a.(Patient)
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

// oldestLarge returns the number of responses so far, and the oldest large request that is not known
// to have arrived, with the nanoseconds that it has waited. ended reports that an earlier one has ended.
func (p *pending) oldestLarge() (responses uint32, large largeCall, waited int64, ended bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for ; len(p.large) > 0; p.large, ended = p.large[1:], true {
		if s := p.find(p.large[0].opaque); s != nil && !p.overtaken(s) {
			return p.responses, p.large[0], int64(p.waited(s)) * int64(tick), ended
		}
	}
	return p.responses, largeCall{}, 0, ended
}
