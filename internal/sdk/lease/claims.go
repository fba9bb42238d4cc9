package lease

import (
	"context"
	"errors"
	"hash/crc32"
	"maps"
	"math"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A claim tells the group that a member has an unordered queue, from its assignment until its last commit. The next
// owner waits for the claims of other members. Nothing else depends on a claim, so consumers go on if a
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
//
// A member that stops leaves its group before a slow call has returned, so that its other queues can go on. Nobody
// asks for its claims then, so it claims the busy queue as the member draining. To show that it has not been killed
// since, it keeps claiming the queue as drainingAlive, which the next owner keeps unlocking. It only does this if all other
// members would wait: each says so with a claim of its name and waitsSuffix, at each broker of each topic.
//
// Apache's brokers never remove the locks of a member that was killed. So the members that see it go unlock its claims.
// Nobody would do that for a member that is alone in its group. It claims its queues as the member alone, like all its
// successors, and under its own name as soon as the group changes.
//
// Members of different releases share groups, so these names and the hash must not change.
const (
	alone         = "alone"
	claimTester   = "claim-test"
	draining      = "draining"
	drainingAlive = "draining-alive"
	waitsSuffix   = "/waits"
)

const (
	// claimPoll is how often the next owner of a queue tests the claim of the previous one.
	claimPoll = 100 * time.Millisecond
	// noticeTime is enough for the previous owner to get a notice that the group has changed, and the list of members.
	// It may only just have started, and not have sent its claim yet. One that makes no claims, such as Java's client,
	// commits by then.
	noticeTime = 100 * time.Millisecond
	// MemberPoll is how often a member behind Apache's proxy, which sends no notices, asks whether its group has changed.
	MemberPoll = time.Second
	// testLimit bounds a test that a consumer waits for although it expects no claim.
	testLimit = 500 * time.Millisecond

	// aliveEvery is how often a member that has left shows that it is alive. After deadAfter without that it counts as killed.
	aliveEvery = 500 * time.Millisecond
	deadAfter  = 3 * time.Second

	// awakeEvery is how often a member notes that its process runs. After suspendedAfter without that, brokers may
	// have removed it from the group.
	awakeEvery     = 3 * time.Second
	suspendedAfter = 10 * time.Second
)

// A claimKey is a lock at a broker.
type claimKey struct {
	queue  wire.MessageQueue
	holder string // the client id under which it is locked
}

// hashedQueue returns the queue whose lock is a member's claim of q.
func hashedQueue(q wire.MessageQueue, member string) wire.MessageQueue {
	q.QueueID = int32(crc32.ChecksumIEEE([]byte(member+"/"+strconv.Itoa(int(q.QueueID)))) & math.MaxInt32)
	return q
}

// ownKey returns a member's claim of q.
func ownKey(q wire.MessageQueue, member string) claimKey {
	return claimKey{hashedQueue(q, member), member}
}

// waitsQueue returns the queue whose lock says that a member waits for draining queues of q's topic and broker.
func waitsQueue(q wire.MessageQueue, member string) wire.MessageQueue {
	q.QueueID = 0
	return hashedQueue(q, member+waitsSuffix)
}

// claim is the [Lease] of an unordered queue.
type claim struct {
	Queue
	keeper *claims
	ready  atomic.Bool
	lost   atomic.Bool

	// keeper.mu guards these.
	broker   string // at which it is locked
	alone    bool
	draining bool
}

// keysLocked returns the locks of the claim.
func (c *claim) keysLocked() []claimKey {
	name := c.keeper.Runtime.ClientID()
	if c.alone {
		name = alone
	}
	keys := []claimKey{ownKey(c.wire(), name)}
	if c.draining {
		keys = append(keys, c.keyOf(draining), c.keyOf(drainingAlive))
	}
	return keys
}

// keyOf returns the claim of draining or drainingAlive. Any member can unlock these.
func (c *claim) keyOf(name string) claimKey { return claimKey{hashedQueue(c.wire(), name), draining} }

// Ready implements [Lease].
func (c *claim) Ready() bool { return c.ready.Load() }

// Held implements [Lease].
func (c *claim) Held() bool { return !c.lost.Load() && !c.keeper.wasSuspended() }

// Status implements [Lease].
func (c *claim) Status() Status { return Status{} }

// GiveUp implements [Lease].
func (c *claim) GiveUp(why string) {
	if !c.lost.Swap(true) {
		c.OnLost(why)
	}
}

// Doubt implements [Lease]. It also follows a static queue that has moved.
func (c *claim) Doubt() {
	k, host := c.keeper, c.host()
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.claims[c] {
		return
	}
	k.dropLocked(c)
	k.addLocked(c, host)
	self := k.Runtime.ClientID()
	k.brokerLocked(c.Topic, host).renewLocked(claimKey{waitsQueue(c.wire(), self), self})
}

// Check implements [Lease].
func (c *claim) Check(ctx context.Context) {
	c.Doubt()
	others := c.Topic.Others()
	if len(others) == 0 || c.withoutMaster() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, testLimit)
	defer cancel()
	if claimants, _ := c.claimants(ctx, c.withAlone(others)); len(claimants) > 0 {
		c.GiveUp("another member has taken it meanwhile")
	}
}

