package consume

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/groupcheck"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Where a group starts with a queue for which the broker has no offset.
//
// The start position is for the queues that a topic has when the group starts with it. A
// queue that is added later is read from its beginning, because members notice it up to
// 30 s after its first message. This is how to tell one from the other:
//
//   - The queue was not in the route when this member started, and its broker was. Then it
//     was added. If the broker was not there either, it may be new, or come back with its
//     history: what was stored since this member started is right for both.
//   - The group has an offset for another queue of the topic. Then it started with the
//     topic earlier, and the queue was added since.
//   - The group has no offset at all. Then it starts now. This member commits the start
//     position of all queues of the topic, also of those that other members have, so that
//     from now on a missing offset means a new queue. Some of these members may not
//     subscribe to the topic yet: releases replace them one by one.
const (
	// groupStartLimit bounds how long brokers are asked whether the group has started with
	// a topic. One that does not answer by then is assumed not to know the group, with a warning.
	groupStartLimit = time.Second
	// groupStartAgain: members that start a group together see each other's offsets a
	// moment later.
	groupStartAgain = 100 * time.Millisecond
)

// What a member knows about when its group started with a topic.
const (
	groupStartUnknown int32 = iota
	groupStartEarlier       // before this member looked
	groupStartNow           // when this member looked
)

// topicStart is what a member knows about its own start with a topic, and about that of its group.
type topicStart struct {
	since time.Time     // when the consumer began with the topic
	route *client.Route // at that time; nil until it is known
	late  bool          // it was added while the consumer ran

	turn        run.Turn // one goroutine at a time finds out group
	group       atomic.Int32
	warnedZero  atomic.Bool // that the broker cannot tell "none stored" from 0
	haveOffsets sync.Map    // queues, see askStored
}

// startOffset finds where to start with a queue: where the group stopped, or for a group
// without an offset at its start position. "No offset is stored" and "the broker cannot be
// asked" are different: the second is an error and never a position. stored is false if
// the offset was computed and the broker does not have it yet. shared says that another member
// may have had the queue until now.
func (c *core) startOffset(ctx context.Context, t *topic, q rocketmq.Queue, shared bool) (offset int64, stored bool, err error) {
	offset, stored, err = c.findStart(ctx, t, q)
	if err != nil || !stored || offset > 0 || t.retry {
		return offset, stored, err
	}
	offset, stored, err = c.checkZero(ctx, t, q, shared)
	if err == nil && !stored && c.cfg.Start.Kind() != rocketmq.PositionEarliest && t.hadAtStart(q) {
		// This comes first: with an offset in one queue, the others would look new to the group.
		_, err = c.findGroupStart(ctx, t)
	}
	if err == nil && !stored {
		offset, err = c.commitZero(ctx, t, q)
	}
	return offset, err == nil, err
}

// checkZero asks again for an offset that the broker has answered with 0. Brokers also do that for a
// group without an offset, but only while the queue's first message is in memory. Before 5.0 they
// cannot tell, and the offset counts as not stored.
func (c *core) checkZero(ctx context.Context, t *topic, q rocketmq.Queue, shared bool) (offset int64, stored bool, err error) {
	offset, server, err := c.queryOffset(ctx, t, q, true)
	if be, ok := errors.AsType[*rocketmq.BrokerError](err); ok && int32(be.Code) == wire.RespServiceNotAvailable && t.replicated(t.host(q)) {
		// A follower without a majority serves pulls, but takes no commit. The next master gets one.
		return 0, true, nil
	}
	if offset != 0 || server.Has(release.ExactOffsets) || err != nil {
		return max(offset, 0), offset >= 0, err
	}
	if _, stored = t.start.haveOffsets.Load(q); stored || !shared {
		return 0, stored, nil
	}
	if !clock.Sleep(ctx, clock.Real(), handoverFirst) { // the previous owner may be about to commit
		return 0, false, context.Cause(ctx)
	}
	offset, _, err = c.queryOffset(ctx, t, q, true)
	return max(offset, 0), offset > 0, err
}

