package consume

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
)

// This file is the life of a pulled queue, from [queue.run] on.
//
// The queue's goroutine owns its pulls and its position. Others cannot move that position. They end the
// [cursor] that has it: move and loseLock put a new one in its place, and stop ends the last. The goroutine
// notices because the cursor's context ends.
//
// The invariant is that only the current cursor delivers and commits. An ordered queue also needs its lock for
// both, and delivers only when the calls of the cursor before have returned.

// releaseLimit is how long the handlers of a revoked queue may take to return after their context has ended.
// Then the queue is given up with what is done, unless it is ordered.
const releaseLimit = 3 * time.Second

var errOffsetMoved = fmt.Errorf("%w: its offset was moved", rocketmq.ErrRevoked)

// A queue is one queue of a topic, while this consumer has it.
type queue struct {
	entry
	lock      *lock         // nil unless it is ordered
	wake      chan struct{} // one slot: what the goroutine waits for may have come
	announced atomic.Bool   // the listener knows that it is assigned
	released  chan struct{} // closed when a revoked queue has made its last commit

	mu        sync.Mutex // guards all below, and parts of its cursors and of its lock
	cursor    *cursor
	served    *cursor   // whose calls may be running
	movedBack time.Time // when it last went below an offset that was sent
	moves     int       // of its offset
	ended     ending
	interrupt context.CancelFunc // makes the goroutine look at the servers again; nil before the first pull
	changedAt time.Time          // when the servers of its broker changed last, if that has replicas
}

// newQueue makes a queue that is to be pulled from an offset. It must be assigned or discarded.
func (c *core) newQueue(t *topic, key rocketmq.Queue, offset int64) *queue {
	q := &queue{entry: entry{c: c, topic: t, key: key, storing: run.NewGate()}, wake: make(chan struct{}, 1), released: make(chan struct{})}
	if c.locks != nil {
		q.lock = &lock{epoch: c.epoch}
	}
	q.cursor = q.newCursor(offset)
	q.served = q.cursor
	return q
}

func (q *queue) current() *cursor {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.cursor
}

// run implements [source].
func (q *queue) run(ctx context.Context) {
	if q.c.claims != nil {
		q.c.claims.add(q)
	}
	for cur := q.current(); ; {
		if q.acquire(cur) {
			cur.pull()
		}
		q.mu.Lock()
		next, ended := q.cursor, q.ended
		q.mu.Unlock()
		if next != cur {
			cur = next
			continue
		}
		if ended == revoked {
			q.release(ctx)
			if q.c.claims != nil {
				q.c.claims.drop(q)
			}
			close(q.released)
			q.c.released(q)
		}
		return
	}
}

// acquire waits until a cursor may be pulled. It returns false if the cursor ends first.
func (q *queue) acquire(cur *cursor) bool {
	ctx := cur.pulling
	// Without pulls the queue does not notice a broker that restarts and forgets its locks.
	// So after waiting for anything else, it needs a lock that was granted since.
	var waited time.Time
	confirmLock := func() {
		waited = time.Now()
		q.renewLockSoon()
	}
	for failures := 0; ctx.Err() == nil; {
		q.mu.Lock()
		pending, served := cur.pending, q.served
		held := q.lock == nil || q.lock.held() && !q.lock.lockedAt.Before(waited)
		q.mu.Unlock()
		switch {
		case !held:
			await(ctx, q.wake)
		case served != cur && !served.IsIdle():
			await(ctx, served.Idle())
			confirmLock()
		case pending && q.lock == nil:
			q.takeOver(ctx, cur)
		case pending:
			if err := q.readOffset(ctx, cur); err != nil && ctx.Err() == nil {
				q.c.log.Log(ctx, q.c.cfg.Runtime.LevelOf(err), "queue not started, trying again", "queue", q.key, "err", err)
				clock.Sleep(ctx, clock.Real(), lockRetry.Delay(failures))
				failures++
				confirmLock()
			}
		default:
			q.c.notifyAndWait(ctx, Assigned, q) // unless the rebalance has done that
			if q.begin(cur) {
				return true
			}
		}
	}
	return false
}

