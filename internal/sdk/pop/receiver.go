package pop

import (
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
	"github.com/gorocketmq/rocketmq/internal/compress"
	"github.com/gorocketmq/rocketmq/internal/filter"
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
	// Since is when the member began with the topics, and Late that they could not be looked up then.
	// Only a [Source] needs them.
	Since        time.Time
	Late         bool
	MaxAttempts  int // 0: the group's limit at the broker
	DrainTimeout time.Duration
	Logger       *slog.Logger
	// Adopt registers the consumer, so that the client closes it. It is called by the
	// first Receive.
	Adopt func(close func(ctx context.Context) error) (release func(), err error)

	// NeedsRemoting is the error of a [Consumer] at a gRPC port, nil if it can work there.
	NeedsRemoting error
	// GRPC makes a [Source] use that protocol. OnFirstAnswer is then called when [Source.Placed] may have changed.
	GRPC          bool
	OnFirstAnswer func()
	// Lite makes an ordered [Source] receive lite topics, see lite.go. OnPollFailed is then called for each poll that fails.
	Lite         bool
	OnPollFailed func(broker string, err error)
}

// A receiver makes the requests of POP for some topics. It is the base of a [Consumer] and of a [Source].
type receiver struct {
	cfg       Config
	log       *slog.Logger
	group     string // on the wire
	groupWire []byte
	topics    []*topic
	inflate   compress.Inflater
	turn      atomic.Uint32 // where the next Receive begins
	limits    client.AttemptLimits
	maxFrame  int64
	memory    *account // nil unless it belongs to a [Source]
	source    bool     // it belongs to a [Source]
	ordered   bool
	grpc      atomic.Bool
	session   client.Session // set before grpc
	onParent  atomic.Bool    // see warnOfParent

	calls   *run.Gate     // of the application
	tasks   *run.Group    // work that close waits for
	watches *run.Group    // what it cuts short
	closing chan struct{} // closed with close

	mu        sync.Mutex      // guards all below, and the state of targets
	changed   chan struct{}   // closed, and replaced, when a target has changed
	throttled map[string]bool // brokers that are not asked for messages
	items     []*item         // of packed batches, not yet acknowledged
	arrivals  []*arrival      // see poll.go
	waiting   int             // calls that wait for one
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

	startTurn chan struct{} // one slot; guards the two below
	looked    bool          // whether the group has offsets
	newGroup  bool          // it had none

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
		maxFrame: int64(rt.MaxFrame()), throttled: make(map[string]bool),
	}
	c.groupWire = []byte(c.group)
	version := time.Now().UnixMilli()
	for _, s := range cfg.Subscriptions {
		tags, err := filter.ParseFor(s.Expr.Type(), s.Expr.String())
		if err != nil {
			return nil, fmt.Errorf("topic %q: %w", s.Topic, err)
		}
		name := rt.Wrap(s.Topic)
		c.topics = append(c.topics, &topic{
			name: s.Topic, wireName: name, wireBytes: []byte(name), expr: []byte(s.Expr.String()), exprType: []byte(s.Expr.Type()), tags: tags, version: version,
			startTurn: make(chan struct{}, 1),
		})
	}
	return c, nil
}

// CheckRoute returns a [rocketmq.ErrUnsupported] if a topic cannot be received by POP.
func CheckRoute(topic string, route *client.Route, grpc bool) error {
	if route.Static() {
		return fmt.Errorf("%w: topic %q is static, and brokers do not serve such topics by POP", rocketmq.ErrUnsupported, topic)
	}
	if route.Proxied && !grpc {
		return fmt.Errorf("%w: receiving by POP does not work through the remoting port of Apache's proxy; give the client the option grpcmq.Enable, or connect to the name servers",
			rocketmq.ErrUnsupported)
	}
	return nil
}

// polls reports whether messages come by polls, see poll.go.
func (c *receiver) polls() bool { return c.cfg.Lite || c.grpc.Load() }

// followServers calls serverChanged until stop is called.
func (c *receiver) followServers() (stop func()) {
	noRoutes := c.cfg.Runtime.OnRouteChange(func(string, *client.Route, *client.Route) { c.serverChanged("") })
	noOutages := c.cfg.Runtime.OnOutage(c.serverChanged)
	return func() {
		noRoutes()
		noOutages()
	}
}

// close ends waiting calls of Receive, lets those that a broker is answering finish, calls leave
// unless that is nil, and ends all goroutines.
func (c *receiver) close(ctx context.Context, leave func() error) error {
	c.calls.Shut()
	close(c.closing)
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.cfg.DrainTimeout)
		defer cancel()
	}
	if !c.source && !c.cfg.FromEarliest { // the consumer of a source has Ready
		c.awaitFirstPolls(ctx)
	}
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
	if c.grpc.Load() { // last, because polls give back what they have
		errs = append(errs, c.leaveSession(ctx))
	}
	return errors.Join(errs...)
}

// signalLocked wakes all waiting calls of Receive after a target has changed. The
// caller holds c.mu.
func (c *receiver) signalLocked() {
	close(c.changed)
	c.changed = make(chan struct{})
}
