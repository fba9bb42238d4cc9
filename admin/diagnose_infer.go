package admin

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A member without reports, such as Java's, only tells its cached offsets, a few times, and its pace. The age of a
// message does not say how long a call has had it, because it may have waited in a backlog. So a message is blamed
// only if a call is known to have it, and the least that this call can have taken is far beyond the member's usual.

// orderedTurn is how long Java keeps a thread at one ordered queue while others wait.
const orderedTurn = time.Minute

// inference is what is known of a queue with a lag whose owner has no reports.
type inference struct {
	pace
	q      *QueueDiagnosis
	owner  *memberState
	state  wire.ProcessQueueInfo
	before []wire.ProcessQueueInfo // at the earlier looks
	offset int64                   // of the first unfinished message
	now    time.Time               // by the owner's clock
	age    time.Duration           // the longest that the owner can have had that message
}

// firstUnfinished returns the offset at which a member without reports stands, and whether it has that message.
func firstUnfinished(s wire.ProcessQueueInfo) (offset int64, held bool) {
	switch {
	case s.TransactionCount > 0:
		return s.TransactionMin, true
	case s.CachedCount > 0:
		return s.CachedMinOffset, true
	}
	return s.CommitOffset, false
}

// moved reports whether the owner of a queue has gone on since its last commit, or since an earlier look.
func (e *examination) moved(q *QueueDiagnosis, owner *memberState) bool {
	state := owner.states[q.Queue]
	offset, _ := firstUnfinished(state)
	for _, members := range e.earlier {
		m := ownerOf(members, q.Queue)
		if m == nil || m.ClientID != owner.ClientID {
			return true
		}
		if was, _ := firstUnfinished(m.states[q.Queue]); was != offset {
			return true
		}
	}
	return state.CommitOffset > q.Offset
}

// infer judges a queue with a lag whose owner has no reports.
func (s *diagnosing) infer(ctx context.Context, e *examination, q *QueueDiagnosis, owner *memberState) {
	p := s.pace(owner, q.Queue)
	if q.Behind > 0 && q.Behind < p.after || e.moved(q, owner) {
		return
	}
	n := inference{pace: p, q: q, owner: owner, state: owner.states[q.Queue], age: q.Behind + time.Since(e.began)}
	var last *memberState
	for _, members := range e.earlier {
		last = ownerOf(members, q.Queue)
		n.before = append(n.before, last.states[q.Queue])
	}
	var held bool
	n.offset, held = firstUnfinished(n.state)
	n.now = owner.now(last)
	n.age = n.since(owner.setting(wire.InfoStart))
	switch idle := min(time.Since(time.UnixMilli(n.state.LastConsumeTime)), q.Behind); {
	case q.Behind == 0:
		q.ageUnknown("the owner does not report")
	case owner.Ordered && !n.state.Locked:
		q.Reason, q.For = rocketmq.StuckLock, idle
	case !held && idle >= max(p.after, longestPull):
		q.Reason, q.For = StuckNoProgress, idle
	case !held:
	case last == nil:
		e.undecided = true
	case n.offset < q.Offset:
		q.Reason, q.For = StuckNoProgress, q.Behind
		q.Error = fmt.Sprintf("the group has been moved to offset %d, but the owner is still at %d", q.Offset, n.offset)
	case owner.Mode == "pull":
		n.polled()
	case !owner.Ordered:
		n.concurrent()
	case !n.calledSinceFirstLook():
		n.ordered(ctx, s.a)
	case len(n.before) < maxLooks-1: // most failures pass
		e.undecided = true
	default:
		n.failing()
	}
}

// since returns the age of one of the owner's times, as far as it matters to the message.
func (n *inference) since(ms int64) time.Duration { return min(n.now.Sub(time.UnixMilli(ms)), n.age) }

// Java sets LastConsumeTime when an ordered call begins, when a concurrent one ends, and when it takes the queue.
func (n *inference) idle() time.Duration { return n.since(n.state.LastConsumeTime) }

func (n *inference) calledSinceFirstLook() bool {
	return n.state.LastConsumeTime > n.before[0].LastConsumeTime
}

// workload describes all queues of a member.
type workload struct {
	messages, queues int64 // that it holds, and in which it does
	lastCall         int64 // the latest LastConsumeTime
	lastEnd          int64 // the same of a concurrent member, without queues in which no call has ended
}

func (m *memberState) workload() (w workload) {
	for _, s := range m.states {
		held := int64(s.CachedCount) + int64(s.TransactionCount)
		w.messages, w.queues, w.lastCall = w.messages+held, w.queues+min(held, 1), max(w.lastCall, s.LastConsumeTime)
		if hasEndedCall(s) {
			w.lastEnd = max(w.lastEnd, s.LastConsumeTime)
		}
	}
	return w
}

