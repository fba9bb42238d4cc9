package consume

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A claim tells the group that a member has an unordered queue, from its assignment until its last commit. The next
// owner waits for the claims of other members (takeover.go). Nothing else depends on a claim, so consumers go on if a
// broker refuses or forgets it.
//
// A claim is a lock at the broker, but not the queue's own:
//
//   - Its group is the name of the retry topic. While the group itself has a lock, Apache's 5.x brokers make dead letters
//     of the retries that members send. Access control treats both names alike.
//   - Its queue id is a hash of the queue and the member. A broker does not say who has a lock, and keeps that of a dead
//     member for a minute. This way the next owner asks only about the members that are still listed.
//
// To test a claim, a member tries to lock it as claimTester, and unlocks it again.
// Members of different releases share groups, so these names and the hash must not change.
const claimTester = "claim-test"

const (
	// claimPause is the least time between two passes, so that the queues of a rebalance share requests.
	claimPause = 10 * time.Millisecond
	// claimsPerRequest keeps the requests of large groups small.
	claimsPerRequest = 1000
)

var claimRetry = retry.Policy{Min: 200 * time.Millisecond, Max: lockEvery}

// mayPass reports whether a request about claims has failed for a reason that usually ends soon.
func mayPass(err error) bool {
	return brokerAway(err) || errors.Is(err, rocketmq.ErrBusy)
}

func claimKey(t *topic, q rocketmq.Queue, member string) wire.MessageQueue {
	key := t.wireQueue(q)
	key.QueueID = int32(crc32.ChecksumIEEE([]byte(member+"/"+strconv.Itoa(q.ID))) & math.MaxInt32)
	return key
}

// claims keeps the claims of a consumer. Each broker has a goroutine, which makes one request at a time.
type claims struct {
	c *core

	mu      sync.Mutex // guards the maps, and the contents of the brokers
	brokers map[string]*claimBroker
	queues  map[*queue]*claimBroker // where each is claimed
}

type claimSet map[wire.MessageQueue]bool

type claimBroker struct {
	*claims
	name string
	wake chan struct{} // one slot

	wanted  claimSet
	changed claimSet // to be locked if they are wanted, and otherwise unlocked
	tests   []*claimTest
	topic   *topic // of the last change; its route has the broker after an Unsubscribe
}

// A claimTest asks which of some claims are held.
type claimTest struct {
	keys []wire.MessageQueue
	done chan struct{} // closed when the results are set
	held claimSet
	err  error
}

func newClaims(c *core) *claims {
	return &claims{c: c, brokers: make(map[string]*claimBroker), queues: make(map[*queue]*claimBroker)}
}

func (l *claims) brokerLocked(t *topic, q rocketmq.Queue) *claimBroker {
	name := t.host(q)
	b := l.brokers[name]
	if b == nil {
		b = &claimBroker{claims: l, name: name, wake: make(chan struct{}, 1), wanted: make(claimSet), changed: make(claimSet)}
		l.brokers[name] = b
		l.c.group.Go(b.run)
	}
	b.topic = t
	return b
}

func (l *claims) ownKey(t *topic, q rocketmq.Queue) wire.MessageQueue {
	return claimKey(t, q, l.c.cfg.Runtime.ClientID())
}

// add claims a queue in the background.
func (l *claims) add(q *queue) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.addLocked(q)
}

func (l *claims) addLocked(q *queue) {
	key, b := l.ownKey(q.topic, q.key), l.brokerLocked(q.topic, q.key)
	l.queues[q] = b
	b.wanted[key] = true
	b.noteChangeLocked(key)
}

// drop ends the claim of a queue in the background.
func (l *claims) drop(q *queue) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dropLocked(q)
}

func (l *claims) dropLocked(q *queue) (found bool) {
	b := l.queues[q]
	if b == nil {
		return false
	}
	key := l.ownKey(q.topic, q.key)
	delete(l.queues, q)
	delete(b.wanted, key)
	b.noteChangeLocked(key)
	return true
}

// renew sends the claim of a queue again, because its broker may have forgotten it, or a static queue has moved.
func (l *claims) renew(q *queue) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.dropLocked(q) {
		l.addLocked(q)
	}
}

// renewAt renews the claims of all queues of a broker, also of those that do not pull.
func (l *claims) renewAt(broker string) {
	for _, q := range sourcesIn[*queue](&l.c.table, anyStage) {
		if q.host() == broker {
			l.renew(q)
		}
	}
}

// dropLeftovers drops the claims that an earlier consumer with the same client id may have left on some queues.
func (l *claims) dropLeftovers(t *topic, queues []rocketmq.Queue) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, q := range queues {
		l.brokerLocked(t, q).noteChangeLocked(l.ownKey(t, q))
	}
}

func (b *claimBroker) noteChangeLocked(key wire.MessageQueue) {
	b.changed[key] = true
	run.Kick(b.wake)
}

// claimants returns those of some members that have claimed a queue. The broker gets this member's own claims first, so
// of two members that take a queue at the same time, at least one sees the other.
func (l *claims) claimants(ctx context.Context, q *queue, members []string) ([]string, error) {
	test := &claimTest{done: make(chan struct{})}
	for _, member := range members {
		test.keys = append(test.keys, claimKey(q.topic, q.key, member))
	}
	l.mu.Lock()
	b := l.brokerLocked(q.topic, q.key)
	b.tests = append(b.tests, test)
	l.mu.Unlock()
	run.Kick(b.wake)
	if !await(ctx, test.done) {
		return nil, ctx.Err()
	}
	var found []string
	for i, key := range test.keys {
		if test.held[key] {
			found = append(found, members[i])
		}
	}
	return found, test.err
}

