package rocketmq

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/errtext"
	"github.com/gorocketmq/rocketmq/internal/base/guard"
	"github.com/gorocketmq/rocketmq/internal/base/lograte"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Client represents a RocketMQ cluster. It manages the connections, routes and
// heartbeats that all producers and consumers built on it share. It is safe for
// concurrent use.
type Client struct {
	inside
	rt   *client.Runtime
	logs *lograte.Handler

	mu     sync.Mutex // guards all below
	closed bool
	roles  []*role         // in order of creation
	waits  []func()        // see bridge.Handle.AfterClose
	groups map[string]bool // those that have a consumer

	closing run.Once
}

// inside lets the other packages of this module reach into a Client. The alias keeps the field unexported.
type inside = bridge.Inside

// role is a producer or consumer that is still open.
type role struct {
	close func(ctx context.Context) error
	grace time.Duration // how long close may take if the context of Close had ended before
}

// NewClient returns a client for the given name servers. It does no I/O: connections
// are made when they are first needed. All invalid options are reported together as
// [ErrInvalidOption].
func NewClient(opts ...Option) (*Client, error) {
	cfg := defaultConfig()
	for _, o := range opts {
		if o != nil {
			o(&cfg)
		}
	}
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	cfg.hookMiddleware()
	c := &Client{groups: make(map[string]bool), logs: lograte.New(cfg.logger.Handler(), cfg.logLevel, slog.LevelWarn)}
	cfg.logger = slog.New(c.logs)
	rt, err := client.New(cfg.runtime())
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalidOption, err)
	}
	c.rt = rt
	if cfg.instance == "DEFAULT" {
		cfg.logger.Warn("the instance name DEFAULT is not replaced by the id of the process, so two processes on one host would handle the same messages; leave WithInstanceName out")
	}
	handle := &bridge.Handle{Runtime: rt, Logger: cfg.logger, Trace: cfg.trace, Relaxed: cfg.relaxed, Adopt: c.adopt, AfterClose: c.afterClose, ReserveGroup: c.reserveGroup}
	for _, h := range cfg.hooks {
		handle.Hooks = append(handle.Hooks, h)
	}
	for _, m := range cfg.middleware {
		handle.Middleware = append(handle.Middleware, m)
	}
	c.inside = bridge.Hide(handle)
	if hooks := bridge.HooksOf[HookRoute](cfg.hooks); hooks != nil {
		rt.OnRouteChange(func(topic string, before, after *client.Route) {
			name := rt.Unwrap(topic)
			info := RouteInfo{Topic: name, Before: publicRoute(name, before), After: publicRoute(name, after)}
			if reflect.DeepEqual(info.Before, info.After) { // Only the queues for keys have changed.
				return
			}
			bridge.CallHooks(cfg.logger, hooks, func(h HookRoute) { h.OnRoute(info) })
		})
	}
	if created := cfg.testCluster.Created; created != nil {
		created(rt)
	}
	return c, nil
}

