package remoting

import (
	"context"
	"time"
)

// A connection can limit its unanswered calls, see [Pool.LimitCalls]. Each call then takes a turn, and gives it
// back when it ends, or after turnTicks. If other calls were answered meanwhile but none for its broker,
// that broker hangs. Its calls then take no turns until it answers, so that they do not hold up the others.
const turnTicks = uint32(250 * time.Millisecond / tick)

// MaxTurns is the number of turns of a connection.
const MaxTurns = 128

// Forwarded is an [Exchange] that a proxy passes on to a broker. Only these take turns, so heartbeats
// and locks never wait.
type Forwarded interface {
	Broker() string // "": it is not forwarded after all
}

// target is what a connection knows of one broker behind it. pending.mu guards it.
type target struct {
	answered uint32 // the tick after that of its last answer
	hangs    bool
}

// LimitCalls makes [Forwarded] calls to addr take turns, on each connection that is not numbered.
func (p *Pool) LimitCalls(addr string) { p.entry(addr).limited.Store(true) }

// A turn is that of one call. The zero turn is that of a call without a limit.
type turn struct {
	to    *target
	taken bool
}

// takeTurn waits for a turn if the call needs one. It returns the deadline, which is later by the
// time of waiting as far as an [Extendable] allows.
func (c *Conn) takeTurn(ctx context.Context, x Exchange, deadline time.Time, m Mode) (time.Time, turn, error) {
	if c.limited == nil || !c.limited.Load() {
		return deadline, turn{}, nil
	}
	f, ok := x.(Forwarded)
	if !ok || f.Broker() == "" {
		return deadline, turn{}, nil
	}
	to, hangs := c.pend.target(f.Broker())
	if hangs {
		return deadline, turn{to: to}, nil
	}
	select {
	case c.pend.turns <- struct{}{}:
		return deadline, turn{to, true}, nil
	default:
	}
	if m == Try || m == Now || m == Urgent {
		return deadline, turn{}, ErrBusy
	}
	latest := deadline
	if x, ok := x.(Extendable); ok && !deadline.IsZero() {
		if l := x.Latest(); l.IsZero() || l.After(deadline) {
			latest = l
		}
	}
	began := c.cfg.Clock.Now()
	late, stop := c.after(latest)
	defer stop()
	select {
	case c.pend.turns <- struct{}{}:
	case <-c.done:
		return deadline, turn{}, c.err
	case <-ctx.Done():
		return deadline, turn{}, ctxError(ctx)
	case <-late:
		return deadline, turn{}, ErrTimeout
	}
	if !deadline.IsZero() {
		if deadline = deadline.Add(c.cfg.Clock.Now().Sub(began)); !latest.IsZero() && latest.Before(deadline) {
			deadline = latest
		}
	}
	return deadline, turn{to, true}, nil
}

func (p *pending) target(broker string) (to *target, hangs bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if to = p.targets[broker]; to == nil {
		to = &target{answered: p.ticks}
		p.targets[broker] = to
	}
	return to, to.hangs
}

// endTurn gives back the turn of a call, if it has one. mu is held.
func (p *pending) endTurn(s *slot) {
	if s.turn.taken {
		s.turn.taken = false
		<-p.turns
	}
}

// endOldTurns is called at each tick. mu is held.
func (p *pending) endOldTurns() {
	for i := 0; i < len(p.slots) && len(p.turns) > 0; i++ {
		s := &p.slots[i]
		if !s.turn.taken || p.ticks-s.tick < turnTicks {
			continue
		}
		p.endTurn(s)
		if to := s.turn.to; int32(p.heard-s.tick) > 0 && int32(to.answered-s.tick) <= 0 {
			to.hangs = true
		}
	}
}

// noteAnswer is called for each response. s is nil if its call has ended. mu is held.
func (p *pending) noteAnswer(s *slot) {
	p.heard = p.ticks + 1
	if s != nil && s.turn.to != nil {
		*s.turn.to = target{answered: p.heard}
	}
}
