package rocketmq

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/gorocketmq/rocketmq/internal/base/cgroup"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/errtext"
	"github.com/gorocketmq/rocketmq/internal/base/textfile"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Option configures a [Client]. [NewClient] validates all options together and reports
// every invalid one.
type Option func(*config)

type config struct {
	servers     []string
	resolver    Resolver
	credentials CredentialsProvider
	tls         *tls.Config
	grpc        *client.GRPC       // set by package grpcmq
	testCluster bridge.TestCluster // set by package testbroker
	dial        func(ctx context.Context, network, addr string) (net.Conn, error)
	namespace   string
	namespaceV2 string
	instance    string
	relaxed     bool
	jsonHeaders bool
	logger      *slog.Logger
	logLevel    slog.Level // of the least that is logged
	hooks       []Hook
	middleware  []Middleware
	heartbeat   time.Duration
	refresh     time.Duration
	timeout     time.Duration
	maxFrame    int
	cacheLimit  int
	trace       string // the topic; "": no traces

	environmentErr error
}

// SetGRPC is for [bridge.WithGRPC].
func (c *config) SetGRPC(g *client.GRPC) { c.grpc = g }

// SetTestCluster is for [bridge.InTestCluster].
func (c *config) SetTestCluster(cluster bridge.TestCluster) {
	c.testCluster = cluster
	if c.instance == "" && cluster.NextInstance != nil {
		c.instance = cluster.NextInstance()
	}
}

func defaultConfig() config {
	return config{
		logger:     slog.Default(),
		logLevel:   slog.LevelWarn,
		heartbeat:  30 * time.Second,
		refresh:    30 * time.Second,
		timeout:    3 * time.Second,
		maxFrame:   wire.DefaultMaxFrame,
		cacheLimit: defaultCacheLimit(),
	}
}

// WithNameServers sets the addresses of the name servers: "host:port", "10.0.0.1:9876"
// or "[::1]:9876". The default port is 9876. An argument may contain several addresses,
// separated by semicolons, commas or white space. They are tried in turn until one
// responds. Host names are resolved for each new connection, and all their addresses are tried.
// If the option is given more than once, the client has the addresses of all.
//
// If an address begins with https://, all connections use TLS, by default as with WithTLS(nil).
// A leading http:// is ignored. The URL of an address server, from which
// Java clients download the list of name servers, is an error. Use [WithResolver] for it.
//
// The address of Apache's proxy can take the place of the name servers. Its gRPC port needs package grpcmq.
//
// Without this option and [WithResolver], the addresses are taken from the environment
// variable NAMESRV_ADDR, as in Apache's clients.
func WithNameServers(addrs ...string) Option {
	return func(c *config) { c.servers = append(c.servers, addrs...) }
}

// WithResolver sets a source of name server addresses. The addresses it returns replace
// those of [WithNameServers].
func WithResolver(r Resolver) Option { return func(c *config) { c.resolver = r } }

// WithCredentials authenticates all requests, for servers with access control.
func WithCredentials(p CredentialsProvider) Option { return func(c *config) { c.credentials = p } }

// WithTLS encrypts all connections. A nil cfg means the default configuration, which
// trusts the root certificates of the system. Without a ServerName in cfg, the
// certificate is verified against the host name of the address.
func WithTLS(cfg *tls.Config) Option {
	if cfg == nil {
		cfg = &tls.Config{}
	}
	return func(c *config) { c.tls = cfg }
}

// WithDialer sets the function that opens connections, instead of that of a
// [net.Dialer]. Use it for proxies or for networks inside a test. network is always
// "tcp". f is called concurrently. A panic counts as a failure to connect.
func WithDialer(f func(ctx context.Context, network, addr string) (net.Conn, error)) Option {
	return func(c *config) { c.dial = f }
}

// WithNamespace separates topics and groups from those of other namespaces in the same
// cluster. Their names have the prefix "ns%" at the brokers, but not in this library. A name
// may be written with the prefix; results, messages and Health have it without.
// ns must not contain %, blanks, semicolons or control characters.
func WithNamespace(ns string) Option { return func(c *config) { c.namespace = ns } }

// WithNamespaceV2 names a namespace in every request and leaves the names of topics and groups
// as they are, like setNamespaceV2 of Apache's Java client. Some cloud services find the instance
// by it. Apache's own servers ignore it, so it separates nothing there: use [WithNamespace].
func WithNamespaceV2(ns string) Option { return func(c *config) { c.namespaceV2 = ns } }

// WithInstanceName sets the second part of the client id, which is random by default.
// Two clients on the same host must not use the same name: consumers would receive each
// other's queues.
//
// Do not carry over the name DEFAULT from Apache's clients. They replace it by the id of the process. Here it is a name
// like any other, so two processes on one host handle the same messages.
func WithInstanceName(name string) Option { return func(c *config) { c.instance = name } }