// runtime translates the options for what lies below this package.
func (c *config) runtime() client.Config {
	cc := client.Config{
		NameServers:    c.servers,
		TLS:            c.tls,
		GRPC:           c.grpc,
		ManualClock:    c.testCluster.ManualClock,
		VirtualTime:    c.testCluster.VirtualTime,
		InstanceName:   c.instance,
		Encoding:       c.encoding(),
		Namespace:      c.namespace,
		NamespaceV2:    c.namespaceV2,
		HeartbeatEvery: c.heartbeat,
		RouteRefresh:   c.refresh,
		RequestTimeout: c.timeout,
		MaxFrame:       c.maxFrame,
		CacheLimit:     c.cacheLimit,
		Logger:         c.logger,
		BrokerError:    newBrokerError,
		RouteError:     newRouteError,
	}
	if c.dial != nil {
		cc.Dial = func(ctx context.Context, network, addr string) (conn net.Conn, err error) {
			err = guard.Call[PanicError](func() (err error) {
				conn, err = c.dial(ctx, network, addr)
				return err
			})
			return conn, err
		}
	}
	if c.resolver != nil {
		cc.Resolve = resolveWith(c.resolver, c.tls != nil)
	}
	if c.credentials != nil && c.credentials != StaticCredentials("", "") {
		s := &signer{provider: c.credentials, log: c.logger}
		cc.Signer, cc.BeforeRequest = s, s.refresh
	}
	if hooks := bridge.HooksOf[HookConnect](c.hooks); hooks != nil {
		cc.OnConnect = func(addr string, took time.Duration, err error) {
			bridge.CallHooks(c.logger, hooks, func(h HookConnect) { h.OnConnect(ConnectInfo{Addr: addr, Took: took, Err: err}) })
		}
	}
	if hooks := bridge.HooksOf[HookDisconnect](c.hooks); hooks != nil {
		cc.OnDisconnect = func(addr string, err error) {
			bridge.CallHooks(c.logger, hooks, func(h HookDisconnect) { h.OnDisconnect(DisconnectInfo{Addr: addr, Err: err}) })
		}
	}
	return cc
}

// resolveWith checks what the user's resolver returns. encrypted says that the client uses TLS.
func resolveWith(r Resolver, encrypted bool) func(ctx context.Context) ([]string, error) {
	return func(ctx context.Context) ([]string, error) {
		var found []string
		err := guard.Call[PanicError](func() (err error) {
			found, err = r.Resolve(ctx)
			return err
		})
		if err != nil {
			return nil, err
		}
		addrs := make([]string, 0, len(found))
		for _, a := range found {
			addr, err := client.ServerAddr(a)
			if err == nil && !encrypted && client.WantsTLS(a) {
				err = errors.New("https needs the option WithTLS")
			}
			if err != nil {
				return nil, fmt.Errorf("address %q of the resolver: %w", errtext.Redact(a), err)
			}
			addrs = append(addrs, addr)
		}
		return addrs, nil
	}
}

// ID returns the client id, by which brokers and admin tools identify the producers and
// consumers of this client.
func (c *Client) ID() string { return c.rt.ClientID() }

// Ping checks that a name server responds, and the master of each broker whose topics
// are in use. Without a deadline in ctx, each server has the request timeout
// ([WithRequestTimeout]). The error joins the errors of all servers that failed. Ping
// does not check credentials, or the brokers behind Apache's proxy.
func (c *Client) Ping(ctx context.Context) error { return c.rt.Ping(ctx) }

// Health returns what the client currently knows about the servers. It does no I/O.
func (c *Client) Health() Health {
	var h Health
	for _, s := range c.rt.Health() {
		sh := ServerHealth{Addr: s.Addr, Connected: s.Connected, LastSuccess: s.LastSuccess, LastFailure: s.LastFailure, LastError: s.LastError, LateResponses: s.LateResponses}
		if s.NameServer {
			h.NameServers = append(h.NameServers, sh)
		} else {
			h.Brokers = append(h.Brokers, sh)
		}
	}
	return h
}

// Health is the state of the servers that a client uses.
type Health struct {
	NameServers []ServerHealth
	Brokers     []ServerHealth // masters and replicas of the topics in use
}

// ServerHealth is the state of one server. The times are those of heartbeats, route
// queries and other background requests, not of single sends and pulls. They are zero
// if there was none.
type ServerHealth struct {
	Addr                     string
	Connected                bool
	LastSuccess, LastFailure time.Time
	LastError                error // of LastFailure

	// LateResponses counts the responses that arrived after their request had timed out
	// or was cancelled. If there are many, the server is too slow for the timeouts.
	LateResponses int64
}

// OK reports whether the last request succeeded.
func (s ServerHealth) OK() bool {
	return !s.LastSuccess.IsZero() && s.LastSuccess.After(s.LastFailure)
}

