package consume

import (
	"context"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/sdk/offset"
)

// Brokers since 5.2 announce a reset of offsets only in the answer to the next pull at the master. So a
// queue that sends none asks with a probe. So does one that has unfinished messages while its pull is held,
// because Apache's brokers do not wake that.
//
// A probe is a pull. If messages may wait, that would transfer one and count in the group's metrics. So the
// queue then asks for the group's offset, which shows a pending reset, and only pulls if that offset is unexpected.

// probeAfter is the time since the last pull after which a probe is due.
const probeAfter = time.Second

// formerPulls is how long a broker may still hold the pull of a queue's previous owner, unless a message
// comes. Nobody would hear a reset in its answer, so a probe should get there first.
const formerPulls = client.PullsHeldFor

// probeResets sends the probes that are due. It does not block.
func (c *core) probeResets() {
	due := slices.DeleteFunc(sourcesIn[prober](&c.table, assigned), func(s prober) bool {
		return !s.needsProbe() || s.entryOf().probing.Swap(true)
	})
	_, by := byBroker(due, func(s prober) string { return s.entryOf().host() })
	for _, some := range by {
		c.group.Go(func(ctx context.Context) {
			_ = forEach(ctx, some, func(ctx context.Context, s prober) error {
				defer s.entryOf().probing.Store(false)
				ctx, cancel := context.WithTimeout(ctx, pullDeadline) // Apache's brokers announce a reset only once
				defer cancel()
				s.probe(ctx)
				return nil
			})
		})
	}
}

func (q *queue) needsProbe() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	cur := q.cursor
	if cur == nil {
		return false
	}
	s := &cur.status
	switch w := q.waitLocked(); {
	case w == waitNothing, s.deleted, q.withoutMaster():
		return false
	case s.replica:
		return true
	case time.Since(s.sentAt) < probeAfter:
		return false
	case w == waitAnswer:
		next := cur.Next()
		return cur.resumeOffsetLocked() < next || s.failures == 0 && next == cur.madeAt && time.Since(cur.made) < formerPulls
	default:
		return w != waitConn && w != waitBackoff
	}
}

func (q *queue) probe(ctx context.Context) {
	cur := q.current()
	if cur == nil || cur.Stopped() {
		return // the announcement is for the next owner
	}
	at := q.topic.start.Place(q.key)
	at.Addr = q.topic.masterOnly(at.Broker)
	if err := cur.probeAt(ctx, at); err != nil {
		q.c.log.Debug("broker not asked for a reset", "queue", q.key, "err", err)
	}
	if q.topic.hasKeys() && cur.obstacle() != waitAnswer {
		cur.askForEnd(ctx, at)
	}
}

// A queueEnd is the end of a queue at one time.
type queueEnd struct {
	offset int64
	at     time.Time
}

// askForEnd keeps the lag true while one key stops the pulls of a queue. After a failure, the lag counts as unknown.
func (cur *cursor) askForEnd(ctx context.Context, at client.Place) {
	q := cur.q
	if end, err := offset.At(q.c.cfg.Runtime, at).End(ctx); err == nil {
		q.mu.Lock()
		defer q.mu.Unlock()
		cur.endWhileFull = queueEnd{end, time.Now()}
	}
}

func (cur *cursor) probeAt(ctx context.Context, at client.Place) error {
	q, rt := cur.q, cur.q.c.cfg.Runtime
	q.mu.Lock()
	last := cur.probed
	behind := cur.Next() < max(cur.status.max, last.end)
	pulling := q.waitLocked() == waitAnswer // Its response may be under way, and a probe would transfer that message again.
	q.mu.Unlock()
	if behind || pulling || q.avoidsPulls() {
		stored, err := offset.At(rt, at).Committed(ctx)
		expected := stored.State == offset.Missing || stored.Offset == cur.commits.Told() || stored == last.stored
		if err != nil || expected {
			return err
		}
		last.stored = stored
	}
	next, end, reset, err := rt.PeekReset(ctx, at, cur.Next())
	if reset {
		q.resetAnnounced(cur, next)
	} else if err == nil {
		q.mu.Lock()
		cur.probed = probeResult{end: end, stored: last.stored}
		q.mu.Unlock()
	}
	return err
}

// A probeResult is what the last pull of a probe has found without a reset.
type probeResult struct {
	end    int64            // of the queue
	stored offset.Committed // an unexpected offset of the group, as when others commit for it
}

// resetAnnounced obeys a reset that has come with a request about a queue, if the consumer has that queue.
func (c *core) resetAnnounced(key rocketmq.Queue, next int64) {
	if q, ok := c.table.find(key, anyStage).(*queue); ok {
		q.resetAnnounced(q.current(), next)
	}
}

// resetAnnounced obeys a reset that has come with a request of a cursor, which may have been replaced since, or be nil.
func (q *queue) resetAnnounced(by *cursor, next int64) {
	q.mu.Lock()
	now := q.cursor
	there := now != nil && now.Next() == next && now.resumeOffsetLocked() == next // it has started at the new offset
	obeyed := by != nil && by.resetTo != nil && *by.resetTo == next               // several of its requests can bring the same
	if !there && by != nil {
		by.resetTo = &next
	}
	if there && !obeyed { // A reset asks for all messages from its offset on.
		now.moved, now.finished = true, offset.Finished{}
	}
	q.mu.Unlock()
	if there || obeyed {
		return
	}
	if again, ok := q.c.table.find(q.key, anyStage).(*queue); ok && again != q { // it was released, and has come back
		again.resetAnnounced(again.current(), next)
	} else if q.reset(next) {
		q.c.log.Warn("the broker moved the offset", "queue", q.key, "next", next)
	}
}

// reset is [queue.move] for an operator's reset.
func (q *queue) reset(next int64) bool {
	from := next
	moved := q.move(nil, next, func(cur *cursor) {
		if old := q.cursor; old != nil {
			from = old.Lowest()
			cur.polled.noteReset(old)
		}
	})
	if moved && from < next {
		// A connection's reader calls this, and must not run the application's code.
		q.c.group.Go(func(context.Context) { q.c.reportSkip(q.key, from, next, rocketmq.SkipReset) })
	}
	return moved
}
