package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/budget"
	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client/roster"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Runtime is shared by the producers and consumers of one rocketmq.Client. All methods are
// safe for concurrent use.
type Runtime struct {
	cfg    Config
	id     string
	ids    *wire.IDSource
	group  *run.Group
	begin  sync.Once
	pool   *remoting.Pool // set by start; nil if the runtime was closed before
	began  atomic.Bool    // pool is set
	spoken atomic.Uint32  // see protocol.go

	servers            nameServers
	routes             routeCache
	roster             atomic.Pointer[roster.Roster]
	members            members
	reporters          sync.Map // its keys are Reporters
	relays             sync.Map // its keys are Relays
	beats              heartbeats
	replies            replies
	missingReplyTopics missingReplyTopics
	records            sync.Map // *serverRecord by address
	liveness           sync.Map // *Liveness by brokerAt
	outages            outages
	onOutage           listeners[func(addr string)]
	onLiteLoss         listeners[func(LiteLoss)]
	differences        routeDifferences
	nameServerProbes   sync.Map // *nameServerProbe by the address of its name server
	pullConns          pullConns
	watchers           watchers
	budget             *budget.Budget
	pullsAhead         atomic.Int32
	toolsDenied        atomic.Bool // access control does not let this client pull for the group of admin tools
	closing            run.Once
}

// New returns a runtime. It does no I/O; goroutines start with the first use.
func New(cfg Config) (*Runtime, error) {
	cfg = cfg.withDefaults()
	if len(cfg.NameServers) == 0 && cfg.Resolve == nil {
		return nil, errors.New("no name server")
	}
	ip, pid := localAddr(), os.Getpid()
	r := &Runtime{
		cfg:   cfg,
		id:    clientID(ip, pid, cfg.InstanceName),
		ids:   wire.NewIDSource(ip, pid, int32(rand.Uint32())),
		group: run.NewGroup(context.Background()),
	}
	if cfg.GRPC != nil && cfg.GRPC.Only {
		r.spoken.Store(spokeGRPC)
	}
	r.budget = budget.New(int64(cfg.CacheLimit))
	r.pullConns.at = make(map[string]*[maxPullConns]connUse)
	r.servers.init(cfg.NameServers)
	r.routes.init()
	r.roster.Store(new(roster.Roster))
	r.beats.init()
	r.differences.init()
	return r, nil
}

// Roster returns the brokers that the cluster should have. Each route adds to it.
func (r *Runtime) Roster() *roster.Roster { return r.roster.Load() }

// UseRoster replaces the roster with one that is saved, or shared with other clients of the cluster.
func (r *Runtime) UseRoster(shared *roster.Roster) { r.roster.Store(shared) }

// start creates the pool and starts the background goroutines, once.
func (r *Runtime) start() {
	r.begin.Do(func() {
		r.pool = remoting.NewPool(r.poolConfig())
		r.began.Store(true)
		r.group.Go(r.keepRoutes)
		r.group.Go(r.keepBeating)
		if len(r.cfg.NameServers) > 1 || r.cfg.Resolve != nil {
			r.group.Go(r.keepComparing)
		}
	})
}

func (r *Runtime) poolConfig() remoting.PoolConfig {
	cfg := remoting.PoolConfig{
		MaxFrame:    r.cfg.MaxFrame,
		CallTimeout: r.cfg.RequestTimeout,
		Silence:     r.silence(),
		Encoding:    r.cfg.CallEncoding,
		Signer:      r.cfg.Signer,
		Namespace:   r.cfg.NamespaceV2,
		Handler:     r.serve,
		// A broker forgets a client when its connection ends, so a new one needs a
		// heartbeat.
		OnOpen:         func(*remoting.Conn) { r.beats.sendSoon() },
		OnClose:        r.disconnected,
		OnSilence:      r.silent,
		OnLongSilence:  r.checkConnection,
		OnUnmatched:    closeIfLocalProxy,
		Logger:         r.cfg.Logger,
		Dial:           r.dial,
		ConnectTimeout: max(DefaultRequestTimeout, r.cfg.RequestTimeout),
		Admit:          r.admit,
		TLS:            r.cfg.TLS,
		Guard:          r.cfg.Guard,
		TLSOption:      "rocketmq.WithTLS",
		Backoff:        retry.Policy{Max: maxDialBackoff},
		Reconnect:      retry.Policy{Max: maxReconnectBackoff},
	}
	if r.MayUseGRPC() {
		cfg.Open = r.open
	}
	return cfg
}

// silence is how long a server may send nothing before its connection counts as dead.
func (r *Runtime) silence() time.Duration { return max(remoting.DefaultSilence, r.cfg.RequestTimeout) }

// maxDialBackoff is the longest delay before an unreachable server is dialed again. It is
// well below the timeout of a send.
const maxDialBackoff = 500 * time.Millisecond

