package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/groupcheck"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/sdk/lease"
	"github.com/gorocketmq/rocketmq/internal/sdk/lite"
	"github.com/gorocketmq/rocketmq/internal/sdk/offset"
)

// Hooks are the hooks that a consumer calls.
type Hooks struct {
	Consume   []rocketmq.HookConsume
	Rebalance []rocketmq.HookRebalance
	Skip      []rocketmq.HookSkip
	Stuck     []rocketmq.HookStuck
}

// Config is what every consumer needs.
type Config struct {
	Runtime     *client.Runtime
	Group       string            // without the namespace
	Start       rocketmq.Position // where a new group begins
	Logger      *slog.Logger
	Hooks       Hooks
	OnRebalance func(ctx context.Context, e Event) // may be nil, see rebalance_events.go
}

// core is what all consumers have in common: topics, a table of sources, the loops that rebalance
// and commit, and what brokers ask for.
type core struct {
	cfg       Config
	log       *slog.Logger
	groupWire []byte // with the namespace
	role      role
	epoch     time.Time
	starts    *offset.Group // where the group starts in its topics

	// What differs between the modes, see modes.go.
	member       *groupcheck.Watcher // nil unless it has joined its group
	ownership    ownership           // of the subscribed topics
	offsets      offsets
	delivery     delivery
	leases       lease.Keeper // of the pulled queues
	retries      *retrier     // nil without handlers
	drainTimeout time.Duration
	names        *lite.Set // nil unless it follows lite topics, see streams.go

	topics     topicList
	membership membership
	table      table
	rebalancer rebalancer
	committer  committer
	listener   listener

	warnedOfPoppers    atomic.Bool // see afterpop.go
	warnedOfPopRetries atomic.Bool

	heartbeatKick chan struct{}   // one slot
	waiting       context.Context // ends when a consumer that closes only waits for brokers
	markWaiting   context.CancelFunc

	// Set when the consumer opens.
	group          *run.Group
	handlers       context.Context // the parent of the caches' contexts
	cancelHandlers context.CancelCauseFunc
}

// role is how a consumer describes itself to brokers and operators.
type role struct {
	consumeType, model string // as in heartbeats
	strategy           string // that divides the queues
	orderly            bool
}

// requestTimeout bounds one request about offsets, locks or failed messages.
func (c *core) requestTimeout() time.Duration { return c.cfg.Runtime.RequestTimeout() }

// newCore makes a core whose mode is not set yet.
func newCore(cfg Config, r role) *core {
	c := &core{
		cfg: cfg, log: cfg.Logger.With("group", cfg.Group), groupWire: []byte(cfg.Runtime.Wrap(cfg.Group)),
		role: r, epoch: time.Now(), heartbeatKick: make(chan struct{}, 1),
		table:      table{sources: make(map[rocketmq.Queue]source)},
		rebalancer: rebalancer{kick: make(chan struct{}, 1), rejected: make(chan error, 1), ready: make(chan struct{})},
		committer:  committer{kick: make(chan struct{}, 1), hurry: make(chan struct{}, 1)},
		listener:   listener{f: cfg.OnRebalance},
	}
	c.starts = offset.NewGroup(cfg.Runtime, c.Group(), cfg.Start, c.log)
	c.useLeases(lease.None)
	c.waiting, c.markWaiting = context.WithCancel(context.Background())
	return c
}

// useLeases sets how the consumer shares its pulled queues. It is called before the consumer starts.
func (c *core) useLeases(kind lease.Kind) {
	c.leases = lease.NewKeeper(kind, lease.Config{
		Runtime: c.cfg.Runtime, Group: c.Group(), Logger: c.log, DrainTimeout: c.drainTimeout, WorthWarning: c.worthWarning,
	})
}

// findTopics waits until the topics have routes, and asks brokers to check the filters.
func (c *core) findTopics(ctx context.Context) error {
	topics := c.topics.all()
	for _, t := range topics {
		t.start.Begin()
	}
	open := func(ctx context.Context, t *topic) error { return t.open(ctx, c.cfg.Runtime.AwaitRoute, false) }
	subscribed := len(topics)
	if i := slices.IndexFunc(topics, func(t *topic) bool { return t.retry }); i >= 0 {
		subscribed = i
	}
	for missing := topics[:subscribed]; len(missing) > 0; {
		var late []*topic
		errs := run.EachLimited(ctx, parallelRequests, missing, open)
		for i, err := range errs {
			if errors.Is(err, rocketmq.ErrTimeout) && slices.Contains(errs, nil) {
				late = append(late, missing[i]) // The server was busy with the other topics.
			} else if err != nil {
				return err
			}
		}
		missing = late
	}
	// The retry topic may have to be created at the brokers of the others.
	return cmp.Or(run.Each(ctx, topics[subscribed:], open)...)
}

// start starts the goroutines in a group, which the consumer ends when it has closed everything else.
func (c *core) start(g *run.Group) {
	c.group = g
	c.handlers, c.cancelHandlers = context.WithCancelCause(g.Context())
	c.sampleStats()
	c.every(sampleEvery, c.sampleStats)
	c.every(stallCheckEvery, func() {
		c.cfg.Runtime.Budget().FindStalled()
		c.probeResets()
	})
	c.group.Go(c.commitLoop)
	c.leases.Start(g)
	c.group.Go(func(ctx context.Context) {
		if c.member != nil {
			c.introduce(ctx)
		}
		defer c.cfg.Runtime.OnRouteChange(c.routeChanged)()
		defer c.cfg.Runtime.OnOutage(c.serverChanged)()
		defer c.cfg.Runtime.WatchMasters(string(c.groupWire))()
		c.rebalanceLoop(ctx)
		<-ctx.Done() // the last commit may have to find a new master
	})
}

