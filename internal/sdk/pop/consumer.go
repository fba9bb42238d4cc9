package pop

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/groupcheck"
	"github.com/gorocketmq/rocketmq/internal/compress"
)

// Consumer receives messages as one member of a group.
type Consumer struct {
	*receiver
	groupCheck *groupcheck.Watcher
	inflate    compress.Inflater
	opening    chan struct{} // one slot: held by the call that joins the group
	began      bool          // a call has tried to open it; opening guards this
	opened     atomic.Bool   // the group was joined
	released   func()        // ends what open has registered; mu guards it
	ending     run.Once
	surplus    []surplus // mu guards it
}

// New makes a consumer. It does no I/O and starts nothing.
func New(cfg Config) (*Consumer, error) {
	r, err := newReceiver(cfg)
	if err != nil {
		return nil, err
	}
	c := &Consumer{receiver: r, opening: make(chan struct{}, 1)}
	c.groupCheck = groupcheck.New(cfg.Runtime, c, c.log, nil)
	c.cfg.Uncovered = c.uncovered
	return c, nil
}

// uncovered is [Config.Uncovered].
func (c *Consumer) uncovered(ctx context.Context) (groupcheck.Uncovered, error) {
	if !c.traits.listsMembers {
		return nil, nil
	}
	return c.groupCheck.Filters().Uncovered(ctx)
}

// Receive waits for messages of any topic. It returns at least one and at most limit,
// or an error if ctx has ended, the consumer is closed, or all brokers refuse.
func (c *Consumer) Receive(ctx context.Context, limit int, invisible time.Duration) ([]Opened, error) {
	if !c.calls.Enter() {
		return nil, rocketmq.ErrClosed
	}
	defer c.calls.Leave()
	if err := c.open(ctx); err != nil {
		return nil, err
	}
	if !c.traits.hasSessions {
		c.groupCheck.Look(c.watches)
	}
	c.awaitFirstStarts(ctx)
	for {
		x, got := c.takeSurplus(ctx, invisible)
		if len(got) == 0 {
			var err error
			x, got, err = c.receive(ctx, limit, invisible)
			if err != nil {
				return nil, err
			}
		}
		if opened := c.deliverable(ctx, x, got, limit); len(opened) > 0 {
			return opened, nil
		}
	}
}

// open looks up the topics and joins the group. After a failure the next call tries
// again.
func (c *Consumer) open(ctx context.Context) error {
	if c.opened.Load() {
		return nil
	}
	select {
	case c.opening <- struct{}{}:
		defer func() { <-c.opening }()
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-c.closing:
		return rocketmq.ErrClosed
	}
	if c.opened.Load() {
		return nil
	}
	late := c.began // An earlier call has failed.
	c.began = true
	for _, t := range c.topics {
		if !late {
			t.start.Begin()
		}
	}
	protocol, err := ChooseProtocol(ctx, c.cfg.Runtime, c.cfg.Unsupported)
	if err != nil {
		return err
	}
	routes, err := c.findRoutes(ctx, protocol)
	if err != nil {
		return err
	}
	for i, t := range c.topics {
		t.start.Open(routes[i], late)
	}
	release, err := c.cfg.Adopt(c.Close)
	if err != nil {
		return err
	}
	c.setTransport(protocol, client.SimpleSession)
	if c.traits.listsMembers {
		c.groupCheck.Filters().BeforeJoining(ctx, 0) // A Receive cannot wait for the others: it has to join for them to notice.
	}
	if !c.traits.hasSessions {
		if err := c.cfg.Runtime.RegisterConsumer(c); err != nil {
			release()
			return err
		}
	}
	noServers := c.followServers()
	noWatch := c.cfg.Runtime.WatchMasters(c.group)
	c.mu.Lock()
	c.released = func() {
		noWatch()
		noServers()
		release()
	}
	c.mu.Unlock()
	defer c.opened.Store(true)
	if c.traits.hasSessions {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(c.watches.Context(), cancel)
	defer stop()
	c.cfg.Runtime.Announce(ctx, c.tasks, c.Topics()...)
	c.groupCheck.GroupChanged()
	c.watches.Go(c.watchUnread)
	return nil
}

// findRoutes returns the routes in the order of the topics, or the error of the first topic that fails.
func (c *Consumer) findRoutes(ctx context.Context, protocol Protocol) ([]*client.Route, error) {
	routes := make([]*client.Route, len(c.topics))
	errs := run.EachLimited(ctx, parallelTopics, c.topics, func(ctx context.Context, t *topic) error {
		route, err := c.cfg.Runtime.AwaitRoute(ctx, t.wireName)
		if err != nil {
			return err
		}
		routes[slices.Index(c.topics, t)] = route
		return protocol.CheckRoute(t.name, route)
	})
	return routes, cmp.Or(errs...)
}

// Close ends waiting calls of Receive, lets those that a broker is answering finish,
// leaves the group and ends all goroutines. Further calls wait for the first and return
// the same error.
func (c *Consumer) Close(ctx context.Context) error {
	leave := func() error {
		c.giveBackSurplus(ctx)
		c.mu.Lock()
		release := c.released
		c.mu.Unlock()
		if release == nil {
			return nil
		}
		defer release()
		return c.cfg.Runtime.UnregisterConsumer(context.WithoutCancel(ctx), c.group)
	}
	return c.ending.Do(ctx, func() error {
		deadline, ok := ctx.Deadline()
		if !ok {
			deadline = time.Now().Add(c.cfg.DrainTimeout)
		}
		ctx, cancel := context.WithDeadline(ctx, deadline)
		defer cancel()
		c.stop()
		polling, stop := context.WithTimeout(ctx, time.Until(deadline)/4*3) // the rest is for giving back and leaving
		defer stop()
		c.awaitPolls(polling, func(*arrival) bool { return false })
		c.warnOfMissingOffsets()
		return c.close(ctx, leave)
	})
}
