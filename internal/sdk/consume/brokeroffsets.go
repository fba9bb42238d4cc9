package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/sdk/offset"
)

// commitAgain is the usual brokerOffsets.again: a request may be lost, and a
// broker may have lost what it knew.
const commitAgain = 30 * time.Second

// overtaken is why a lease is given up when the group's offset has moved on without this member.
const overtaken = "the group is further than this member"

// brokerOffsets is the [offsets] of groups that keep them at the brokers. It decides which offsets are the consumer's
// to commit; [offset.Commits] knows which of them a broker has.
type brokerOffsets struct {
	c     *core
	again time.Duration // when an offset that has not moved is sent once more
}

// offsetForPullLocked returns the offset that may be committed where the queue is pulled.
func (cur *cursor) offsetForPullLocked() (next int64, ok bool) {
	switch s := &cur.status; {
	case !cur.q.c.offsets.withPulls():
	case s.replica:
	case cur.q.topic.proxied(): // commits use another connection, so the pull could bring an older offset after one of them
	case s.deleted: // see uncommitted
	default:
		next = cur.commitOffsetLocked()
		return next, cur.commits.ForPull(next, next == cur.Next(), s.connAddr)
	}
	return 0, false
}

// uncommitted returns a request with the offset to commit and its cursor, or nil if the broker has it. With all set,
// only an offset that was stored when the queue was acquired counts as known: a background commit may have
// been lost.
func (o brokerOffsets) uncommitted(q *queue, all bool) (*offset.Request, *cursor) {
	addr := q.offsetAddress()
	q.mu.Lock()
	defer q.mu.Unlock()
	cur := q.cursor
	if cur == nil {
		return nil, nil // the previous owner commits
	}
	next := cur.commitOffsetLocked()
	switch {
	case next < 0, cur.commits.Voided():
		return nil, nil // the offset is not this consumer's to commit
	case cur.status.deleted:
		return nil, nil // a new topic with the same name must not get it
	case all && cur.commits.Unchanged(next, addr), !all && !cur.commits.Due(next, addr, o.again):
		return nil, nil
	}
	return cur.newOffsetRequest(addr, next), cur
}

func (cur *cursor) newOffsetRequest(addr string, next int64) *offset.Request {
	q := cur.q
	at := client.Place{Addr: addr, Broker: q.host(), Group: q.c.Group(), Topic: q.topic.wireName, ID: int32(q.key.ID)}
	return cur.commits.Request(at, &q.key, next)
}

