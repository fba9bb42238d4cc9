package testbroker

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/lograte"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/grpc/gateway"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/sdk/send"
	"github.com/gorocketmq/rocketmq/internal/server/servertls"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Cluster is a set of name servers and brokers in this process. All methods
// are safe for concurrent use; those that start or stop a server wait for
// each other.
//
// Methods without an error result report failures to the test passed to [New], so call them
// from the test's own goroutine. If the cluster was created by [Start], they panic instead.
type Cluster struct {
	cfg         config
	tb          TB            // nil: made by Start
	nameServers []*nameServer // fixed by start
	proxy       *proxyServer  // nil without the option Proxy
	net         network
	faults      *faults
	absent      absences
	instances   atomic.Int64     // names given to clients
	logs        *lograte.Handler // of the servers

	turn   chan struct{}   // a lock for starting and stopping servers; a channel, so that waiting for it can be cancelled
	closed bool            // guarded by turn
	joined bool            // guarded by turn; WaitIdle has seen a consumer group
	topics []topic         // guarded by turn; created by options and CreateTopic
	grpc   *gateway.Server // guarded by turn; nil until Endpoints is called, and with a proxy
	stuck  []backlog       // guarded by turn; the active messages at the last check of Advance, which are left if it has stopped waiting

	mu    sync.Mutex // guards nodes
	nodes []*node    // all servers of brokers; replaced, never changed
}

// String describes the cluster without the passwords of its users.
func (c *Cluster) String() string { return fmt.Sprint("test cluster at ", c.NameServers()) }

// GoString hides the passwords from the verb %#v.
func (c *Cluster) GoString() string { return c.String() }

var errClosed = errors.New("the cluster is closed")

// closeLimit is how long the clean-up of a test may take.
const closeLimit = 30 * time.Second

// failedLimit is how long the clean-up of a failed test waits for a consumer or a client. Their
// handlers may wait for something that the test did not get to.
const failedLimit = time.Second

// New starts a cluster for a test and closes it when the test ends. When New
// returns, the topics of the options can be used. If the cluster cannot be
// started, the test fails.
func New(tb TB, opts ...Option) *Cluster {
	tb.Helper()
	c, err := open(tb.Context(), tb, opts)
	if err != nil {
		tb.Fatalf("testbroker: %v", err)
		return nil // a TB whose Fatalf returns must not get a broken cluster
	}
	tb.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), closeLimit)
		defer cancel()
		if err := c.Close(ctx); err != nil {
			tb.Errorf("testbroker: %v", err)
		}
	})
	return c
}

// Start starts a cluster without a test. The caller closes it. ctx applies to
// the start only. Invalid options are reported together, as
// [rocketmq.ErrInvalidOption].
func Start(ctx context.Context, opts ...Option) (*Cluster, error) {
	return open(ctx, nil, opts)
}

func open(ctx context.Context, tb TB, opts []Option) (*Cluster, error) {
	cfg := defaultConfig()
	var c *Cluster
	if tb != nil {
		tb.Cleanup(func() { // the first, so that it follows the logs
			if c != nil && c.faults.chaos != nil {
				c.faults.chaos.report(tb)
			}
		})
		log := newTestLog(tb)
		cfg.logger, cfg.clientLog = log.logger(slog.LevelInfo), log.logger(slog.LevelWarn)
	}
	cfg.apply(opts)
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	err := cfg.resolveApache()
	if err != nil {
		return nil, err
	}
	if cfg.firstAccess, err = cfg.accessFor(firstServer); err != nil {
		return nil, err
	}
	if cfg.tls {
		if cfg.servers, err = servertls.SelfSigned(); err != nil {
			return nil, err
		}
	}
	if cfg.clientCerts {
		accept, dial := cfg.servers.Accept, cfg.servers.Dial
		accept.ClientAuth, accept.ClientCAs, dial.Certificates = tls.RequireAndVerifyClientCert, dial.RootCAs, accept.Certificates
	}
	logs := lograte.New(cfg.logger.Handler(), slog.LevelDebug, slog.LevelInfo)
	cfg.logger = slog.New(logs)
	c = &Cluster{cfg: cfg, tb: tb, topics: cfg.topics, turn: make(chan struct{}, 1), net: loopback{}, logs: logs}
	if cfg.virtual {
		c.net = &virtualNet{}
	}
	var s *strict
	if cfg.strict {
		s = newStrict(cfg.autoCreate && cfg.autoCreateGiven)
		s.imitates = cfg.release != release.Bundled
	}
	c.faults = newFaults(s, c.noteLoss)
	if cfg.chaos {
		c.faults.chaos = newChaos(c)
		c.faults.watch.Store(true)
	}
	if err := c.start(ctx); err != nil {
		return nil, errors.Join(err, c.Close(context.WithoutCancel(ctx)))
	}
	return c, nil
}

