package consume

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/compress"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Config is what every consumer needs.
type Config struct {
	Runtime     *client.Runtime
	Group       string            // without the namespace
	Start       rocketmq.Position // where a new group begins
	Logger      *slog.Logger
	Hooks       Hooks
	OnRebalance func(ctx context.Context, e Event) // may be nil, see rebalance_events.go
}

// core is what all consumers have in common: topics, a table of queues that are pulled
// into caches, the loops that rebalance and commit, and what brokers ask for. What
// differs between the modes is behind the interfaces of modes.go.
type core struct {
	cfg       Config
	log       *slog.Logger
	groupWire []byte // with the namespace
	head      wire.Head
	role      role
	topics    topicList

	membership membership // nonMember until join
	ownership  ownership
	offsets    offsets
	delivery   delivery
	newState   func(start int64) modeState

	drainTimeout time.Duration // 0 without handlers

	inflate     compress.Inflater
	awaitsSpare atomic.Bool // the timer of watchBudget is set
	timers      *timers
	listener    listener
	epoch       time.Time
	round       int // counts rebalances; only their loop uses it

	leaving     atomic.Bool     // the last commit has begun
	waiting     context.Context // ends when a consumer that closes only waits for brokers
	markWaiting context.CancelFunc

	// Set when the consumer opens.
	group          *run.Group
	handlers       context.Context // the parent of the queues' contexts
	cancelHandlers context.CancelCauseFunc

	rebalanceKick, commitKick, heartbeatKick chan struct{} // one slot each
	rejected                                 chan error    // one slot, see rejected.go
	commitHurry                              chan struct{} // one slot: ends the pause between commits

	mu              sync.Mutex // guards all below
	closing         bool       // no queue may be added
	table           map[rocketmq.Queue]*queue
	starting        map[rocketmq.Queue]*queue  // not in the table until the listener has returned
	releasing       map[rocketmq.Queue]*queue  // revoked, and not yet left to the next owner
	dialing         map[client.ConnID][]*queue // queues that wait for a connection
	rebalanced      time.Time                  // when the last complete rebalance ended
	rebalanceFailed error                      // why there was none since
	ready           chan struct{}              // see ready.go
	added           bool                       // topics or queues were added since the last rebalance began
}

// role is how a consumer describes itself to brokers and operators.
type role struct {
	consumeType, model string // as in heartbeats
	strategy           string // that divides the queues
	orderly            bool
}

// requestTimeout bounds one request about offsets, locks or failed messages.
func (c *core) requestTimeout() time.Duration { return c.cfg.Runtime.RequestTimeout() }

// newCore makes a core whose seams are not set yet.
func newCore(cfg Config, r role) *core {
	rt := cfg.Runtime
	c := &core{
		cfg: cfg, log: cfg.Logger.With("group", cfg.Group),
		groupWire: []byte(rt.Wrap(cfg.Group)),
		head:      rt.Head(),
		role:      r, newState: func(int64) modeState { return doneState{} },
		membership: nonMember{}, timers: newTimers(), epoch: time.Now(),
		rebalanceKick: make(chan struct{}, 1), commitKick: make(chan struct{}, 1), heartbeatKick: make(chan struct{}, 1),
		rejected:    make(chan error, 1),
		commitHurry: make(chan struct{}, 1),
		ready:       make(chan struct{}), starting: make(map[rocketmq.Queue]*queue),
		table: make(map[rocketmq.Queue]*queue), releasing: make(map[rocketmq.Queue]*queue), dialing: make(map[client.ConnID][]*queue),
	}
	c.listener.f = cfg.OnRebalance
	c.waiting, c.markWaiting = context.WithCancel(context.Background())
	return c
}

// findTopics waits until the topics have routes, and asks brokers to check the filters.
func (c *core) findTopics(ctx context.Context) error {
	for _, t := range c.topics.all() {
		t.since = time.Now()
		if err := t.open(ctx, c.cfg.Runtime.AwaitRoute); err != nil {
			return err
		}
	}
	return nil
}

// start starts the goroutines. They outlive ctx: the consumer ends them when it has
// closed everything else.
func (c *core) start(ctx context.Context, background ...func(context.Context)) {
	c.group = run.NewGroup(context.WithoutCancel(ctx))
	c.handlers, c.cancelHandlers = context.WithCancelCause(c.group.Context())
	c.sampleStats()
	c.timers.after(stallCheckEvery, c.checkStalls)
	c.group.Go(c.timers.run)
	c.group.Go(c.commitLoop)
	for _, f := range background {
		c.group.Go(f)
	}
	c.group.Go(func(ctx context.Context) {
		c.takeAdded() // the first heartbeat has all topics
		c.membership.start(ctx)
		defer c.cfg.Runtime.OnRouteChange(c.routeChanged)()
		defer c.cfg.Runtime.OnOutage(c.serverChanged)()
		defer c.cfg.Runtime.WatchMasters(string(c.groupWire))()
		c.rebalanceLoop(ctx)
		<-ctx.Done() // the last commit may have to find a new master
	})
}