// withAlone adds the name alone to those of some members, unless there are none or this claim has that name.
func (c *claim) withAlone(members []string) []string {
	c.keeper.mu.Lock()
	defer c.keeper.mu.Unlock()
	if c.alone || len(members) == 0 {
		return members
	}
	return append(slices.Clip(members), alone)
}

// withoutMaster reports whether the queue must be read from a replica, which has no claims.
func (c *claim) withoutMaster() bool {
	broker := c.Topic.broker(c.host())
	return broker.Replicated() && (broker.Master() == "" || c.keeper.Runtime.Down(broker.Master()))
}

// Acquire implements [Lease].
func (c *claim) Acquire(ctx context.Context) error {
	heard := time.Now() // when the previous owner knows of the change
	if route := c.Topic.Route(); route != nil && route.Proxied {
		heard = heard.Add(MemberPoll)
	}
	clock.Sleep(ctx, clock.Real(), time.Until(heard.Add(noticeTime-claimPause)))
	limit, cancel := context.WithDeadline(ctx, heard.Add(max(c.keeper.DrainTimeout, 2*noticeTime)))
	defer cancel()
	if left := c.awaitRelease(limit); len(left) > 0 && ctx.Err() == nil {
		c.keeper.Logger.Warn("no release of a queue seen in time, so messages may be handled twice", "queue", c.Key, "members", left)
	}
	c.ready.Store(ctx.Err() == nil)
	return context.Cause(ctx)
}

// awaitRelease waits until no other member claims the queue, or the broker refuses to tell. If ctx ends
// first, it returns the members that may still claim the queue.
func (c *claim) awaitRelease(ctx context.Context) (claimants []string) {
	claimants = slices.Clone(c.Topic.Others())
	aliveAt := time.Now()                   // when draining last had the benefit of the doubt
	aloneUntil := time.Now().Add(deadAfter) // By then a member that was alone has claimed the queue under its own name.
	for !c.withoutMaster() {
		// The list comes first: a member claims a queue as draining before it leaves.
		members, asked := slices.Clone(c.Topic.Others()), time.Now()
		if !slices.Contains(claimants, alone) { // A claim of alone may belong to any member.
			members = slices.DeleteFunc(members, func(id string) bool { return !slices.Contains(claimants, id) })
		}
		if asked.Before(aloneUntil) {
			members = c.withAlone(members)
		}
		found, err := c.claimants(ctx, append(members, draining, drainingAlive))
		if err != nil && ctx.Err() == nil && !mayPass(err) {
			return nil
		}
		if err != nil {
			found = slices.DeleteFunc(claimants, func(id string) bool { return id != draining && !slices.Contains(members, id) })
		}
		alive := slices.Contains(found, drainingAlive)
		if alive {
			c.unlockSoon(drainingAlive)
		}
		brokerPaused := err != nil || time.Since(asked) > aliveEvery
		if alive || brokerPaused || !slices.Contains(found, draining) {
			aliveAt = time.Now()
		}
		dead := time.Since(aliveAt) >= deadAfter
		if dead {
			c.unlockSoon(draining)
		}
		claimants = slices.DeleteFunc(found, func(id string) bool { return id == drainingAlive || id == draining && dead })
		if len(claimants) == 0 || !clock.Sleep(ctx, clock.Real(), claimPoll) {
			return claimants
		}
	}
	return nil
}

