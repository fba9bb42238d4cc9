package lease

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	// claimPause is the least time between two passes, so that the queues of a rebalance are batched.
	claimPause = 10 * time.Millisecond
	// claimsPerRequest keeps the requests of large groups small.
	claimsPerRequest = 1000
	// parallelRequests is how many requests of one kind a pass makes at a time. Apache's brokers have 16 threads for
	// them and for requests about offsets, which all members share.
	parallelRequests = 4
)

var claimRetry = retry.Policy{Min: 200 * time.Millisecond, Max: lockEvery}

// A claimBroker makes the requests about claims at one broker, in passes that follow one another. Its goroutine ends when it has no claims
// left. keeper.mu guards the fields that change.
type claimBroker struct {
	keeper *claims
	name   string
	wake   chan struct{} // one slot
	hurry  chan struct{} // one slot: ends the pause before a pass
	turn   run.Turn      // is held during a pass

	wanted  map[claimKey]bool
	changed map[claimKey]bool // to be locked if they are wanted, and otherwise unlocked
	tests   []*claimTest
	topic   *Topic // of the last change; its route has the broker after an Unsubscribe
}

// A claimTest asks which of some locks are held.
type claimTest struct {
	queues []wire.MessageQueue
	urgent bool
	done   chan struct{} // closed when the results are set
	held   map[wire.MessageQueue]bool
	err    error
}

func (k *claims) brokerLocked(t *Topic, name string) *claimBroker {
	b := k.brokers[name]
	if b == nil {
		b = &claimBroker{
			keeper: k, name: name, wake: make(chan struct{}, 1), hurry: make(chan struct{}, 1), turn: run.NewTurn(),
			wanted: make(map[claimKey]bool), changed: make(map[claimKey]bool),
		}
		k.brokers[name] = b
		k.group.Go(b.run)
	}
	b.topic = t
	return b
}