const stallCheckEvery = 3 * time.Second

// checkStalls looks after queues that do not move, now and then regularly until the consumer closes.
func (c *core) checkStalls() {
	c.cfg.Runtime.Budget().FindStalled()
	c.probeResets()
	c.timers.after(stallCheckEvery, c.checkStalls)
}

func (c *core) heartbeat(ctx context.Context) {
	if err := c.cfg.Runtime.HeartbeatNow(ctx); err != nil {
		c.log.Debug("heartbeat failed", "err", err) // the client repeats it, and warns
		c.noteRejection(err)
	}
}

// routeChanged stores a new route at once, so that pulls follow a broker that moved, and
// starts a rebalance.
func (c *core) routeChanged(name string, before, after *client.Route) {
	for _, t := range c.topics.all() {
		if t.wireName != name {
			continue
		}
		t.route.Store(after)
		c.membership.groupChanged() // a strategy may leave out new queues
		c.rebalanceSoon()
		if before == nil {
			continue
		}
		for broker := range after.Brokers {
			if before.MasterOf(broker) != after.MasterOf(broker) || after.Static() { // it may have other queues now
				c.masterChanged(broker)
			}
		}
	}
}

// heartbeatLoop sends extra heartbeats: when a broker does not know this member, and
// when a subscription is removed.
func (c *core) heartbeatLoop(ctx context.Context) {
	pause := time.NewTimer(0)
	defer pause.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.heartbeatKick:
		}
		c.heartbeat(ctx)
		c.rebalanceSoon()
		pause.Reset(heartbeatPause)
		select {
		case <-ctx.Done():
			return
		case <-pause.C:
		}
	}
}

// heartbeatPause is the least time between two extra heartbeats.
const heartbeatPause = 500 * time.Millisecond

func kick(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// heartbeatSoon, rebalanceSoon and commitSoon wake the loops. They never block.
func (c *core) heartbeatSoon() { kick(c.heartbeatKick) }

func (c *core) rebalanceSoon() { kick(c.rebalanceKick) }

func (c *core) commitSoon() { kick(c.commitKick) }

// commitAtOnce is commitSoon without the pause between two rounds. It is for an offset that was moved:
// Apache's brokers store the old one that comes with the pull whose answer announces a reset.
func (c *core) commitAtOnce() {
	c.commitSoon()
	kick(c.commitHurry)
}

// queues returns the assigned queues.
func (c *core) queues() []*queue {
	c.mu.Lock()
	defer c.mu.Unlock()
	return values(c.table)
}

func values(m map[rocketmq.Queue]*queue) []*queue {
	return slices.AppendSeq(make([]*queue, 0, len(m)), maps.Values(m))
}

// queuesAndReleasing returns the assigned queues, and those that are being released.
func (c *core) queuesAndReleasing() (assigned, releasing []*queue) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return values(c.table), values(c.releasing)
}

func (c *core) isClosing() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.closing
}

// stopAll keeps the consumer from getting further queues and stops those that it has. It
// returns them sorted, and those that are being released. drain is the time that handlers have left.
func (c *core) stopAll(drain time.Duration) (mine, releasing []*queue) {
	c.mu.Lock()
	c.closing = true
	c.mu.Unlock()
	mine, releasing = c.queuesAndReleasing()
	slices.SortFunc(mine, func(a, b *queue) int { return a.key.Compare(b.key) })
	for _, q := range slices.Concat(mine, releasing) {
		if !q.stopAfterGaps(drain) {
			q.stop()
		}
	}
	return mine, releasing
}

// leave commits the offsets of queues that were stopped, gives them up, leaves the group, and
// ends the goroutines without waiting for them. A broker that does not answer may use up all of
// ctx, but keeps the queues of the others from their next owners only for the request timeout.
func (c *core) leave(ctx context.Context, qs []*queue) error {
	defer c.group.Cancel(rocketmq.ErrClosed)
	c.leaving.Store(true)
	var err error
	names, by := byBroker(qs, (*queue).host)
	giving := run.NewGroup(ctx)
	defer giving.Stop()
	giving.Go(func(ctx context.Context) {
		err = errors.Join(run.Each(ctx, names, func(ctx context.Context, name string) error {
			return errors.Join(c.commitFinal(ctx, by[name]), c.ownership.leave(ctx, by[name]))
		})...)
	})
	given, cancel := context.WithTimeout(ctx, c.requestTimeout())
	defer cancel()
	if giving.WaitContext(given) != nil {
		c.markWaiting()
	}
	left := c.membership.leave(ctx)
	giving.Wait()
	return errors.Join(err, left)
}

