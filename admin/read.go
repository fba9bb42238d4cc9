package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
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
	// Broker restricts the range to the queues of one broker. Others are then not asked.
	Broker string
	// LiteTopic restricts the range to one lite topic of the parent. It has queue 0 at each broker, with offsets
	// of its own from 0, and messages have the Queue and Offset that consumer.Streams gives them. Tail looks for
	// new ones twice a second. The error is [rocketmq.ErrUnsupported] for a topic that is no parent, through Apache's
	// proxy, and at a broker without enableLmq. For users who may not read its settings, that broker seems to have none.
	LiteTopic string
	// Offsets says where to begin in some queues, for example to continue an earlier call. Their
	// Topic is ignored. Messages before a time in From are still left out. It cannot be combined with Last.
	// A broker that they name and that is not registered counts as missing.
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
	case s.LiteTopic == "":
		return nil
	case slices.ContainsFunc(s.Queues, func(q rocketmq.Queue) bool { return q.ID != 0 }):
		return invalid("a lite topic has only queue 0")
	}
	if err := wire.ValidateLiteTopic(s.LiteTopic); err != nil {
		return invalid("%w", err)
	}
	return nil
}

func (s Range) has(broker string, id int32) bool {
	return s.reaches(broker) && (s.LiteTopic == "" || id == 0) && (len(s.Queues) == 0 || slices.ContainsFunc(s.Queues, func(q rocketmq.Queue) bool {
		return q.ID == int(id) && (q.Broker == "" || q.Broker == broker)
	}))
}

// reaches reports whether the range may have queues of a broker.
func (s Range) reaches(broker string) bool {
	return (s.Broker == "" || s.Broker == broker) &&
		(len(s.Queues) == 0 || slices.ContainsFunc(s.Queues, func(q rocketmq.Queue) bool { return q.Broker == "" || q.Broker == broker }))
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
	var named []string
	for _, o := range s.Offsets {
		if name := o.Queue.Broker; name != "" && !slices.Contains(named, name) {
			named = append(named, name)
		}
	}
	rt, r, err := a.topicRoute(ctx, topic, named...)
	if err == nil && s.LiteTopic != "" {
		err = r.NotThroughProxy("reading a lite topic")
	}
	return rt, r, err
}

// open returns cursors at the beginning of a range.
func (a *Client) open(ctx context.Context, topic string, s Range) ([]*cursor, error) {
	_, r, err := a.rangeRoute(ctx, topic, s)
	if err != nil {
		return nil, err
	}
	return s.open(ctx, a, r, topic)
}

func (s Range) open(ctx context.Context, a *Client, r *client.Route, topic string) ([]*cursor, error) {
	brokers := brokersOf(r)
	maps.DeleteFunc(brokers, func(name string, _ map[int64]string) bool { return !r.Static() && !s.reaches(name) })
	switch {
	case slices.ContainsFunc(r.Missing, s.reaches):
	case len(r.Readable) == 0:
		return nil, fmt.Errorf("topic %s is not readable; change its access with rmq topic update, or the brokerPermission of its brokers: %w", topic, rocketmq.ErrNoQueue)
	case len(s.Queues) == 0 && !slices.ContainsFunc(r.Readable, func(q client.Queue) bool { return s.reaches(q.Broker) }):
		return nil, notFound("topic %s has no readable queue on %s", topic, s.Broker)
	case !slices.ContainsFunc(r.Readable, func(q client.Queue) bool { return s.has(q.Broker, q.ID) }):
		return nil, fmt.Errorf("reading topic %s: the queues do not exist or are not readable: %w", topic, rocketmq.ErrNoQueue)
	}
	return gatherMessages(ctx, "reading topic "+topic, brokers, func(ctx context.Context, broker, addr string) (all []*cursor, err error) {
		seek := (*cursor).seek
		if s.LiteTopic == "" {
			all, err = openCursors(ctx, a.h.Runtime, r, broker, addr)
		} else {
			seek = (*cursor).seekLite
			all, err = a.openLite(ctx, a.h.Runtime, r, broker, addr, s.LiteTopic)
		}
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
			if err := seek(c, ctx, from); err != nil {
				return nil, err
			}
			if brokers.stale(broker, addr) != nil { // Apache's slaves refuse pulls by default, which must not end the reading of the others
				if err := c.fill(ctx); err != nil {
					return nil, fmt.Errorf("its master is out, and its slave cannot be read; see slaveReadEnable: %w", err)
				}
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
// brokers cannot be reached at the start, a [PartialError] follows the messages of the others. A broker
// that fails later ends the loop for all queues, which keeps the order. Messages that are damaged in
// a broker's store are skipped, as are queues that can only be written. The error after the others
// names them.
func (a *Client) Read(ctx context.Context, topic string, s Range) iter.Seq2[*rocketmq.MessageView, error] {
	return func(yield func(*rocketmq.MessageView, error) bool) {
		for r, err := range a.readRecords(ctx, topic, s) {
			if err != nil {
				yield(nil, err)
				return
			}
			if !yield(a.view(r), nil) {
				return
			}
		}
	}
}

// readRecords is Read for messages as they are stored.
func (a *Client) readRecords(ctx context.Context, topic string, s Range) iter.Seq2[*record, error] {
	return func(yield func(*record, error) bool) {
		rt, route, err := a.rangeRoute(ctx, topic, s)
		if err != nil {
			yield(nil, err)
			return
		}
		cursors, openErr := s.open(ctx, a, route, topic)
		if len(cursors) > 0 {
			if hidden := s.reportUnreadable(ctx, rt, route); hidden != nil {
				openErr = errors.Join(openErr, hidden)
			}
		}
		none := notFound("topic %s has no messages in this range", topic)
		all := inOrder(ctx, cursors)
		if s.OnGap != nil {
			all = a.newGapFinder(ctx, topic, s, route).inOrder(ctx, cursors)
		}
		for r, err := range s.selected(all) {
			none = nil
			if !yield(r, err) || err != nil {
				return
			}
		}
		if skipped := damagePassed(cursors); skipped != nil && s.OnGap == nil {
			openErr = errors.Join(openErr, skipped)
		}
		if err := cmp.Or(openErr, none); err != nil {
			yield(nil, err)
		}
	}
}