// begin lets a cursor deliver, unless the lock was lost or the cursor has ended meanwhile.
func (q *queue) begin(cur *cursor) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if cur.pending || cur != q.cursor || q.ended != notEnded || q.lock != nil && !q.lock.held() {
		return false
	}
	cur.started, q.served = true, cur
	if q.lock != nil {
		q.lock.lost = false
	}
	return true
}

// readOffset sets a cursor to where the group is. The queue has its lock, so the previous owner has committed.
func (q *queue) readOffset(ctx context.Context, cur *cursor) error {
	off, stored, err := q.c.startOffset(ctx, q.topic, q.key, false)
	if err != nil {
		return err
	}
	q.mu.Lock()
	cur.commit.sent, cur.commit.began = -1, -1
	if stored {
		cur.noteStoredLocked(off)
	}
	// What was done here is not done again. If another member has had the lock meanwhile,
	// it is further, or has repeated a part of it.
	if cur.continues {
		off = max(off, q.served.Lowest())
	}
	cur.SetNext(off)
	cur.pending = false
	q.mu.Unlock()
	if !stored {
		err = q.c.offsets.commitNow(ctx, []*queue{q}, false)
	}
	if err != nil {
		q.mu.Lock()
		cur.pending = true
		q.mu.Unlock()
	}
	return err
}

// release waits for the delivered messages of a revoked queue, commits its offset, and leaves it to its next
// owner. An ordered queue does that only when its handler has returned: another member would break the order.
// Until then its lock is renewed, however long it takes.
func (q *queue) release(ctx context.Context) {
	c, self := q.c, []*queue{q}
	if q.lock == nil {
		c.offsets.commit(ctx, self) // a next owner that knows no claims is about to ask for the offset
	}
	committing := run.NewGroup(ctx)
	if c.claims != nil {
		committing.Go(q.commitWhileDraining)
	}
	c.delivery.drain(ctx, q)
	committing.Stop()
	q.current().Revoke()
	q.cancelCalls(rocketmq.ErrRevoked)
	c.notifyAndWait(ctx, q.leaveEvent(), q)

	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.requestTimeout())
	defer cancel()
	awaitEarlierCommits(last, self)
	var err error
	switch {
	case q.lock == nil:
		err = c.offsets.commitLast(last, q)
	case q.handlersDone():
		err = c.offsets.commitNow(last, self, true)
		if err := c.locks.unlock(last, q.host(), self); err != nil {
			c.log.Warn("revoked queue not unlocked, its next owner waits until the lock expires", "queue", q.key, "err", err)
		}
	}
	if err != nil {
		c.log.Warn("offset of a revoked queue not committed, its messages are redelivered", "queue", q.key, "err", err)
	}
}

// commitWhileDraining is for a next owner that stops waiting because one call hangs. It need not repeat earlier ones.
func (q *queue) commitWhileDraining(ctx context.Context) {
	for clock.Sleep(ctx, clock.Real(), commitEvery) {
		// The request is not cancelled with ctx, or the last commit could overtake it.
		request, cancel := context.WithTimeout(context.WithoutCancel(ctx), q.c.requestTimeout())
		_ = q.c.offsets.commitLast(request, q) // release tries again, and warns
		cancel()
	}
}

// The rest of this file is what other goroutines can do to a queue.

// stop implements [source].
func (q *queue) stop(why ending, drain time.Duration) bool {
	q.mu.Lock()
	cur, running := q.cursor, q.ended == notEnded
	q.ended = cmp.Or(q.ended, why)
	q.mu.Unlock()
	if !running && why == revoked {
		return false
	}
	if cur.feed == nil || !cur.feed.StopWithoutGaps(drain) {
		if why == revoked && !q.retriesWhileDraining() {
			cur.Revoke()
		}
		q.c.delivery.stop(cur)
	}
	cur.stopPulling()
	return running
}

// retriesWhileDraining reports whether messages that fail after the queue was revoked go to the retry topic. Otherwise
// the next owner would begin with them, and repeat all later ones. After an Unsubscribe, a retry may find no handler.
func (q *queue) retriesWhileDraining() bool {
	q.c.table.mu.Lock()
	defer q.c.table.mu.Unlock()
	return q.c.claims != nil && q.c.retries != nil && !q.topic.removed
}

