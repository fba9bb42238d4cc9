package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
	"github.com/gorocketmq/rocketmq/internal/sdk/lease"
	"github.com/gorocketmq/rocketmq/internal/sdk/offset"
)

// This file is the life of a pulled queue, from [queue.run] on.
//
// The queue's goroutine owns its pulls and its position. Others cannot move that position. They end the
// [cursor] that has it: move puts a new one in its place, leaseLost leaves the queue without one, and stop ends the last.
// A queue has no cursor until its offset is known. The goroutine notices each change because queue.attempt ends.
//
// The invariant is that only the current cursor delivers and commits. An ordered queue also needs its lock for
// both, and delivers only when the calls of the cursor before have returned.

// releaseLimit is how long the handlers of a revoked queue may take to return after their context has ended.
// Then the queue is given up with what is done, unless it is ordered.
const releaseLimit = 3 * time.Second

var errOffsetMoved = fmt.Errorf("%w: its offset was moved", rocketmq.ErrRevoked)

var startRetry = retry.Policy{Min: 100 * time.Millisecond, Max: time.Second}

// A queue is one queue of a topic, while this consumer has it.
type queue struct {
	entry
	lease     lease.Lease
	wake      chan struct{} // one slot: wakes the goroutine to check its condition again
	announced atomic.Bool   // the listener knows that it is assigned
	released  chan struct{} // closed when a revoked queue has made its last commit
	wanted    chan struct{} // one slot: a revoked queue has been assigned to this member again
	list      committedList
	isNew     bool // the group has read nothing of it; does not change once it is in the table

	// Only the goroutine uses these. They outlast a cursor, because the application may seek to an offset that was replaced.
	mark          offset.Mark     // of the last message that was pulled or filtered out
	markCheckedOn *remoting.Conn  // nil if it has to be checked
	anchor        offset.Mark     // the mark when the topic was last known to be the same one
	anchorDue     time.Time       // when to check that again
	answeredAt    time.Time       // of the last successful pull; at first, when the queue was acquired
	listening     <-chan struct{} // closed when the listener returns from Assigned, which may seek; may be nil

	mu     sync.Mutex // guards all below, and parts of its cursors
	cursor *cursor    // nil while its offset is not known, or may still change
	served *cursor    // whose calls may be running; may be nil
	// attempt ends when the cursor is replaced or removed, the lock is lost, or the queue is stopped. An offset
	// that is read with this context is only valid until then.
	attempt    context.Context
	endAttempt context.CancelFunc
	stored     int64 // the group's offset when it was last read; it stands in for that of a missing cursor
	continues  bool  // the next cursor goes on where the served one has lost the lock
	lostLock   bool  // it has had its lock, and has not started again since

	movedBack time.Time // when it last went below an offset that was sent
	moves     int       // of its offset
	ended     ending
	interrupt context.CancelFunc // makes the goroutine look at the servers again; nil before the first pull
	changedAt time.Time          // when the servers of its broker changed last, if that has replicas
}

// newQueue makes a queue without a cursor. It must be assigned or discarded.
func (c *core) newQueue(t *topic, key rocketmq.Queue) *queue {
	q := &queue{c: c, topic: t, key: key, storing: run.NewGate(), wake: make(chan struct{}, 1)}
	q.released, q.wanted = make(chan struct{}), make(chan struct{}, 1)
	q.list.turn, q.answeredAt = run.NewTurn(), time.Now()
	q.attempt, q.endAttempt = context.WithCancel(c.handlers)
	q.lease = c.leases.New(lease.Queue{Topic: &t.leases, Key: key, Pulling: q.isPulling, OnLost: q.leaseLost})
	return q
}

// ordered reports whether the queue needs its lock.
func (q *queue) ordered() bool { return q.c.leases.Exclusive() }

// lacksLock reports whether the queue is ordered, and another member may have it.
func (q *queue) lacksLock() bool { return q.ordered() && !q.lease.Held() }

