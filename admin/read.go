package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Range selects messages for [Client.Read] and [Client.Tail].
type Range struct {
	// From is where to begin in each queue. By default Read begins with the oldest message, and
	// Tail with the next one.
	From rocketmq.Position
	// Until excludes messages that were stored later. Tail does not accept it.
	Until time.Time
	// Last begins with the newest Last messages. It cannot be combined with From or Until.
	Last int
	// Queues restricts the range to some queues. Their Topic is ignored, and an empty Broker
	// stands for all brokers.
	Queues []rocketmq.Queue
	// Offsets says where to begin in some queues, for example to continue an earlier call. Their
	// Topic is ignored. Messages before a time in From are still left out. It cannot be combined with Last.
	Offsets []QueueOffset
	// OnGap, if not nil, is told about messages that cannot be read: they are damaged, they have
	// expired since the loop began or since Offsets were saved, their queue can only be written, or it
	// no longer reaches its entry in Offsets. It is called before the next message of that queue is
	// yielded, and the loop has no error for them. Offsets that compacted and static topics leave out
	// are no gaps. Tail ignores it.
	OnGap func(rocketmq.Queue, error)
	// OnStart, if set together with OnGap, is told before the first message where each queue begins
	// that has something to read. In Offsets, these let a later call notice what has expired since.
	OnStart func(QueueOffset)
}

func (s Range) check() error {
	switch {
	case s.Last < 0:
		return invalid("cannot read the last %d messages", s.Last)
	case s.Last > 0 && (s.From.Kind() != rocketmq.PositionUnset || !s.Until.IsZero() || len(s.Offsets) > 0):
		return invalid("the last messages cannot be combined with a start or an end")
	}
	return nil
}

func (s Range) has(broker string, id int32) bool {
	return len(s.Queues) == 0 || slices.ContainsFunc(s.Queues, func(q rocketmq.Queue) bool {
		return q.ID == int(id) && (q.Broker == "" || q.Broker == broker)
	})
}

func (s Range) tooEarly(r *record) bool {
	return s.From.Kind() == rocketmq.PositionTime && r.StoreTime < s.From.Time().UnixMilli()
}

func (s Range) offsetOf(c *cursor) (offset int64, ok bool) {
	for _, o := range s.Offsets {
		if o.Queue.Broker == c.queue.Broker && o.Queue.ID == int(c.queue.QueueID) {
			offset, ok = o.Offset, true
		}
	}
	return offset, ok
}

func (a *Client) rangeRoute(ctx context.Context, topic string, s Range) (*client.Runtime, *client.Route, error) {
	if err := s.check(); err != nil {
		return nil, nil, err
	}
	return a.topicRoute(ctx, topic)
}

// open returns cursors at the beginning of a range.
func (a *Client) open(ctx context.Context, topic string, s Range) ([]*cursor, error) {
	rt, r, err := a.rangeRoute(ctx, topic, s)
	if err != nil {
		return nil, err
	}
	return s.open(ctx, rt, r, topic)
}

func (s Range) open(ctx context.Context, rt *client.Runtime, r *client.Route, topic string) ([]*cursor, error) {
	if len(r.Readable) == 0 {
		return nil, fmt.Errorf("topic %s is not readable; change its access with rmq topic update: %w", topic, rocketmq.ErrNoQueue)
	}
	if !slices.ContainsFunc(r.Readable, func(q client.Queue) bool { return s.has(q.Broker, q.ID) }) {
		return nil, fmt.Errorf("reading topic %s: the queues do not exist or are not readable: %w", topic, rocketmq.ErrNoQueue)
	}
	return gather(ctx, "reading topic "+topic, brokersOf(r), func(ctx context.Context, broker, addr string) ([]*cursor, error) {
		all, err := openCursors(ctx, rt, r, broker, addr)
		if err != nil {
			return nil, err
		}
		all = slices.DeleteFunc(all, func(c *cursor) bool { return !s.has(c.queue.Broker, c.queue.QueueID) })
		return collect(ctx, all, func(ctx context.Context, c *cursor) ([]*cursor, error) {
			from := s.From
			if s.Last > 0 {
				from = rocketmq.AtOffset(max(c.end-int64(s.Last), 0))
			}
			if offset, ok := s.offsetOf(c); ok {
				from = rocketmq.AtOffset(offset)
			}
			if err := c.seek(ctx, from); err != nil {
				return nil, err
			}
			return []*cursor{c}, nil
		})
	})
}

