package consume

import (
	"context"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/sdk/offset"
)

// With a limit for each key, many messages are finished behind a slow one. So such a queue commits its list of finished
// messages while it runs, and a crash repeats no more than without the limit.
//
// With an overflow topic, the span then counts from the first message that has not begun. Otherwise the queue would
// stop for each slow call, although all messages that wait for that call have been moved.

// listEvery is how often a queue that waits for a slow message commits its list.
const listEvery = time.Second

// limitsKeys reports whether the topic can have messages of a subscription with a limit for each key.
func (t *topic) limitsKeys() bool {
	return t.perKey || t.retry && slices.ContainsFunc(t.c.topics.all(), func(o *topic) bool { return o.perKey })
}

// overflows reports whether the topic can have messages that are moved.
func (t *topic) overflows() bool {
	return t.overflow != nil || t.retry && slices.ContainsFunc(t.c.topics.all(), (*topic).isOverflow)
}

func (cur *cursor) keepsList() bool { return cur.overtaken != nil }

// keepList runs as long as the cursor pulls.
func (cur *cursor) keepList(ctx context.Context) {
	q := cur.q
	tick := time.NewTicker(listEvery)
	defer tick.Stop()
	lowest := int64(-1) // at the last tick
	for {
		due := false
		select {
		case <-ctx.Done():
			return
		case <-cur.overtaken:
			_, ahead := cur.FirstWaiting()
			due = q.topic.overflows() && ahead > cur.Limits.Span.Load()/4
		case <-tick.C:
			before := lowest
			lowest = cur.Lowest()
			due = lowest == before && cur.Count() > 0 || q.list.exists.Load()
		}
		if !due {
			continue
		}
		if err := cur.commitList(ctx); err != nil {
			q.c.log.Debug("finished messages not committed", "queue", q.key, "err", err)
			clock.Sleep(ctx, clock.Real(), listEvery)
		}
	}
}

// commitList commits the offset and the list. ctx ends with the pulls.
func (cur *cursor) commitList(ctx context.Context) error {
	q := cur.q
	if cur.earlierListHolds() {
		return nil
	}
	q.list.turn.Take()
	defer q.list.turn.Release()
	waiting, _ := cur.FirstWaiting()
	list, whole := cur.finishedList().Halved()
	if !whole {
		waiting = min(waiting, list.End())
	}
	if err := q.c.offsets.commitNow(ctx, []*queue{q}, false); err != nil { // A list does not apply to an earlier offset.
		return err
	}
	if ctx.Err() != nil || cur.commits.Voided() || !q.lease.Held() {
		return nil // The list at the broker may be for the next owner.
	}
	if err := cur.switchList(ctx, list); err != nil {
		return err
	}
	if q.topic.overflows() && cur.commits.Mark() != 0 { // Without a mark, the list is always empty.
		cur.Pass(waiting)
		run.Kick(q.wake)
	}
	return nil
}

// switchList commits a list, unless the broker has it. The caller has the turn.
func (cur *cursor) switchList(ctx context.Context, list offset.Finished) error {
	q := cur.q
	if q.list.has(list) {
		return nil
	}
	stored := q.list.last
	if stored.IsEmpty() {
		stored = cur.inheritedList()
	}
	// The requests are not cancelled, or the commit of the next list could overtake them.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), q.c.requestTimeout())
	defer cancel()
	q.list.exists.Store(true)
	list, err := q.topic.start.Queue(q.key).SwitchFinished(ctx, stored, list)
	if err == nil {
		q.list.exists.Store(!list.IsEmpty())
		q.list.last = list
	}
	return err
}