// discard ends a queue that has not been assigned.
func (q *queue) discard() {
	q.stop(closed, 0)
	q.cancelCalls(rocketmq.ErrClosed)
}

// move continues at another offset, which is committed soon, also if it is lower. What is cached is dropped.
// It does nothing unless from is the current cursor or nil. set may change the new cursor. move reports whether
// that will be pulled.
func (q *queue) move(from *cursor, next int64, set func(*cursor)) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case from != nil && from != q.cursor:
		return false
	case q.ended != notEnded && q.lock == nil:
		// The next owner was told, too. What is still done here must not be committed over its offset. That of
		// an ordered queue reads the offset once it has the lock, so release commits the new one.
		q.cursor.replaced.Store(true)
		return false
	}
	cur := q.newCursor(next)
	cur.pending = q.lock != nil && !q.lock.held() // the member that has the lock applies the new offset
	cur.moved = !cur.pending
	if set != nil {
		set(cur)
	}
	if next < q.cursor.commit.highest.Load() {
		q.movedBack = time.Now()
	}
	q.replaceLocked(cur, errOffsetMoved)
	q.moves++
	q.c.commitAtOnce()
	return q.ended == notEnded
}

// loseLock ends the context of the handler and drops the cache. Nothing is committed, because the next owner
// has read the offset. The queue then waits for the lock again.
func (q *queue) loseLock(why string) {
	if q.lock.lease.Swap(0) == 0 {
		return
	}
	cause := fmt.Errorf("%w: the lock of queue %s is lost: %s", rocketmq.ErrRevoked, q.key, why)
	q.mu.Lock()
	old, ended := q.cursor, q.ended != notEnded
	if !ended {
		q.c.notify(Lost, q) // before the goroutine can announce the queue again
	}
	q.lock.lost = true
	switch {
	case ended:
		old.feed.Stop() // it may be filling its gaps
		old.Cancel(cause)
	case old.started || !old.moved: // an offset that it has read, or is reading, is outdated
		cur := q.newCursor(0)
		cur.pending, cur.continues = true, old.started || old.continues
		q.replaceLocked(cur, cause)
	}
	pulled := !ended && old.started
	q.mu.Unlock()
	if pulled {
		q.c.log.Warn("lock of a queue lost, waiting to get it back", "queue", q.key, "reason", why)
		q.renewLockSoon()
	}
}

// replaceLocked ends the current cursor at once, with all that its handlers have done since the last commit.
func (q *queue) replaceLocked(cur *cursor, cause error) {
	old := q.cursor
	old.replaced.Store(true)
	old.Revoke()
	q.c.delivery.stop(old)
	old.Cancel(cause) // which ends its pulling
	if q.cursor = cur; q.lock == nil {
		q.served = cur
	}
	if q.ended != notEnded {
		q.c.delivery.stop(cur)
		cur.stopPulling()
	}
}

// serversChanged is called when the queue's broker has another master, or one of its servers goes down or
// comes back. The goroutine ends its pause after a failure, and takes back a pull that waits at the wrong server.
func (q *queue) serversChanged() {
	q.mu.Lock()
	if q.replicated() {
		// A replica may have dropped the offset that it was sent, and be the master now.
		q.cursor.commit.at, q.changedAt = time.Time{}, time.Now()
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

// cancelCalls ends the context of the calls.
func (q *queue) cancelCalls(cause error) { q.current().Cancel(cause) }

// handlersDone reports whether all calls of a stopped queue have returned.
func (q *queue) handlersDone() bool { return q.serving().IsIdle() }

func (q *queue) serving() *cursor {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.served
}

// feed implements [source].
func (q *queue) feed() *dispatch.Feed { return q.serving().feed }

// blockages implements [source].
func (q *queue) blockages() (*dispatch.Feed, []dispatch.Blockage) {
	cur := q.current()
	if m := cur.First(); m.Page != nil {
		return cur.feed, []dispatch.Blockage{cur.feed.Blockage(m)}
	}
	return cur.feed, nil
}

// skipped implements [source]. It ends the context of the other calls at the queue, too.
func (q *queue) skipped(f *dispatch.Feed, m cache.Message) {
	if cur := q.current(); cur.feed == f && !m.Page.Finished(m.Index) && !cur.Stopped() {
		q.move(cur, m.View.Offset+1, nil)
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
