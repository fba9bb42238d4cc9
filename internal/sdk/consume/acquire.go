package consume

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
)

// staleAfter is how long gained queues may wait for their turn, at a slow broker or listener. After that the group may have
// changed, and their offsets may have moved, so the next rebalance begins again with them.
const staleAfter = time.Second

// gained is what a rebalance has added of one topic.
type gained struct {
	t      *topic
	queues []rocketmq.Queue
	shared bool // the group has other members, which may have had the queues until now
}

// A newcomer is a queue that is being acquired.
type newcomer struct {
	*queue
	shared bool
	// awaitLease waits until the broker has been asked for the lease. If it fails, the queue is not started.
	awaitLease func() error
}

// A batch is the gained queues of a topic at one broker.
type batch struct {
	gained
	broker   string
	room     *semaphore.Weighted // for the queues of the broker that make requests at a time
	starting run.Turn            // one batch of the rebalance at a time waits for the listener
}

// acquireEach takes the leases of new queues, and meanwhile calls prepare for each. It starts those that prepare accepts.
// The others are acquired again by the next rebalance, which is soon. A broker that is slow or down does not hold up the others.
func (c *core) acquireEach(ctx context.Context, all []gained, prepare func(context.Context, newcomer) error) error {
	var batches []batch
	starting := run.NewTurn()
	rooms := make(map[string]*semaphore.Weighted)
	for _, g := range all {
		names, by := byBroker(g.queues, g.t.host)
		for _, name := range names {
			if rooms[name] == nil {
				rooms[name] = semaphore.NewWeighted(parallelRequests)
			}
			batches = append(batches, batch{gained{g.t, by[name], g.shared}, name, rooms[name], starting})
		}
	}
	errs := run.Each(ctx, batches, func(ctx context.Context, b batch) error {
		return b.t.wrap(c.acquireBatch(ctx, b, prepare))
	})
	return errors.Join(append(errs, ctx.Err())...)
}

func (c *core) acquireBatch(ctx context.Context, b batch, prepare func(context.Context, newcomer) error) error {
	weight := int64(min(len(b.queues), parallelRequests))
	began := time.Now()
	if b.room.Acquire(ctx, weight) != nil {
		return nil // The end of ctx is reported once.
	}
	if time.Since(began) > staleAfter && c.rebalancer.isDue() {
		b.room.Release(weight)
		c.rebalancer.notePutOff()
		return nil
	}
	all := make([]*queue, len(b.queues))
	for i, key := range b.queues {
		all[i] = c.newQueue(b.t, key)
	}
	var notTaken error
	taking := run.NewGroup(ctx)
	defer taking.Stop()
	taking.Go(func(ctx context.Context) { notTaken = c.leases.Take(ctx, b.broker, leasesOf(all)) })
	awaitLeases := func() error {
		taking.Wait()
		return notTaken
	}
	errs := run.EachLimited(ctx, parallelRequests, all, func(ctx context.Context, q *queue) error {
		return prepare(ctx, newcomer{q, b.shared, awaitLeases})
	})
	taking.Wait()
	b.room.Release(weight)

	var fresh, back []*queue
	for i, q := range all {
		if notTaken == nil && errs[i] == nil {
			fresh = append(fresh, q)
		} else {
			q.discard()
			back = append(back, q)
		}
	}
	if notTaken != nil {
		return notTaken
	}
	back = append(back, c.startInTurn(ctx, b.starting, fresh)...)
	if len(back) > 0 {
		errs = append(errs, c.leases.Release(context.WithoutCancel(ctx), b.broker, leasesOf(back)))
	}
	return errors.Join(errs...)
}

// startInTurn is [core.startAll], but also returns the queues if they do not get their turn within staleAfter.
func (c *core) startInTurn(ctx context.Context, turn run.Turn, fresh []*queue) (refused []*queue) {
	if c.listener.f == nil || len(fresh) == 0 {
		return c.startAll(ctx, fresh)
	}
	waiting, cancel := context.WithTimeout(ctx, staleAfter)
	defer cancel()
	if turn.TakeContext(waiting) == nil {
		defer turn.Release()
		return c.startAll(ctx, fresh)
	}
	for _, q := range fresh {
		q.discard()
	}
	c.rebalancer.notePutOff()
	return fresh
}

// startAll tells the listener about new queues of a topic, except those that wait for their previous owners, and
// assigns them. It returns those for which there is no place any more.
func (c *core) startAll(ctx context.Context, fresh []*queue) (refused []*queue) {
	var mine []*queue
	for _, q := range fresh {
		if q.current() != nil {
			mine = append(mine, q)
		}
		c.table.add(q)
	}
	c.notifyAndWait(ctx, Assigned, mine...)
	for _, q := range fresh {
		if c.assign(q) {
			c.delivery.assigned(q)
			continue
		}
		q.discard()
		c.notify(Lost, q)
		refused = append(refused, q)
	}
	c.commitSoon() // the listener may have moved offsets
	c.logBacklog(fresh)
	return refused
}

// logBacklog logs in the background how many messages wait in those queues of a topic that are new to the group.
func (c *core) logBacklog(qs []*queue) {
	var keys []rocketmq.Queue
	for _, q := range qs {
		if q.isNew {
			keys = append(keys, q.key)
		}
	}
	if len(keys) > 0 {
		c.group.Go(func(ctx context.Context) { qs[0].topic.start.LogBacklog(ctx, keys) })
	}
}
