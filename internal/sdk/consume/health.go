package consume

import (
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
	"github.com/gorocketmq/rocketmq/internal/wire"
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
	Queue        rocketmq.Queue
	Committed    int64 // the first offset that is not done
	Max          int64 // the end of the queue, as of the last answer
	MaxUnknown   bool  // the queue may end later
	Cached       int   // messages pulled and not done
	CachedBytes  int64
	Begun        int // of these, handed to handlers
	State        QueueState
	Busy         time.Time // when the oldest running call of a handler began; zero: none runs
	Until        time.Time // when an ordered queue tries again after a failure
	Failure      error     // why it waits until then
	Key          string    // with order by key: the key of the message at Committed, which Until describes
	FailingKeys  int       // keys that wait after a failure
	Postponed    int       // messages
	Postponement dispatch.Postponement
	Oldest       time.Time            // when the first unfinished message was stored
	LastPull     time.Time            // last successful answer of the broker
	LastError    error                // since then
	Stuck        rocketmq.StuckReason // "": it is not stuck
	StuckSince   time.Time
}

// Health describes all assigned queues, sorted.
func (c *core) Health() (all []QueueHealth) {
	for _, src := range c.sources() {
		e, s := src.entryOf(), src.snapshot()
		h := QueueHealth{
			Queue: e.key, State: s.state(), Committed: s.committed, Max: s.max, MaxUnknown: s.maxUnknown,
			Cached: s.cached, CachedBytes: s.bytes, Begun: s.begun, LastPull: s.answeredAt, LastError: s.err,
			Busy: s.calls.Busy, Until: s.calls.Until, Failure: s.calls.Failure, Key: s.calls.Key, FailingKeys: s.calls.FailingKeys,
			Postponed: s.calls.Postponed, Postponement: s.calls.Postponement, Oldest: s.oldest,
		}
		if l := e.watched.lastLook(); l.reason != "" && l.moves == s.moves {
			h.Stuck, h.StuckSince = l.reason, l.since
		}
		all = append(all, h)
	}
	slices.SortFunc(all, func(a, b QueueHealth) int { return a.Queue.Compare(b.Queue) })
	return all
}

// keepsFailingAfter is a little longer than the default pause of an ordered queue.
const keepsFailingAfter = 1500 * time.Millisecond

// Sources implements [client.Reporter].
func (c *core) Sources() (all []client.Source) {
	for _, src := range c.sources() {
		e := src.entryOf()
		calls := src.snapshot().calls
		keepsFailing := calls.Busy.IsZero() && !calls.Since.IsZero() && calls.Until.Sub(calls.Since) > keepsFailingAfter
		s := client.Source{
			Group:   c.Group(),
			Queue:   wire.MessageQueue{Topic: e.topic.wireName, Broker: e.key.Broker, QueueID: int32(e.key.ID)},
			Stalled: keepsFailing || calls.Postponed > 0,
			Failing: calls.FailingKeys,
		}
		if calls.Failure != nil {
			s.Failing = max(s.Failing, 1)
		}
		if popped, ok := src.(*poppedTopic); ok && !c.role.orderly {
			s.Held = popped.held()
		}
		if c.names != nil {
			s.LiteTopics = c.names.Names()
		}
		all = append(all, s)
	}
	return all
}
