package consume

import (
	"cmp"
	"errors"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client/groupcheck"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
)

// Each source describes itself with a [snapshot], for Health, the watchdog and the reports for brokers.
// To add a reason why a queue waits, add it to waits, and have the source report it.

// A wait is what a source itself is waiting for.
type wait uint32

const (
	waitAnswer   wait = iota // of the broker
	waitConn                 // to it
	waitBackoff              // after a failure
	waitRoom                 // in its cache
	waitSpare                // bytes of the client's budget, while it has messages
	waitBudget               // a reservation there
	waitResume               // of the application
	waitHandover             // the last commit of the previous owner
	waitLock                 // that it has not had yet
	waitLostLock             // that it has had
	waitHandler              // from before its offset was moved or its lock was lost
	waitNothing              // it was stopped
)

// waits says how each is shown.
var waits = [...]struct {
	state     QueueState
	acquiring bool                 // the source has no messages yet
	stuck     rocketmq.StuckReason // if that lasts; "": it cannot
}{
	waitAnswer:   {state: StatePulling},
	waitConn:     {state: StateConnecting},
	waitBackoff:  {state: StateBackingOff},
	waitRoom:     {state: StateCacheFull},
	waitSpare:    {state: StateCacheFull},
	waitBudget:   {state: StateCacheFull},
	waitResume:   {state: StatePaused},
	waitHandover: {StateTakingOver, true, ""},
	waitLock:     {StateWaitingLock, true, rocketmq.StuckLock},
	waitLostLock: {StateLockLost, true, rocketmq.StuckLock},
	waitHandler:  {StateWaitingHandler, true, rocketmq.StuckEarlierHandler},
	waitNothing:  {state: StateRevoked},
}

// A snapshot is the state of a source at one time.
type snapshot struct {
	wait   wait
	paused bool
	byKey  bool   // its messages are sorted by key
	limit  string // the option that lets other keys pass the first message; "": none
	moves  int    // of its offset
	done   int64  // changes with its progress

	committed, next, max int64 // offsets: the first that is not done, the next to ask for, the end of the queue
	maxUnknown           bool
	mayWait              bool // its calls hold back messages that max leaves out, or nothing tells whether they do
	cached, begun        int
	bytes                int64
	oldest               time.Time // when the broker has stored the first unfinished message; zero if none is cached
	calls                dispatch.Status

	answeredAt time.Time
	err        error // since then
	failing    bool  // the last request has failed
	overdue    bool  // the current one should have been answered
	waitsHere  error // why an unordered message waits in this process
}

// newSnapshot fills in what all sources have. feed may be nil.
func (e *entry) newSnapshot(c *cache.Cache, feed *dispatch.Feed) snapshot {
	s := snapshot{
		paused: e.topic.paused.Load(), byKey: e.topic.hasKeys(), limit: e.topic.limitOf(c), waitsHere: e.watched.waitingFailure(),
		cached: int(c.Count()), bytes: c.Bytes(), begun: len(c.Unfinished(true)),
	}
	s.done, _ = c.Progress()
	if m := c.First(); m.Page != nil {
		s.oldest = m.View.StoredAt
	}
	if feed != nil {
		s.calls = feed.Status()
	}
	return s
}

// limitOf returns the option that a cache of the topic has reached, or will reach.
func (t *topic) limitOf(c *cache.Cache) string {
	switch {
	case !t.hasKeys(), t.overflow != nil, t.isOverflow():
		return ""
	case c.Bytes() >= c.Limits.Bytes.Load():
		return "consumer.CacheBytes"
	case c.Full() && c.Limits.Messages.Load() != c.Limits.Span.Load():
		return "consumer.CacheMessages"
	case !c.Full() && !c.TooWide() && !c.Limits.Budget.Spare():
		return "rocketmq.WithCacheLimit"
	}
	return "consumer.Span"
}

