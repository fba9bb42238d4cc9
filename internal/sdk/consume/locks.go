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
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// An ordered queue belongs to the member that has its lock at the broker, whatever the
// other members compute. The lock is taken before the first pull (LOCK_BATCH_MQ), renewed
// every 20 s, and released when the handler has returned and the offset is committed
// (UNLOCK_BATCH_MQ). A broker frees a lock 60 s after it was renewed last. This member
// gives it up after 40 s, which leaves a running handler 20 s to end.
//
// A queue without its lock is assigned, and waits in [queue.acquire]. Its offset is read when the
// lock is there: the previous owner has committed before it released the lock, so nothing
// is handled twice.
const (
	lockLease = 40 * time.Second
	// lockGrace is how long a closing consumer waits for the answer to a request for locks.
	lockGrace = joinTimeout / 2
)

// lock is that of one queue.
type lock struct {
	epoch    time.Time    // what lease counts from
	lease    atomic.Int64 // when the lock expires, as time since epoch; 0: this member does not have it
	released atomic.Bool  // for good

	// queue.mu guards these.
	lost     bool  // the queue has had it, and not started again since
	failure  error // of the last request; a refusal is none
	lockedAt time.Time
}

// held reports whether this member has the lock, by its own clock: a process that was
// suspended must not start a handler with a lock that has expired.
func (s *lock) held() bool {
	end := s.lease.Load()
	return end != 0 && int64(time.Since(s.epoch)) < end
}

// expires returns when the lock expires, false if this member does not have it.
func (s *lock) expires() (time.Time, bool) {
	end := s.lease.Load()
	return s.epoch.Add(time.Duration(end)), end != 0
}

// noteLockRequest notes the result of a request that left at a time.
func (q *queue) noteLockRequest(at time.Time, granted bool, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.lock.failure = err; granted {
		q.lock.lease.Store(int64(at.Add(lockLease).Sub(q.lock.epoch)))
		q.lock.lockedAt = at
		run.Kick(q.wake)
	}
}

// renewLockSoon is called when the broker may have been restarted, and then has no locks.
func (q *queue) renewLockSoon() {
	if q.lock != nil {
		q.c.locks.schedule.askSoon(q.host())
	}
}

// waitsToStart reports whether the queue has no pulls yet that would show a restart of its broker.
func (q *queue) waitsToStart() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return waits[q.waitLocked()].acquiring
}

// locked is the [ownership] of queues that the members of a group divide, and that they
// lock at the brokers.
type locked struct {
	balanced
	schedule *lockSchedule
}

// acquire locks new queues and reads the offsets of those whose lock it gets. The others wait for theirs.
func (l *locked) acquire(ctx context.Context, t *topic, gained []rocketmq.Queue, _ bool) error {
	names, by := byBroker(gained, t.host)
	return forEach(ctx, names, func(ctx context.Context, broker string) error {
		var qs []*queue
		for _, key := range by[broker] {
			q := l.c.newQueue(t, key, 0)
			q.cursor.pending = true
			qs = append(qs, q)
		}
		began := time.Now()
		granted, lockErr := l.lock(ctx, broker, qs)
		err := forEach(ctx, granted, func(ctx context.Context, q *queue) error { return q.readOffset(ctx, q.cursor) })
		refused := len(granted) < len(qs)
		// A queue whose offset is unknown is acquired again by the next rebalance, which is soon.
		var back []*queue
		qs = slices.DeleteFunc(qs, func(q *queue) bool {
			failed := lockErr != nil || q.cursor.pending && q.lock.lease.Load() != 0
			if failed {
				q.discard()
				back = append(back, q)
			}
			return failed
		})
		if lockErr != nil {
			return lockErr
		}
		if back = append(back, l.c.startAll(ctx, qs)...); len(back) > 0 {
			err = errors.Join(err, l.unlock(context.WithoutCancel(ctx), broker, back))
		}
		l.schedule.noteFirst(broker, began, refused)
		return err
	})
}

// leave unlocks the queues of a broker whose handlers have returned, and waits for it if it is away. The
// locks of the others expire.
func (l *locked) leave(ctx context.Context, broker string, qs []*queue) error {
	qs = slices.DeleteFunc(slices.Clone(qs), func(q *queue) bool { return !q.handlersDone() })
	if len(qs) == 0 {
		return nil
	}
	began := time.Now()
	expired := func() bool { return time.Since(began) > brokerLease }
	err := l.c.untilBack(ctx, qs, l.unlock(ctx, broker, qs), expired, func() error {
		_, err := l.call(ctx, wire.ReqUnlockBatchMQ, broker, qs)
		return err
	})
	if err == nil {
		return nil
	}
	// A broker that is starting may carry out a request for locks after this member has gone.
	for _, q := range qs {
		q.lock.released.Store(true)
	}
	if addr, req := l.request(wire.ReqUnlockBatchMQ, broker, qs); addr != "" {
		if conn := l.c.cfg.Runtime.Connected(ctx, addr); conn != nil {
			_ = conn.CallOneway(req)
		}
	}
	return err
}

// renewLoop is the goroutine that keeps the locks.
func (l *locked) renewLoop(ctx context.Context) {
	timer := time.NewTimer(lockEvery)
	defer timer.Stop()
	for {
		timer.Reset(l.renewDue())
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-l.schedule.kick:
		}
	}
}

