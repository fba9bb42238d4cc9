package consume

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// brokerAway reports whether a commit may succeed when its broker is back.
func brokerAway(err error) bool {
	var be *rocketmq.BrokerError
	return client.MasterGone(err) || errors.Is(err, client.ErrTimeout) ||
		errors.As(err, &be) && client.RefusalOf(int32(be.Code), be.Remark) == client.Unreachable
}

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
	failed := c.offsets.commitNow(ctx, qs, true)
	if c.role.model == wire.Broadcasting {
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

// masterWait is how long a master has to answer after its replica has. It covers the pause between two dials.
const masterWait = time.Second

// copyToMasters repeats at their masters the commits that replicas have taken. If the outage was that of the
// client's network, a replica may just have answered first, and the next member will not ask it.
func (c *core) copyToMasters(ctx context.Context, qs []*queue) {
	ctx, cancel := context.WithTimeout(ctx, masterWait)
	defer cancel()
	err := forEach(ctx, qs, func(ctx context.Context, q *queue) error {
		at := q.topic.place(q.key)
		at.Addr = q.topic.masterOnly(at.Broker)
		q.mu.Lock()
		addr, offset := q.cursor.commit.addr, q.cursor.commit.confirmed
		q.mu.Unlock()
		if addr == at.Addr || offset < 0 {
			return nil
		}
		stored, _, err := askCommitted(ctx, c.cfg.Runtime, at, true)
		if err != nil || stored >= offset {
			return err
		}
		return commitOffset(ctx, c.cfg.Runtime, at, offset, true)
	})
	if err != nil {
		c.log.Debug("only a replica has the last offsets, because its master is down", "err", err)
	}
}

// untilBack repeats a request that has failed while the broker of some queues is away, until ctx ends
// or it is too late.
func (c *core) untilBack(ctx context.Context, qs []*queue, failed error, tooLate func() bool, again func() error) error {
	away := func(err error) bool { return brokerAway(err) || replicaIsBehind(err, qs) }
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
	for _, q := range qs {
		x := brokerOffsets{c: c}.uncommitted(q, time.Now(), true)
		if x == nil {
			continue
		}
		off, _, err := c.queryOffset(ctx, q.topic, q.key, true)
		if err != nil {
			return nil, err
		}
		if s := &x.cur.commit; off < x.offset || off == 0 || s.sought { // 0 may mean that there is none
			s.late.Store(!s.sought)
			behind = append(behind, q)
		}
	}
	return behind, nil
}
