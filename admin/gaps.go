package admin

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"sync"

	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// gapFinder follows the offsets of each queue for [Range.OnGap].
type gapFinder struct {
	Range
	route  *client.Route
	trails map[trailKey]*trail
	topic  func() Topic // asks the brokers at the first call
}

type trailKey struct {
	broker string
	id     int32
}

// trail is a cursor with the offset that its next record should have.
type trail struct {
	*cursor
	want int64
}

func (a *Client) newGapFinder(ctx context.Context, topic string, s Range, r *client.Route) *gapFinder {
	return &gapFinder{Range: s, route: r, trails: map[trailKey]*trail{}, topic: sync.OnceValue(func() Topic {
		t, _ := a.Topic(ctx, topic) // in doubt, the topic is not compacted and gaps are reported
		return t
	})}
}

// inOrder yields the records of cursors in stored order, and reports the gaps between them.
func (g *gapFinder) inOrder(ctx context.Context, cursors []*cursor) iter.Seq2[*record, error] {
	return func(yield func(*record, error) bool) {
		trails, err := g.start(ctx, cursors)
		if err != nil {
			yield(nil, err)
			return
		}
		var stoppedAt *trail
		for r, err := range inOrder(ctx, cursors) {
			if err != nil {
				yield(nil, err)
				return
			}
			t := g.trails[trailKey{r.broker, r.QueueID}]
			if r.QueueOffset > t.want && !g.tooEarly(r) {
				if err := g.report(ctx, t, r.QueueOffset); err != nil {
					yield(nil, err)
					return
				}
			}
			if t.want = r.QueueOffset + 1; !yield(r, nil) {
				stoppedAt = t
				break
			}
		}
		// What the other queues lack may be older than the last record, also if the loop was left.
		for _, t := range trails {
			if t == stoppedAt || t.head() <= t.want {
				continue
			}
			if err := g.report(ctx, t, t.head()); err != nil && stoppedAt == nil {
				yield(nil, err)
				return
			}
		}
	}
}

// start pulls the first pages, which show where the queues begin.
func (g *gapFinder) start(ctx context.Context, cursors []*cursor) (trails []*trail, err error) {
	if err := fillAll(ctx, cursors); err != nil {
		return nil, err
	}
	for _, c := range cursors {
		t, q := &trail{cursor: c}, queueOf(c.rt, c.queue)
		if offset, saved := g.offsetOf(c); saved {
			t.want = max(offset, 0)
			if offset > c.end {
				g.OnGap(q, fmt.Errorf("queue %s no longer reaches offset %d: it was created again, or has lost messages", q, offset))
			}
		} else if t.want = t.head(); len(c.damaged) > 0 {
			t.want = max(min(t.want, slices.Min(c.damaged)), 0)
		}
		if g.OnStart != nil && t.want < c.end {
			g.OnStart(QueueOffset{Queue: q, Offset: t.want})
		}
		g.trails[trailKey{c.queue.Broker, c.queue.QueueID}], trails = t, append(trails, t)
	}
	for _, o := range g.Offsets {
		id := int32(o.Queue.ID)
		answered := func(c *cursor) bool { return c.queue.Broker == o.Queue.Broker && c.host == c.queue.Broker }
		_, asked := brokersOf(g.route)[o.Queue.Broker] // if not, it has lost the topic or is forgotten
		if g.trails[trailKey{o.Queue.Broker, id}] == nil && g.has(o.Queue.Broker, id) && (!asked && !g.route.Static() || slices.ContainsFunc(cursors, answered)) {
			g.OnGap(o.Queue, fmt.Errorf("queue %d on %s can no longer be read", id, o.Queue.Broker))
		}
	}
	return trails, nil
}

// report explains why a queue continues at next instead of t.want. It fails only if ctx has ended.
func (g *gapFinder) report(ctx context.Context, t *trail, next int64) error {
	q, passed := queueOf(t.rt, t.queue), &cursor{rt: t.rt, queue: t.queue}
	t.damaged = slices.DeleteFunc(t.damaged, func(offset int64) bool {
		if offset >= t.want && offset < next {
			passed.damaged = append(passed.damaged, offset)
		}
		return offset < next
	})
	gone := int64(len(passed.damaged)) < next-t.want && !g.leftOut(ctx, t)
	if err := damage(passed); err != nil {
		g.OnGap(q, err)
	}
	if gone && ctx.Err() != nil { // leftOut may have had no answer
		return context.Cause(ctx)
	}
	if gone {
		g.OnGap(q, fmt.Errorf("offsets %d to %d of queue %s are gone", t.want, next-1, q))
	}
	return nil
}

// leftOut reports whether it is normal that a queue has no message at t.want.
func (g *gapFinder) leftOut(ctx context.Context, t *trail) bool {
	if t.host != t.queue.Broker { // a static topic skips offsets when a queue moves
		var oldest wire.OffsetResponse
		err := call(ctx, t.rt, t.addr, wire.ReqGetMinOffset, &wire.QueueRequest{Topic: t.queue.Topic, QueueID: t.queue.QueueID, BrokerName: t.host}, &oldest)
		return err == nil && oldest.Offset <= t.want
	}
	return slices.ContainsFunc(g.topic().Brokers, func(b TopicBroker) bool {
		return b.Broker == t.host && b.Attributes[wire.AttrCleanupPolicy] == wire.PolicyCompaction
	})
}