// renewDue gives up locks that have run out, asks the brokers that are due, and returns how
// long there is nothing to do. It does not wait for brokers.
func (l *locked) renewDue() time.Duration {
	qs := sourcesIn[*queue](&l.c.table, anyStage)
	names := make(map[string]bool)
	for _, q := range qs {
		names[q.host()] = true
	}
	now := time.Now()
	ask, next := l.schedule.due(names, now)
	for _, name := range ask {
		l.c.group.Go(func(ctx context.Context) { l.renew(ctx, name) })
	}
	for _, q := range qs {
		switch end, ok := q.lock.expires(); {
		case !ok:
		case !end.After(now):
			q.loseLock("not renewed in time")
		case end.Before(next):
			next = end
		}
	}
	return max(next.Sub(now), time.Millisecond)
}

// renew asks a broker for the locks of all its queues that this member has.
func (l *locked) renew(ctx context.Context, broker string) {
	release, err := l.schedule.acquireTurns(ctx, broker, unlocksAtOnce)
	if err != nil {
		return
	}
	defer release()
	l.schedule.begin(broker)
	began := time.Now()
	qs := slices.DeleteFunc(sourcesIn[*queue](&l.c.table, anyStage), func(q *queue) bool { return q.host() != broker || q.lock.released.Load() })
	if len(qs) == 0 {
		l.schedule.noteResult(broker, began, true, nil)
		return
	}
	granted, err := l.lock(ctx, broker, qs)
	refused := len(qs) - len(granted)
	complete := refused == 0 && !slices.ContainsFunc(granted, (*queue).waitsToStart)
	notice := min(max(l.c.drainTimeout, lockNotice), brokerLease-lockNotice) // a member that drains is no reason to warn
	if err == nil && l.schedule.noteRefused(broker, began, refused > 0, notice) {
		l.c.log.Warn("waiting for the locks of queues that another member has; if that member has died, the broker frees them soon",
			"broker", broker, "queues", refused, "at_most", (brokerLease - notice).String())
	}
	failing := l.schedule.noteResult(broker, began, complete, err)
	if err != nil && ctx.Err() == nil && l.c.worthWarning(err, failing) {
		l.c.log.Warn("queue locks not renewed, trying again", "broker", broker, "queues", len(qs), "err", err)
	}
}

// lock takes or renews the locks of queues, and returns those that this member has now.
func (l *locked) lock(ctx context.Context, broker string, qs []*queue) (granted []*queue, err error) {
	began := time.Now()
	held, err := l.askLocks(ctx, broker, qs)
	for _, q := range qs {
		has := held[q.topic.wireQueue(q.key)]
		q.noteLockRequest(began, has, err)
		if has {
			granted = append(granted, q)
		} else if err == nil {
			q.loseLock("another member has it")
		}
	}
	return granted, err
}

// askLocks is LOCK_BATCH_MQ.
func (l *locked) askLocks(ctx context.Context, broker string, qs []*queue) (map[wire.MessageQueue]bool, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	// The request outlives ctx for a moment. A lock that is granted without this member
	// knowing is not released, and the next owner would wait until it expires.
	request, cancel := context.WithTimeout(context.WithoutCancel(ctx), min(l.c.requestTimeout(), lockEvery))
	defer cancel()
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(lockGrace, cancel) })
	defer stop()
	f, err := l.call(request, wire.ReqLockBatchMQ, broker, qs)
	if err != nil {
		return nil, err
	}
	list, err := wire.DecodeLockedQueues(f.Body)
	if err != nil {
		return nil, fmt.Errorf("answer of broker %s: %w", broker, err)
	}
	held := make(map[wire.MessageQueue]bool, len(list.Queues))
	for _, q := range list.Queues {
		held[q] = true
	}
	return held, nil
}

// request returns one about the locks of queues, and the address of their master.
func (l *locked) request(code int32, broker string, qs []*queue) (addr string, _ *wire.Command) {
	body := wire.LockBody{Group: l.c.Group(), ClientID: l.c.cfg.Runtime.ClientID()}
	for _, q := range qs {
		body.Queues = append(body.Queues, q.topic.wireQueue(q.key))
		addr = cmp.Or(addr, q.topic.masterOnly(broker))
	}
	return addr, &wire.Command{Code: code, Body: body.AppendJSON(nil)}
}

func (l *locked) call(ctx context.Context, code int32, broker string, qs []*queue) (*wire.Frame, error) {
	addr, req := l.request(code, broker, qs)
	if addr == "" {
		return nil, fmt.Errorf("queue locks of broker %s: no master is known: %w", broker, rocketmq.ErrUnavailable)
	}
	return l.c.cfg.Runtime.Call(ctx, addr, req)
}

// unlock releases the locks of queues whose handlers have returned and whose offsets are
// committed. A lock that cannot be released expires.
func (l *locked) unlock(ctx context.Context, broker string, qs []*queue) error {
	wait, cancel := l.c.cfg.Runtime.Limited(ctx) // a request for locks may be on its way
	defer cancel()
	release, err := l.schedule.acquireTurns(wait, broker, 1)
	if err != nil {
		return fmt.Errorf("unlocking queues of broker %s, which does not answer: %w", broker, err)
	}
	defer release()
	var held []*queue
	for _, q := range qs {
		q.lock.released.Store(true)
		if q.lock.lease.Swap(0) != 0 {
			held = append(held, q)
		}
	}
	if len(held) == 0 {
		return nil
	}
	// The next leader of an elected group has the locks, too.
	err = l.c.cfg.Runtime.AcrossElection(ctx, held[0].replicated(), func() error {
		_, err := l.call(ctx, wire.ReqUnlockBatchMQ, broker, held)
		return err
	})
	if err != nil {
		return fmt.Errorf("unlocking queues of broker %s: %w", broker, err)
	}
	return nil
}
