package consume

import (
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
)

// watchShare is how often a source is looked at within HandlerConfig.StuckAfter.
const watchShare = 8

// watched is what the watchdog knows of a source.
type watched struct {
	mu      sync.Mutex // guards all below
	last    look
	failure error     // of the last unordered message that had to wait in this process
	until   time.Time // when no such message waits any more
}

// A look is the result of the watchdog's last one.
type look struct {
	moves  int
	done   int64
	since  time.Time // the last look at which the source made progress, or had nothing to do
	reason rocketmq.StuckReason
}

func (w *watched) lastLook() look {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.last
}

func (w *watched) noteWaiting(failure error, pause time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.failure = failure
	if until := time.Now().Add(pause + time.Second); until.After(w.until) { // The second is for the next attempt.
		w.until = until
	}
}

func (w *watched) waitingFailure() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if time.Now().After(w.until) {
		return nil
	}
	return w.failure
}

// watchAll finds sources that make no progress.
func (c *HandlerConsumer) watchAll() {
	for _, src := range c.sources() {
		c.watch(src.entryOf(), src.snapshot(), time.Now())
	}
}

// watch reports a source that has got stuck since the last look, or has recovered.
func (c *HandlerConsumer) watch(e *entry, s snapshot, now time.Time) {
	l := e.watched.lastLook()
	was := l.reason
	if l.since.IsZero() || l.moves != s.moves || s.progressed(l.done) {
		l.since, l.reason = now, ""
	}
	l.moves, l.done = s.moves, s.done
	why, sure, err := s.explain()
	if sure && now.Sub(l.since) >= c.hc.StuckAfter {
		if l.reason = why; why == "" {
			l.since = now // it has nothing to do after all
		}
	}
	e.watched.mu.Lock()
	e.watched.last = l
	e.watched.mu.Unlock()

	switch {
	case s.wait == waitNothing || (was == "") == (l.reason == ""):
	case l.reason == "":
		c.log.Info("queue is not stuck any more", "queue", e.key)
	default:
		c.reportStuck(rocketmq.StuckInfo{
			Group: c.cfg.Group, Queue: e.key, Reason: why, Err: err, Since: l.since, BusySince: s.calls.Busy, Key: s.calls.Key,
			CacheFull: s.cacheFull(), Committed: s.committed, Lag: max(s.max-s.committed, 0), Cached: s.cached, InFlight: s.begun,
		}, &s)
	}
}

func (c *HandlerConsumer) reportStuck(s rocketmq.StuckInfo, source *snapshot) {
	var lag any = s.Lag
	if source.maxUnknown && s.Lag == 0 {
		lag = "unknown"
	}
	args := []any{"queue", s.Queue, "reason", string(s.Reason), "since", s.Since, "lag", lag,
		"cached", s.Cached, "in_flight", s.InFlight}
	if s.Key != "" {
		args = append(args, "key", s.Key)
	}
	if s.Key != "" && source.limit != "" {
		args = append(args, "to_let_other_keys_pass_raise", source.limit)
	}
	if !s.BusySince.IsZero() {
		args = append(args, "busy_since", s.BusySince)
	}
	if s.Err != nil {
		args = append(args, "err", s.Err)
	}
	c.log.Warn("queue is stuck", args...)
	bridge.CallHooks(c.log, c.cfg.Hooks.Stuck, func(h rocketmq.HookStuck) { h.OnStuck(s) })
}
