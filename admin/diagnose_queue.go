package admin

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// longestPull is more than brokers hold a pull. Until it ends, messages that a filter skips count as lag.
const longestPull = time.Minute

// queuesOf returns the queues of a group. Brokers leave out topics in which it has no offset, as when
// the first message is stuck or the members broadcast. Those come from the members.
func (s *diagnosing) queuesOf(ctx context.Context, e *examination) []QueueLag {
	queues, listed := slices.Clone(e.Lag.Queues), map[rocketmq.Queue]bool{}
	for _, q := range queues {
		listed[q.Queue] = true
	}
	for _, m := range e.members {
		for _, r := range m.reports {
			if q := reportedQueue(s.rt, r); r.QueueID != wire.AnyQueue && !listed[q] && !s.onlyBrokerFails(r) {
				queues, listed[q] = append(queues, QueueLag{Queue: q, Offset: r.Offset, End: r.Offset + r.Waiting, Lag: r.Waiting}), true
			}
		}
		for q, state := range m.states {
			first, held := firstUnfinished(state)
			if !held || m.reporting || m.Broadcasting || listed[q] || s.brokers[q.Broker] == nil {
				continue
			}
			l := QueueLag{Queue: q, Offset: first, End: max(state.CachedMaxOffset, state.TransactionMax) + 1}
			if msg, err := s.a.messageAt(ctx, q, first); err == nil {
				l.Behind = max(time.Since(msg.StoredAt), time.Millisecond)
			}
			l.Lag = l.End - first
			queues, listed[q] = append(queues, l), true
		}
	}
	slices.SortFunc(queues, func(a, b QueueLag) int { return a.Queue.Compare(b.Queue) })
	return queues
}

// onlyBrokerFails reports whether a member says no more than the error of the lag: that a broker is out. It has no offsets then.
func (s *diagnosing) onlyBrokerFails(r wire.QueueReport) bool {
	return s.brokers[r.Broker] == nil && r.OffsetID == "" && !strings.HasPrefix(r.Broker, wire.StaticBrokerName(""))
}

// judge sets the diagnosis of each queue from what the members have said.
func (s *diagnosing) judge(ctx context.Context, e *examination) {
	e.Queues, e.undecided = nil, false
	for _, l := range s.queuesOf(ctx, e) {
		q := QueueDiagnosis{QueueLag: l}
		owner := ownerOf(e.members, l.Queue)
		if owner != nil {
			q.Owner = owner.ClientID
		}
		switch m, r := reportOf(s.rt, e.members, l.Queue); {
		case r != nil:
			q.Owner = m.ClientID
			q.fromReport(r)
			q.excuseSlow(m, s.pace(m, l.Queue))
		case l.Lag == 0, owner != nil && owner.reporting, len(e.members) > 0 && e.members[0].Broadcasting:
		case owner != nil:
			s.infer(ctx, e, &q, owner)
		default:
			e.withoutOwner(&q, s.StuckAfter)
		}
		q.Stuck = q.Reason != "" && q.Reason != StuckUnknown && q.For >= s.StuckAfter
		e.Queues = append(e.Queues, q)
	}
}

func reportedQueue(rt *client.Runtime, r wire.QueueReport) rocketmq.Queue {
	return queueOf(rt, wire.MessageQueue{Topic: r.Topic, Broker: r.Broker, QueueID: r.QueueID})
}

// ownerOf returns the member that has a queue, or nil. While it changes hands, the holder of its lock counts.
func ownerOf(members []memberState, q rocketmq.Queue) (owner *memberState) {
	for i := range members {
		if state, ok := members[i].states[q]; ok && (owner == nil || state.Locked) {
			owner = &members[i]
		}
	}
	return owner
}

// reportOf returns the report that says most about a queue: one with a message, and then the oldest.
func reportOf(rt *client.Runtime, members []memberState, q rocketmq.Queue) (by *memberState, best *wire.QueueReport) {
	topic := rt.Wrap(q.Topic)
	for i := range members {
		for k := range members[i].reports {
			r := &members[i].reports[k]
			if r.Topic != topic || r.Broker != "" && r.Broker != q.Broker || r.QueueID != wire.AnyQueue && int(r.QueueID) != q.ID {
				continue
			}
			if best == nil || cmp.Or(cmp.Compare(min(len(r.OffsetID), 1), min(len(best.OffsetID), 1)), cmp.Compare(r.For, best.For)) > 0 {
				by, best = &members[i], r
			}
		}
	}
	return by, best
}

