package pop

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/groupcheck"
	"github.com/gorocketmq/rocketmq/internal/filter"
	"github.com/gorocketmq/rocketmq/internal/sdk/offset"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
)

// Subscription is a topic with the expression that selects its messages.
type Subscription struct {
	Topic string
	Expr  selector.Expr
}

// Config configures a [Consumer]. The caller has validated it.
type Config struct {
	Runtime       *client.Runtime
	Group         string // without the namespace
	Subscriptions []Subscription
	FromEarliest  bool // where a new group starts in a queue
	MaxAttempts   int  // 0: the group's limit at the broker
	DrainTimeout  time.Duration
	Logger        *slog.Logger
	// Adopt registers the consumer, so that the client closes it. It is called by the
	// first Receive.
	Adopt func(close func(ctx context.Context) error) (release func(), err error)

	// Unsupported is the error of a [Consumer] at a port that only has gRPC, nil if it can work there.
	Unsupported error

	// The rest is for a [Source].
	// Uncovered returns the members whose filters this member's do not cover.
	Uncovered func(ctx context.Context) (groupcheck.Uncovered, error)
	Protocol  Protocol
	// Brokers is shared by the sources of a member. It is nil for a [Consumer].
	Brokers *Brokers
	// Start is what the member knows about the start of its only subscription.
	Start *offset.Topic
	// Lite makes an ordered source receive lite topics, see lite.go.
	Lite bool
	// OnFirstResponse is called when [Source.OffsetsInitialized] may have changed. It may be nil.
	OnFirstResponse func()
	// OnPollFailed is called for each poll that fails. It may be nil.
	OnPollFailed func(broker string, err error)
}

// A receiver makes the requests of POP for some topics. It is the base of a [Consumer] and of a [Source].
type receiver struct {
	cfg       Config
	log       *slog.Logger
	group     string // on the wire
	groupWire []byte
	topics    []*topic
	turn      atomic.Uint32 // where the next Receive begins
	brokers   *Brokers
	maxFrame  int64
	memory    *account // nil unless it belongs to a [Source]
	ordered   bool
	// prefetches says that the caller caches messages, and extends or gives back each one by itself.
	// So it can take a response of any size, at any time.
	prefetches bool

	// See setTransport.
	transport transport
	poller    poller // nil unless the transport polls
	traits    Traits

	calls        *run.Gate       // of the application
	tasks        *run.Group      // work that close waits for
	watches      *run.Group      // what it cuts short
	closing      chan struct{}   // closed with close
	pollsAllowed context.Context // ends when only the polls in flight are awaited
	stopPolls    context.CancelFunc

	mu        sync.Mutex      // guards all below, and the state of targets
	changed   chan struct{}   // closed, and replaced, when a target has changed
	throttled map[string]bool // brokers that are not asked for messages
	items     []*item         // of packed batches, not yet acknowledged
	polls     int             // in flight, at all targets
	arrivals  []*arrival      // see poll.go
	waiting   int             // calls that wait for one, or for a watch
	paused    chan struct{}   // closed while no arrivals are wanted
}

// topic is one subscription.
type topic struct {
	name      string // public
	wireName  string // with the namespace
	wireBytes []byte
	expr      []byte
	exprType  []byte
	tags      filter.Tags
	version   int64
	packed    atomic.Bool // a packed batch has come

	start *offset.Topic

	route             *client.Route // the targets are those of; guarded by receiver.mu
	targets           []*target
	shrunk, refreshed time.Time // when a broker left the route, and when it was last looked for
}

func (t *topic) subscription() wire.Subscription {
	return wire.Subscription{
		Topic: t.wireName, Expr: string(t.expr), ExprType: string(t.exprType), Tags: t.tags.Names(), Codes: t.tags.Codes(), Version: t.version,
	}
}

func newReceiver(cfg Config) (*receiver, error) {
	rt := cfg.Runtime
	c := &receiver{
		cfg: cfg, log: cfg.Logger.With("group", cfg.Group), group: rt.Wrap(cfg.Group),
		calls: run.NewGate(), closing: make(chan struct{}), changed: make(chan struct{}), paused: make(chan struct{}),
		tasks: run.NewGroup(context.Background()), watches: run.NewGroup(context.Background()),
		maxFrame: int64(rt.MaxFrame()), throttled: make(map[string]bool), brokers: cmp.Or(cfg.Brokers, new(Brokers)),
	}
	c.groupWire = []byte(c.group)
	c.pollsAllowed, c.stopPolls = context.WithCancel(context.Background())
	from := rocketmq.Latest()
	if cfg.FromEarliest {
		from = rocketmq.Earliest()
	}
	starts := offset.NewGroup(rt, c.group, from, c.log)
	version := time.Now().UnixMilli()
	for _, s := range cfg.Subscriptions {
		tags, err := filter.ParseFor(s.Expr.Type(), s.Expr.String())
		if err != nil {
			return nil, fmt.Errorf("topic %q: %w", s.Topic, err)
		}
		name := rt.Wrap(s.Topic)
		route := func() *client.Route {
			cached, _ := rt.CachedRoute(name)
			return cached
		}
		c.topics = append(c.topics, &topic{
			name: s.Topic, wireName: name, wireBytes: []byte(name), expr: []byte(s.Expr.String()), exprType: []byte(s.Expr.Type()), tags: tags, version: version,
			start: cmp.Or(cfg.Start, starts.Topic(offset.TopicConfig{Name: s.Topic, WireName: name, Route: route})),
		})
	}
	return c, nil
}

// followServers calls serverChanged until stop is called.
func (c *receiver) followServers() (stop func()) {
	noRoutes := c.cfg.Runtime.OnRouteChange(func(string, *client.Route, *client.Route) { c.serverChanged("") })
	noOutages := c.cfg.Runtime.OnOutage(c.serverChanged)
	return func() {
		noRoutes()
		noOutages()
	}
}

// stop ends waiting calls of Receive. It is called once, before close.
func (c *receiver) stop() {
	c.calls.Shut()
	c.stopPolls()
	close(c.closing)
}

// close lets the calls finish to which a broker is responding, calls leave unless that is nil, and ends all goroutines.
func (c *receiver) close(ctx context.Context, leave func() error) error {
	c.abandonPolls()
	c.watches.Cancel(rocketmq.ErrClosed)
	var errs []error
	if err := c.calls.Wait(ctx); err != nil {
		errs = append(errs, fmt.Errorf("calls of Receive are still being answered: %w", err))
	}
	if leave != nil {
		errs = append(errs, leave())
	}
	if err := errors.Join(c.tasks.WaitContext(ctx), c.watches.WaitContext(ctx)); err != nil {
		errs = append(errs, fmt.Errorf("background work still runs: %w", err))
	}
	c.tasks.Cancel(rocketmq.ErrClosed)
	c.mu.Lock()
	t := c.transport
	c.mu.Unlock()
	if t != nil { // last, because polls give back what they have
		errs = append(errs, t.close(ctx))
	}
	return errors.Join(errs...)
}

// signalLocked wakes all waiting calls of Receive after a target has changed. The
// caller holds c.mu.
func (c *receiver) signalLocked() {
	close(c.changed)
	c.changed = make(chan struct{})
}
