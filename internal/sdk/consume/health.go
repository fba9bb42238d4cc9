package consume

import (
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
)

// QueueState is consumer.QueueState. The values must be the same.
type QueueState string

// The states.
const (
	StatePulling        QueueState = "pulling"
	StateConnecting     QueueState = "connecting"
	StateBackingOff     QueueState = "backing off"
	StateCacheFull      QueueState = "cache full"
	StatePaused         QueueState = "paused"
	StateTakingOver     QueueState = "taking over"
	StateWaitingLock    QueueState = "waiting for lock"
	StateLockLost       QueueState = "lock lost"
	StateWaitingHandler QueueState = "waiting for handler"
	StateSuspended      QueueState = "suspended"
	StateWaitingKey     QueueState = "waiting for key"
	StateRevoked        QueueState = "revoked"
)

// QueueHealth is the state of one assigned queue.
type QueueHealth struct {
	Queue       rocketmq.Queue
	Committed   int64 // the first offset that is not done
	Next        int64 // to be pulled next
	Max         int64 // the end of the queue, as of the last answer
	MaxUnknown  bool  // the queue may end later
	Cached      int   // messages pulled and not done
	CachedBytes int64
	Begun       int // of these, handed to handlers
	State       QueueState
	Busy        time.Time            // when the oldest running call of a handler began; zero: none runs
	Suspended   bool                 // an ordered queue waits after a failure
	Until       time.Time            // the end of that; zero: when a dead letter is stored
	Failure     error                // the reason
	Key         string               // with order by key: that of the message at Committed, which the three above describe
	FailingKeys int                  // keys that wait after a failure
	LastPull    time.Time            // last successful answer of the broker
	LastError   error                // since then
	Stuck       rocketmq.StuckReason // "": it is not stuck
	StuckSince  time.Time
}

// deliveryStatus is what a [delivery] knows of a queue.
type deliveryStatus struct {
	busy      time.Time // when the oldest running call of a handler began; zero: none runs
	suspended bool      // after a failure
	until     time.Time // the end of that; zero: when a dead letter is stored
	failure   error
	paused    bool

	// With order by key, the suspension is that of key.
	key         string // of the first message that is not done
	keyBound    bool   // there are free workers, but all cached messages wait for others of their key
	failingKeys int
}

// phaseStates maps phases to states, for queues that are neither paused nor suspended.
var phaseStates = [...]QueueState{
	phaseIdle: StatePulling, phasePulling: StatePulling, phaseConnecting: StateConnecting, phaseWaiting: StateBackingOff,
	phaseFull: StateCacheFull, phaseReserving: StateCacheFull, phasePaused: StatePaused, phasePopping: StatePulling,
}

// LastRebalance returns when the last complete rebalance ended, and why there was none since.
func (c *core) LastRebalance() (last time.Time, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.rebalanced, c.rebalanceFailed
}

// Health describes all assigned queues, sorted.
func (c *core) Health() []QueueHealth {
	qs := c.queues()
	out := make([]QueueHealth, len(qs))
	for i, q := range qs {
		out[i] = q.health()
	}
	slices.SortFunc(out, func(a, b QueueHealth) int { return a.Queue.Compare(b.Queue) })
	return out
}

func (q *queue) health() QueueHealth {
	if q.pop != nil {
		q.pop.update()
	}
	begun := len(q.inFlight())
	d := q.c.delivery.status(q)
	q.mu.Lock()
	defer q.mu.Unlock()
	h := QueueHealth{
		Queue: q.key, Committed: q.resumeOffsetLocked(), Next: q.next, Max: q.max,
		Cached: int(q.count.Load()), CachedBytes: q.bytes.Load(), Begun: begun,
		Busy: d.busy, Suspended: d.suspended, Until: d.until, Failure: d.failure, Key: d.key, FailingKeys: d.failingKeys,
		LastPull: q.lastPull, LastError: q.lastErr,
	}
	current := time.Since(q.lastPull) < pullDeadline || q.phase == phasePulling && time.Since(q.sentAt) > emptyAtOnce // the broker holds the pull
	h.MaxUnknown = !current || q.lastErr != nil || q.unsure || q.pop == nil && q.withoutMaster()
	if q.watched.reason != "" {
		h.Stuck, h.StuckSince = q.watched.reason, q.watched.since
	}
	switch {
	case q.phase == phaseAcquiring:
		h.State, _ = q.state.waitingLocked(q)
	case q.phase == phaseStopped:
		h.State = StateRevoked
	case d.paused || q.topic.paused.Load():
		h.State = StatePaused // also while a pull waits at the broker
	case d.keyBound && q.phase == phaseFull:
		h.State = StateWaitingKey
	case d.suspended && !q.topic.byKey:
		h.State = StateSuspended
	case q.phase == phasePulling && q.c.cfg.Runtime.Down(q.asked):
		h.State = StateConnecting
	case q.lastErr != nil && (q.phase == phasePulling && q.unsure || q.phase == phasePopping):
		h.State = StateBackingOff
	default:
		h.State = phaseStates[q.phase]
	}
	return h
}
