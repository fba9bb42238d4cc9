package dispatch

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
)

const (
	// postponeFor is the default pause of postponed messages, and how often a longer one looks for a reason to end.
	postponeFor = 500 * time.Millisecond
	// longestPostponedCall is how long messages still count as postponed while they are offered again. A call
	// to a provider that is down often waits for a timeout. After this time it counts as a call that hangs.
	longestPostponedCall = time.Minute
)

// Postponed is the error of a handler that cannot look at a message now, for a reason that is not the
// message's. The message is [Untried], and is offered again after a pause.
type Postponed struct {
	Err error
	For time.Duration // 0: briefly
}

// Error implements error.
func (e *Postponed) Error() string { return e.Err.Error() }

// Unwrap returns the reason.
func (e *Postponed) Unwrap() error { return e.Err }

// A Postponement says why and since when messages are postponed. The zero value means that none is.
type Postponement struct {
	Cause error
	Since time.Time
}

// keepOldest replaces p by other if that began earlier.
func (p *Postponement) keepOldest(other Postponement) {
	if p.Cause == nil || other.Since.Before(p.Since) {
		*p = other
	}
}

// A pause is the state of the postponed messages of a worker, or of an ordered lane. It lasts through the calls
// that offer them again, so that what operators see is steady.
type pause struct {
	Postponement
	first    cache.Message
	messages int
	until    time.Time // of the next call
	mixed    *mixed    // has the messages if their call has a batch wait
}

// nextPause returns the pause after a call has postponed a message. previous may be nil.
func nextPause(previous *pause, first cache.Message, messages int, cause error, wait time.Duration) *pause {
	now := time.Now()
	p := &pause{Postponement: Postponement{cause, now}, first: first, messages: messages, until: now.Add(wait)}
	if previous.isOf(first) {
		p.Since = previous.Since
	}
	return p
}

func (p *pause) isOf(m cache.Message) bool {
	return p != nil && p.first.Page == m.Page && p.first.Index == m.Index
}

// lasts reports whether the messages are still postponed. p may be nil.
func (p *pause) lasts() bool {
	return p != nil && !p.first.Page.Finished(p.first.Index) && time.Since(p.until) < longestPostponedCall
}

// logPostponed reports a pause that a handler has chosen. An inbox, which chooses none, logs its outages itself.
func logPostponed(log *slog.Logger, v *rocketmq.MessageView, o Outcome) {
	if o.Delay > 0 {
		log.Warn("message is postponed", "message", v, "for", o.Delay, "err", o.Err)
	}
}

// allPostponed reports whether a call has postponed its first message, and has tried none of the others.
func allPostponed(outcomes []Outcome) bool {
	return outcomes[0].Postponed() && !slices.ContainsFunc(outcomes, func(o Outcome) bool { return o.Kind != Untried })
}

// keep pauses with the messages of such an unordered call, and reports whether to offer them again. Back in their
// lane, popped ones would be given back to the broker, which counts an attempt before 5.5.
func (w *worker) keep(ctx context.Context, to *Handler, r report, outcomes []Outcome) bool {
	longest := outcomes[0]
	for i, o := range outcomes {
		longest.Delay = max(longest.Delay, o.Delay)
		r.settled(r.from+i, o)
	}
	logPostponed(to.d.log, r.msgs[0], longest)
	p := nextPause(w.pause.Load(), r.w.message(r.from), len(r.msgs), longest.Err, cmp.Or(longest.Delay, postponeFor))
	p.mixed = r.w.mixed
	w.pause.Store(p)
	for until := p.until; ; {
		to.lastPostponed.Store(time.Now().UnixNano())
		slept := clock.Sleep(ctx, clock.Real(), min(time.Until(until), postponeFor))
		if !slept || to.paused.Load() || r.w.withdrawn(r.from) {
			return false
		}
		if now := time.Now(); !now.Before(until) {
			wait := to.reserveRate(len(r.msgs), now)
			if wait <= 0 {
				return true
			}
			until = now.Add(wait)
		}
	}
}

// reserveRate takes n messages from the handler's rate, or returns how long to wait for that.
func (h *Handler) reserveRate(n int, now time.Time) time.Duration {
	if rate := h.rate.Load(); rate != nil {
		return rate.reserve(n, now)
	}
	return 0
}

// Postponing reports whether the handler has just postponed messages, or waits so long that it is likely to.
func (h *Handler) Postponing() bool {
	// The workers come first, because a long wait sets lastPostponed when it ends.
	return slices.ContainsFunc(h.workersAtWork(), (*worker).waitsLong) ||
		time.Since(time.Unix(0, h.lastPostponed.Load())) < 2*postponeFor+overdueGrace
}

// occupiedLocked returns the oldest postponement if most workers have postponed messages.
func (h *Handler) occupiedLocked() (oldest Postponement) {
	waiting := 0
	for _, w := range h.workers {
		if p := w.pause.Load(); p.lasts() {
			waiting++
			oldest.keepOldest(p.Postponement)
		}
	}
	if 2*waiting < h.active {
		return Postponement{}
	}
	return oldest
}
