package remoting

import "time"

// Supervised is an [Exchange] whose request does harm if it is repeated, so a deadline alone does not end it.
// Both methods are called with a lock of the connection. They must not block or use the connection.
type Supervised interface {
	// Check is called at each tick while the call is pending.
	Check() Decision
	// Successor is called when the call times out. The exchange that it returns, if any, gets a response
	// that still arrives before the given deadline.
	Successor() (x Exchange, deadline time.Time)
}

// A Decision is the result of [Supervised.Check].
type Decision uint8

const (
	// ByDeadline treats the call like any other.
	ByDeadline Decision = iota
	// KeepWaiting keeps the call pending beyond its deadline, and its connection open; see Config.OnLongSilence.
	KeepWaiting
	// StopWaiting lets the call time out at once.
	StopWaiting
)

// supervise asks each [Supervised] call for its decision. It returns the longest wait in ticks of those
// that keep waiting, and of successors.
func (p *pending) supervise(now int64) (longest uint32) {
	if p.n.Load() == 0 {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range p.slots {
		s := &p.slots[i]
		x, ok := s.x.(Supervised)
		if !ok {
			if s.x != nil && s.inherited && now < s.deadline {
				longest = max(longest, p.waited(s))
			}
			continue
		}
		switch s.decision = x.Check(); s.decision {
		case KeepWaiting:
			longest = max(longest, p.waited(s))
			s.deadline = max(s.deadline, now+1)
		case StopWaiting:
			s.deadline = min(s.deadline, now)
			p.first = min(p.first, now)
		}
	}
	return longest
}

// expire ends a call that has timed out. Its successor, if there is one, takes over the slot. mu is held.
func (p *pending) expire(s *slot, base time.Time) {
	x, supervised := s.x.(Supervised)
	s.x = nil
	p.endTurn(s)
	if supervised {
		if next, deadline := x.Successor(); next != nil {
			s.x = next
			s.deadline = nanos(base, deadline)
			s.decision = ByDeadline
			s.inherited = true
			p.first = min(p.first, s.deadline)
			return
		}
	}
	p.n.Add(-1)
}
