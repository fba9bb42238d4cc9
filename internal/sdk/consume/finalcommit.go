package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/sdk/lease"
	"github.com/gorocketmq/rocketmq/internal/sdk/offset"
)

// replicaIsBehind reports whether a replica has refused a request because it does not know the topic or the
// group. Apache's replicas learn of new ones only when they next ask their master.
func replicaIsBehind(err error, qs []*queue) bool {
	be, ok := errors.AsType[*rocketmq.BrokerError](err)
	return ok && (be.Code == rocketmq.CodeTopicNotExist || be.Code == rocketmq.CodeGroupNotExist) &&
		slices.ContainsFunc(qs, func(q *queue) bool { return q.replicated() && q.topic.masterOnly(q.host()) != be.Addr })
}

// overtakeTime is how long a request may wait in a broker's thread pool, while later ones are carried out.
const overtakeTime = 200 * time.Millisecond

// awaitEarlierCommits comes before a last commit. If a queue has just been moved back, the broker may
// still store a higher offset that came with a pull or a one-way commit, and nothing would correct that.
func awaitEarlierCommits(ctx context.Context, qs []*queue) {
	for _, q := range qs {
		q.mu.Lock()
		left := overtakeTime - time.Since(q.movedBack)
		q.mu.Unlock()
		if left > 0 {
			clock.Sleep(ctx, clock.Real(), left)
		}
	}
}

// commitFinal commits the offsets of a consumer that closes. It waits for a broker that is down
// until ctx ends, which must have a deadline.
func (c *core) commitFinal(ctx context.Context, qs []*queue) error {
	owned := slices.DeleteFunc(slices.Clone(qs), (*queue).cannotCommit)
	awaitEarlierCommits(ctx, qs)
	failed := c.offsets.commitNow(ctx, c.notOvertaken(ctx, qs), true)
	if !c.offsets.atBrokers() {
		return failed
	}
	// After its lock has expired, a queue has nothing to send.
	expired := func() bool { return slices.ContainsFunc(owned, (*queue).cannotCommit) }
	err := c.untilBack(ctx, owned, failed, expired, func() error {
		behind, err := c.stillBehind(ctx, owned)
		if err != nil {
			return err
		}
		return c.offsets.commitNow(ctx, behind, true)
	})
	if err == nil {
		c.copyToMasters(ctx, owned)
	}
	return err
}

// releaseFinal releases the leases of a consumer that closes, and waits for their broker if it is away. The
// locks of queues whose handlers have not returned expire.
func (c *core) releaseFinal(ctx context.Context, broker string, qs []*queue) error {
	qs = slices.DeleteFunc(slices.Clone(qs), func(q *queue) bool { return q.ordered() && !q.handlersDone() })
	if len(qs) == 0 {
		return nil
	}
	began := time.Now()
	expired := func() bool { return time.Since(began) > lease.BrokerLease }
	release := func() error { return c.leases.Release(ctx, broker, leasesOf(qs)) }
	return c.untilBack(ctx, qs, release(), expired, release)
}

// masterWait is how long a master has to answer after its replica has. It covers the pause between two dials.
const masterWait = time.Second

// copyToMasters repeats at their masters the commits that replicas have taken. If the outage was that of the
// client's network, a replica may just have answered first, and the next member will not ask it.
func (c *core) copyToMasters(ctx context.Context, qs []*queue) {
	ctx, cancel := context.WithTimeout(ctx, masterWait)
	defer cancel()
	err := forEach(ctx, qs, func(ctx context.Context, q *queue) error {
		at, cur := q.topic.start.Place(q.key), q.current()
		at.Addr = q.topic.masterOnly(at.Broker)
		if cur == nil {
			return nil
		}
		confirmed, addr := cur.commits.Confirmed()
		if addr == at.Addr || confirmed == offset.None {
			return nil
		}
		master := offset.At(c.cfg.Runtime, at)
		stored, err := master.Committed(ctx)
		if err != nil || stored.Offset >= confirmed {
			return err
		}
		return master.CommitForward(ctx, confirmed)
	})
	if err != nil {
		c.log.Debug("only a replica has the last offsets, because its master is down", "err", err)
	}
}

// untilBack repeats a request that has failed while the broker of some queues is away, until ctx ends
// or it is too late.
func (c *core) untilBack(ctx context.Context, qs []*queue, failed error, tooLate func() bool, again func() error) error {
	away := func(err error) bool { return client.BrokerAway(err) || replicaIsBehind(err, qs) }
	if failed == nil || !away(failed) {
		return failed
	}
	first := true
	err := c.cfg.Runtime.AtMaster(ctx, client.MasterWait{Again: func(err error) bool { return away(err) && !tooLate() }}, func() error {
		for _, q := range qs {
			c.cfg.Runtime.RefreshRoute(q.topic.wireName) // a broker that was stopped has left it
		}
		if first || tooLate() {
			first = false
			return failed
		}
		return again()
	})
	if err != nil && (away(err) || ctx.Err() != nil) {
		return failed // it says more
	}
	return err
}

// stillBehind returns the queues whose offset at the broker is lower. The consumer may have left
// its group while the broker was down, and the next owner may be further.
func (c *core) stillBehind(ctx context.Context, qs []*queue) (behind []*queue, err error) {
	var mu sync.Mutex // guards behind
	errs := run.EachLimited(ctx, parallelRequests, qs, func(ctx context.Context, q *queue) error {
		x, cur := brokerOffsets{c: c}.uncommitted(q, true)
		if x == nil {
			return nil
		}
		stored, err := q.topic.start.Queue(q.key).Committed(ctx)
		if err != nil {
			return fmt.Errorf("stored offset of queue %s: %w", q.key, err)
		}
		if cur.commits.StillNeeded(stored, x.Offset()) {
			mu.Lock()
			defer mu.Unlock()
			behind = append(behind, q)
		}
		return nil
	})
	return behind, cmp.Or(errs...)
}