// reportWaiting calls [run.Waiting] for the context of a Close when the consumer only waits for brokers.
func (c *core) reportWaiting(ctx context.Context) (stop func() bool) {
	return context.AfterFunc(c.waiting, func() { run.Waiting(ctx) })
}

// find returns the queue with this key, and whether it is being released. It returns nil if
// there is none.
func (c *core) find(key rocketmq.Queue) (q *queue, releasing bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if q = c.table[key]; q != nil {
		return q, false
	}
	return c.releasing[key], true
}

var errNoAddress = errors.New("no address of the broker is known")

// dial returns a connection to addr and makes it if there is none.
func (c *core) dial(ctx context.Context, addr string) (*remoting.Conn, error) {
	return c.dialConn(ctx, client.ConnID{Addr: addr})
}

func (c *core) dialConn(ctx context.Context, id client.ConnID) (*remoting.Conn, error) {
	if id.Addr == "" {
		return nil, errNoAddress
	}
	return c.cfg.Runtime.ConnOf(ctx, id)
}

// connect gets a connection for a queue that is about to pull. All queues that share it
// wait for the same attempt.
func (c *core) connect(q *queue, key client.ConnID) {
	c.mu.Lock()
	waiting, dialing := c.dialing[key]
	c.dialing[key] = append(waiting, q)
	c.mu.Unlock()
	if dialing {
		return
	}
	c.group.Go(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, c.cfg.Runtime.RequestTimeout())
		conn, err := c.dialConn(ctx, key)
		cancel()
		c.mu.Lock()
		qs := c.dialing[key]
		delete(c.dialing, key)
		c.mu.Unlock()
		for _, q := range qs {
			q.connected(key.Addr, conn, err)
		}
	})
}

const (
	commitEvery = 5 * time.Second
	// commitPause is the least time between two rounds. A queue whose messages are all
	// done asks for one, so that its next owner repeats little.
	commitPause = 500 * time.Millisecond
)

func (c *core) commitLoop(ctx context.Context) {
	tick := time.NewTicker(commitEvery)
	defer tick.Stop()
	pause := time.NewTimer(0)
	defer pause.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-c.commitKick:
		}
		if c.leaving.Load() {
			return // unlike commitFinal, this loop does not ask whether the next owner is further
		}
		c.offsets.commit(ctx, c.queues())
		pause.Reset(commitPause)
		select {
		case <-c.commitHurry:
		case <-ctx.Done():
			return
		case <-pause.C:
		}
	}
}

// rebalanceLoop divides the queues anew every 20 s, when members or routes change, and
// soon after a failure.
func (c *core) rebalanceLoop(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	pacer := retry.Pacer{Min: rebalancePause, Max: rebalancePauseMax}
	failures, warned := 0, false
	var failingSince time.Time
	for !c.isClosing() { // it would revoke queues whose last commit waits for their broker
		if c.takeAdded() {
			c.membership.subscribed(ctx)
		}
		began := time.Now()
		again, err := c.rebalance(ctx)
		c.mu.Lock()
		if ctx.Err() != nil || c.closing {
			c.mu.Unlock()
			return // an error may only mean that this member has left
		}
		if c.rebalanceFailed = err; err == nil {
			c.rebalanced = time.Now()
		}
		c.mu.Unlock()
		next := rebalanceEvery
		if again > 0 {
			next = min(next, again)
		}
		pause := pacer.Pause(began, err != nil)
		if err != nil {
			c.noteRejection(err)
			if failures == 0 {
				failingSince = began
			}
			next = min(next, rebalanceRetry.Delay(failures/rebalanceRetries))
			failures++
			if worthWarning(err, time.Since(failingSince)) {
				warned = true
				c.log.Warn("rebalance incomplete, trying again", "in", next, "err", err)
			}
		} else {
			if warned {
				c.log.Info("rebalance is complete again", "after", time.Since(failingSince))
			}
			failures, warned = 0, false
			c.forgetRejection()
			c.markReady()
			c.membership.rebalanced()
		}
		pause = min(pause, next)
		timer.Reset(pause)
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		timer.Reset(next - pause)
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-c.rebalanceKick:
		}
	}
}