// WithRelaxedValidation leaves to the brokers some checks that the official Go client (rocketmq-client-go) lacks. Use it
// to keep the names and messages of a program that was written for that client:
//
//   - A producer group may have any printable name of up to 255 bytes, such as "order.rpc".
//   - A consumer group may be called DEFAULT_CONSUMER or DEFAULT_PRODUCER.
//   - A message may have a nil body, which is sent as an empty one.
//   - A subscription may name a tag with single bars, such as "a|b", and the tag "*" beside others.
func WithRelaxedValidation() Option { return func(c *config) { c.relaxed = true } }

// WithJSONHeaders encodes the headers of sends and pulls as JSON, like those of all other requests. By
// default they have the faster binary form, which Apache's brokers accept. Use it for gateways
// that only read JSON.
func WithJSONHeaders() Option { return func(c *config) { c.jsonHeaders = true } }

func (c *config) encoding() wire.Encoding {
	if c.jsonHeaders {
		return wire.JSON
	}
	return wire.Binary
}

// WithLogger sets the logger. The library then logs at all levels that l is enabled
// for. By default, only warnings, errors and the end of a broker's outage are logged, to [slog.Default]. To disable
// logging, use
//
//	rocketmq.WithLogger(slog.New(slog.DiscardHandler))
//
// Errors need attention, for example a handler that panics. Warnings are failures that
// the library recovers from, for example a broker that cannot be reached. Changes of
// state are logged as info, single requests as debug. Message bodies are never logged.
//
// Repeated warnings and errors are logged once a second at first, later once a minute.
// The attribute "suppressed" is the number of lines that were left out.
func WithLogger(l *slog.Logger) Option {
	return func(c *config) { c.logger, c.logLevel = l, math.MinInt }
}

// WithHooks adds hooks, which observe the client. Each must implement at least one of
// the Hook interfaces.
func WithHooks(h ...Hook) Option {
	return func(c *config) { c.hooks = append(c.hooks, h...) }
}

// WithTrace turns on RocketMQ's message traces for all producers of the client, including transactional ones, and for all
// consumers with handlers. Producers record when and where each message was sent, how long that took and whether it succeeded.
// Consumers record when it was handled, by whom, how long that took, and the text of the handler's error. The console,
// "rmq msg history" and Apache's tools read these records. Off by default.
//
// An empty topic means RMQ_SYS_TRACE_TOPIC, which exists on brokers with traceTopicEnable. Any other topic must have been
// created, and belongs to the client's namespace. The topic "rmq_sys_TRACE_DATA_" gets the region of the brokers appended,
// as cloud services expect.
//
// Whoever may read the trace topic sees the errors. Queries and user information of URLs are hidden; keep other secrets out of them.
//
// Tracing never delays a message or makes it fail. Records are sent in the background, at the latest after 5 s. Records that
// cannot be sent, or that are produced faster than they can be sent, are dropped and the number is logged. A producer or consumer
// that closes sends its remaining records, and waits up to 5 s for that. There are no records of messages of the trace topic
// itself, nor at brokers that turn tracing off (traceOn=false).
func WithTrace(topic string) Option {
	return func(c *config) { c.trace = cmp.Or(topic, wire.TopicTrace) }
}

// WithHeartbeat sets the interval of heartbeats to the brokers: 30 s by default, from 1
// s to 60 s. Brokers consider a client dead after 120 s without one.
func WithHeartbeat(every time.Duration) Option { return func(c *config) { c.heartbeat = every } }

// WithRouteRefresh sets how often routes are updated: every 30 s by default, at least 1
// s. After a failure they are updated immediately. The route of a topic that has not been used for
// five minutes is updated before it is used again.
func WithRouteRefresh(every time.Duration) Option { return func(c *config) { c.refresh = every } }

// WithRequestTimeout sets the timeout of requests whose context has no deadline: 3 s by
// default. It does not expire while the bytes of a large request or response are in flight.
// After a third of it, and at least 1 s, the next name server is asked, too. Above 3 s it is also the
// time for opening a connection, and for which a server may be silent. Sends have timeouts of their own, see producer.WithTimeout.
func WithRequestTimeout(d time.Duration) Option { return func(c *config) { c.timeout = d } }

// WithMaxFrame sets the maximum size of a request or response in bytes: 16 MiB by
// default, from 64 KiB to 1 GiB. The client closes a connection on which a larger
// response arrives.
func WithMaxFrame(bytes int) Option { return func(c *config) { c.maxFrame = bytes } }

// WithCacheLimit limits the memory for the messages that all Push, Ordered, Pop, Streams and LitePull consumers of
// the client hold together, including the decompressed bodies that handlers are working on. It applies
// in addition to the limits of each queue (consumer.CacheBytes). It is at least 64 KiB, or 0 for no limit.
//
// The default is 256 MiB, or a quarter of the process's memory limit if that is less when the client is created. That limit
// is the lowest of GOMEMLIMIT and the limits of the container or other cgroup and its parents, including memory.high.
//
// Queues take turns when the limit is reached. It can be exceeded by one pull response and one decompressed
// body, so that a message of any size passes. What Poll has returned does not count. One call of Poll, Receive or Pull
// stops decompressing bodies when they fill half of the limit.
// With Go's default GOGC, garbage can take as much memory again.
//
// A subscription that is paused, stuck or not polled keeps its messages, but leaves a quarter of the room to the
// others. If several fill the limit, each of the others goes on within seconds with one response and one body at a
// time, beyond the limit. The queues of one subscription share its room, so stuck ones that fill it hold up the rest.
func WithCacheLimit(bytes int) Option { return func(c *config) { c.cacheLimit = bytes } }

