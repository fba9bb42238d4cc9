package pop

import (
	"context"
	"errors"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/sdk/offset"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Apache's KV store continues a POP after the group's last pull, not at its committed offset. So a member
// that starts moves that position back, by pulling the message before the offset.
//
// The store's own POPs leave the same gap, because they commit where they began. Moving back then would repeat
// messages. So members mark a group that pops, with an offset in a queue that the topic does not have.

// kvAnswers is how many answers with the revive queue 0 identify the KV store. Other stores use their
// revive queues in turn.
const kvAnswers = 3

// mayBeKVStore reports whether a response with a revive queue may come from the KV store.
func mayBeKVStore(reviveQueue int32) bool {
	return reviveQueue == 0 || reviveQueue == wire.PopOrderQueue
}

// hasKVStore finds out which store a broker has. Like any POP, it fails if the broker does not serve the group.
func (c *receiver) hasKVStore(ctx context.Context, at broker) (bool, error) {
	// The POPs of other topics take their turns in between, so one of many topics would get only zeros by chance.
	notKV := &c.brokers.state(at.broker).notKV
	before := notKV.Load()
	for range kvAnswers {
		h, err := c.probe(ctx, at, c.popRequest(at.topic, 0, time.Second))
		if err != nil || h.PopTime == 0 {
			return false, err
		}
		if h.ReviveQueue != 0 { // ordered POPs ignore pulls, and have another revive queue
			notKV.Add(1)
		}
		if notKV.Load() != before {
			return false, nil
		}
	}
	return true, nil
}

// takeOverFromPulls makes POP continue at the committed offsets, and marks the group. A group that has
// the mark is only examined at a known KV store. A proxy tells neither the store nor where the last pulls have ended.
func (c *receiver) takeOverFromPulls(ctx context.Context, at broker, isKVStore bool) error {
	mark, err := c.committed(ctx, at, at.topic.wireName, wire.PopMarkQueue)
	if err == nil && mark == offset.None && isKVStore {
		mark, err = c.awaitFormerPulls(ctx, at)
	}
	if err == nil && (mark == offset.None || isKVStore) {
		err = c.rewindPulls(ctx, at, mark != offset.None)
	}
	if err != nil || mark != offset.None {
		return err
	}
	return c.commitFirst(ctx, at, wire.PopMarkQueue, 0)
}

// awaitFormerPulls waits until the broker holds no more pulls of members that have stopped, because each would move
// the position past the next message. It ends early if another member marks the group, and returns the mark.
func (c *receiver) awaitFormerPulls(ctx context.Context, at broker) (mark int64, err error) {
	age, err := at.topic.start.Age(ctx)
	if age == offset.New || err != nil {
		return offset.None, err
	}
	missing, err := c.withoutOffset(ctx, at, at.queues)
	if len(missing) == len(at.queues) || err != nil {
		return offset.None, err
	}
	end := at.topic.start.Since().Add(client.PullsHeldFor)
	c.log.Info("the group may have pulled before; waiting until the broker has ended those pulls", "topic", at.topic.name, "broker", at.broker, "until", end)
	for time.Now().Before(end) {
		if !clock.Sleep(ctx, clock.Real(), lookAgain) {
			return offset.None, context.Cause(ctx)
		}
		mark, err = c.committed(ctx, at, at.topic.wireName, wire.PopMarkQueue)
		if mark != offset.None || err != nil {
			return mark, err
		}
	}
	return offset.None, nil
}

func (c *receiver) rewindPulls(ctx context.Context, at broker, marked bool) error {
	before, err := c.pulledAhead(ctx, at)
	if len(before) == 0 || err != nil {
		return err
	}
	if !clock.Sleep(ctx, clock.Real(), lookAgain) {
		return context.Cause(ctx)
	}
	after, err := c.pulledAhead(ctx, at)
	if err != nil {
		return err
	}
	skipped := make(map[int32]int64) // the committed offsets
	for id, o := range after {
		switch {
		case before[id] != o: // other members are receiving
		case !marked, o.pulled-o.committed > MaxMessages && string(at.topic.expr) == "*": // no POP leaves that much
			h, err := c.rewindPull(ctx, at, id, o.committed)
			if err != nil {
				return err
			}
			if h.NextOffset > max(o.committed, h.MinOffset) { // the offset is inside a packed batch
				skipped[id] = o.committed
			}
		case o.pulled > o.committed:
			skipped[id] = o.committed
		}
	}
	if len(skipped) > 0 {
		c.log.Warn("if the group was last consumed by pulling, this broker skips what it did not commit; reset the offsets to get that",
			"topic", at.topic.name, "broker", at.broker, "committed", skipped)
	}
	return nil
}

// rewindPull makes the group's last pull of a queue end at an offset.
func (c *receiver) rewindPull(ctx context.Context, at broker, id int32, offset int64) (wire.PullResponse, error) {
	h, _, err := c.cfg.Runtime.PeekAsGroup(ctx, c.place(at, id), offset-1)
	return h, err
}

// pullPosition is the progress of a group in a queue. pulled is 0 if it is unknown.
type pullPosition struct{ committed, pulled int64 }

// pulledAhead returns the queues in which the group may have pulled more than it has committed.
func (c *receiver) pulledAhead(ctx context.Context, at broker) (map[int32]pullPosition, error) {
	ahead := make(map[int32]pullPosition)
	f, err := c.cfg.Runtime.Call(ctx, at.addr, &wire.Command{Code: wire.ReqGetConsumeStats, Ext: &wire.ConsumeStatsRequest{Group: c.group, Topic: at.topic.wireName}})
	switch {
	case errors.Is(err, rocketmq.ErrNoPermission), fatal(err): // Apache's ACL 2.0 demands Get
		offsets, err := c.allCommitted(ctx, at, at.queues)
		for i, committed := range offsets {
			if committed != offset.None {
				ahead[at.queues[i]] = pullPosition{committed: committed}
			}
		}
		return ahead, err
	case err != nil:
		return nil, err
	}
	stats, err := wire.DecodeConsumeStats(f.Body)
	for q, o := range stats.Offsets {
		if q.Topic == at.topic.wireName && o.PullOffset > o.ConsumerOffset {
			ahead[q.QueueID] = pullPosition{o.ConsumerOffset, o.PullOffset}
		}
	}
	return ahead, err
}