// hasEndedCall is for concurrent members. They lock nothing, so LastLockTime remains the time at which they took the queue.
func hasEndedCall(s wire.ProcessQueueInfo) bool { return s.LastConsumeTime > s.LastLockTime }

// limitUsual stands in for the mean, which Java forgets after a minute without calls in its first ten minutes.
func (n *inference) limitUsual(d time.Duration) { n.usual, n.atMost = max(d, time.Millisecond), true }

func (n *inference) unknown(format string, args ...any) {
	n.q.Reason, n.q.Error = StuckUnknown, fmt.Sprintf(format, args...)
}

// blame names the first message, unless its call has up to inCall, of which any may be at fault.
func (n *inference) blame(why rocketmq.StuckReason, d time.Duration, inCall int64) {
	n.q.Reason, n.q.For = why, d
	if inCall > 1 {
		n.q.Error = fmt.Sprintf("the call has a batch of up to %d messages from offset %d, and the owner does not tell which is at fault", inCall, n.offset)
		return
	}
	if n.q.Message = (&BlockingMessage{Offset: n.offset}); why == rocketmq.StuckHandler {
		n.q.Error = n.measure()
	}
}

// polled judges a queue of an application that polls. It has not seen the first cached message, which is thus never at fault.
func (n *inference) polled() {
	switch idle := n.idle(); {
	case idle >= max(n.after, n.timeout):
		n.q.Reason, n.q.For, n.q.Error = StuckNoProgress, idle, "the application does not poll the queue"
	case n.since(n.owner.workload().lastCall) >= n.after:
		n.unknown("the application has not polled for %v, and may be slow or hang", rounded(idle))
	}
}

// ordered judges a queue in which no call has begun since the first look.
func (n *inference) ordered(ctx context.Context, a *Client) {
	idle, load := n.idle(), n.owner.workload()
	if n.usual == 0 && idle >= n.after && n.state.TransactionCount > 0 && n.offset > 0 && !n.owner.filters(n.q.Queue.Topic) {
		// The message before was handled between its arrival and this call, unless the owner has begun after it.
		start := n.owner.setting(wire.InfoStart)
		if m, err := a.messageAt(ctx, n.q.Queue, n.offset-1); err == nil && start > 0 && m.StoredAt.UnixMilli() > start {
			n.limitUsual(time.Since(m.StoredAt) - idle)
		}
	}
	switch inCall := int64(n.state.TransactionCount); {
	case inCall == 0 && n.threads > 0 && load.queues > n.threads:
		n.awaitsThread(load)
	case inCall == 0 && idle >= n.after: // no call has the message, so it may not be at fault
		n.q.Reason, n.q.For = StuckNoProgress, idle
		n.q.Error = "a call from before a skip or reset hangs, all its threads are busy, or it pauses after a failure"
	case inCall == 0:
		n.unknown("no call has the message at offset %d; the owner may pause after a failure", n.offset)
	case n.hangs(idle):
		n.blame(rocketmq.StuckHandler, idle, inCall)
	case !n.ordinary(idle):
		n.unknown("the call at offset %d has run for %v, and may be slow or hang; %s", n.offset, rounded(idle), n.measure())
	case n.age >= n.after && n.failingShare(max(n.usual, idle)) >= 0.25:
		n.unknown("calls of the owner fail, and it does not tell whether that at offset %d is a retry", n.offset)
	}
}

// awaitsThread judges an ordered queue of a member that has more queues with messages than threads.
func (n *inference) awaitsThread(load workload) {
	all, quiet := n.ofAllTopics(n.owner), n.since(load.lastCall)
	round := time.Duration((load.queues+n.threads-1)/n.threads) * (orderedTurn + all.usual)
	switch {
	case all.hangs(quiet):
		n.q.Reason, n.q.For = rocketmq.StuckNoFreeHandler, quiet
	case !all.ordinary(quiet), n.idle() > max(n.after, 2*round):
		n.unknown("it has waited for a thread for %v; %s", rounded(n.idle()), all.measure())
	}
}

// failingShare is 1 if the owner fails as often as one ordered queue would that never succeeds.
func (n *inference) failingShare(call time.Duration) float64 {
	pause := cmp.Or(millis(n.owner.setting("suspendCurrentQueueTimeMillis")), time.Second)
	return n.failed / float64(n.held()) * (call + pause).Seconds()
}

// held returns how many messages the call with the first one can have.
func (n *inference) held() int64 {
	return min(n.batch, int64(n.state.CachedCount)+int64(n.state.TransactionCount))
}