// stallCheckEvery is how often queues that do not move are looked after.
const stallCheckEvery = 3 * time.Second

// every calls f regularly until the consumer has closed.
func (c *core) every(d time.Duration, f func()) {
	c.group.Go(func(ctx context.Context) {
		for clock.Sleep(ctx, clock.Real(), d) {
			f()
		}
	})
}

// routeChanged stores a new route at once, so that pulls follow a broker that moved, and
// starts a rebalance.
func (c *core) routeChanged(name string, before, after *client.Route) {
	for _, t := range c.topics.all() {
		if t.wireName != name {
			continue
		}
		t.route.Store(after)
		if c.member != nil {
			c.member.GroupChanged() // a strategy may leave out new queues
		}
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

// masterChanged is called when a broker has another master, or when one of its servers goes down
// or comes back.
func (c *core) masterChanged(broker string) {
	replicated := false
	for _, q := range c.queues() {
		if q.host() == broker {
			q.serversChanged()
			replicated = replicated || q.replicated()
		}
	}
	c.leases.Renew(broker) // the new master may not have them
	c.commitSoon()
	if replicated {
		run.Kick(c.committer.hurry)
	}
	c.rebalanceSoon()
}

// serverChanged is called when the server at addr goes down or comes back.
func (c *core) serverChanged(addr string) {
	changed := make(map[string]bool)
	for _, t := range c.topics.all() {
		r := t.route.Load()
		if r == nil {
			continue
		}
		for name, b := range r.Brokers {
			for _, a := range b.Addrs {
				changed[name] = changed[name] || a == addr
			}
		}
	}
	for name, yes := range changed {
		if yes {
			c.masterChanged(name)
		}
	}
}

// leave commits the offsets of queues that were stopped, gives them up, closes other sources, leaves the
// group, and ends the goroutines without waiting for them. A broker that does not answer may use up all of
// ctx, but keeps the queues of the others from their next owners only for the request timeout.
func (c *core) leave(ctx context.Context, qs []*queue, others []closer) error {
	defer c.group.Cancel(rocketmq.ErrClosed)
	c.committer.leaving.Store(true)
	names, by := byBroker(qs, (*queue).host)
	var errs []error
	var othersErr error
	giving := run.NewGroup(ctx)
	defer giving.Stop()
	giving.Go(func(ctx context.Context) {
		errs = run.Each(ctx, names, func(ctx context.Context, name string) error {
			err := c.commitFinal(ctx, by[name])
			if err == nil {
				c.handOverFinished(ctx, by[name])
			}
			return errors.Join(err, c.releaseFinal(ctx, name, by[name]))
		})
	})
	giving.Go(func(ctx context.Context) {
		othersErr = joinTopicErrors(run.Each(ctx, others, func(ctx context.Context, s closer) error { return s.close(ctx) }))
	})
	if c.leases.NeedsMembership() {
		giving.Go(c.awaitReleases)
	}
	if c.leases.HandsOver() {
		giving.Go(func(ctx context.Context) {
			hanging := slices.DeleteFunc(sourcesIn[*queue](&c.table, releasing), (*queue).handlersDone)
			_ = forEach(ctx, hanging, func(ctx context.Context, q *queue) error { return q.commitProgress(ctx) }) // Close reports their calls.
		})
	}
	given, cancel := context.WithTimeout(ctx, c.requestTimeout())
	defer cancel()
	if giving.WaitContext(given) != nil {
		c.markWaiting()
	}
	var left error
	if c.member != nil {
		left = c.unregister(ctx)
	}
	giving.Wait()
	c.leases.Close(ctx)
	return errors.Join(append(errs, othersErr, left)...)
}

// topicErrors are the failures to close many topics. They mostly have one cause, so the text shows only the first few.
type topicErrors []error

const shownTopicErrors = 3

func joinTopicErrors(errs []error) error {
	errs = slices.DeleteFunc(errs, func(err error) bool { return err == nil })
	if len(errs) <= shownTopicErrors {
		return errors.Join(errs...)
	}
	return topicErrors(errs)
}

func (e topicErrors) Error() string {
	return fmt.Sprintf("%v\n%d topics in all have failed to close", errors.Join(e[:shownTopicErrors]...), len(e))
}

func (e topicErrors) Unwrap() []error { return e }

// awaitReleases waits for the last commits of revoked queues. Their next owners begin when this member leaves the group.
func (c *core) awaitReleases(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, c.requestTimeout())
	defer cancel()
	for _, q := range sourcesIn[*queue](&c.table, releasing) {
		if q.handlersDone() {
			await(ctx, q.released)
		}
	}
}

// reportWaiting calls [run.Waiting] for the context of a Close when the consumer only waits for brokers.
func (c *core) reportWaiting(ctx context.Context) (stop func() bool) {
	return context.AfterFunc(c.waiting, func() { run.Waiting(ctx) })
}

// dial returns a connection, and makes it if there is none.
func (c *core) dial(ctx context.Context, id client.ConnID) (*remoting.Conn, error) {
	if id.Addr == "" {
		return nil, client.ErrNoAddress
	}
	ctx, cancel := c.cfg.Runtime.Limited(ctx)
	defer cancel()
	return c.cfg.Runtime.ConnOf(ctx, id)
}