func (c *Cluster) start(ctx context.Context) error {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	for i := range c.cfg.nameServers {
		ns := newNameServer(i, c.cfg, c.net, c.faults)
		if err := ns.start(ctx); err != nil {
			return err
		}
		c.nameServers = append(c.nameServers, ns)
	}
	if c.cfg.proxy {
		p, err := c.newProxy()
		if err != nil {
			return err
		}
		c.proxy = p
		if err := p.start(ctx); err != nil {
			return err
		}
		c.limitPolls()
	}
	for range c.cfg.brokers {
		c.newBroker()
	}
	return c.startBrokers(ctx, c.nodes, c.cfg.topics)
}

// startBrokers starts the servers of new brokers, first the masters, and creates topics on them.
// It returns when the slaves have them, too.
func (c *Cluster) startBrokers(ctx context.Context, nodes []*node, topics []topic) error {
	start := func(slaves bool) error {
		return each(nodes, func(n *node) error {
			if n.slave != slaves {
				return nil
			}
			return n.start(ctx)
		})
	}
	if err := start(false); err != nil {
		return err
	}
	if err := c.awaitFounded(ctx, nodes); err != nil {
		return err
	}
	if err := start(true); err != nil {
		return err
	}
	if err := c.provision(ctx, nodes, topics, c.cfg.groups); err != nil {
		return err
	}
	return c.awaitReplicas(ctx, nodes)
}

// provision creates topics and groups on the masters among nodes.
func (c *Cluster) provision(ctx context.Context, nodes []*node, topics []topic, groups []wire.SubscriptionGroup) error {
	defer c.proxy.refresh()
	return c.betweenElections(ctx, func(ctx context.Context) error {
		return cmp.Or(run.Each(ctx, nodes, func(ctx context.Context, n *node) error {
			if n.isMember() && n.broker() != nil {
				if leader, err := c.awaitLeader(ctx, n.cfg.Name); leader != n {
					return err
				}
			}
			if err := cmp.Or(n.createGroups(groups), n.createTopics(ctx, topics)); err != nil {
				return err
			}
			n.startGroups(c.cfg.declaredGroups)
			return nil
		})...)
	})
}

// newBroker adds the servers of a broker without starting them, the master first.
func (c *Cluster) newBroker() []*node {
	c.mu.Lock()
	defer c.mu.Unlock()
	servers := c.cfg.members + c.cfg.replicas
	name := "broker-" + string(rune('a'+len(c.nodes)/servers))
	var all []*node
	for i := range servers {
		all = append(all, newNode(name, i, c.cfg, c.nameServerAddrs(), c.net, c.faults))
	}
	if c.cfg.elected {
		formGroup(all[:c.cfg.members])
	}
	c.nodes = append(slices.Clone(c.nodes), all...)
	return all
}

// brokerServers returns the servers of all brokers, up or down.
func (c *Cluster) brokerServers() []*node {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodes
}

// CreateTopic creates a topic with the given number of queues on each broker
// that is up, or changes the number. When it returns, the topic can be used.
// An elected group needs a majority for that.
func (c *Cluster) CreateTopic(name string, queues int) {
	c.helper()
	c.must(c.createTopic(topic{name: name, queues: queues}))
}

