package consume

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client/readahead"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
	"github.com/gorocketmq/rocketmq/internal/sdk/lease"
	"github.com/gorocketmq/rocketmq/internal/sdk/offset"
	"github.com/gorocketmq/rocketmq/internal/sdk/retrypolicy"
)

// A cursor is one pass over a queue, with its cache and its commits. Its offsets only grow: when the offset is
// moved, the queue gets a new cursor. So results that come late finish messages of a cache that nobody looks at.
type cursor struct {
	*cache.Cache
	q      *queue
	feed   *dispatch.Feed // nil without handlers
	polled *polledState   // nil with handlers
	made   time.Time
	madeAt int64 // its first offset

	pulling     context.Context // ends before that of the handlers, or with it
	stopPulling context.CancelFunc
	commits     *offset.Commits
	wait        atomic.Uint32 // what the goroutine waits for, once it has started
	window      atomic.Pointer[readahead.Window]
	listRead    atomic.Bool   // the previous owner's list of finished messages has been asked for
	overtaken   chan struct{} // one slot: more messages may be finished behind a running call; nil unless it keeps a list

	// queue.mu guards these.
	moved     bool        // it was made for an offset that somebody has chosen
	inherited bool        // it begins at an offset of an earlier owner, which may have left a mark; does not change once it has started
	started   bool        // it may deliver
	resetTo   *int64      // the announced reset that has replaced it
	probed    probeResult // probes go on while there is no room to pull
	status    pullStatus  // only the goroutine writes it, and so reads it without the lock

	endWhileFull queueEnd // only if the messages are sorted by key

	finished offset.Finished // by the previous owner; pulls leave these messages out
}

// newCursorLocked returns a cursor that is to follow the current one.
func (q *queue) newCursorLocked(next int64) *cursor {
	cur := &cursor{Cache: cache.New(q.c.handlers, &q.topic.limits, next), q: q, made: time.Now(), madeAt: next}
	var previous *offset.Commits
	if before := cmp.Or(q.cursor, q.served); before != nil {
		previous = before.commits
	}
	cur.commits = offset.NewCommits(q.c.cfg.Runtime, previous)
	cur.pulling, cur.stopPulling = context.WithCancel(cur.Context())
	q.c.delivery.open(cur)
	if q.topic.limitsKeys() && cur.sharesFinished() {
		cur.overtaken = make(chan struct{}, 1)
	}
	return cur
}

// skipLocked continues at an offset before which there is no message that is wanted.
func (cur *cursor) skipLocked(next int64) {
	cur.polled.skipped(cur.Next(), next)
	cur.SetNext(next)
}

// commitOffsetLocked returns the offset to commit, -1 for none.
func (cur *cursor) commitOffsetLocked() int64 {
	switch {
	case cur.q.lacksLock():
		return -1 // its owner commits
	case cur.polled != nil:
		return cur.polled.commitOffset(cur)
	}
	return cur.Lowest()
}

// resumeOffsetLocked returns where the group would continue after a crash.
func (cur *cursor) resumeOffsetLocked() int64 {
	if off := cur.commitOffsetLocked(); off >= 0 {
		return off
	}
	return cur.Lowest()
}

func (q *queue) resumeOffset() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.resumeOffsetLocked()
}

func (q *queue) resumeOffsetLocked() int64 {
	if q.cursor == nil {
		return q.stored
	}
	return q.cursor.resumeOffsetLocked()
}

// obstacle returns what keeps the cache from taking another page, or waitAnswer.
func (cur *cursor) obstacle() wait {
	switch {
	case cur.Count() == 0:
	case cur.Full(), cur.TooWide():
		return waitRoom
	case !cur.Limits.Budget.Spare():
		return waitSpare
	}
	return waitAnswer
}

// madeRoom is called after messages have left the cache. page says that they were the last of one.
func (cur *cursor) madeRoom(page bool) {
	if page {
		cur.fillWindow()
	}
	if w := wait(cur.wait.Load()); (w == waitRoom || w == waitSpare) && cur.obstacle() != w {
		run.Kick(cur.q.wake)
	}
}

var _ dispatch.Origin = (*cursor)(nil)

// Begin implements [dispatch.Origin].
func (cur *cursor) Begin() (context.Context, bool) {
	if q := cur.q; !q.lease.Held() {
		q.lease.GiveUp(lease.Expired)
		cur.feed.Stop() // another goroutine may be about to do that
		return nil, false
	}
	return cur.Context(), true
}

// End implements [dispatch.Origin].
func (cur *cursor) End() {}

// Finish implements [dispatch.Origin].
func (cur *cursor) Finish(p *cache.Page, i int) {
	last := cur.Cache.Finish(p, i)
	if last && cur.Count() == 0 {
		cur.q.c.offsets.cacheEmpty()
	}
	cur.madeRoom(last)
	if cur.keepsList() && (last || !p.Begun(i)) {
		run.Kick(cur.overtaken)
	}
}

// Decide implements [dispatch.Origin].
func (cur *cursor) Decide(m cache.Message, o Outcome) retrypolicy.Action {
	return cur.q.decide(m, o)
}

// Fail implements [dispatch.Origin].
func (cur *cursor) Fail(m dispatch.Message, o Outcome) {
	cur.q.c.retries.fail(&cur.q.entry, cur.Cache, cur, m, o)
}

// GiveUp implements [dispatch.Origin].
func (cur *cursor) GiveUp(m cache.Message, o Outcome, done func(error)) {
	cur.q.c.retries.giveUp(&cur.q.entry, cur.Cache, m, o, done)
}

// QueueEnd implements [dispatch.Origin].
func (cur *cursor) QueueEnd(*rocketmq.MessageView) int64 {
	cur.q.mu.Lock()
	defer cur.q.mu.Unlock()
	return cur.status.max
}