// unlockSoon unlocks the claim of draining or drainingAlive in the background.
func (c *claim) unlockSoon(name string) {
	k, host := c.keeper, c.host()
	k.mu.Lock()
	defer k.mu.Unlock()
	k.brokerLocked(c.Topic, host).dropLocked(c.keyOf(name))
}

// claimants returns those of some members that have claimed the queue. The broker gets this member's own claims first, so
// of two members that take a queue at the same time, at least one sees the other.
func (c *claim) claimants(ctx context.Context, members []string) (found []string, err error) {
	queues := make([]wire.MessageQueue, len(members))
	for i, member := range members {
		queues[i] = hashedQueue(c.wire(), member)
	}
	held, err := c.keeper.test(ctx, c.Topic, c.host(), queues, false)
	for i, q := range queues {
		if held[q] {
			found = append(found, members[i])
		}
	}
	return found, err
}

// claims is the [Keeper] of kind Claim.
type claims struct {
	Config
	group *run.Group
	epoch time.Time
	awake atomic.Int64 // when the process was last seen to run, as time since epoch

	mu      sync.Mutex // guards the fields below, the contents of the brokers, and parts of the claims
	closed  bool
	claims  map[*claim]bool
	brokers map[string]*claimBroker
	joined  map[*Topic]membership
}

// A membership is what [claims.Join] has last been told about a topic.
type membership struct {
	others []string
	waits  map[claimKey]string // the claims that say that this member waits, with their brokers
}

func newClaims(cfg Config) *claims {
	return &claims{
		Config: cfg, claims: make(map[*claim]bool), brokers: make(map[string]*claimBroker),
		joined: make(map[*Topic]membership),
	}
}

func (k *claims) Exclusive() bool       { return false }
func (k *claims) HandsOver() bool       { return true }
func (k *claims) NeedsMembership() bool { return true }

// Start implements [Keeper].
func (k *claims) Start(g *run.Group) {
	k.group, k.epoch = g, time.Now()
	g.Go(func(ctx context.Context) {
		for clock.Sleep(ctx, clock.Real(), awakeEvery) {
			k.noteAwake()
		}
	})
}

// wasSuspended reports whether the process has not run for so long that others may have its queues. What it has
// cached, and what waits in its sockets, would then be handled before it noticed that its connections have ended.
func (k *claims) wasSuspended() bool {
	return time.Since(k.epoch)-time.Duration(k.awake.Load()) > suspendedAfter
}

func (k *claims) noteAwake() {
	if k.wasSuspended() {
		for _, c := range k.all() {
			c.GiveUp(Expired)
		}
	}
	k.awake.Store(int64(time.Since(k.epoch)))
}

func (k *claims) all() []*claim {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Collect(maps.Keys(k.claims))
}

