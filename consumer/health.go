package consumer

import (
	"fmt"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/consume"
)

// Health is the state of a consumer at one moment.
type Health struct {
	Group  string
	Queues []QueueHealth // assigned to this member, sorted
	// Rebalanced is the time of the last successful rebalance of all topics, zero if
	// there was none. A rebalance runs every 20 s, and when members or routes change.
	Rebalanced time.Time
	// RebalanceError is the error of a rebalance that has failed since then. The
	// member keeps its queues.
	RebalanceError error
	// Failing has the topics of which all messages have failed lately. Unordered messages leave their
	// queue when they fail, so no lag shows that.
	Failing []FailingTopic
	// HeldBack has the keys that have all the calls which [PerKey] allows, with the number of their messages that wait in memory.
	HeldBack map[string]int
	// Moved counts, for each subscribed topic with [Overflow], the messages that this member has moved.
	Moved map[string]int64
}

// A FailingTopic is a topic whose messages fail one after the other. One success ends that.
type FailingTopic struct {
	Topic    string
	Since    time.Time
	Messages int64 // that have failed since then, at least 3
	Err      error // of the last one
}

// QueueState says what the consumer is doing with a queue.
type QueueState string

// The states of a queue.
const (
	StatePulling    QueueState = "pulling"
	StateCacheFull  QueueState = "cache full"  // handlers are slower than the broker
	StateTakingOver QueueState = "taking over" // waiting for the previous owner to commit its offset
	StateConnecting QueueState = "connecting"
	StateBackingOff QueueState = "backing off" // after a failure, see LastError
	StatePaused     QueueState = "paused"
	StateRevoked    QueueState = "revoked"   // stopped because the consumer is closing or giving up the queue
	StateSuspended  QueueState = "suspended" // after [Postpone], or a failure of an ordered consumer; see SuspendedUntil

	// Ordered consumers only.
	StateWaitingForLock    QueueState = "waiting for lock"    // another member still has the lock
	StateLockLost          QueueState = "lock lost"           // another member has the lock, or it could not be renewed
	StateWaitingForHandler QueueState = "waiting for handler" // a call from before the lock was lost, or the offset moved, has not returned

	// StateWaitingForKey means, with [ByKey] or [PerKey], that calls are free but no message can begin: all cached
	// ones wait for others of their key, and the cache or the [Span] allows no more. See [QueueHealth.Key].
	StateWaitingForKey QueueState = "waiting for key"
)

// QueueHealth is the state of one queue.
type QueueHealth struct {
	Queue       rocketmq.Queue
	Committed   int64 // the offset of the first message that is not done
	Lag         int64 // messages from Committed to the end of the queue, as of the last pull
	Cached      int   // messages in memory that are not done
	CachedBytes int64
	InFlight    int // of these, being handled or waiting for a retry
	State       QueueState
	// BusySince is when the oldest running handler call began, zero if none is running.
	// It may be early by a millisecond.
	BusySince time.Time
	// SuspendedUntil is when a suspended queue continues. It is zero if the queue is not
	// suspended, or waits until a dead letter is stored.
	SuspendedUntil time.Time
	LastPull       time.Time // last successful answer of the broker
	LastError      error     // error since LastPull, nil if there was none
	// Stuck is why the queue has made no progress since StuckSince, empty if it is not
	// stuck. See [WithStuckAfter].
	Stuck      rocketmq.StuckReason
	StuckSince time.Time
	// LagUnknown says that Lag is only a lower bound: the master of the queue does not
	// answer, or the queue has not been pulled in the last 30 s.
	LagUnknown bool
	// Key is, with [ByKey] or [PerKey], the key of the message at Committed. With ByKey, SuspendedUntil is about this key.
	Key string
	// FailingKeys is, with [ByKey], the number of keys that wait after a failure.
	FailingKeys int
	// Postponed is the number of messages that wait after [Postpone], or for the database of an inbox.
	Postponed int
	// PostponeCause is the error with which one of these messages was postponed.
	PostponeCause error
	// PostponedSince is when the first of these messages was postponed. They count as postponed
	// until they get another result, also during the calls that offer them again.
	PostponedSince time.Time
	// StoredAt is when the broker stored the first unfinished message in memory, zero if there is none.
	StoredAt time.Time

	failure string // why it is suspended, for String
}

// Age returns how long ago the broker stored the first unfinished message in memory, or 0 if there is none.
// For a retry, that is the time since it became due. It needs synchronized clocks.
func (q QueueHealth) Age() time.Duration {
	if q.StoredAt.IsZero() {
		return 0
	}
	return max(time.Since(q.StoredAt), 0)
}

// Health returns the state of the assigned queues. It does no I/O.
func (m *member) Health() Health {
	h := Health{Group: m.group}
	last, err := m.c.LastRebalance()
	h.Rebalanced, h.RebalanceError = last, err
	for _, q := range m.c.Health() {
		h.Queues = append(h.Queues, publicHealth(q))
	}
	for _, t := range m.c.FailingTopics() {
		h.Failing = append(h.Failing, FailingTopic(t))
	}
	h.HeldBack, h.Moved = m.c.SlowKeys()
	return h
}

func publicHealth(q consume.QueueHealth) QueueHealth {
	failure := ""
	if q.Failure != nil {
		failure = q.Failure.Error()
	}
	return QueueHealth{
		failure: failure,
		Queue:   q.Queue, Committed: q.Committed, Lag: max(q.Max-q.Committed, 0), Cached: q.Cached, CachedBytes: q.CachedBytes,
		InFlight: q.Begun, BusySince: q.Busy, SuspendedUntil: q.Until, State: QueueState(q.State), LastPull: q.LastPull, LastError: q.LastError,
		Stuck: q.Stuck, StuckSince: q.StuckSince, LagUnknown: q.MaxUnknown, Key: q.Key, FailingKeys: q.FailingKeys,
		Postponed: q.Postponed, PostponeCause: q.Postponement.Cause, PostponedSince: q.Postponement.Since, StoredAt: q.Oldest,
	}
}

// String returns the state as one line of text.
func (q QueueHealth) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %s", q.Queue, q.State)
	if q.Key != "" {
		fmt.Fprintf(&b, ", at key %q", q.Key)
	}
	if !q.SuspendedUntil.IsZero() && q.State != StateSuspended {
		b.WriteString(", suspended")
	}
	if !q.SuspendedUntil.IsZero() {
		fmt.Fprintf(&b, " until %s", q.SuspendedUntil.Format(time.RFC3339Nano))
	}
	if !q.BusySince.IsZero() {
		fmt.Fprintf(&b, ", handler busy since %s", q.BusySince.Format(time.RFC3339Nano))
	}
	if q.Stuck != "" {
		fmt.Fprintf(&b, ", stuck since %s: %s", q.StuckSince.Format(time.RFC3339Nano), q.Stuck)
	}
	if q.LagUnknown {
		fmt.Fprintf(&b, ", lag unknown (at least %d)", q.Lag)
	} else {
		fmt.Fprintf(&b, ", lag %d", q.Lag)
	}
	fmt.Fprintf(&b, ", cached %d, in flight %d", q.Cached, q.InFlight)
	if q.Postponed > 0 {
		fmt.Fprintf(&b, ", postponed %d: %v", q.Postponed, q.PostponeCause)
	}
	if q.failure != "" {
		fmt.Fprintf(&b, ", the handler has failed: %q", q.failure)
	}
	if q.LastError != nil {
		fmt.Fprintf(&b, ", last error: %v", q.LastError)
	}
	return b.String()
}
