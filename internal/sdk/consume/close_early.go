package consume

import (
	"context"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
)

// A consumer that closes waits for its running calls. So that a slow one does not hold up its other queues, it hands
// each over when its own calls have returned. Other members only take queues from a member that has left the
// group, so it also leaves, provided that they will wait for the busy queues.

// handOverEvery is how often a consumer that closes looks for idle queues. Most have closed before the first time.
const handOverEvery = 250 * time.Millisecond

// handOverEarly starts a goroutine that hands over each stopped queue in qs when it is idle. limit bounds the listener.
// stop ends the goroutine, and returns the queues that it has not handed over.
func (c *HandlerConsumer) handOverEarly(limit context.Context, qs []*queue) (stop func() []*queue) {
	g := run.NewGroup(c.group.Context())
	g.Go(func(ctx context.Context) {
		all, left := len(qs), false
		for clock.Sleep(ctx, clock.Real(), handOverEvery) {
			if !slices.ContainsFunc(sourcesIn[*queue](&c.table, anyStage), (*queue).isBusy) {
				continue // The consumer is about to hand over all of them.
			}
			qs = c.handOverIdle(ctx, limit, qs)
			if !left && len(qs) < all {
				left = c.leaveEarly(ctx)
			}
			if left && c.leases.NeedsMembership() {
				c.commitBusy(ctx, qs)
			}
		}
	})
	return func() []*queue {
		g.Stop()
		return qs
	}
}

// commitBusy is [queue.commitWhileDraining] for the queues that a member keeps after it has left its group.
func (c *core) commitBusy(ctx context.Context, qs []*queue) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.requestTimeout())
	defer cancel()
	_ = forEach(ctx, qs, func(ctx context.Context, q *queue) error { return q.commitProgress(ctx) }) // The last commit warns.
}

// isBusy reports whether a stopped queue has calls, or failed messages that a broker has yet to take.
func (q *queue) isBusy() bool { return !q.handlersDone() || q.storing.Inside() > 0 }

// handOverIdle commits and releases the idle queues in qs, and returns the other queues. A queue whose commit fails stays, so
// that the last commit can wait for its broker and report the error.
func (c *HandlerConsumer) handOverIdle(ctx, limit context.Context, qs []*queue) []*queue {
	idle := slices.DeleteFunc(slices.Clone(qs), (*queue).isBusy)
	c.notifyLeaving(limit, idle)
	names, by := byBroker(idle, (*queue).host)
	errs := run.Each(ctx, names, func(ctx context.Context, name string) error {
		ctx, cancel := context.WithTimeout(ctx, c.requestTimeout())
		defer cancel()
		awaitEarlierCommits(ctx, by[name])
		if err := c.offsets.commitNow(ctx, c.notOvertaken(ctx, by[name]), true); err != nil {
			return err
		}
		// The consumer's last commit leaves these queues out, so their lists must be written even if ctx ends.
		listing, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.requestTimeout())
		defer cancel()
		c.handOverFinished(listing, by[name])
		for _, q := range by[name] {
			if cur := q.current(); cur != nil {
				cur.commits.Void() // The commit loop must not overwrite the next owner's offset.
			}
		}
		return c.leases.Release(ctx, name, leasesOf(by[name]))
	})
	done := make(map[*queue]bool)
	for i, name := range names {
		if errs[i] != nil {
			continue
		}
		for _, q := range by[name] {
			done[q] = true
			c.table.remove(q)
		}
	}
	return slices.DeleteFunc(qs, func(q *queue) bool { return done[q] })
}

// leaveEarly leaves the group if it has other members, and they will wait for the queues that this one still has.
func (c *HandlerConsumer) leaveEarly(ctx context.Context) bool {
	busy := sourcesIn[*queue](&c.table, anyStage)
	if len(busy) == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, c.requestTimeout())
	defer cancel()
	rt := c.cfg.Runtime
	members, _, err := rt.Members(ctx, c.Group(), busy[0].topic.wireName)
	others := slices.DeleteFunc(members, func(id string) bool { return id == rt.ClientID() })
	if err != nil || len(others) == 0 || !c.leases.PrepareToLeave(ctx, leasesOf(busy), others) {
		return false
	}
	c.membership.end()
	// The end of the calls must not cut this short, or some brokers would go on listing the member.
	request, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.requestTimeout())
	defer cancel()
	if err := rt.UnregisterEarly(request, c.Group()); err != nil {
		c.log.Log(ctx, rt.LevelOf(err), "not all brokers know that this member has left", "err", err)
	}
	return true
}

// notOvertaken returns the queues whose offsets may be committed. Once the member has left its group, the next
// owner of an unordered queue may have stopped waiting, and be further.
func (c *core) notOvertaken(ctx context.Context, qs []*queue) []*queue {
	if !c.leases.NeedsMembership() || !c.membership.hasEnded() {
		return qs
	}
	behind, err := c.stillBehind(ctx, qs)
	if err != nil {
		return qs // The commit reports it.
	}
	return behind
}