// current returns the cursor, which may be nil.
func (q *queue) current() *cursor {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.cursor
}

func (q *queue) currentAttempt() context.Context {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.attempt
}

// run implements [source].
func (q *queue) run(ctx context.Context) {
	for failures := 0; ; {
		q.mu.Lock()
		attempt, ended := q.attempt, q.ended
		q.mu.Unlock()
		if ended == revoked {
			if takenBack := q.drain(ctx); takenBack {
				continue
			}
			q.release(ctx)
			close(q.released)
			q.c.released(q)
		}
		if ended != notEnded || q.c.handlers.Err() != nil {
			return
		}
		cur, err := q.acquire(attempt)
		switch {
		case cur != nil:
			failures = 0
			cur.pull()
			<-attempt.Done() // Whoever has ended the pulls also decides what comes next.
		case err != nil && attempt.Err() == nil:
			q.c.log.Log(ctx, q.c.cfg.Runtime.LevelOf(err), "queue not started, trying again", "queue", q.key, "err", err)
			clock.Sleep(attempt, clock.Real(), startRetry.Delay(failures))
			failures++
			q.lease.Doubt()
		}
	}
}

// acquire waits until the queue may be pulled, and returns its cursor. That is nil if it has to be called again.
func (q *queue) acquire(attempt context.Context) (*cursor, error) {
	q.mu.Lock()
	hasOffset, served := q.cursor != nil, q.served
	if served == q.cursor {
		served = nil // It has been taken back, and its calls go on.
	}
	q.mu.Unlock()
	if !hasOffset || q.ordered() {
		if err := q.lease.Acquire(attempt); err != nil {
			return nil, err
		}
	}
	if served != nil && !served.IsIdle() {
		await(attempt, served.Idle())
		q.lease.Doubt() // Without pulls, the queue has not noticed a broker that restarts and forgets its locks.
		return nil, nil
	}
	if !hasOffset {
		if err := q.readOffset(attempt); err != nil {
			return nil, err
		}
	}
	if done := q.c.notify(Assigned, q); done != nil { // unless the rebalance has done that
		q.listening = done
	}
	if q.listening != nil {
		await(attempt, q.listening)
	}
	return q.begin(attempt), nil
}

// readOffset gives the queue a cursor where the group is. It has its lease, so the previous owner has had its time to commit.
func (q *queue) readOffset(attempt context.Context) error {
	if q.ordered() {
		start, err := q.topic.start.Start(attempt, q.key, false)
		if err == nil {
			q.open(attempt, start)
		}
		return err
	}
	known := q.resumeOffset()
	last, err := q.topic.start.AwaitLastCommit(attempt, q.key, known)
	if err != nil && attempt.Err() == nil {
		q.c.log.Warn("last commit of a queue's previous owner not read, so messages may be handled twice", "queue", q.key, "err", err)
	}
	q.open(attempt, offset.Start{Offset: last, New: q.isNew && last == known})
	return nil
}

// open gives the queue a cursor at the group's offset, unless the attempt in which that was read has ended.
func (q *queue) open(attempt context.Context, start offset.Start) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if attempt.Err() != nil {
		return
	}
	next := start.Offset
	if q.continues {
		// What was done here is not done again. If another member has had the lock meanwhile,
		// it is further, or has repeated a part of it.
		next = max(next, q.served.Lowest())
	}
	q.stored = start.Offset
	q.cursor = q.newCursorLocked(next)
	q.cursor.commits.NoteStart(start, q.topic.commitAddr(q.host()))
	q.cursor.inherited = !start.Chosen && next > 0
	q.cursor.listRead.Store(start.Chosen) // A group without an offset has no list.
}

// begin lets the cursor deliver and returns it, unless the lock or the attempt has ended meanwhile.
func (q *queue) begin(attempt context.Context) *cursor {
	q.mu.Lock()
	defer q.mu.Unlock()
	if attempt.Err() != nil || q.lacksLock() {
		return nil
	}
	q.cursor.started = true
	q.served = q.cursor
	q.continues, q.lostLock = false, false
	return q.cursor
}

