package lease

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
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
const (
	lockLease = 40 * time.Second
	// lockGrace is how long a closing consumer waits for the response to a request for locks.
	lockGrace = 500 * time.Millisecond
)

// Expired is why a lease is given up that is not [Lease.Held] any more.
const Expired = "not renewed in time"

// lock is the [Lease] of an ordered queue.
type lock struct {
	Queue
	keeper *locks
	// expiry is when the lock expires, as time since keeper.epoch. 0 means that this member does not have it.
	expiry  atomic.Int64
	granted chan struct{} // one slot: wakes Acquire

	mu        sync.Mutex // guards all below
	status    Status
	doubtedAt time.Time // Acquire needs a request that has left since
}

// Held implements [Lease] by the member's own clock: a process that was suspended must not start a handler with
// a lock that has expired.
func (l *lock) Held() bool {
	expiry := l.expiry.Load()
	return expiry != 0 && int64(time.Since(l.keeper.epoch)) < expiry
}

// Ready implements [Lease].
func (l *lock) Ready() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.Held() && !l.status.GrantedAt.Before(l.doubtedAt)
}

// Acquire implements [Lease].
func (l *lock) Acquire(ctx context.Context) error {
	for !l.Ready() {
		select {
		case <-l.granted:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// Doubt implements [Lease].
func (l *lock) Doubt() {
	l.mu.Lock()
	l.doubtedAt = time.Now()
	l.mu.Unlock()
	l.keeper.schedule.askSoon(l.host())
}

// Check implements [Lease]. The broker refuses the renewal if another member has the lock.
func (l *lock) Check(context.Context) { l.Doubt() }

// GiveUp implements [Lease].
func (l *lock) GiveUp(why string) {
	if l.expiry.Swap(0) != 0 {
		l.OnLost(why)
		l.keeper.schedule.askSoon(l.host())
	}
}

// Status implements [Lease].
func (l *lock) Status() Status {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.status
}

// noteResponse notes the result of a request that left at a time.
func (l *lock) noteResponse(sentAt time.Time, granted bool, err error) {
	l.mu.Lock()
	l.status.Failure = err
	if granted {
		l.expiry.Store(int64(sentAt.Add(lockLease).Sub(l.keeper.epoch)))
		l.status.GrantedAt = sentAt
		run.Kick(l.granted)
	}
	l.mu.Unlock()
	if !granted && err == nil {
		l.GiveUp("another member has it")
	}
}

// locks is the [Keeper] of kind Lock.
type locks struct {
	Config
	epoch    time.Time
	schedule *lockSchedule
	group    *run.Group

	mu     sync.Mutex     // guards the maps
	wanted map[*lock]bool // from Take until Release
	// unsure has released locks that a broker may still have, or may still grant: one that is
	// starting can carry out a request for locks after this member has gone.
	unsure map[wire.MessageQueue]*lock
}

func newLocks(cfg Config) *locks {
	return &locks{
		Config: cfg, epoch: time.Now(), schedule: newLockSchedule(),
		wanted: make(map[*lock]bool), unsure: make(map[wire.MessageQueue]*lock),
	}
}

func (k *locks) Exclusive() bool       { return true }
func (k *locks) HandsOver() bool       { return true }
func (k *locks) NeedsMembership() bool { return false }

// Start implements [Keeper].
func (k *locks) Start(g *run.Group) {
	k.group = g
	g.Go(k.renewLoop)
}

// GroupChanged implements [Keeper].
func (k *locks) GroupChanged() {}

// Join implements [Keeper].
func (k *locks) Join(*Topic, []rocketmq.Queue) {}

// New implements [Keeper].
func (k *locks) New(q Queue) Lease {
	return &lock{Queue: q, keeper: k, granted: make(chan struct{}, 1)}
}

// Take implements [Keeper].
func (k *locks) Take(ctx context.Context, broker string, leases []Lease) error {
	all, began := as[*lock](leases), time.Now()
	k.mu.Lock()
	for _, l := range all {
		delete(k.unsure, l.wire())
	}
	k.mu.Unlock()
	granted, err := k.lock(ctx, broker, all)
	if err != nil {
		return err
	}
	k.mu.Lock()
	for _, l := range all {
		k.wanted[l] = true
	}
	k.mu.Unlock()
	k.schedule.noteFirst(broker, began, len(granted) < len(all))
	return nil
}

// Renew implements [Keeper].
func (k *locks) Renew(broker string) { k.schedule.askNow(broker) }

// PrepareToLeave implements [Keeper]. All clients wait for a lock.
func (k *locks) PrepareToLeave(context.Context, []Lease, []string) bool { return true }

func (k *locks) all() []*lock {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Collect(maps.Keys(k.wanted))
}

// renewLoop is the goroutine that keeps the locks.
func (k *locks) renewLoop(ctx context.Context) {
	timer := time.NewTimer(lockEvery)
	defer timer.Stop()
	for {
		timer.Reset(k.renewDue())
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-k.schedule.kick:
		}
	}
}

// renewDue gives up locks that have run out, asks the brokers that are due, and returns how
// long there is nothing to do. It does not wait for brokers.
func (k *locks) renewDue() time.Duration {
	all := k.all()
	brokers := make(map[string]bool)
	for _, l := range all {
		brokers[l.host()] = true
	}
	now := time.Now()
	ask, next := k.schedule.due(brokers, now)
	for _, broker := range ask {
		k.group.Go(func(ctx context.Context) { k.renew(ctx, broker) })
	}
	for _, l := range all {
		expiry := l.expiry.Load()
		switch end := k.epoch.Add(time.Duration(expiry)); {
		case expiry == 0:
		case !end.After(now):
			l.GiveUp(Expired)
		case end.Before(next):
			next = end
		}
	}
	return max(next.Sub(now), time.Millisecond)
}

// renew asks a broker for all locks that this member wants there.
func (k *locks) renew(ctx context.Context, broker string) {
	release, err := k.schedule.acquireTurns(ctx, broker, unlocksAtOnce)
	if err != nil {
		return
	}
	defer release()
	k.schedule.begin(broker)
	began := time.Now()
	all := slices.DeleteFunc(k.all(), func(l *lock) bool { return l.host() != broker })
	if len(all) == 0 {
		k.schedule.noteResult(broker, began, true, nil)
		return
	}
	granted, err := k.lock(ctx, broker, all)
	refused := len(all) - len(granted)
	complete := refused == 0 && !slices.ContainsFunc(granted, func(l *lock) bool { return !l.Pulling() })
	notice := min(max(k.DrainTimeout, lockNotice), BrokerLease-lockNotice) // A member that drains is no reason to warn.
	if err == nil && k.schedule.noteRefused(broker, began, refused > 0, notice) {
		k.Logger.Warn("waiting for the locks of queues that another member has; if that member has died, the broker frees them soon",
			"broker", broker, "queues", refused, "at_most", (BrokerLease - notice).String())
	}
	failing := k.schedule.noteResult(broker, began, complete, err)
	if err != nil && ctx.Err() == nil && k.WorthWarning(err, failing) {
		k.Logger.Warn("queue locks not renewed, trying again", "broker", broker, "queues", len(all), "err", err)
	}
}

// lock takes or renews locks, and returns those that this member has now.
func (k *locks) lock(ctx context.Context, broker string, all []*lock) (granted []*lock, err error) {
	began := time.Now()
	held, err := k.askLocks(ctx, broker, all)
	for _, l := range all {
		has := held[l.wire()]
		l.noteResponse(began, has, err)
		if has {
			granted = append(granted, l)
		}
	}
	return granted, err
}

// askLocks is LOCK_BATCH_MQ.
func (k *locks) askLocks(ctx context.Context, broker string, all []*lock) (map[wire.MessageQueue]bool, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	// The request outlives ctx for a moment. A lock that is granted without this member
	// knowing is not released, and the next owner would wait until it expires.
	request, cancel := context.WithTimeout(context.WithoutCancel(ctx), min(k.Runtime.RequestTimeout(), lockEvery))
	defer cancel()
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(lockGrace, cancel) })
	defer stop()
	f, err := k.call(request, wire.ReqLockBatchMQ, broker, all)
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

// request returns a request about locks, and the address of their master.
func (k *locks) request(code int32, broker string, all []*lock) (addr string, _ *wire.Command) {
	queues := make([]wire.MessageQueue, len(all))
	for i, l := range all {
		queues[i] = l.wire()
		addr = cmp.Or(addr, l.Topic.broker(broker).Master())
	}
	return addr, lockRequest(code, k.Group, k.Runtime.ClientID(), queues)
}

func (k *locks) call(ctx context.Context, code int32, broker string, all []*lock) (*wire.Frame, error) {
	addr, req := k.request(code, broker, all)
	if addr == "" {
		return nil, fmt.Errorf("queue locks of broker %s: no master is known: %w", broker, rocketmq.ErrUnavailable)
	}
	return k.Runtime.Call(ctx, addr, req)
}

// Release implements [Keeper]. A lock that cannot be released expires.
func (k *locks) Release(ctx context.Context, broker string, leases []Lease) error {
	all := as[*lock](leases)
	k.mu.Lock()
	for _, l := range all {
		delete(k.wanted, l)
	}
	k.mu.Unlock()
	err := k.unlock(ctx, broker, all)
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, l := range all {
		delete(k.unsure, l.wire())
		if err != nil {
			k.unsure[l.wire()] = l
		}
	}
	return err
}

func (k *locks) unlock(ctx context.Context, broker string, all []*lock) error {
	wait, cancel := k.Runtime.Limited(ctx) // A request for locks may be in flight.
	defer cancel()
	release, err := k.schedule.acquireTurns(wait, broker, 1)
	if err != nil {
		return fmt.Errorf("unlocking queues of broker %s, which does not answer: %w", broker, err)
	}
	defer release()
	var held []*lock
	k.mu.Lock()
	for _, l := range all {
		if l.expiry.Swap(0) != 0 || k.unsure[l.wire()] == l {
			held = append(held, l)
		}
	}
	k.mu.Unlock()
	if len(held) == 0 {
		return nil
	}
	// The next leader of an elected group has the locks, too.
	err = k.Runtime.AcrossElection(ctx, held[0].Topic.broker(broker).Replicated(), func() error {
		_, err := k.call(ctx, wire.ReqUnlockBatchMQ, broker, held)
		return err
	})
	if err != nil {
		return fmt.Errorf("unlocking queues of broker %s: %w", broker, err)
	}
	return nil
}

// Close implements [Keeper]. The locks of queues whose handlers still run are left to expire.
func (k *locks) Close(ctx context.Context) {
	k.mu.Lock()
	unsure := slices.Collect(maps.Values(k.unsure))
	k.mu.Unlock()
	byBroker := make(map[string][]*lock)
	for _, l := range unsure {
		byBroker[l.host()] = append(byBroker[l.host()], l)
	}
	for broker, all := range byBroker {
		addr, req := k.request(wire.ReqUnlockBatchMQ, broker, all)
		if conn := k.Runtime.Connected(ctx, addr); conn != nil {
			_ = conn.CallOneway(req)
		}
	}
}
