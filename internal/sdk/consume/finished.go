package consume

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/sdk/offset"
)

// A queue may change hands while a message is postponed, hangs or waits for a worker, and later messages are finished. The
// member commits a list of those, [offset.Finished]. The next owner reads the list before its first pull, and leaves
// the messages out. The list stays at the broker until that owner has passed it, so it also serves after a crash.

// committedList is what a queue knows of its list at the broker.
type committedList struct {
	exists atomic.Bool
	turn   run.Turn        // for a request that changes the list; it guards last
	last   offset.Finished // that this member has committed
}

// has reports whether the broker is known to have a list. The caller has the turn.
func (l *committedList) has(list offset.Finished) bool {
	if list.IsEmpty() {
		return !l.exists.Load()
	}
	return list.Equal(l.last)
}

var errNoFinishedList = errors.New("a broadcasting group or a static topic cannot list finished messages")

// sharesFinished reports whether the queue's owners pass lists on. Like a mark, a list needs spare queue ids.
func (cur *cursor) sharesFinished() bool {
	return cur.q.c.offsets.atBrokers() && !cur.q.topic.static()
}

// checkFinished reads the list of the previous owner, and removes it from the broker when it has served.
// If a broker refuses any of this, the messages are repeated.
func (p *puller) checkFinished() error {
	if !p.sharesFinished() {
		return nil
	}
	q, list := p.q, p.inheritedList()
	var err error
	switch {
	case !p.listRead.Load():
		err = p.readFinished()
	case q.markCheckedOn != p.status.conn && p.Next() < list.End():
		err = p.dropIfReplaced(list)
	case q.list.exists.Load() && p.Lowest() >= list.End() && !p.keepsList():
		err = p.removeFinished()
	}
	// A replica, or an elected broker without a majority, still serves pulls.
	_, responded := errors.AsType[*rocketmq.BrokerError](err)
	switch {
	case p.ctx.Err() != nil:
		return errInterrupted
	case client.BrokerAway(err) && !responded && !p.status.replica:
		return err
	case err != nil:
		q.c.log.Debug("a request about the finished messages of a queue has failed", "queue", q.key, "err", err)
	}
	p.listRead.Store(true)
	return nil
}

func (p *puller) readFinished() error {
	q := p.q
	at := q.topic.start.Queue(q.key).Pulled()
	list, stored, err := at.Finished(p.ctx, p.madeAt)
	if stored {
		q.list.exists.Store(true)
	}
	applies := false
	if err == nil && p.feed != nil && list.Suits(q.topic.filterText()) { // An application that polls may want to see all messages.
		applies, err = at.StillHas(p.ctx, list)
	}
	q.mu.Lock()
	applies = applies && !p.moved
	if applies {
		p.finished = list
	}
	q.mu.Unlock()
	switch {
	case applies:
		q.c.log.Info("leaving out messages that the previous owner of a queue has finished", "queue", q.key, "from", p.madeAt, "to", list.End())
	case stored && err == nil:
		return p.removeFinished()
	}
	return err
}

// dropIfReplaced ends the use of a list if the broker may have lost its messages, and given their offsets to others.
func (p *puller) dropIfReplaced(list offset.Finished) error {
	same, err := p.q.topic.start.Queue(p.q.key).Pulled().StillHas(p.ctx, list)
	if !same && !client.BrokerAway(err) && p.ctx.Err() == nil {
		p.q.mu.Lock()
		p.finished = offset.Finished{}
		p.q.mu.Unlock()
	}
	return err
}

// removeFinished removes a list that could otherwise take effect again after a reset.
func (p *puller) removeFinished() error {
	q := p.q
	q.list.turn.Take()
	defer q.list.turn.Release()
	if p.pulling.Err() != nil {
		return nil // The list at the broker may be for the next owner.
	}
	// The request is not cancelled, or the commit of the next list could overtake it.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(p.ctx), q.c.requestTimeout())
	defer cancel()
	err := q.topic.start.Queue(q.key).CommitFinished(ctx, offset.Finished{})
	q.list.exists.Store(client.BrokerAway(err))
	q.list.last = offset.Finished{}
	return err
}

func (cur *cursor) inheritedList() offset.Finished {
	cur.q.mu.Lock()
	defer cur.q.mu.Unlock()
	return cur.finished
}

// earlierListHolds reports whether the cursor has neither read the list at the broker, nor begun at an offset that voids it.
func (cur *cursor) earlierListHolds() bool {
	cur.q.mu.Lock()
	defer cur.q.mu.Unlock()
	return !cur.listRead.Load() && !cur.moved
}

// finishedList returns the messages after the first unfinished one that need no further call.
func (cur *cursor) finishedList() offset.Finished {
	inherited := cur.inheritedList()
	unfinished, end := cur.Gaps(inherited.End())
	return offset.NewFinished(unfinished, end, cur.commits.Mark(), inherited).Filtered(cur.q.topic.filterText())
}

func (t *topic) filterText() string { return string(t.exprType) + " " + string(t.exprBytes) }

// commitFinished commits the list of a stopped queue, unless the broker has it.
func (q *queue) commitFinished(ctx context.Context) error {
	cur := q.current()
	if cur == nil || cur.feed == nil || cur.commits.Voided() || !q.lease.Held() {
		return nil
	}
	if !cur.sharesFinished() {
		if unfinished, _ := cur.Gaps(0); len(unfinished) > 0 {
			return errNoFinishedList
		}
		return nil
	}
	if cur.earlierListHolds() {
		return nil
	}
	if err := q.list.turn.TakeContext(ctx); err != nil {
		return err
	}
	defer q.list.turn.Release()
	list := cur.finishedList()
	if q.list.has(list) {
		return nil
	}
	q.list.exists.Store(true)
	q.list.last = offset.Finished{}
	if err := q.topic.start.Queue(q.key).CommitFinished(ctx, list); err != nil {
		return err
	}
	q.list.exists.Store(!list.IsEmpty())
	q.list.last = list
	return nil
}

// handOverFinished commits the lists of queues that are about to be released, and warns of what will be repeated.
func (c *core) handOverFinished(ctx context.Context, qs []*queue) {
	run.EachLimited(ctx, parallelRequests, qs, func(ctx context.Context, q *queue) error {
		err := q.commitFinished(ctx)
		if err == nil {
			return nil
		}
		if unfinished, end := q.current().Gaps(0); len(unfinished) > 0 {
			c.log.Warn("leaving a queue with an unfinished message, its next owner may repeat later ones",
				"queue", q.key, "offset", unfinished[0], "at_most", end-unfinished[0]-int64(len(unfinished)), "err", err)
		}
		return nil
	})
}