// CreateTypedTopic is like [Cluster.CreateTopic], and also sets the type; see [TypedTopic].
func (c *Cluster) CreateTypedTopic(name string, queues int, typ TopicType) {
	c.helper()
	c.must(c.createTopic(topic{name: name, queues: queues, typ: &typ}))
}

func (c *Cluster) createTopic(t topic) error {
	if err := t.validate(); err != nil {
		return fmt.Errorf("%s: %w", "Create"+t.String(), err)
	}
	return c.inTurn(func(ctx context.Context) error {
		for _, old := range slices.Backward(c.topics) {
			if old.name == t.name {
				t.typ = cmp.Or(t.typ, old.typ)
			}
		}
		c.topics = append(c.topics, t)
		return c.provision(ctx, c.brokerServers(), []topic{t}, nil)
	})
}

// NameServers returns the addresses of all name servers, as host:port, or with
// [Proxy] the address of the proxy. They never change.
func (c *Cluster) NameServers() []string {
	if c.proxy != nil {
		return []string{c.proxy.addr}
	}
	return c.nameServerAddrs()
}

func (c *Cluster) nameServerAddrs() []string {
	var addrs []string
	for _, ns := range c.nameServers {
		addrs = append(addrs, ns.addr)
	}
	return addrs
}

// Brokers returns the names of all brokers.
func (c *Cluster) Brokers() []string {
	var names []string
	for _, n := range c.brokerServers() {
		names = append(names, n.cfg.Name)
	}
	return slices.Compact(names)
}

// TLSConfig returns the configuration that clients need with the option
// [TLS] or [MutualTLS], and nil without them. Each call returns a new copy.
func (c *Cluster) TLSConfig() *tls.Config { return c.cfg.servers.Dial.Clone() }

// Dial connects to a server of the cluster. With [Virtual] there is no other
// way to reach it, so a custom dialer has to call Dial:
//
//	cluster.Client(t, rocketmq.WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
//		dials.Add(1)
//		return cluster.Dial(ctx, network, addr)
//	}))
func (c *Cluster) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	return c.net.dial(ctx, network, addr)
}

// ClientOptions returns the options that a client of the cluster needs:
// addresses, short intervals for heartbeats and route updates, the
// certificate of [TLS], and the dialer of [Virtual]. If the cluster belongs
// to a test, the client's warnings are logged if the test fails.
// The waits of the cluster know the consumers and relays of such a client.
// Add grpcmq.Only for a client that speaks gRPC; see [Cluster.Client].
func (c *Cluster) ClientOptions() []rocketmq.Option {
	opts := []rocketmq.Option{
		rocketmq.WithNameServers(c.NameServers()...),
		rocketmq.WithHeartbeat(time.Second),
		rocketmq.WithRouteRefresh(time.Second),
	}
	cluster := bridge.TestCluster{GRPCServers: c.grpcServers, Created: c.absent.addClient}
	if c.cfg.virtual {
		opts = append(opts, rocketmq.WithDialer(c.Dial))
		cluster.NextInstance = c.nextInstance
		cluster.VirtualTime = true
	}
	if c.cfg.clock != nil {
		cluster.ManualClock = c.Now
	}
	opts = append(opts, bridge.InTestCluster[rocketmq.Option](cluster))
	if c.cfg.tls {
		opts = append(opts, rocketmq.WithTLS(c.TLSConfig()))
	}
	if c.cfg.clientLog != nil {
		opts = append(opts, rocketmq.WithLogger(c.cfg.clientLog))
	}
	if c.cfg.run != nil {
		opts = append(opts, rocketmq.WithHooks(c.cfg.run))
	}
	return opts
}

// nextInstance names clients in the order of their creation. Groups assign queues by these names.
func (c *Cluster) nextInstance() string { return fmt.Sprintf("client-%06d", c.instances.Add(1)) }