// reportUnreadable names the queues of a range that have messages, but can only be written.
func (s Range) reportUnreadable(ctx context.Context, rt *client.Runtime, r *client.Route) (all error) {
	readable := make(map[client.Queue]bool, len(r.Readable))
	for _, q := range r.Readable {
		readable[q] = true
	}
	for _, q := range r.Publish {
		if readable[q] || !s.has(q.Broker, q.ID) {
			continue
		}
		var end wire.OffsetResponse
		err := call(ctx, rt, r.MasterOf(q.Broker), wire.ReqGetMaxOffset, &wire.QueueRequest{Topic: r.Topic, QueueID: q.ID, BrokerName: q.Broker}, &end)
		if err == nil && end.Offset == 0 {
			continue
		}
		queue := rocketmq.Queue{Topic: rt.Unwrap(r.Topic), Broker: q.Broker, ID: int(q.ID)}
		gap := fmt.Errorf("queue %s is written to, but the settings of the topic forbid reading it; see rmq topic describe", queue)
		if s.OnGap != nil {
			s.OnGap(queue, gap)
		} else {
			all = errors.Join(all, gap)
		}
	}
	return all
}

// records yields the records of a range, from cursors that were opened for it.
func (s Range) records(ctx context.Context, cursors []*cursor) iter.Seq2[*record, error] {
	return s.selected(inOrder(ctx, cursors))
}

// selected yields those of all records that are in the range.
func (s Range) selected(all iter.Seq2[*record, error]) iter.Seq2[*record, error] {
	return func(yield func(*record, error) bool) {
		var last []*record
		var failure error
		for r, err := range all {
			switch {
			case err != nil:
				failure = err // the cursors have passed the buffered records, so these are yielded first
			case s.Last > 0:
				last = append(last[max(len(last)+1-s.Last, 0):], r)
			case s.tooEarly(r):
			case !s.Until.IsZero() && r.StoreTime > s.Until.UnixMilli(), !yield(r, nil):
				return
			}
		}
		for _, r := range last {
			if !yield(r, nil) {
				return
			}
		}
		if failure != nil {
			yield(nil, failure)
		}
	}
}

// Read yields the messages that a topic has in a range when the loop begins, in the order in
// which they were stored. It changes the offsets of no group.
//
// An error is the last item. It is [rocketmq.ErrNotFound] if the range has no messages. If some
// brokers cannot be reached, a [PartialError] follows the messages of the others. Messages that
// are damaged in a broker's store are skipped, as are queues that can only be written. The error
// after the others names them.
func (a *Client) Read(ctx context.Context, topic string, s Range) iter.Seq2[*rocketmq.MessageView, error] {
	return read(ctx, a, topic, s, func(r *record) (*rocketmq.MessageView, error) { return a.view(r), nil })
}

// read is Read for any form of a message.
func read[T any](ctx context.Context, a *Client, topic string, s Range, convert func(*record) (T, error)) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		var zero T
		rt, route, err := a.rangeRoute(ctx, topic, s)
		if err != nil {
			yield(zero, err)
			return
		}
		cursors, openErr := s.open(ctx, rt, route, topic)
		if len(cursors) > 0 {
			if hidden := s.reportUnreadable(ctx, rt, route); hidden != nil {
				openErr = errors.Join(openErr, hidden)
			}
		}
		none := notFound("topic %s has no messages in this range", topic)
		all := inOrder(ctx, cursors)
		if s.OnGap != nil {
			all = a.newGapFinder(ctx, topic, s).inOrder(ctx, cursors)
		}
		for r, err := range s.selected(all) {
			item := zero
			if err == nil {
				item, err = convert(r)
			}
			if none = nil; !yield(item, err) || err != nil {
				return
			}
		}
		if skipped := damage(cursors...); skipped != nil && s.OnGap == nil {
			openErr = errors.Join(openErr, skipped)
		}
		if err := cmp.Or(openErr, none); err != nil {
			yield(zero, err)
		}
	}
}

// gapFinder follows the offsets of each queue for [Range.OnGap].
type gapFinder struct {
	Range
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

func (a *Client) newGapFinder(ctx context.Context, topic string, s Range) *gapFinder {
	return &gapFinder{Range: s, trails: map[trailKey]*trail{}, topic: sync.OnceValue(func() Topic {
		t, _ := a.Topic(ctx, topic) // in doubt, the topic is not compacted and gaps are reported
		return t
	})}
}

// head returns the offset of the record that is taken next, or the end.
func (t *trail) head() int64 {
	if len(t.page) > 0 {
		return t.page[0].QueueOffset
	}
	return t.next
}

// inOrder is the function of that name, and reports gaps.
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
	if _, err := collect(ctx, cursors, func(ctx context.Context, c *cursor) ([]struct{}, error) {
		c.sharers = len(cursors)
		return nil, c.fill(ctx)
	}); err != nil {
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
		if g.trails[trailKey{o.Queue.Broker, id}] == nil && g.has(o.Queue.Broker, id) && slices.ContainsFunc(cursors, answered) {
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
		return b.Broker == t.host && b.Attributes["cleanup.policy"] == "COMPACTION"
	})
}