// maxReconnectBackoff is longer, because each new connection causes a heartbeat, and a
// rebalance of the client's groups.
const maxReconnectBackoff = 2 * time.Second

func (r *Runtime) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	start := time.Now()
	c, err := r.cfg.Dial(ctx, network, addr)
	if r.cfg.OnConnect != nil {
		r.cfg.OnConnect(addr, time.Since(start), err)
	}
	if err != nil && !errors.Is(ctx.Err(), context.Canceled) {
		r.Suspect(addr)
	}
	return c, err
}

func (r *Runtime) disconnected(c *remoting.Conn, err error) {
	if r.beats.forget(c) && !r.Closed() {
		r.beats.sendSoon()
		r.Suspect(c.Dialed())
	}
	if r.cfg.OnDisconnect != nil {
		r.cfg.OnDisconnect(c.Remote(), err)
	}
}

// clientID returns ip@instance, like ClientConfig.buildMQClientId. The random instance name
// distinguishes containers, which may share address and process id.
func clientID(ip netip.Addr, pid int, instance string) string {
	if instance == "" {
		instance = strconv.Itoa(pid) + "#" + strconv.FormatUint(rand.Uint64(), 16)
	}
	return ip.String() + "@" + instance
}

// localAddr returns an address of this machine for ids, or 127.0.0.1.
func localAddr() netip.Addr {
	best := netip.AddrFrom4([4]byte{127, 0, 0, 1})
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		return best
	}
	for _, a := range addrs {
		n, ok := a.(*net.IPNet)
		if !ok {
			continue
		}
		ip, ok := netip.AddrFromSlice(n.IP)
		if ip = ip.Unmap(); !ok || !ip.IsGlobalUnicast() {
			continue
		}
		if ip.Is4() {
			return ip
		}
		if best.IsLoopback() {
			best = ip
		}
	}
	return best
}

// ClientID returns the id by which brokers know this client in all its groups.
func (r *Runtime) ClientID() string { return r.id }

// AppendID appends a new unique message id in the format of MessageClientIDSetter.
func (r *Runtime) AppendID(dst []byte, now time.Time) []byte { return r.ids.Append(dst, now) }

// RequestTimeout returns the timeout of calls whose context has no deadline.
func (r *Runtime) RequestTimeout() time.Duration { return r.cfg.RequestTimeout }

// Encoding returns the encoding of the headers of sends and pulls.
func (r *Runtime) Encoding() wire.Encoding { return r.cfg.Encoding }

// MaxFrame returns the size in bytes above which a response ends its connection.
func (r *Runtime) MaxFrame() int { return cmp.Or(r.cfg.MaxFrame, wire.DefaultMaxFrame) }

// Head returns what all requests have in common, for those that encode themselves.
func (r *Runtime) Head() wire.Head {
	return wire.Head{Signer: r.cfg.Signer, Namespace: r.cfg.NamespaceV2}
}

// Budget returns the budget of the client's consumers.
func (r *Runtime) Budget() *budget.Budget { return r.budget }

// PullsAhead returns the counter of the pulls that were sent ahead and are unanswered.
func (r *Runtime) PullsAhead() *atomic.Int32 { return &r.pullsAhead }

// Conn returns the connection to addr, or dials it. If it is connected, Conn neither
// locks nor allocates.
func (r *Runtime) Conn(ctx context.Context, addr string) (*remoting.Conn, error) {
	return r.conn(ctx, addr, (*remoting.Pool).Get)
}

func (r *Runtime) conn(ctx context.Context, addr string, get func(*remoting.Pool, context.Context, string) (*remoting.Conn, error)) (*remoting.Conn, error) {
	if err := r.ready(ctx); err != nil {
		return nil, err
	}
	c, err := get(r.pool, ctx, addr)
	if err != nil && r.Closed() {
		return nil, ErrClosed
	}
	return c, err
}