// commitZero commits a start at 0, unless the group has got further meanwhile. It returns the group's offset.
func (c *core) commitZero(ctx context.Context, t *topic, q rocketmq.Queue) (int64, error) {
	// Apache's brokers store any offset, so look immediately before.
	offset, _, err := c.queryOffset(ctx, t, q, false)
	if err != nil || offset > 0 {
		return offset, err
	}
	if err := commitOffset(ctx, c.cfg.Runtime, t.place(q), 0, true); err != nil {
		return 0, fmt.Errorf("commit of queue %s: %w", q, err)
	}
	offset, _, err = c.queryOffset(ctx, t, q, false)
	return max(offset, 0), err
}

// findStart is startOffset, but takes a 0 from the broker as stored.
func (c *core) findStart(ctx context.Context, t *topic, q rocketmq.Queue) (offset int64, stored bool, err error) {
	offset, stored, err = c.storedOffset(ctx, t, q)
	if stored && offset > 0 { // 0 may be the broker's answer for a young queue
		t.start.group.CompareAndSwap(groupStartUnknown, groupStartEarlier)
	}
	if stored || err != nil {
		return offset, stored, err
	}
	from := c.cfg.Start
	switch {
	case t.retry || from.Kind() == rocketmq.PositionEarliest:
		from = rocketmq.Earliest() // retries must not be skipped
	case !t.hadAtStart(q):
		if t.start.route != nil {
			if _, err := c.findGroupStart(ctx, t); err != nil {
				return 0, false, err
			}
		}
		from = c.startOfAdded(t, q)
	default:
		start, err := c.findGroupStart(ctx, t)
		if err != nil {
			return 0, false, err
		}
		if start == groupStartEarlier {
			c.awaitOffset(ctx, t, q)
		}
		if offset, stored, err = c.storedOffset(ctx, t, q); stored || err != nil {
			return offset, stored, err
		}
		if from = rocketmq.Earliest(); start == groupStartNow {
			from = c.startSince(t) // its broker could not be asked at the time
		}
	}
	if offset, err = c.position(ctx, t, q, from); err != nil {
		return 0, false, fmt.Errorf("start of queue %s at %s: %w", q, from, err)
	}
	if from != c.cfg.Start && !t.retry {
		c.log.Info("the queue is new to the group, the start position does not apply", "queue", q, "from", from.String(), "offset", offset)
	}
	return offset, false, nil
}

// hadAtStart reports whether a queue was in the topic's route when this consumer started
// with the topic.
func (t *topic) hadAtStart(q rocketmq.Queue) bool {
	return t.start.route != nil && slices.Contains(t.start.route.Readable, client.Queue{Topic: t.wireName, Broker: q.Broker, ID: int32(q.ID)})
}

// startOfAdded returns where to start with a queue that was not there at that time. A group that has
// started earlier may have missed its first messages, while the broker was away or the route outdated.
func (c *core) startOfAdded(t *topic, q rocketmq.Queue) rocketmq.Position {
	if t.start.route != nil {
		if _, ok := t.start.route.Brokers[q.Broker]; ok || t.start.route.Static() || t.start.group.Load() == groupStartEarlier {
			return rocketmq.Earliest()
		}
	}
	return c.startSince(t)
}

// startSince returns the start position as it was when this consumer started with the
// topic: "latest" is that moment.
func (c *core) startSince(t *topic) rocketmq.Position { return c.startAsOf(t.start.since) }

// startOfTopic returns the start position for the queues that a topic has at first. One that
// was added while the consumer ran may be looked up much later. If it had no route until
// then, it may be new, or its brokers were away: the time is right for both.
func (c *core) startOfTopic(t *topic) rocketmq.Position {
	if t.start.late {
		return c.startSince(t)
	}
	return c.cfg.Start
}

// startAsOf returns the start position as it was at a time.
func (c *core) startAsOf(since time.Time) rocketmq.Position {
	switch p := c.cfg.Start; {
	case p.Kind() == rocketmq.PositionLatest, p.Kind() == rocketmq.PositionStrictLatest,
		p.Kind() == rocketmq.PositionTime && p.Time().After(since):
		return rocketmq.AtTime(since)
	default:
		return p
	}
}