// minCacheLimit is the least value of [WithCacheLimit], besides 0.
const minCacheLimit = 64 << 10

// defaultCacheLimit leaves most of the memory to the application, and to garbage.
func defaultCacheLimit() int {
	process := min(debug.SetMemoryLimit(-1), cgroup.MemoryLimit(os.DirFS("/")))
	return int(min(max(process/4, minCacheLimit), 256<<20))
}

// validate checks all options, completes addresses and returns all faults.
func (c *config) validate() error {
	var errs []error
	bad := func(option, format string, args ...any) {
		errs = append(errs, fmt.Errorf("%w: %s: %s", ErrInvalidOption, option, fmt.Sprintf(format, args...)))
	}
	if c.environmentErr != nil {
		bad("FromEnvironment", "%v", c.environmentErr)
	}
	source, lists := "WithNameServers", c.servers
	if len(lists) == 0 && c.resolver == nil {
		source, lists = serversVariable, []string{textfile.Value(os.Getenv(serversVariable))}
	}
	var servers []string
	for _, list := range lists {
		if c.tls == nil && client.WantsTLS(list) {
			c.tls = &tls.Config{}
		}
		for _, a := range client.SplitAddrs(list) {
			addr, err := client.ServerAddr(a)
			if err != nil {
				bad(source, "%q: %v", errtext.Redact(a), err)
			} else if !slices.Contains(servers, addr) {
				servers = append(servers, addr)
			}
		}
	}
	if len(servers) == 0 && c.resolver == nil && len(errs) == 0 {
		bad("WithNameServers", "at least one name server is needed, for example \"127.0.0.1:9876\", here or in the environment variable %s", serversVariable)
	}
	c.servers = servers
	if c.grpc != nil && c.testCluster.GRPCServers != nil && c.resolver == nil {
		var err error
		if c.servers, err = c.testCluster.GRPCServers(servers, c.grpc.Only); err != nil {
			bad("grpcmq", "%v", err)
		}
	}
	if strings.ContainsAny(c.namespace, "% ;") || strings.ContainsFunc(c.namespace, unicode.IsControl) {
		bad("WithNamespace", "%.300q must not contain %%, blanks, semicolons or control bytes", c.namespace)
	}
	if strings.ContainsFunc(c.namespaceV2, func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) }) {
		bad("WithNamespaceV2", "%q must not contain white space or control characters", c.namespaceV2)
	}
	if strings.ContainsAny(c.instance, "@ ;\x01\x02") {
		bad("WithInstanceName", "%q must not contain @, blanks, semicolons or control bytes", c.instance)
	}
	if c.logger == nil {
		bad("WithLogger", "the logger is nil")
	}
	for _, h := range c.hooks {
		if !isHook(h) {
			bad("WithHooks", "%T implements none of the Hook interfaces", h)
		}
	}
	for _, m := range c.middleware {
		if err := checkMiddleware(m); err != nil {
			bad("WithMiddleware", "%v", err)
		}
	}
	if c.trace != "" {
		if err := wire.ValidateTopic(c.trace); err != nil {
			bad("WithTrace", "%v", err)
		} else if !wire.MaySendTo(c.trace) {
			bad("WithTrace", "the topic %q is reserved for the system", c.trace)
		}
	}
	if err := clock.CheckUnit(c.heartbeat); err != nil {
		bad("WithHeartbeat", "%v", err)
	} else if c.heartbeat < time.Second || c.heartbeat > time.Minute {
		bad("WithHeartbeat", "%s is outside of 1s to 1m", c.heartbeat)
	}
	if err := clock.CheckUnit(c.refresh); err != nil {
		bad("WithRouteRefresh", "%v", err)
	} else if c.refresh < time.Second {
		bad("WithRouteRefresh", "%s is less than 1s", c.refresh)
	}
	if err := clock.CheckUnit(c.timeout); err != nil {
		bad("WithRequestTimeout", "%v", err)
	} else if c.timeout <= 0 {
		bad("WithRequestTimeout", "%s is not positive", c.timeout)
	}
	if c.cacheLimit != 0 && c.cacheLimit < minCacheLimit {
		bad("WithCacheLimit", "%d bytes are less than 64 KiB; 0 means no limit", c.cacheLimit)
	}
	if c.maxFrame < 64<<10 || c.maxFrame > 1<<30 {
		bad("WithMaxFrame", "%d bytes are outside of 64 KiB to 1 GiB", c.maxFrame)
	}
	return errors.Join(errs...)
}

// serversVariable is where clients of Apache RocketMQ look for name servers, too.
const serversVariable = "NAMESRV_ADDR"

func isHook(h Hook) bool {
	switch h.(type) {
	case HookConnect, HookDisconnect, HookRoute, HookSend, HookUnconfirmed, HookConsume, HookRebalance, HookSkip, HookStuck:
		return true
	}
	return false
}