// ConnBy is like [Runtime.Conn] with a deadline, but returns the last error if addr must not be
// dialed again yet, see [Runtime.RetryAt]. It creates a context only if it has to dial.
func (r *Runtime) ConnBy(ctx context.Context, addr string, deadline time.Time) (*remoting.Conn, error) {
	if err := r.ready(ctx); err != nil {
		return nil, err
	}
	if c := r.pool.Lookup(addr); c != nil {
		return c, nil
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	c, err := r.pool.GetNow(ctx, addr)
	if err != nil && r.Closed() {
		return nil, ErrClosed
	}
	return c, err
}

// RetryAt returns when addr will be dialed again after a failure, and zero if it is
// connected or can be dialed now. Until then [Runtime.Conn] waits, so callers that can
// use another broker check this first.
func (r *Runtime) RetryAt(addr string) time.Time {
	if !r.began.Load() {
		return time.Time{}
	}
	return r.pool.RetryAt(addr)
}

// Connected returns the live connection to addr, or nil. It never dials; it only waits for
// credentials.
func (r *Runtime) Connected(ctx context.Context, addr string) *remoting.Conn {
	if r.ready(ctx) != nil {
		return nil
	}
	return r.pool.Lookup(addr)
}

// FlushOutput waits until the output of all connections is written. It ignores connections
// that break meanwhile.
func (r *Runtime) FlushOutput(ctx context.Context) error {
	if r.pool == nil || r.Closed() {
		return nil
	}
	return r.pool.Flush(ctx)
}

// ready is called before every request.
func (r *Runtime) ready(ctx context.Context) error {
	r.start()
	if r.pool == nil || r.Closed() {
		return ErrClosed
	}
	if r.cfg.BeforeRequest != nil {
		return r.cfg.BeforeRequest(ctx)
	}
	return nil
}

// Call sends a request to addr and returns the response, which the caller owns. A
// response with a code other than success is an error made by [Config.BrokerError].
// Call connects if necessary. If ctx has no deadline, the request timeout applies.
func (r *Runtime) Call(ctx context.Context, addr string, req *wire.Command) (*wire.Frame, error) {
	return r.CallWithin(ctx, r.limitFor(ctx), addr, req)
}

// CallWithin is like [Runtime.Call] with the limit of [Runtime.ExchangeWithin].
func (r *Runtime) CallWithin(ctx context.Context, limit time.Duration, addr string, req *wire.Command) (*wire.Frame, error) {
	f, err := r.ExchangeWithin(ctx, limit, addr, req)
	if err != nil {
		return nil, err
	}
	if f.Code != wire.RespSuccess {
		return nil, r.Refused(req.Code, addr, f)
	}
	return f, nil
}

// Exchange is like [Runtime.Call], but returns responses with any code. If the server is
// shutting down (GO_AWAY), it repeats the request once over a new connection.
func (r *Runtime) Exchange(ctx context.Context, addr string, req *wire.Command) (*wire.Frame, error) {
	return r.ExchangeWithin(ctx, r.limitFor(ctx), addr, req)
}

// ExchangeWithin is like [Runtime.Exchange], but times out after limit even if ctx allows more,
// unless only a slow line delays the response.
func (r *Runtime) ExchangeWithin(ctx context.Context, limit time.Duration, addr string, req *wire.Command) (*wire.Frame, error) {
	f, _, err := r.exchange(ctx, limit, addr, req)
	return f, err
}

// limitFor returns the time until the deadline of ctx, or the request timeout if it has none.
func (r *Runtime) limitFor(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return time.Until(deadline)
	}
	return r.cfg.RequestTimeout
}

// Limited returns a context that has the request timeout if ctx has no deadline.
func (r *Runtime) Limited(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, r.limitFor(ctx))
}

// exchange also returns the connection of the response.
func (r *Runtime) exchange(ctx context.Context, limit time.Duration, addr string, req *wire.Command) (f *wire.Frame, used *remoting.Conn, _ error) {
	if addr == "" {
		return nil, nil, fmt.Errorf("%w: the name servers know no address of the broker now", ErrUnavailable)
	}
	by := time.Now().Add(limit)
	dialing, cancel := context.WithDeadline(ctx, by)
	defer cancel()
	connect := func() (*remoting.Conn, error) { return r.conn(dialing, addr, (*remoting.Pool).GetUncongested) }
	if r.IsProxy(addr) && req.Code == wire.ReqPullMessage {
		lease := r.LeasePullConn(addr)
		connect = func() (*remoting.Conn, error) { return r.ConnOf(dialing, lease.ConnID) }
		defer func() {
			if f != nil || used == nil {
				lease.End(0)
			} else {
				lease.End(limit)
			}
		}()
	}
	for again := true; ; again = false {
		c, err := connect()
		if err != nil {
			return nil, nil, err
		}
		f, err := r.CallOn(ctx, c, by, req)
		if again && errors.Is(err, remoting.ErrGoAway) {
			continue
		}
		return f, c, err
	}
}

func opName(code int32) string {
	if n := wire.RequestName(code); n != "" {
		return n
	}
	return "request " + strconv.Itoa(int(code))
}

// Close unregisters all groups, ends all goroutines and closes the connections. It waits no
// longer than ctx allows. Further calls return the result of the first.
func (r *Runtime) Close(ctx context.Context) error {
	return r.closing.Do(ctx, func() error {
		err := r.leaveAll(ctx)
		r.group.Cancel(ErrClosed)
		r.begin.Do(func() {}) // too late to start
		if r.pool != nil {
			r.pool.Close()
		}
		if e := r.group.WaitContext(ctx); e != nil {
			err = errors.Join(err, fmt.Errorf("rocketmq: close: background work is still running: %w", e))
		}
		return err
	})
}

// Closed reports whether Close has been called and has unregistered the groups.
func (r *Runtime) Closed() bool { return r.group.Context().Err() != nil }
