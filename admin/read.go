package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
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

// open returns cursors at the beginning of a range.
func (a *Client) open(ctx context.Context, topic string, s Range) ([]*cursor, error) {
	if err := s.check(); err != nil {
		return nil, err
	}
	rt, r, err := a.topicRoute(ctx, topic)
	if err != nil {
		return nil, err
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
			for _, o := range s.Offsets {
				if o.Queue.Broker == c.queue.Broker && o.Queue.ID == int(c.queue.QueueID) {
					from = rocketmq.AtOffset(o.Offset)
				}
			}
			if err := c.seek(ctx, from); err != nil {
				return nil, err
			}
			return []*cursor{c}, nil
		})
	})
}

// records yields the records of a range, from cursors that were opened for it.
func (s Range) records(ctx context.Context, cursors []*cursor) iter.Seq2[*record, error] {
	return func(yield func(*record, error) bool) {
		var last []*record
		var failure error
		for r, err := range inOrder(ctx, cursors) {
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
// are damaged in a broker's store are skipped, and the error after the others names them.
func (a *Client) Read(ctx context.Context, topic string, s Range) iter.Seq2[*rocketmq.MessageView, error] {
	return read(ctx, a, topic, s, func(r *record) (*rocketmq.MessageView, error) { return a.view(r), nil })
}

// read is Read for any form of a message.
func read[T any](ctx context.Context, a *Client, topic string, s Range, convert func(*record) (T, error)) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		var zero T
		cursors, openErr := a.open(ctx, topic, s)
		none := notFound("topic %s has no messages in this range", topic)
		for r, err := range s.records(ctx, cursors) {
			item := zero
			if err == nil {
				item, err = convert(r)
			}
			if none = nil; !yield(item, err) || err != nil {
				return
			}
		}
		if skipped := damage(cursors...); skipped != nil {
			openErr = errors.Join(openErr, skipped)
		}
		if err := cmp.Or(openErr, none); err != nil {
			yield(zero, err)
		}
	}
}
