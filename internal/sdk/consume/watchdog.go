package consume

import (
	"cmp"
	"context"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	// watchShare is how often a queue is looked at within HandlerConfig.StuckAfter.
	watchShare = 8
	// unanswered is how long after a pull was sent a broker counts as unreachable: it should
	// have answered after pullSuspend.
	unanswered = pullSuspend + 5*time.Second
)

// watched is what the watchdog knows of a queue. queue.mu guards it.
type watched struct {
	done    int64     // messages done at the last look
	since   time.Time // the last look at which the queue made progress, or had nothing to do
	reason  rocketmq.StuckReason
	failure error // of the last dead letter that had to wait here for its retry
}

// noteFailure keeps the error of a message that holds up its queue, for the watchdog.
func (q *queue) noteFailure(err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.watched.failure = err
}

// watchLoop finds queues that make no progress.
func (c *HandlerConsumer) watchLoop(ctx context.Context) {
	tick := time.NewTicker(max(c.hc.StuckAfter/watchShare, time.Millisecond))
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		now := time.Now()
		for _, q := range c.queues() {
			if s, changed := c.watch(q, now); changed {
				c.reportStuck(s)
			}
		}
	}
}

// reportStuck reports a queue that is stuck, or not any more.
func (c *HandlerConsumer) reportStuck(s rocketmq.StuckInfo) {
	if s.Reason == "" {
		c.log.Info("queue is not stuck any more", "queue", s.Queue)
		return
	}
	args := []any{"queue", s.Queue, "reason", string(s.Reason), "since", s.Since, "lag", s.Lag,
		"cached", s.Cached, "in_flight", s.InFlight}
	if s.Key != "" {
		args = append(args, "key", s.Key)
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

// watch looks at a queue. changed reports that the queue got stuck since the last check,
// or has recovered; then s has no reason.
func (c *HandlerConsumer) watch(q *queue, now time.Time) (s rocketmq.StuckInfo, changed bool) {
	if q.pop != nil {
		q.pop.update()
	}
	q.mu.Lock()
	w := &q.watched
	was := w.reason
	if w.since.IsZero() || q.progressLocked() {
		w.since, w.reason = now, ""
	}
	w.done = q.doneLocked()
	suspect, sure := now.Sub(w.since) >= c.hc.StuckAfter, true
	q.mu.Unlock()
	if suspect {
		s, sure = c.diagnose(q, now)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case !sure:
		return s, false
	case suspect && s.Reason == "":
		w.since = now // it has nothing to do after all
	}
	w.reason = s.Reason
	s.Queue = q.key
	return s, q.phase != phaseStopped && (was == "") != (s.Reason == "")
}

// doneLocked counts the messages that are done. With order by key, only those count that are
// committed: one key can stand still while others go on.
func (q *queue) doneLocked() int64 {
	if q.topic.byKey {
		return q.lowestLocked()
	}
	return q.received - q.count.Load()
}

// progressLocked reports whether something was done since the last look, or there is nothing
// to do.
func (q *queue) progressLocked() bool {
	switch {
	case q.topic.paused.Load(), q.doneLocked() != q.watched.done, q.phase == phaseStopped:
		return true
	case q.phase == phaseAcquiring:
		_, stuck := q.state.waitingLocked(q)
		return stuck == ""
	case q.failures > 0:
		return false // unknown
	}
	return q.count.Load() == 0 && q.next >= q.max
}

// diagnose finds out why a queue makes no progress. There is no reason if handlers have all
// of its messages, and none waits. It is not sure while a pull is under way after one that
// failed.
func (c *HandlerConsumer) diagnose(q *queue, now time.Time) (s rocketmq.StuckInfo, sure bool) {
	h := q.health()
	blocked := c.blocked(q.topic)
	q.mu.Lock()
	defer q.mu.Unlock()
	s = rocketmq.StuckInfo{
		Group: c.cfg.Group, CacheFull: q.phase == phaseFull, Since: q.watched.since, BusySince: h.Busy,
		Committed: h.Committed, Lag: max(h.Max-h.Committed, 0), Cached: h.Cached, InFlight: h.Begun, Err: h.LastError, Key: h.Key,
	}
	unreachable := q.failures > 0 && (q.phase != phasePulling || now.Sub(q.sentAt) >= unanswered)
	behind := h.Next < h.Max
	waiting := h.Cached > h.Begun
	overtaken := q.topic.byKey && h.Next-h.Committed > int64(h.Cached)
	switch {
	case q.phase == phaseAcquiring:
		_, s.Reason = q.state.waitingLocked(q)
	case h.Suspended && h.Cached > 0:
		s.Reason, s.Err = rocketmq.StuckSuspended, cmp.Or(h.Failure, s.Err)
	case !h.Busy.IsZero() && (waiting || behind || overtaken):
		s.Reason = rocketmq.StuckHandler
	case !h.Busy.IsZero():
	case waiting && blocked != "":
		s.Reason = blocked
	case h.Begun > 0 && q.watched.failure != nil && wire.IsDLQTopic(q.key.Topic):
		s.Reason, s.Err = rocketmq.StuckSuspended, q.watched.failure
	case h.Begun > 0:
		s.Reason = rocketmq.StuckRetry
	case unreachable:
		s.Reason = rocketmq.StuckBroker
	case q.failures > 0:
		return s, false
	case behind && h.Cached == 0:
		s.Reason = rocketmq.StuckPulling
	}
	return s, true
}

// blocked returns why no worker takes messages of a topic, "" if one could.
func (c *HandlerConsumer) blocked(t *topic) (why rocketmq.StuckReason) {
	for _, d := range c.dispatchers() {
		if !d.serves(t) {
			continue
		}
		d.mu.Lock()
		if d.waiting {
			why = rocketmq.StuckRate
		} else if d.active >= d.limit && why == "" {
			why = rocketmq.StuckNoFreeHandler
		}
		d.mu.Unlock()
	}
	return why
}
