package remoting

import (
	"math"
	"sync"
	"sync/atomic"
	"time"
)

// pending is the table of calls that wait for a response. Opaques are consecutive numbers
// whose low bits are the index of their slot. If an older call, such as a long poll, still
// uses the slot, the opaque is skipped. The table doubles before it is half full. Opaques
// repeat after 2^31 calls, so a late response never matches another call.
type pending struct {
	n     atomic.Int32  // calls in the table; written under mu
	turns chan struct{} // has an element for each turn that is taken, see turns.go

	mu     sync.Mutex // guards the fields below
	slots  []slot
	last   int32  // opaque given out last
	first  int64  // no deadline is earlier than this
	ticks  uint32 // calls of overdue
	missed uint32 // the longest wait, in ticks, of a call that was cancelled at its deadline; 0: there was none
	closed bool

	// See transit.go.
	answered  uint32 // the tick of the latest call that has a response
	responses uint32
	large     []largeCall

	// See turns.go.
	targets map[string]*target // by the name of the broker
	heard   uint32             // the tick after that of the last response
}

type slot struct {
	x        Exchange // nil: free
	deadline int64    // nanoseconds after the connection's base; maxDeadline: none
	opaque   int32
	tick     uint32 // when the call began, as counted by pending.ticks
	turn     turn

	// See supervised.go.
	decision  Decision
	inherited bool // x is the successor of the call that has the token
}

const noDeadline = math.MaxInt64

// add registers x. It returns false if the table is closed.
func (p *pending) add(x Exchange, deadline int64, t turn) (int32, bool) {
	p.mu.Lock()
	if p.closed {
		p.mu.Unlock()
		return 0, false
	}
	if int(p.n.Load())*2 >= len(p.slots) {
		p.grow()
	}
	s := p.free()
	*s = slot{x: x, deadline: deadline, opaque: p.last, tick: p.ticks, turn: t}
	if t.to != nil && t.to.hangs { // found while it was waiting
		p.endTurn(s)
	}
	if deadline < p.first || p.n.Load() == 0 {
		p.first = deadline
	}
	p.n.Add(1)
	opaque := p.last
	p.mu.Unlock()
	return opaque, true
}

// free advances last to the next opaque with a free slot.
func (p *pending) free() *slot {
	mask := int32(len(p.slots) - 1)
	for {
		p.last = (p.last + 1) & math.MaxInt32
		if p.last == 0 { // keeps the zero Token invalid
			continue
		}
		if s := &p.slots[p.last&mask]; s.x == nil {
			return s
		}
	}
}

func (p *pending) grow() {
	old := p.slots
	p.slots = make([]slot, max(2*len(old), 16))
	mask := int32(len(p.slots) - 1)
	for _, s := range old {
		if s.x != nil { // different low bits stay different with one more
			p.slots[s.opaque&mask] = s
		}
	}
}

// take removes and returns a call, nil if there is none. The caller must call Done, which
// therefore happens exactly once.
func (p *pending) take(opaque int32) Exchange {
	p.mu.Lock()
	defer p.mu.Unlock()
	x, _ := p.withdraw(opaque)
	return x
}

// withdraw is remove for the one who has started the call. If that has timed out, its successor stays. mu is held.
func (p *pending) withdraw(opaque int32) (Exchange, *slot) {
	if s := p.find(opaque); s != nil && s.inherited {
		return nil, nil
	}
	return p.remove(opaque)
}

// cancel removes the call and reports whether it was there. One whose deadline has
// passed counts as unanswered.
func (p *pending) cancel(opaque int32, now int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	x, s := p.withdraw(opaque)
	if x != nil && s.deadline <= now {
		p.missed = max(p.missed, p.waited(s))
	}
	return x != nil
}

// takeAnswered is take for a response.
func (p *pending) takeAnswered(opaque int32) Exchange {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.responses++
	x, s := p.remove(opaque)
	p.noteAnswer(s)
	if x != nil && int32(s.tick-p.answered) > 0 {
		p.answered = s.tick
	}
	return x
}

func (p *pending) has(opaque int32) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.find(opaque) != nil
}

// find returns the slot of a call, nil if it is not there. mu is held.
func (p *pending) find(opaque int32) *slot {
	if len(p.slots) == 0 || opaque <= 0 {
		return nil
	}
	s := &p.slots[opaque&int32(len(p.slots)-1)]
	if s.x == nil || s.opaque != opaque {
		return nil
	}
	return s
}

// remove frees the slot of a call; x is nil if it is not there. mu is held.
func (p *pending) remove(opaque int32) (x Exchange, s *slot) {
	if s = p.find(opaque); s == nil {
		return nil, nil
	}
	x, s.x = s.x, nil
	p.endTurn(s)
	p.n.Add(-1)
	return x, s
}

// waited returns how many ticks a call will have waited at the next one. The caller
// holds mu.
func (p *pending) waited(s *slot) uint32 { return p.ticks - s.tick + 1 }

// overdue removes and returns the calls whose deadline has passed and is not postponed. It is called
// at each tick, and also returns the longest time that one of them has waited, in ticks.
func (p *pending) overdue(base time.Time, now int64, postpone func(s *slot, now int64) int64) (dst []Exchange, waited uint32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	waited, p.missed = p.missed, 0
	if p.n.Load() > 0 && now >= p.first {
		p.first = noDeadline
		for i := range p.slots {
			s := &p.slots[i]
			if s.x != nil && s.deadline <= now && s.decision != StopWaiting {
				s.deadline = postpone(s, now)
			}
			switch {
			case s.x == nil:
			case s.deadline <= now:
				waited = max(waited, p.waited(s))
				dst = append(dst, s.x)
				p.expire(s, base)
			case s.deadline < p.first:
				p.first = s.deadline
			}
		}
	}
	p.endOldTurns()
	p.ticks++
	return dst, waited
}

// unanswered returns how long a call has waited that Config.OnSilence is to report, the shortest
// time if there are several, and 0 if there is none. Nothing at all was received for quiet.
func (p *pending) unanswered(now, quiet int64) (shortest int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range p.slots {
		s := &p.slots[i]
		if s.x == nil || s.deadline == noDeadline {
			continue
		}
		waited := int64(p.waited(s)) * int64(tick)
		silent, limit := min(waited, quiet), waited+s.deadline-now
		if suspicious(silent, limit) && (shortest == 0 || silent < shortest) {
			shortest = silent
		}
	}
	return shortest
}

// suspicious reports whether a silence is too long for a call with the given time limit.
func suspicious(silent, limit int64) bool {
	return silent >= minSilence && (limit <= shortCall || silent >= limit/10*3)
}

// close refuses further calls, and removes and returns the pending ones.
func (p *pending) close() []Exchange {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	var all []Exchange
	for _, s := range p.slots {
		if s.x != nil {
			all = append(all, s.x)
		}
	}
	p.slots = nil
	p.n.Store(0)
	return all
}

// nanos converts a deadline for the table. The zero time means no deadline.
func nanos(base, deadline time.Time) int64 {
	if deadline.IsZero() {
		return noDeadline
	}
	return int64(deadline.Sub(base))
}

// next returns an opaque for a one-way request.
func (p *pending) next() int32 {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.last = (p.last + 1) & math.MaxInt32
	return p.last
}