func (q *QueueDiagnosis) fromReport(r *wire.QueueReport) {
	q.Reason, q.For, q.Error = rocketmq.StuckReason(r.Reason), millis(r.For), r.Error
	switch {
	case r.OffsetID != "":
		q.Message = &BlockingMessage{Offset: r.Offset, ID: r.ID, Key: r.Key, Failures: r.Failures, Stack: r.Stack}
	case q.Reason == rocketmq.StuckLock, q.Reason == rocketmq.StuckEarlierHandler, q.Reason == rocketmq.StuckBroker:
	case q.Lag == 0:
		q.Reason, q.For, q.Error = "", 0, ""
	case q.Reason == rocketmq.StuckPostponed:
	case q.Reason == StuckPaused && q.Behind == 0:
		q.ageUnknown("the application has paused the topic")
	case q.Reason == StuckPaused:
		q.For = q.Behind
	case q.Behind > 0: // the member counts from its last periodic check, when the queue may have been empty
		q.For = min(q.For, q.Behind)
	}
}

// excuseSlow takes back the reason of a queue that only waits for calls of their member's usual length.
func (q *QueueDiagnosis) excuseSlow(m *memberState, p pace) {
	if q.For < p.after || q.Reason != rocketmq.StuckHandler && q.Reason != rocketmq.StuckNoFreeHandler {
		return
	}
	longest := q.For
	if q.Message == nil { // it waits for its turn
		longest = 0
		for _, r := range m.reports {
			longest = max(longest, millis(r.BusyFor))
		}
	}
	if q.Reason == rocketmq.StuckNoFreeHandler { // a topic and its retries wait for each other's calls
		p = p.ofAllTopics(m)
		for _, s := range m.info.Status {
			p.ok = max(p.ok, s.OKTPS)
		}
	}
	switch {
	case !p.ordinary(longest):
	case p.ok > 0:
		*q = QueueDiagnosis{QueueLag: q.QueueLag, Owner: q.Owner}
	case longest >= p.after: // the mean may be that of calls that hung
		*q = QueueDiagnosis{QueueLag: q.QueueLag, Owner: q.Owner, Reason: StuckUnknown}
		q.Error = "a call has run for " + rounded(longest).String() + ", and none has succeeded lately; " + p.measure()
	}
}

// ageUnknown is for a queue of which only Behind could tell how long it has stood still.
func (q *QueueDiagnosis) ageUnknown(state string) {
	q.Reason, q.For, q.Error = StuckUnknown, 0, state+", and the age of the messages is unknown"
}

// withoutOwner judges a queue with a lag that no member lists as its own.
func (e *examination) withoutOwner(q *QueueDiagnosis, after time.Duration) {
	failure := e.Err
	var readers []memberState
	waited := q.Behind // queues change hands when a member starts, however old their messages are
	for _, m := range e.members {
		failure = cmp.Or(failure, m.Err)
		if m.subscribes(q.Queue.Topic) {
			readers = append(readers, m)
			waited = min(waited, max(m.now(nil).Sub(time.UnixMilli(m.setting(wire.InfoStart))), 0))
		}
	}
	all := func(f func(memberState) bool) bool {
		return !slices.ContainsFunc(readers, func(m memberState) bool { return !f(m) })
	}
	switch {
	case failure != nil:
		q.Reason, q.Error = StuckUnknown, failure.Error()
	case len(e.members) == 0 || len(readers) == 0 && !slices.ContainsFunc(e.members, memberState.choosesQueues):
		q.Reason, q.For = StuckNoMember, q.Behind
	case q.Behind > 0 && q.Behind < after:
	case len(readers) > 0 && all(func(m memberState) bool { return m.reporting && m.popping() }):
	case len(readers) == 0 || !all(func(m memberState) bool { return m.Mode == "push" && !m.popping() }):
		q.Reason, q.Error = StuckUnknown, "the members do not report on their queues"
	case wire.IsRetryTopic(q.Queue.Topic) && q.Behind > 0 && q.Behind < longestPull: // members find a new retry topic within 30 s
	case e.earlier == nil: // it may be changing hands
		e.undecided = true
	case q.Behind == 0:
		q.ageUnknown("no member lists the queue as its own")
	case all(func(m memberState) bool { return m.Ordered && !m.reporting }): // Java only lists queues that it has locked
		q.Reason, q.For = rocketmq.StuckLock, waited
	default:
		q.Reason, q.For = StuckNoOwner, waited
	}
}

// subscribes reports whether a member reads a topic. All read the retries of their group.
func (m memberState) subscribes(topic string) bool {
	return wire.IsRetryTopic(topic) || slices.ContainsFunc(m.Subscriptions, func(s Subscription) bool { return s.Topic == topic })
}

// choosesQueues reports whether a member may read topics that it does not name.
func (m memberState) choosesQueues() bool { return m.Mode == "pull" && len(m.Subscriptions) == 0 }

func (m memberState) popping() bool {
	return m.Mode == "pop" || m.info.Pops || slices.ContainsFunc(m.Queues, func(q rocketmq.Queue) bool { return q.ID == int(wire.AnyQueue) })
}