// Join implements [Keeper].
func (k *claims) Join(t *Topic, queues []rocketmq.Queue) {
	self := k.Runtime.ClientID()
	now := membership{others: t.Others(), waits: make(map[claimKey]string)}
	for i, key := range queues {
		q := Queue{Topic: t, Key: key}
		firstAtBroker := i == 0 || key.Broker != queues[i-1].Broker || q.host() != t.host(queues[i-1])
		if firstAtBroker && len(now.others) > 0 {
			now.waits[claimKey{waitsQueue(q.wire(), self), self}] = q.host()
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	before, known := k.joined[t]
	if !known && !k.Runtime.IDIsUnused() {
		k.sweepLocked(t, queues, self) // An earlier consumer may have had the same client id.
	}
	for _, member := range toSweep(self, before.others, now.others) {
		k.sweepLocked(t, queues, member)
	}
	for key, host := range before.waits {
		if now.waits[key] != host {
			k.brokerLocked(t, host).dropLocked(key)
		}
	}
	for key, host := range now.waits {
		if before.waits[key] != host {
			k.brokerLocked(t, host).addLocked(key)
		}
	}
	for _, c := range slices.Collect(maps.Keys(t.claims)) {
		k.renameLocked(c, len(now.others) == 0)
	}
	k.joined[t] = now
	if len(queues) == 0 {
		delete(k.joined, t)
	}
}

// toSweep returns the members that have gone, if it is up to self to unlock their claims. One of those
// that have stayed is enough, and Apache's brokers log each request for a lock that they do not have.
func toSweep(self string, before, now []string) (gone []string) {
	for _, member := range before {
		switch {
		case !slices.Contains(now, member):
			gone = append(gone, member)
		case member < self:
			return nil
		}
	}
	return gone
}

// sweepLocked unlocks the claims that a member may have left.
func (k *claims) sweepLocked(t *Topic, queues []rocketmq.Queue, member string) {
	for _, key := range queues {
		q := Queue{Topic: t, Key: key}
		b := k.brokerLocked(t, q.host())
		b.noteChangeLocked(ownKey(q.wire(), member))
		b.noteChangeLocked(claimKey{waitsQueue(q.wire(), member), member})
	}
}

// GroupChanged implements [Keeper]. It does not wait for the next Join, which a consumer that closes never makes.
func (k *claims) GroupChanged() {
	k.mu.Lock()
	defer k.mu.Unlock()
	for c := range k.claims {
		k.renameLocked(c, false)
	}
}

// renameLocked makes a claim that of the member alone, or this member's own.
func (k *claims) renameLocked(c *claim, isAlone bool) {
	if c.alone != isAlone {
		k.dropLocked(c)
		c.alone = isAlone
		k.addLocked(c, c.broker)
	}
}

// New implements [Keeper].
func (k *claims) New(q Queue) Lease { return &claim{Queue: q, keeper: k} }

// Take implements [Keeper]. The claims are sent in the background. Only a member that is alone in its group may begin
// at once, with the queues that no member is draining.
func (k *claims) Take(ctx context.Context, broker string, leases []Lease) error {
	all := as[*claim](leases)
	k.mu.Lock()
	for _, c := range all {
		c.alone = len(c.Topic.Others()) == 0
		k.addLocked(c, broker)
	}
	k.mu.Unlock()
	if len(all) == 0 || len(all[0].Topic.Others()) > 0 {
		return nil
	}
	var held map[wire.MessageQueue]bool
	if !all[0].withoutMaster() {
		queues := make([]wire.MessageQueue, len(all))
		for i, c := range all {
			queues[i] = c.keyOf(draining).queue
		}
		ctx, cancel := context.WithTimeout(ctx, testLimit)
		defer cancel()
		held, _ = k.test(ctx, all[0].Topic, broker, queues, true) // Consumers go on without claims.
	}
	for _, c := range all {
		c.ready.Store(!held[c.keyOf(draining).queue])
	}
	return nil
}

func (k *claims) addLocked(c *claim, broker string) {
	if c.Topic.claims == nil {
		c.Topic.claims = make(map[*claim]bool)
	}
	k.claims[c], c.Topic.claims[c], c.broker = true, true, broker
	for _, key := range c.keysLocked() {
		k.brokerLocked(c.Topic, broker).addLocked(key)
	}
}

func (k *claims) dropLocked(c *claim) {
	if !k.claims[c] {
		return
	}
	delete(k.claims, c)
	delete(c.Topic.claims, c)
	for _, key := range c.keysLocked() {
		k.brokerLocked(c.Topic, c.broker).dropLocked(key)
	}
}

// Release implements [Keeper]. The claims are dropped in the background.
func (k *claims) Release(_ context.Context, _ string, leases []Lease) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, c := range as[*claim](leases) {
		k.dropLocked(c)
	}
	return nil
}

// Renew implements [Keeper].
func (k *claims) Renew(broker string) {
	for _, c := range k.all() {
		if c.host() == broker {
			c.Doubt()
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if b := k.brokers[broker]; b != nil {
		b.renewAllLocked()
	}
}

// PrepareToLeave implements [Keeper].
func (k *claims) PrepareToLeave(ctx context.Context, busy []Lease, others []string) bool {
	all := as[*claim](busy)
	othersWait := func(c *claim) (queues []wire.MessageQueue) {
		for _, member := range others {
			queues = append(queues, waitsQueue(c.wire(), member))
		}
		return queues
	}
	if !k.allHeld(ctx, all, othersWait) {
		return false
	}
	k.mu.Lock()
	first := !slices.ContainsFunc(all, func(c *claim) bool { return c.draining })
	for _, c := range all {
		if k.claims[c] {
			c.draining = true
			k.addLocked(c, c.broker)
		}
	}
	k.mu.Unlock()
	if first {
		k.group.Go(k.showAlive)
	}
	return k.allHeld(ctx, all, func(c *claim) []wire.MessageQueue { return []wire.MessageQueue{c.keyOf(draining).queue} })
}

// allHeld reports whether the brokers of some claims have all the locks that locksOf names.
func (k *claims) allHeld(ctx context.Context, all []*claim, locksOf func(*claim) []wire.MessageQueue) bool {
	type place struct {
		topic  *Topic
		broker string
	}
	needed := make(map[place]map[wire.MessageQueue]bool)
	for _, c := range all {
		at := place{c.Topic, c.host()}
		if needed[at] == nil {
			needed[at] = make(map[wire.MessageQueue]bool)
		}
		for _, q := range locksOf(c) {
			needed[at][q] = true
		}
	}
	var missing atomic.Bool
	run.Each(ctx, slices.Collect(maps.Keys(needed)), func(ctx context.Context, at place) error {
		queues := slices.Collect(maps.Keys(needed[at]))
		held, _ := k.test(ctx, at.topic, at.broker, queues, false)
		if slices.ContainsFunc(queues, func(q wire.MessageQueue) bool { return !held[q] }) {
			missing.Store(true)
		}
		return nil
	})
	return !missing.Load()
}

// showAlive renews the claims of draining queues until the consumer has closed.
func (k *claims) showAlive(ctx context.Context) {
	for clock.Sleep(ctx, clock.Real(), aliveEvery) {
		k.mu.Lock()
		for c := range k.claims {
			if c.draining {
				k.addLocked(c, c.broker)
			}
		}
		k.mu.Unlock()
	}
}

// Close implements [Keeper]. It drops all claims. Nobody asks for those of a member that has left, but Apache's
// brokers keep expired locks in memory.
func (k *claims) Close(ctx context.Context) {
	k.mu.Lock()
	k.closed = true
	brokers := slices.Collect(maps.Values(k.brokers))
	for c := range k.claims {
		delete(c.Topic.claims, c)
	}
	clear(k.claims)
	k.mu.Unlock()
	run.Each(ctx, brokers, func(ctx context.Context, b *claimBroker) error {
		b.close(ctx)
		return nil
	})
}

// mayPass reports whether a request about claims has failed for a reason that usually ends soon.
func mayPass(err error) bool { return client.BrokerAway(err) || errors.Is(err, rocketmq.ErrBusy) }