// test returns which of some locks a broker has. The result may name others, too. Unless it is urgent, it waits
// for the tests of other queues, and the broker gets this member's own claims first.
func (k *claims) test(ctx context.Context, t *Topic, broker string, queues []wire.MessageQueue, urgent bool) (map[wire.MessageQueue]bool, error) {
	test := &claimTest{queues: queues, urgent: urgent, done: make(chan struct{})}
	k.mu.Lock()
	b := k.brokerLocked(t, broker)
	b.tests = append(b.tests, test)
	k.mu.Unlock()
	run.Kick(b.wake)
	if urgent {
		run.Kick(b.hurry)
	}
	select {
	case <-test.done:
		return test.held, test.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (b *claimBroker) addLocked(key claimKey) {
	b.wanted[key] = true
	b.noteChangeLocked(key)
}

func (b *claimBroker) dropLocked(key claimKey) {
	delete(b.wanted, key)
	b.noteChangeLocked(key)
}

func (b *claimBroker) renewLocked(key claimKey) {
	if b.wanted[key] {
		b.noteChangeLocked(key)
	}
}

func (b *claimBroker) renewAllLocked() {
	maps.Copy(b.changed, b.wanted)
	run.Kick(b.wake)
}

func (b *claimBroker) noteChangeLocked(key claimKey) {
	b.changed[key] = true
	run.Kick(b.wake)
}

func (b *claimBroker) run(ctx context.Context) {
	renew := time.NewTicker(lockEvery)
	defer renew.Stop()
	lastSuccess := time.Now()
	for failures := 0; b.pause(ctx); {
		var again <-chan time.Time
		if err := b.pass(ctx); err != nil {
			b.keeper.Logger.Debug("claims of queues not sent, trying again", "broker", b.name, "err", err)
			again = time.After(claimRetry.Delay(failures))
			failures++
		} else {
			failures, lastSuccess = 0, time.Now()
		}
		if b.endIfIdle(time.Since(lastSuccess) > BrokerLease) {
			return
		}
		select {
		case <-ctx.Done():
		case <-b.wake:
		case <-again:
		case <-renew.C:
			b.keeper.mu.Lock()
			maps.Copy(b.changed, b.wanted)
			b.keeper.mu.Unlock()
		}
	}
}

// pause waits before a pass, and returns false if ctx has ended.
func (b *claimBroker) pause(ctx context.Context) bool {
	select {
	case <-time.After(claimPause):
	case <-b.hurry:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// endIfIdle removes the broker from its keeper if there is nothing left to do. expired says that its locks have expired.
func (b *claimBroker) endIfIdle(expired bool) bool {
	b.keeper.mu.Lock()
	defer b.keeper.mu.Unlock()
	idle := len(b.wanted) == 0 && len(b.tests) == 0 && (len(b.changed) == 0 || expired)
	if idle {
		delete(b.keeper.brokers, b.name)
	}
	return idle
}

// pass sends the changes, and makes the tests that wait.
func (b *claimBroker) pass(ctx context.Context) error {
	if err := b.turn.TakeContext(ctx); err != nil {
		return err
	}
	defer b.turn.Release()
	var added, dropped, renamed []claimKey
	b.keeper.mu.Lock()
	if b.keeper.closed {
		b.keeper.mu.Unlock()
		return rocketmq.ErrClosed
	}
	changed, tests := b.changed, b.tests
	b.changed, b.tests = make(map[claimKey]bool), nil
	for key := range changed {
		switch {
		case b.wanted[key]:
			added = append(added, key)
		case key.holder == alone: // It has to last until the broker has the member's own claim.
			renamed = append(renamed, key)
		default:
			dropped = append(dropped, key)
		}
	}
	b.keeper.mu.Unlock()

	var dropErr, claimErr error
	claiming, dropping := run.NewGroup(ctx), run.NewGroup(ctx)
	defer claiming.Stop()
	defer dropping.Stop()
	dropping.Go(func(ctx context.Context) { dropErr = b.forEachHolder(ctx, dropped, b.unlock) })
	claiming.Go(func(ctx context.Context) {
		if claimErr = b.forEachHolder(ctx, added, b.claim); claimErr == nil {
			claimErr = b.forEachHolder(ctx, renamed, b.unlock)
		}
	})

	urgent := slices.DeleteFunc(slices.Clone(tests), func(t *claimTest) bool { return !t.urgent })
	free, held, urgentErr := b.lock(ctx, claimTester, queuesOf(urgent))
	claiming.Wait() // The member begins with the result.
	finish(urgent, held, urgentErr)

	dropping.Wait()
	err := claimErr
	if err == nil && mayPass(dropErr) { // A topic without permission must not hold up the claims of others.
		err = dropErr
	}
	others := slices.DeleteFunc(tests, func(t *claimTest) bool { return t.urgent })
	if err == nil {
		var more []wire.MessageQueue
		more, held, err = b.lock(ctx, claimTester, queuesOf(others))
		free = append(free, more...)
	} else {
		held = nil
		b.keeper.mu.Lock()
		maps.Copy(b.changed, changed)
		b.keeper.mu.Unlock()
	}
	finish(others, held, err)
	b.endTests(ctx, free)
	return cmp.Or(err, urgentErr)
}

// endTests leaves the locks that tests have got to the next pass, if there is one. A member that needs one of them
// earlier unlocks it.
func (b *claimBroker) endTests(ctx context.Context, locked []wire.MessageQueue) {
	b.keeper.mu.Lock()
	closed := b.keeper.closed
	if !closed {
		for _, q := range locked {
			b.noteChangeLocked(claimKey{q, claimTester})
		}
	}
	b.keeper.mu.Unlock()
	if closed {
		_ = b.unlock(ctx, claimTester, locked) // Otherwise they expire.
	}
}

func queuesOf(tests []*claimTest) (queues []wire.MessageQueue) {
	for _, test := range tests {
		queues = append(queues, test.queues...)
	}
	return queues
}

func finish(tests []*claimTest, held map[wire.MessageQueue]bool, err error) {
	for _, test := range tests {
		test.held, test.err = held, err
		close(test.done)
	}
}

// close unlocks all claims. A pass that is under way ends first: the broker could otherwise handle its locks after these
// requests, and the locks of its tests would stay. close waits briefly for the responses, because requests get
// lost when the client closes its connections next.
func (b *claimBroker) close(ctx context.Context) {
	limited, cancel := context.WithTimeout(ctx, testLimit)
	defer cancel()
	if b.turn.TakeContext(limited) == nil {
		defer b.turn.Release()
	}
	b.keeper.mu.Lock()
	maps.Copy(b.changed, b.wanted)
	keys := slices.Collect(maps.Keys(b.changed))
	clear(b.wanted)
	clear(b.changed)
	b.keeper.mu.Unlock()
	conn := b.keeper.Runtime.Connected(ctx, b.master())
	if conn == nil {
		return
	}
	queues := byHolder(keys)
	run.Each(limited, slices.Collect(maps.Keys(queues)), func(ctx context.Context, holder string) error {
		if ctx.Err() != nil {
			return conn.CallOneway(b.request(wire.ReqUnlockBatchMQ, holder, queues[holder]))
		}
		return b.unlock(ctx, holder, queues[holder])
	})
}

func byHolder(keys []claimKey) map[string][]wire.MessageQueue {
	queues := make(map[string][]wire.MessageQueue)
	for _, key := range keys {
		queues[key.holder] = append(queues[key.holder], key.queue)
	}
	return queues
}

func (b *claimBroker) forEachHolder(ctx context.Context, keys []claimKey, f func(context.Context, string, []wire.MessageQueue) error) error {
	queues := byHolder(keys)
	errs := run.EachLimited(ctx, parallelRequests, slices.Collect(maps.Keys(queues)), func(ctx context.Context, holder string) error {
		return f(ctx, holder, queues[holder])
	})
	return cmp.Or(errs...)
}

// inRequests calls f with as many of the queues as a request takes, for several at a time. It returns the first error.
func inRequests(ctx context.Context, queues []wire.MessageQueue, f func(context.Context, []wire.MessageQueue) error) error {
	return cmp.Or(run.EachLimited(ctx, parallelRequests, slices.Collect(slices.Chunk(queues, claimsPerRequest)), f)...)
}

// claim locks this member's claims. It takes them from a member that is testing them, or has died while it did.
func (b *claimBroker) claim(ctx context.Context, holder string, queues []wire.MessageQueue) error {
	const attempts = 3
	for range attempts {
		_, refused, err := b.lock(ctx, holder, queues)
		if err != nil || len(refused) == 0 {
			return err
		}
		queues = slices.Collect(maps.Keys(refused))
		if err := b.unlock(ctx, claimTester, queues); err != nil {
			return err
		}
	}
	return fmt.Errorf("the broker has refused %d claims", len(queues))
}

func (b *claimBroker) lock(ctx context.Context, holder string, queues []wire.MessageQueue) (granted []wire.MessageQueue, refused map[wire.MessageQueue]bool, err error) {
	var mu sync.Mutex // guards granted
	err = inRequests(ctx, queues, func(ctx context.Context, some []wire.MessageQueue) error {
		f, err := b.call(ctx, b.request(wire.ReqLockBatchMQ, holder, some))
		if err != nil {
			return err
		}
		list, err := wire.DecodeLockedQueues(f.Body)
		mu.Lock()
		defer mu.Unlock()
		granted = append(granted, list.Queues...)
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	refused = make(map[wire.MessageQueue]bool)
	for _, q := range queues {
		refused[q] = true
	}
	for _, q := range granted {
		delete(refused, q)
	}
	return granted, refused, nil
}

func (b *claimBroker) unlock(ctx context.Context, holder string, queues []wire.MessageQueue) error {
	return inRequests(ctx, queues, func(ctx context.Context, some []wire.MessageQueue) error {
		_, err := b.call(ctx, b.request(wire.ReqUnlockBatchMQ, holder, some))
		return err
	})
}

func (b *claimBroker) request(code int32, holder string, queues []wire.MessageQueue) *wire.Command {
	return lockRequest(code, wire.RetryTopic(b.keeper.Group), holder, queues)
}

func (b *claimBroker) call(ctx context.Context, req *wire.Command) (*wire.Frame, error) {
	addr := b.master()
	if addr == "" {
		return nil, client.ErrNoAddress
	}
	return b.keeper.Runtime.Call(ctx, addr, req)
}

// master returns the address of the broker's master, "" if it has none.
func (b *claimBroker) master() string {
	b.keeper.mu.Lock()
	topics := append(slices.Collect(maps.Keys(b.keeper.joined)), b.topic)
	b.keeper.mu.Unlock()
	for _, t := range topics {
		if addr := t.broker(b.name).Master(); addr != "" {
			return addr
		}
	}
	return ""
}