// Client returns a client of the cluster and closes it when the test ends,
// together with its producers and consumers. Its warnings are logged if the
// test fails. opts are applied after [Cluster.ClientOptions]. If the test has failed,
// running handlers are waited for only a second.
//
// For a client that speaks gRPC, which with [Apache] needs [Proxy]:
//
//	cluster.Client(t, grpcmq.Only())
//
// grpcmq.Enable leaves the choice to the port, as in production: the client speaks remoting at the name servers,
// and both protocols with [Proxy]. If the options also name [Cluster.Endpoints], that replaces those addresses.
func (c *Cluster) Client(tb TB, opts ...rocketmq.Option) *rocketmq.Client {
	tb.Helper()
	base := c.ClientOptions()
	if c.tb == nil || c.tb.Name() != tb.Name() { // otherwise it shares the log of the servers, in order
		base = append(base, rocketmq.WithLogger(newTestLog(tb).logger(slog.LevelWarn)))
	}
	cl, err := rocketmq.NewClient(append(base, opts...)...)
	if err != nil {
		tb.Fatalf("testbroker: client: %v", err)
		return nil
	}
	tb.Cleanup(func() { c.closeClient(tb, cl) })
	return cl
}

// closeClient closes a client at the end of a test, unless the test has closed it. Errors
// fail the test only if all servers are up: a consumer cannot commit its offsets to a
// broker that the test has killed.
func (c *Cluster) closeClient(tb TB, cl *rocketmq.Client) {
	rt := bridge.Of(cl).Runtime
	if rt.Closed() {
		return
	}
	if s := c.faults.strict; s != nil {
		s.checkOpenRoles(rt)
	}
	report := c.reporter(tb)
	ctx, cancel := context.WithTimeout(send.WithoutChecks(context.Background()), failedLimit)
	defer cancel()
	if !failed(tb) {
		cancel() // Close then gives each producer and consumer its own time limit
	}
	if err := cl.Close(ctx); err != nil {
		report("testbroker: closing a client: %v", err)
	}
}

// reporter returns the function that reports errors of the clean-up. It only logs them if they may
// be the result of the test's faults or of its failure.
func (c *Cluster) reporter(tb TB) func(format string, args ...any) {
	if c.disturbed() || failed(tb) {
		return tb.Logf
	}
	return tb.Errorf
}

// Close stops all servers and waits for them. Data in memory is lost. The
// first call returns an error if a rule was never applied (see [Cluster.On])
// or if [Strict] found a mistake. A ctx that has already ended is ignored.
func (c *Cluster) Close(ctx context.Context) error {
	ctx, cancel := run.Closing(ctx, closeLimit)
	defer cancel()
	release, err := c.takeTurn(ctx)
	if err != nil {
		return err
	}
	defer release()
	var errs []error
	if !c.closed {
		c.thawAll() // a frozen server does not notice that its clients have gone
		if c.grpc != nil {
			errs = append(errs, c.grpc.Close(ctx))
		}
		errs = append(errs, c.findings())
		if c.proxy != nil {
			errs = append(errs, c.proxy.stop(ctx))
		}
		c.endGroups(ctx)
	}
	c.closed = true
	errs = append(errs,
		each(c.brokerServers(), func(n *node) error { return n.stop(ctx) }),
		each(c.nameServers, func(ns *nameServer) error { return ns.stop(ctx) }),
	)
	c.faults.g.Stop()
	c.logs.Close()
	return errors.Join(errs...)
}

// findings returns the mistakes of the test: unused rules and those found by [Strict].
func (c *Cluster) findings() error {
	var errs []error
	found := c.faults.unused()
	if s := c.faults.strict; s != nil {
		found = append(found, s.findings()...)
	}
	for _, what := range found {
		errs = append(errs, errors.New(what))
	}
	return errors.Join(errs...)
}

// takeTurn waits until no other call starts or stops servers.
func (c *Cluster) takeTurn(ctx context.Context) (release func(), err error) {
	select {
	case c.turn <- struct{}{}:
		return func() { <-c.turn }, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("testbroker: waiting for another call: %w", context.Cause(ctx))
	}
}

// must fails the test if err is not nil.
func (c *Cluster) must(err error) {
	if err == nil {
		return
	}
	if c.tb == nil {
		panic("testbroker: " + err.Error())
	}
	c.tb.Helper()
	c.tb.Fatalf("testbroker: %v", err)
}

func (c *Cluster) helper() {
	if c.tb != nil {
		c.tb.Helper()
	}
}