// failing judges an ordered queue whose first message has been tried again. The owner's count of failures limits
// for how long that has gone on.
func (n *inference) failing() {
	d := n.age
	if share := n.failingShare(n.usual); n.ok+n.failed > 0 && share < 0.5 {
		d = min(d, time.Duration(share*float64(statsWindow)))
	}
	triedTwice := n.before[1].LastConsumeTime < n.state.LastConsumeTime
	if d >= n.after && (triedTwice || n.state.TransactionCount == 0) {
		n.blame(rocketmq.StuckSuspended, d, n.held())
	} else if n.age >= n.after {
		n.unknown("the message at offset %d has failed, and the owner does not tell how often", n.offset)
	}
}

// concurrent judges a queue of a member whose threads take the messages of all queues in the order of their arrival.
func (n *inference) concurrent() {
	if n.offset > n.q.Offset { // the age is that of a message that the filter has left out
		n.age -= longestPull / 2
	}
	n.age = n.since(n.state.LastLockTime)
	load, passed, width := n.owner.workload(), n.passed(), max(n.threads, 1)*n.batch
	if n.usual == 0 && passed > 0 { // those have arrived after the first, and were done by the last call's end
		n.limitUsual(time.Duration(float64(n.age-n.idle()) * min(float64(width)/float64(passed), 1)))
	}
	all, quiet, ran := n.ofAllTopics(n.owner), n.since(load.lastCall), n.leastCall(load, passed)
	turn := all.usual * time.Duration(1+max(load.messages, load.queues*n.owner.setting("pullBatchSize"))/width)
	// With a filter, only a call that ends while nothing waits shows that later messages pass.
	outrun := passed > ordinaryCall*width || n.owner.filters(n.q.Queue.Topic) && n.calledSinceFirstLook() && int64(n.state.CachedCount) <= width
	switch {
	case n.ordinary(n.age):
	case n.hangs(ran):
		n.blame(rocketmq.StuckHandler, n.age, n.held())
	case all.hangs(quiet):
		n.q.Reason, n.q.For, n.q.Error = StuckNoProgress, quiet, "none of its calls ends, and it does not tell which messages they have"
	case outrun, !n.ordinary(ran), !all.ordinary(quiet), n.idle() > max(n.after, ordinaryCall*turn):
		n.unknown("the message at offset %d is not finished, and may wait for a thread, be slow or hang; %s", n.offset, n.measure())
	}
}

// passed returns how many messages after the first a concurrent member is known to have finished.
func (n *inference) passed() int64 {
	s, m := n.state, n.owner
	if m.filters(n.q.Queue.Topic) || !hasEndedCall(s) {
		return 0
	}
	cached, span := int64(s.CachedCount), s.CachedMaxOffset-s.CachedMinOffset
	passed := span + 1 - cached
	// If nothing keeps it from pulling, it has had the messages after its cache, too.
	if cached <= max(n.threads, 1)*n.batch && cached < m.setting("pullThresholdForQueue") && span <= m.setting("consumeConcurrentlyMaxSpan") &&
		int64(s.CachedMiB) < m.setting("pullThresholdSizeForQueue") && m.setting("pullInterval") == 0 {
		passed += max(n.q.End-1-s.CachedMaxOffset, 0)
	}
	return passed
}

// leastCall returns how long a concurrent call has had the first message at least, or 0 if it may not have begun.
func (n *inference) leastCall(load workload, passed int64) (ran time.Duration) {
	// The margin is for threads that still hang in queues that the member has dropped.
	spare := n.threads > 0 && load.messages <= max(n.threads/2, 1) && load.lastEnd > n.state.LastLockTime
	switch {
	case passed > 0 || n.calledSinceFirstLook(): // it has begun before a later one ended
		ran = n.idle()
	case spare: // it has begun when it arrived, or when a thread became free
		ran = n.since(load.lastCall)
	default:
		return 0
	}
	if n.threads == 0 || n.ok+n.failed == 0 {
		return ran
	}
	width, busy := float64(n.threads*n.batch), 0.0
	ran = max(ran, time.Duration(min(float64(passed)*float64(n.usual)/width, float64(n.age))))
	for _, s := range n.owner.info.Status {
		busy += (s.OKTPS + s.FailedTPS) * meanCall(s).Seconds() / float64(n.threads)
	}
	if busy < 0.5 && (spare || float64(load.messages) <= width/2) { // it cannot have waited for longer than the threads were busy
		ran = max(ran, n.age-statsDelay-time.Duration(busy*float64(statsWindow)))
	}
	return ran
}