// drain waits for the delivered messages of a revoked queue. An ordered queue waits until its handler has returned, because
// another member would break the order. Its lock is renewed meanwhile, however long that takes. drain ends early,
// and reports that, if the queue has been taken back.
func (q *queue) drain(ctx context.Context) (takenBack bool) {
	c := q.c
	if !q.ordered() && q.lease.Held() {
		c.offsets.commit(ctx, []*queue{q}) // a next owner that knows no claims is about to ask for the offset
	}
	committing := run.NewGroup(ctx)
	defer committing.Stop()
	if c.leases.HandsOver() {
		committing.Go(q.commitWhileDraining)
	}
	return c.delivery.drain(ctx, q)
}

// awaitReturn waits until the calls of a revoked queue have returned or ctx ends. It takes the queue back if that
// is assigned to this member again meanwhile, and reports whether it has.
func (q *queue) awaitReturn(ctx context.Context, served *cursor) bool {
	for {
		select {
		case <-q.wanted:
			if q.takeBack() {
				return true
			}
		case <-served.Idle():
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// takeBack lets a revoked queue go on while its calls are still running. It has kept its lease, so it need not wait for them.
func (q *queue) takeBack() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	cur, table := q.cursor, &q.c.table
	if cur == nil || cur != q.served || cur.commits.Voided() || cur.Interrupted() || !q.lease.Held() {
		return false
	}
	table.mu.Lock()
	defer table.mu.Unlock()
	if table.closing || q.topic.removed || !cur.feed.TakeBack() {
		return false
	}
	q.stage, q.ended = assigned, notEnded
	q.renewAttemptLocked()
	cur.pulling, cur.stopPulling = context.WithCancel(cur.Context())
	cur.status.conn = nil // The next puller connects, and checks whether another client has read the queue.
	cur.window.Store(nil)
	q.c.rebalanceSoon() // The group may have changed again.
	return true
}

// release commits the offset of a queue that has been drained, and leaves the queue to its next owner.
func (q *queue) release(ctx context.Context) {
	c, self := q.c, []*queue{q}
	if cur := q.current(); cur != nil {
		cur.Revoke()
		cur.Cancel(rocketmq.ErrRevoked)
	}
	c.notifyAndWait(ctx, q.leaveEvent(), q)

	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.requestTimeout())
	defer cancel()
	awaitEarlierCommits(last, self)
	var err error
	switch {
	case !q.ordered():
		err = c.offsets.commitLast(last, q)
	case q.handlersDone():
		err = c.offsets.commitNow(last, self, true)
	default:
		return // The consumer has closed, and the lock expires.
	}
	if err == nil {
		c.handOverFinished(last, self)
	}
	if err := q.releaseLease(ctx, last); err != nil {
		c.log.Warn("revoked queue not unlocked, its next owner waits until the lock expires", "queue", q.key, "err", err)
	}
	if err != nil {
		c.log.Warn("offset of a revoked queue not committed, its messages are redelivered", "queue", q.key, "err", err)
	}
}

// releaseLease makes its first attempt with last, which a busy broker may have used up for the commit. It tries again
// after a timeout, because the next owner would wait for a minute.
func (q *queue) releaseLease(ctx, last context.Context) error {
	const retries = 3
	self := []lease.Lease{q.lease}
	err := q.c.leases.Release(last, q.host(), self)
	for range retries {
		if !errors.Is(err, context.DeadlineExceeded) || q.c.table.isClosing() {
			break
		}
		err = q.c.leases.Release(ctx, q.host(), self)
	}
	return err
}

func leasesOf(qs []*queue) []lease.Lease {
	leases := make([]lease.Lease, len(qs))
	for i, q := range qs {
		leases[i] = q.lease
	}
	return leases
}

// commitWhileDraining commits the progress of a stopped queue regularly. If one call hangs, the next owner stops
// waiting or the lock expires, and that owner then need not repeat the other calls.
func (q *queue) commitWhileDraining(ctx context.Context) {
	every := max(min(time.Second, q.c.drainTimeout/4), 10*time.Millisecond)
	for clock.Sleep(ctx, clock.Real(), every) {
		// The request is not cancelled with ctx, or the last commit could overtake it.
		request, cancel := context.WithTimeout(context.WithoutCancel(ctx), q.c.requestTimeout())
		_ = q.commitProgress(request) // release tries again, and warns
		cancel()
	}
}

// commitProgress commits the offset and the finished messages of a stopped queue whose calls still run.
func (q *queue) commitProgress(ctx context.Context) error {
	if err := q.c.offsets.commitLast(ctx, q); err != nil {
		return err
	}
	return q.commitFinished(ctx)
}

// The rest of this file is what other goroutines can do to a queue.

// stop implements [source].
func (q *queue) stop(why ending, drain time.Duration) bool {
	q.mu.Lock()
	cur, running, endAttempt := q.cursor, q.ended == notEnded, q.endAttempt
	q.ended = cmp.Or(q.ended, why)
	if cur == nil || !cur.started {
		endAttempt() // under the lock, so that it neither gets a cursor nor begins
	}
	q.mu.Unlock()
	if cur == nil || !running && why == revoked {
		return running
	}
	switch {
	case cur.feed != nil && cur.feed.StopWithoutGaps(drain):
	case why == revoked && q.retriesWhileDraining():
		cur.feed.StopWhenIdle()
	case why == revoked:
		cur.Revoke()
		q.c.delivery.stop(cur)
	default:
		q.c.delivery.stop(cur)
	}
	cur.stopPulling()
	endAttempt()
	return running
}

// retriesWhileDraining reports whether messages that fail after the queue was revoked go to the retry topic. Otherwise
// the next owner would begin with them, and repeat all later ones. After an Unsubscribe, a retry may find no handler.
func (q *queue) retriesWhileDraining() bool {
	claimed := q.c.leases.NeedsMembership() && q.lease.Held()
	q.c.table.mu.Lock()
	defer q.c.table.mu.Unlock()
	return claimed && q.c.retries != nil && !q.topic.removed
}

// discard ends a queue that has not been assigned.
func (q *queue) discard() {
	q.stop(closed, 0)
	if cur := q.current(); cur != nil {
		cur.Cancel(rocketmq.ErrClosed)
	}
}

// move continues at another offset, which is committed soon, also if it is lower. What is cached is dropped.
// It does nothing unless from is the current cursor or nil. set may change the new cursor. move reports whether
// the queue goes on.
func (q *queue) move(from *cursor, next int64, set func(*cursor)) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	old := q.cursor
	switch {
	case from != nil && from != old:
		return false
	case q.ended != notEnded && !q.ordered():
		// The next owner was told, too. What is still done here must not be committed over its offset. That of
		// an ordered queue reads the offset once it has the lock, so release commits the new one.
		if old != nil {
			old.commits.Void()
		}
		return false
	}
	var cur *cursor
	if !q.lacksLock() { // Otherwise the member that has the lock applies the new offset.
		cur = q.newCursorLocked(next)
		cur.moved = true
		if set != nil {
			set(cur)
		}
	}
	if old != nil && next < old.commits.Highest() {
		q.movedBack = time.Now()
	}
	q.stored, q.continues = next, false
	q.replaceLocked(cur, errOffsetMoved)
	q.moves++
	q.c.commitAtOnce()
	return q.ended == notEnded
}