// findGroupStart finds out when the group started with a topic that has a queue without an
// offset. If that is now, it commits the start position of all queues.
func (c *core) findGroupStart(ctx context.Context, t *topic) (int32, error) {
	if err := t.start.turn.TakeContext(ctx); err != nil {
		return 0, err
	}
	defer t.start.turn.Release()
	if start := t.start.group.Load(); start != groupStartUnknown {
		return start, nil
	}
	all := t.readable(t.start.route)
	start := groupStartNow
	var silent groupcheck.SilentBrokers
	if c.anyOffset(ctx, t, all, &silent) {
		start = groupStartEarlier
	} else if ctx.Err() == nil {
		silent.WarnOfNewGroup(c.log, t.name)
		c.commitStart(ctx, t, all)
	}
	if ctx.Err() != nil {
		return 0, context.Cause(ctx)
	}
	t.start.group.Store(start)
	return start, nil
}

// eachQueue calls f for queues, several at a time, so that no broker holds up another.
func (t *topic) eachQueue(ctx context.Context, qs []rocketmq.Queue, f func(ctx context.Context, q rocketmq.Queue) error) error {
	names, by := byBroker(qs, t.host)
	return forEach(ctx, names, func(ctx context.Context, broker string) error { return forEach(ctx, by[broker], f) })
}

// anyOffset reports whether the group has an offset for one of the queues. It adds the brokers that do not respond to silent.
func (c *core) anyOffset(ctx context.Context, t *topic, qs []rocketmq.Queue, silent *groupcheck.SilentBrokers) bool {
	ctx, cancel := context.WithTimeout(ctx, max(groupStartLimit, c.requestTimeout()/3))
	defer cancel()
	var found atomic.Bool
	var tables sync.Map // by broker: the table of one has all of its queues
	_ = t.eachQueue(ctx, qs, func(ctx context.Context, q rocketmq.Queue) error {
		offset, server, err := c.queryOffset(ctx, t, q, true)
		silent.Record(t.host(q), err)
		stored := err == nil && offset >= 0
		if stored && offset == 0 && !server.Has(release.ExactOffsets) {
			if _, asked := tables.LoadOrStore(q.Broker, nil); asked {
				return nil
			}
			_, _ = t.askStored(ctx, c.cfg.Runtime, q)
			stored = slices.ContainsFunc(qs, func(q rocketmq.Queue) bool {
				_, has := t.start.haveOffsets.Load(q)
				return has
			})
		}
		if stored {
			found.Store(true)
			cancel()
		}
		return nil // a broker that cannot be asked says nothing about the group
	})
	return found.Load()
}

// awaitOffset waits a moment for the offset of a queue: another member may be committing
// the start position of all of them.
func (c *core) awaitOffset(ctx context.Context, t *topic, q rocketmq.Queue) {
	ctx, cancel := context.WithTimeout(ctx, groupStartLimit)
	defer cancel()
	for clock.Sleep(ctx, clock.Real(), groupStartAgain) {
		if _, stored, err := c.storedOffset(ctx, t, q); stored && err == nil {
			return
		}
	}
}

// commitStart commits the start position of queues that have no offset. If a broker does
// not answer, its queues start when it does.
func (c *core) commitStart(ctx context.Context, t *topic, qs []rocketmq.Queue) {
	ctx, cancel := context.WithTimeout(ctx, c.requestTimeout())
	defer cancel()
	err := t.eachQueue(ctx, qs, func(ctx context.Context, q rocketmq.Queue) error {
		offset, stored, err := c.storedOffsetOr(ctx, t, q, c.startOfTopic(t))
		if err != nil || stored && offset > 0 { // 0 may also be the broker's answer for a young queue
			return err
		}
		return commitOffset(ctx, c.cfg.Runtime, t.place(q), offset, offset == 0)
	})
	if err != nil {
		c.log.Debug("start position of some queues not committed", "topic", t.name, "err", err)
	}
}
