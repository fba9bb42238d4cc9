package consume

import (
	"context"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
)

// Brokers since 5.2 announce a reset of offsets only in the answer to the next pull at the master. So a
// queue that sends none asks with a probe, which is a pull that matches no message. So does one that
// has unfinished messages while its pull is held, because Apache's brokers do not wake that.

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
	cur, s := q.cursor, &q.cursor.status
	switch w := q.waitLocked(); {
	case w == waitNothing, cur.pending, s.deleted, q.withoutMaster():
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
	if cur.Stopped() {
		return // the announcement is for the next owner
	}
	at := q.topic.place(q.key)
	at.Addr = q.topic.masterOnly(at.Broker)
	next, end, reset, err := q.c.cfg.Runtime.PeekReset(ctx, at, cur.Next())
	if err != nil {
		q.c.log.Debug("broker not asked for a reset", "queue", q.key, "err", err)
	} else if reset {
		cur.resetAnnounced(next)
	} else {
		q.mu.Lock()
		cur.status.probedMax = end
		q.mu.Unlock()
	}
}

// resetAnnounced obeys a reset that has come with a request about a queue, if the consumer has that queue.
func (c *core) resetAnnounced(key rocketmq.Queue, next int64) {
	if q, ok := c.table.find(key, anyStage).(*queue); ok {
		q.current().resetAnnounced(next)
	}
}

// resetAnnounced obeys a reset that has come with a request of this cursor, which may have been replaced since.
func (cur *cursor) resetAnnounced(next int64) {
	q := cur.q
	q.mu.Lock()
	now := q.cursor
	there := !now.pending && now.Next() == next && now.resumeOffsetLocked() == next // it has started at the new offset
	obeyed := cur.resetTo != nil && *cur.resetTo == next                            // several of its requests can bring the same
	if !there {
		cur.resetTo = &next
	}
	q.mu.Unlock()
	if there || obeyed {
		return
	}
	if again, ok := q.c.table.find(q.key, anyStage).(*queue); ok && again != q { // it was released, and has come back
		again.current().resetAnnounced(next)
	} else if q.reset(next) {
		q.c.log.Warn("the broker moved the offset", "queue", q.key, "next", next)
	}
}

// reset is [queue.move] for an operator's reset.
func (q *queue) reset(next int64) bool {
	return q.move(nil, next, func(cur *cursor) { cur.polled.noteReset(q.cursor) })
}