// leaseLost is called when another member may have had the queue.
func (q *queue) leaseLost(why string) {
	if q.ordered() {
		q.lockLost(why)
	} else if q.c.revoke(q) { // The next rebalance takes it over again, at the group's offset.
		q.c.log.Info("a queue is given up, because this member was away", "queue", q.key, "reason", why)
	}
}

// lockLost ends the context of the handler and drops the cache. Nothing is committed, because the next owner
// has read the offset. The queue then waits for the lock again.
func (q *queue) lockLost(why string) {
	cause := fmt.Errorf("%w: the lock of queue %s is lost: %s", rocketmq.ErrRevoked, q.key, why)
	q.mu.Lock()
	old, ended := q.cursor, q.ended != notEnded
	if !ended {
		q.c.notify(Lost, q) // before the goroutine can announce the queue again
	}
	q.lostLock = true
	pulled := !ended && old != nil && old.started
	switch {
	case ended && old != nil:
		old.feed.Stop() // it may be filling its gaps
		old.Cancel(cause)
	case ended:
	case old != nil && old.moved && !old.started: // The offset that somebody has chosen still holds.
		q.renewAttemptLocked()
	default: // An offset that it has read, or is reading, is outdated.
		if pulled {
			q.stored, q.continues = old.Lowest(), true
		}
		q.replaceLocked(nil, cause)
	}
	q.mu.Unlock()
	if pulled {
		q.c.log.Warn("lock of a queue lost, waiting to get it back", "queue", q.key, "reason", why)
	}
}