// leave drops all claims without waiting. Nobody asks about a member that has left, but Apache's brokers keep expired
// locks in memory.
func (l *claims) leave(ctx context.Context) {
	keys := make(map[*claimBroker][]wire.MessageQueue)
	l.mu.Lock()
	for _, b := range l.brokers {
		maps.Copy(b.changed, b.wanted)
		keys[b] = slices.Collect(maps.Keys(b.changed))
		clear(b.wanted)
		clear(b.changed)
	}
	clear(l.queues)
	l.mu.Unlock()
	rt := l.c.cfg.Runtime
	for b, all := range keys {
		if conn := rt.Connected(ctx, b.master()); conn != nil && len(all) > 0 {
			_ = conn.CallOneway(l.request(wire.ReqUnlockBatchMQ, rt.ClientID(), all))
		}
	}
}

func (b *claimBroker) run(ctx context.Context) {
	renew := time.NewTicker(lockEvery)
	defer renew.Stop()
	for failures := 0; clock.Sleep(ctx, clock.Real(), claimPause); {
		var again <-chan time.Time
		if err := b.pass(ctx); err != nil {
			b.c.log.Debug("claims of queues not sent, trying again", "broker", b.name, "err", err)
			again = time.After(claimRetry.Delay(failures))
			failures++
		} else {
			failures = 0
		}
		select {
		case <-ctx.Done():
		case <-b.wake:
		case <-again:
		case <-renew.C:
			b.mu.Lock()
			maps.Copy(b.changed, b.wanted)
			b.mu.Unlock()
		}
	}
}

// pass sends the changes, and then makes the tests that wait.
func (b *claimBroker) pass(ctx context.Context) error {
	var added, dropped []wire.MessageQueue
	b.mu.Lock()
	changed, tests := b.changed, b.tests
	b.changed, b.tests = make(claimSet), nil
	for key := range changed {
		if b.wanted[key] {
			added = append(added, key)
		} else {
			dropped = append(dropped, key)
		}
	}
	b.mu.Unlock()

	err := b.unlock(ctx, b.c.cfg.Runtime.ClientID(), dropped)
	if !mayPass(err) { // a topic without permission must not hold up the claims of others
		err = b.claim(ctx, added)
	}
	var held claimSet
	if err == nil {
		held, err = b.test(ctx, tests)
	} else {
		b.mu.Lock()
		maps.Copy(b.changed, changed)
		b.mu.Unlock()
	}
	for _, test := range tests {
		test.held, test.err = held, err
		close(test.done)
	}
	return err
}

// claim locks this member's claims. It takes them from a member that is testing them, or has died while it did.
func (b *claimBroker) claim(ctx context.Context, keys []wire.MessageQueue) error {
	const attempts = 3
	for range attempts {
		_, refused, err := b.lock(ctx, b.c.cfg.Runtime.ClientID(), keys)
		if err != nil || len(refused) == 0 {
			return err
		}
		keys = slices.Collect(maps.Keys(refused))
		if err := b.unlock(ctx, claimTester, keys); err != nil {
			return err
		}
	}
	return fmt.Errorf("the broker has refused %d claims", len(keys))
}

func (b *claimBroker) test(ctx context.Context, tests []*claimTest) (held claimSet, err error) {
	var keys []wire.MessageQueue
	for _, test := range tests {
		keys = append(keys, test.keys...)
	}
	free, held, err := b.lock(ctx, claimTester, keys)
	if err != nil {
		return nil, err
	}
	_ = b.unlock(ctx, claimTester, free) // a member that needs one of them unlocks it
	return held, nil
}

func (b *claimBroker) lock(ctx context.Context, clientID string, keys []wire.MessageQueue) (granted []wire.MessageQueue, refused claimSet, err error) {
	for some := range slices.Chunk(keys, claimsPerRequest) {
		f, err := b.call(ctx, b.request(wire.ReqLockBatchMQ, clientID, some))
		if err != nil {
			return nil, nil, err
		}
		list, err := wire.DecodeLockedQueues(f.Body)
		if err != nil {
			return nil, nil, err
		}
		granted = append(granted, list.Queues...)
	}
	refused = make(claimSet)
	for _, key := range keys {
		refused[key] = true
	}
	for _, key := range granted {
		delete(refused, key)
	}
	return granted, refused, nil
}

func (b *claimBroker) unlock(ctx context.Context, clientID string, keys []wire.MessageQueue) error {
	for some := range slices.Chunk(keys, claimsPerRequest) {
		if _, err := b.call(ctx, b.request(wire.ReqUnlockBatchMQ, clientID, some)); err != nil {
			return err
		}
	}
	return nil
}

func (l *claims) request(code int32, clientID string, keys []wire.MessageQueue) *wire.Command {
	body := wire.LockBody{Group: wire.RetryTopic(l.c.Group()), ClientID: clientID, Queues: keys}
	return &wire.Command{Code: code, Body: body.AppendJSON(nil)}
}

func (b *claimBroker) call(ctx context.Context, req *wire.Command) (*wire.Frame, error) {
	addr := b.master()
	if addr == "" {
		return nil, errNoAddress
	}
	return b.c.cfg.Runtime.Call(ctx, addr, req)
}

// master returns the address of the broker's master, "" if it has none.
func (b *claimBroker) master() string {
	for _, t := range b.c.topics.all() {
		if addr := t.masterOnly(b.name); addr != "" {
			return addr
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.topic.masterOnly(b.name)
}