// offsetAddress returns where the offset is committed. A broker that shuts down leaves the route
// first, and still takes the offsets of the queues that it is losing. That holds only as long as
// the connection does: afterwards another broker may have the address.
func (q *queue) offsetAddress() string {
	if addr := q.topic.commitAddr(q.host()); addr != "" {
		return addr
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.cursor == nil {
		return ""
	}
	if s := &q.cursor.status; !s.replica && s.conn != nil && s.conn.Err() == nil {
		return s.connAddr
	}
	return ""
}

// send calls start for each offset that the broker lacks, for several at a time. It returns the first error of each
// broker, after which it begins with no further queue there.
func (o brokerOffsets) send(ctx context.Context, qs []*queue, all bool, start func(x *offset.Request) error) (errs []error) {
	due := slices.DeleteFunc(slices.Clone(qs), func(q *queue) bool {
		x, _ := o.uncommitted(q, all)
		return x == nil
	})
	addrs, by := byBroker(due, (*queue).offsetAddress)
	errs = run.Each(ctx, addrs, func(_ context.Context, addr string) error {
		var failed atomic.Pointer[error]
		run.EachLimited(ctx, parallelRequests, by[addr], func(_ context.Context, q *queue) error {
			x, _ := o.uncommitted(q, all) // The queue may have been moved or lost while it waited for its turn.
			if x == nil || failed.Load() != nil {
				return nil
			}
			needed, err := o.check(ctx, q, x)
			if needed {
				err = start(x)
			}
			if err != nil {
				failed.CompareAndSwap(nil, new(fmt.Errorf("commit of queue %s: %w", q.key, err)))
			}
			return nil
		})
		if err := failed.Load(); err != nil {
			return *err
		}
		return nil
	})
	return slices.DeleteFunc(errs, func(err error) bool { return err == nil })
}

// check connects to the broker of a request, and reports whether to send it.
func (o brokerOffsets) check(ctx context.Context, q *queue, x *offset.Request) (needed bool, err error) {
	conn, err := o.c.dial(ctx, client.ConnID{Addr: x.Addr()})
	if err != nil {
		return false, err
	}
	need, err := x.Check(ctx, conn)
	if need == offset.Overtaken {
		q.lease.GiveUp(overtaken)
		return q.lease.Held(), nil // Without a lease, the offset is the application's to decide.
	}
	return need == offset.Needed, err
}

func (o brokerOffsets) commit(ctx context.Context, qs []*queue) {
	for _, err := range o.send(ctx, qs, false, func(x *offset.Request) error { return x.SendInBackground(ctx) }) {
		o.c.log.Debug("offsets not committed, trying again", "err", err)
	}
}

// commitNow returns one error for each broker that cannot be reached, and one for each
// queue that was refused.
func (o brokerOffsets) commitNow(ctx context.Context, qs []*queue, all bool) error {
	owned := slices.DeleteFunc(slices.Clone(qs), (*queue).cannotCommit)
	var failed error
	err := o.c.cfg.Runtime.AcrossElection(ctx, slices.ContainsFunc(qs, (*queue).replicated), func() error {
		err := o.commitOnce(ctx, qs, all)
		if unknownGroup(err) && o.createGroup(ctx, qs) {
			err = o.commitOnce(ctx, qs, all)
		}
		failed = cmp.Or(err, failed)
		return err
	})
	if err == nil && slices.ContainsFunc(owned, (*queue).cannotCommit) {
		return failed // a lock has expired meanwhile, so the last attempt had nothing to send
	}
	return err
}

func (q *queue) cannotCommit() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.cursor == nil || q.cursor.commitOffsetLocked() < 0
}

// unknownGroup reports whether a broker does not know the group. It creates one with the first
// heartbeat or pull, if it is configured to, but the proxy does not pass heartbeats on.
func unknownGroup(err error) bool {
	var be *rocketmq.BrokerError
	return errors.As(err, &be) && be.Code == rocketmq.CodeGroupNotExist
}

// createGroup asks the brokers of some queues to create the group, and reports whether all have.
func (o brokerOffsets) createGroup(ctx context.Context, qs []*queue) bool {
	names, by := byBroker(qs, (*queue).host)
	return forEach(ctx, names, func(ctx context.Context, name string) error {
		q := by[name][0]
		return o.c.cfg.Runtime.CreateGroup(ctx, q.topic.start.Place(q.key))
	}) == nil
}

func (o brokerOffsets) commitOnce(ctx context.Context, qs []*queue, all bool) error {
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(o.c.requestTimeout())
	}
	results := make(chan error, len(qs))
	var started atomic.Int64
	errs := o.send(ctx, qs, all, func(x *offset.Request) error {
		err := x.Send(ctx, deadline, results)
		if err == nil {
			started.Add(1)
		}
		return err
	})
	for range started.Load() {
		select {
		case err := <-results:
			errs = append(errs, err)
		case <-ctx.Done():
			return errors.Join(append(errs, fmt.Errorf("commit of offsets: %w", context.Cause(ctx)))...)
		}
	}
	return errors.Join(errs...)
}

// commitLast commits what was done since the last commit, unless the next owner is further.
func (o brokerOffsets) commitLast(ctx context.Context, q *queue) error {
	cur := q.current()
	inFlight := cur != nil && cur.commits.InFlight() // the end of the claim must not overtake it
	x, _ := o.uncommitted(q, inFlight)
	if x == nil {
		return nil
	}
	if stored, err := q.topic.start.Committed(ctx, q.key); err == nil && stored.Offset >= x.Offset() {
		return nil
	}
	return o.commitNow(ctx, []*queue{q}, inFlight)
}

func (o brokerOffsets) atBrokers() bool { return true }

func (o brokerOffsets) withPulls() bool { return true }

func (o brokerOffsets) cacheEmpty() { o.c.commitSoon() }