// replaceLocked ends the current cursor at once, with all that its handlers have done since the last commit. cur may be nil.
func (q *queue) replaceLocked(cur *cursor, cause error) {
	if old := q.cursor; old != nil {
		old.commits.Void()
		old.Revoke()
		q.c.delivery.stop(old)
		old.Cancel(cause) // which ends its pulling
	}
	q.cursor = cur
	if !q.ordered() {
		q.served = nil // Nothing waits for its calls.
	}
	if q.ended == notEnded {
		q.renewAttemptLocked()
	} else if cur != nil {
		q.c.delivery.stop(cur)
		cur.stopPulling()
	}
}

func (q *queue) renewAttemptLocked() {
	q.endAttempt()
	q.attempt, q.endAttempt = context.WithCancel(q.c.handlers)
}

// serversChanged is called when the queue's broker has another master, or one of its servers goes down or
// comes back. The goroutine ends its pause after a failure, and takes back a pull that waits at the wrong server.
func (q *queue) serversChanged() {
	q.mu.Lock()
	if q.replicated() {
		q.changedAt = time.Now()
		if q.cursor != nil {
			q.cursor.commits.Expire() // A replica may have dropped the offset that it was sent, and be the master now.
		}
	}
	q.mu.Unlock()
	q.lookAgain()
}

func (q *queue) lookAgain() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.interrupt != nil {
		q.interrupt()
	}
}

// isPulling reports whether the queue has pulls.
func (q *queue) isPulling() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return !waits[q.waitLocked()].acquiring
}

// handlersDone reports whether all calls of a stopped queue have returned.
func (q *queue) handlersDone() bool {
	served := q.serving()
	return served == nil || served.IsIdle()
}

// serving returns the cursor whose calls may be running, or nil.
func (q *queue) serving() *cursor {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.served
}

// feed implements [source].
func (q *queue) feed() *dispatch.Feed {
	if served := q.serving(); served != nil {
		return served.feed
	}
	return nil
}

// blockages implements [source].
func (q *queue) blockages() (*dispatch.Feed, []dispatch.Blockage) {
	cur := q.current()
	if cur == nil {
		return nil, nil
	}
	if m := cur.First(); m.Page != nil {
		return cur.feed, []dispatch.Blockage{cur.feed.Blockage(m)}
	}
	return cur.feed, nil
}

// skipped implements [source]. It ends the context of the other calls at the queue, too.
func (q *queue) skipped(f *dispatch.Feed, m cache.Message) {
	if cur := q.current(); cur != nil && cur.feed == f && !m.Page.Finished(m.Index) && !cur.Stopped() {
		finished := cur.finishedList()
		q.move(cur, m.View.Offset+1, func(next *cursor) {
			next.finished = finished
			next.listRead.Store(true)
		})
	}
}

// await waits for a channel, and returns false if ctx ends first.
func await(ctx context.Context, c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	case <-ctx.Done():
		return false
	}
}
