package stats

import (
	"sync"
	"sync/atomic"
	"time"
)

// Count is an amount of traffic.
type Count struct{ Messages, Bytes, Requests int64 }

// Period is a time span that ends now.
type Period int

// The periods for which traffic is known.
const (
	TenSeconds Period = iota
	Minute
	TenMinutes
	Hour
	Day
	periods
)

const (
	steps     = 5              // of each period
	shortStep = 10_000 / steps // ms; all steps are multiples of it
	// setBack distinguishes a clock that was set back from a message that is counted late, in ms.
	setBack = 60_000
)

func (p Period) millis() int64 {
	return [periods]int64{10_000, 60_000, 600_000, 3_600_000, 86_400_000}[p]
}

// Growth is the traffic of a period.
type Growth struct {
	Count
	// Elapsed is the length of the period, or less if counting began later.
	Elapsed time.Duration
}

// PerSecond returns the rate of n, which is one of the counts.
func (g Growth) PerSecond(n int64) float64 { return float64(n) / max(g.Elapsed, time.Second).Seconds() }

// Rate returns the messages per second.
func (g Growth) Rate() float64 { return g.PerSecond(g.Messages) }

// totaler is a counter that has a history.
type totaler interface{ Total() Count }

// history remembers earlier values of a counter. The first write or read in each step records the
// value, so an idle counter costs no time.
type history struct {
	until atomic.Int64 // ms: the end of the newest short step; 0: nothing was counted

	mu    sync.Mutex                // guards the fields below, and changes of until
	began int64                     // ms
	marks [periods][steps + 1]Count // rings of the values at the start of each step
}

// touch must be called before the counter is changed.
func (h *history) touch(now int64, c totaler) {
	if until := h.until.Load(); now >= until || now < until-setBack {
		h.note(max(now, 0), c)
	}
}

func (h *history) note(now int64, c totaler) {
	h.mu.Lock()
	defer h.mu.Unlock()
	total := c.Total()
	if until := h.until.Load(); until != 0 && now >= until-setBack {
		h.advance(now, total)
		return
	}
	for p := range h.marks {
		for i := range h.marks[p] {
			h.marks[p][i] = total
		}
	}
	h.began = now
	h.until.Store(endOfStep(now))
}

func endOfStep(now int64) int64 { return now - now%shortStep + shortStep }

// advance marks the steps that have begun since the last call.
func (h *history) advance(now int64, total Count) {
	last := h.until.Load() - 1
	if now <= last {
		return
	}
	for p := range periods {
		step := p.millis() / steps
		for i := max(last/step+1, now/step-steps); i <= now/step; i++ {
			h.marks[p][i%(steps+1)] = total
		}
	}
	h.until.Store(endOfStep(now))
}

// growth returns the traffic of a period. That begins inside the oldest step, whose traffic is
// assumed to have been even.
func (h *history) growth(at time.Time, p Period, c totaler) Growth {
	h.mu.Lock()
	defer h.mu.Unlock()
	until := h.until.Load()
	if until == 0 {
		return Growth{}
	}
	now, total := max(at.UnixMilli(), until-shortStep, h.began), c.Total()
	h.advance(now, total)
	step := p.millis() / steps
	oldest, next := h.marks[p][(now/step+1)%(steps+1)], h.marks[p][(now/step+2)%(steps+1)]
	expired := 0.0
	if now-h.began > p.millis() {
		expired = float64(now%step) / float64(step)
	}
	since := func(total, oldest, next int64) int64 { return total - oldest - int64(expired*float64(next-oldest)) }
	return Growth{
		Messages: since(total.Messages, oldest.Messages, next.Messages),
		Bytes:    since(total.Bytes, oldest.Bytes, next.Bytes),
		Requests: since(total.Requests, oldest.Requests, next.Requests),
		Elapsed:  time.Duration(min(now-h.began, p.millis())) * time.Millisecond,
	}
}