// Close closes the producers and consumers that are still open, last created
// first, leaves their groups, closes all connections and waits for all goroutines.
// A consumer that waits for a broker to commit its offsets does not hold up the others.
// If ctx ends meanwhile, those that are left are closed at the same time; consumers
// still commit their offsets, which takes up to 3 s if a broker does not answer.
// Asynchronous sends that are left fail, and Close waits for their callbacks unless one
// takes longer than a second.
//
// If ctx has ended before the call, running work is not abandoned: each producer
// and consumer has its own time limit (see consumer.WithDrainTimeout), and Close
// returns after 30 s at the latest, or after the longest of these limits if that is
// more. Close may be called more than once and concurrently; all calls return the
// errors of the first.
func (c *Client) Close(ctx context.Context) error {
	c.mu.Lock()
	c.closed = true
	roles := slices.Clone(c.roles)
	c.mu.Unlock()
	longest := run.Grace
	for _, r := range roles {
		longest = max(longest, r.grace)
	}
	ownLimits := ctx.Err() != nil
	ctx, cancel := run.Closing(ctx, longest)
	defer cancel()
	return c.closing.Do(ctx, func() error {
		err := errors.Join(closeRoles(ctx, roles, ownLimits), c.rt.Close(ctx))
		c.mu.Lock()
		waits := c.waits
		c.mu.Unlock()
		for _, wait := range waits {
			wait()
		}
		c.logs.Close()
		return err
	})
}

// closeRoles closes roles one after the other, last created first, until ctx ends,
// and then the others at the same time. It does not wait for one that only waits
// for a server. With ownLimits each has its grace period.
func closeRoles(ctx context.Context, roles []*role, ownLimits bool) error {
	errs := make([]error, len(roles))
	closing := run.NewGroup(context.Background())
	for i, r := range slices.Backward(roles) {
		turn, next := context.WithCancel(ctx)
		closing.Go(func(context.Context) {
			defer next()
			ctx, cancel := run.OnWaiting(ctx, next), context.CancelFunc(func() {})
			if ownLimits {
				ctx, cancel = context.WithTimeout(ctx, r.grace)
			}
			defer cancel()
			errs[i] = r.close(ctx)
		})
		<-turn.Done()
	}
	closing.Stop()
	slices.Reverse(errs)
	return errors.Join(errs...)
}

func (c *Client) adopt(closeRole func(ctx context.Context) error, grace time.Duration) (release func(), err error) {
	r := &role{closeRole, grace}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, fmt.Errorf("the client was closed: %w", ErrClosed)
	}
	c.roles = append(c.roles, r)
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.roles = slices.DeleteFunc(c.roles, func(x *role) bool { return x == r })
	}, nil
}

func (c *Client) afterClose(wait func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waits = append(c.waits, wait)
}

func (c *Client) reserveGroup(group string) (free func(), err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.closed:
		return nil, fmt.Errorf("consumer of group %q: the client was closed: %w", group, ErrClosed)
	case c.groups[group]:
		return nil, fmt.Errorf("consumer of group %q: %w", group, client.ErrGroupTaken)
	}
	c.groups[group] = true
	return sync.OnceFunc(func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.groups, group)
	}), nil
}

func publicRoute(name string, rt *client.Route) Route {
	r := Route{Topic: name}
	if rt == nil {
		return r
	}
	r.Publish, r.Readable = publicQueues(name, rt.Publish), publicQueues(name, rt.Readable)
	r.BrokerOrder = slices.Clone(rt.Listed)
	for _, b := range rt.BrokerNames() {
		r.Brokers = append(r.Brokers, RouteBroker(rt.Brokers[b]))
	}
	return r
}

func publicQueues(name string, qs []client.Queue) []Queue {
	out := make([]Queue, len(qs))
	for i, q := range qs {
		out[i] = Queue{name, q.Broker, int(q.ID)}
	}
	return out
}

var _ wire.Signer = (*signer)(nil)