// snapshot implements [source].
func (q *queue) snapshot() snapshot {
	cur := q.current()
	if cur == nil {
		return q.snapshotWithoutCursor()
	}
	s := q.newSnapshot(cur.Cache, cur.feed)
	s.paused = s.paused || cur.polled.isPaused(q.key)
	if s.byKey {
		s.done = cur.Lowest() // one key can stand still while others go on
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	p := &cur.status
	s.wait, s.moves = q.waitLocked(), q.moves
	s.committed, s.next, s.max = cur.resumeOffsetLocked(), cur.Next(), p.max
	s.mayWait = s.next < cur.probed.end
	s.answeredAt, s.err, s.failing, s.overdue = p.answeredAt, p.err, p.failures > 0, time.Since(p.sentAt) >= formerPulls
	if !cur.started {
		s.err = q.lease.Status().Failure
	}
	held := s.wait == waitAnswer && !p.sentAt.IsZero() && time.Since(p.sentAt) > emptyAtOnce // by the broker
	outdated := !held && time.Since(p.answeredAt) >= pullDeadline
	if end := cur.endWhileFull; s.cacheFull() && end.at.After(p.answeredAt) {
		s.max, outdated = max(s.max, end.offset), time.Since(end.at) >= pullDeadline
	}
	s.maxUnknown = outdated || s.err != nil || p.unsure || q.withoutMaster()
	switch {
	case s.wait != waitAnswer:
	case q.c.cfg.Runtime.Down(p.asked):
		s.wait = waitConn
	case p.unsure && s.err != nil:
		s.wait = waitBackoff
	}
	return s
}

// snapshotWithoutCursor is that of a queue whose offset is not known yet.
func (q *queue) snapshotWithoutCursor() snapshot {
	s := snapshot{paused: q.topic.paused.Load(), byKey: q.topic.byKey, maxUnknown: true, err: q.lease.Status().Failure}
	q.mu.Lock()
	defer q.mu.Unlock()
	s.wait, s.moves = q.waitLocked(), q.moves
	s.committed, s.next = q.stored, q.stored
	return s
}

func (q *queue) waitLocked() wait {
	switch cur := q.cursor; {
	case q.ended != notEnded:
		return waitNothing
	case cur != nil && cur.started:
		return wait(cur.wait.Load())
	case q.lacksLock() && q.lostLock:
		return waitLostLock
	case q.lacksLock():
		return waitLock
	case cur != nil && (q.served == nil || q.served.IsIdle()):
		return waitAnswer // its goroutine is about to pull
	case q.ordered():
		return waitHandler
	}
	return waitHandover
}

func (s *snapshot) cacheFull() bool { return s.wait == waitRoom || s.wait == waitSpare }

// state sums the snapshot up for the application.
func (s *snapshot) state() QueueState {
	switch w := waits[s.wait]; {
	case w.acquiring, s.wait == waitNothing:
		return w.state
	case s.paused:
		return StatePaused // also while a pull waits at the broker
	case s.calls.KeyBound && s.cacheFull():
		return StateWaitingKey
	case s.calls.Suspended && !s.byKey:
		return StateSuspended
	default:
		return w.state
	}
}

// progressed reports whether something was done since an earlier snapshot, or there is nothing to do.
func (s *snapshot) progressed(done int64) bool {
	switch w := waits[s.wait]; {
	case s.paused, s.wait == waitNothing:
		return true
	case w.acquiring:
		return w.stuck == ""
	case s.done != done, s.calls.Filling:
		return true
	}
	return !s.failing && s.cached == 0 && s.next >= s.max
}

// postponement returns why the source waits for postponed messages, its own or those that occupy the workers. A message
// that has failed comes first, because that needs an operator.
func (s *snapshot) postponement() dispatch.Postponement {
	switch {
	case s.calls.Failure != nil:
		return dispatch.Postponement{}
	case s.calls.Postponed > 0:
		return s.calls.Postponement
	case s.calls.Busy.IsZero() && (s.cached > s.begun || s.next < s.max):
		return s.calls.Occupied
	}
	return dispatch.Postponement{}
}

// explain finds out why a source makes no progress. There is no reason if handlers have all of its messages,
// and none waits. It is not sure while a request is under way after one that failed.
func (s *snapshot) explain() (why rocketmq.StuckReason, sure bool, err error) {
	busy, behind, waiting := !s.calls.Busy.IsZero(), s.next < s.max, s.cached > s.begun
	overtaken := s.byKey && s.next-s.committed > int64(s.cached)
	switch w := waits[s.wait]; {
	case w.stuck == rocketmq.StuckLock && s.err != nil:
		why = rocketmq.StuckBroker
	case w.acquiring:
		why = w.stuck
	case s.postponement().Cause != nil:
		return rocketmq.StuckPostponed, true, s.postponement().Cause
	case s.calls.Suspended && s.cached > 0:
		return rocketmq.StuckSuspended, true, cmp.Or(s.calls.Failure, s.err)
	case busy && (waiting || behind || overtaken || s.mayWait):
		why = rocketmq.StuckHandler
	case s.calls.KeyBound && s.cacheFull() && waiting: // The calls of the key have messages of other queues.
		why = rocketmq.StuckHandler
	case busy:
	case waiting && s.calls.Blocked != "":
		why = s.calls.Blocked
	case s.begun > 0 && s.waitsHere != nil:
		return rocketmq.StuckSuspended, true, s.waitsHere
	case s.begun > 0:
		why = rocketmq.StuckRetry
	case errors.Is(s.err, groupcheck.ErrLeftToOthers):
		why = rocketmq.StuckFilter
	case s.failing && (s.wait != waitAnswer || s.overdue):
		why = rocketmq.StuckBroker
	case s.failing:
		return "", false, s.err
	case behind && s.cached == 0:
		why = rocketmq.StuckPulling
	}
	return why, true, s.err
}
