package interop

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"unicode"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/grpcmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/send"
	"github.com/gorocketmq/rocketmq/internal/test/eventually"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// deploymentsPage has the table that says which promises hold where.
const deploymentsPage = "../docs/reference/DEPLOYMENTS.md"

// The cells of that table.
const (
	kept          = "yes"
	refused       = "no"      // at once, with ErrUnsupported
	limited       = "limited" // a comment says how
	avoid         = "avoid"   // it does not work and cannot be refused; a comment says so
	notApplicable = "-"
)

// atOnce bounds the time of a refusal. It is generous, because the machine may be busy.
const atOnce = 15 * time.Second

// A deployment is a cluster as an application sees it.
type deployment struct {
	column string // in the table

	// The options of clients. The first two have the least rights that the manual names, for
	// topics and groups whose names begin with "app-". Each list begins with the address.
	publisher, subscriber, operator []rocketmq.Option

	// admin reaches the name servers, even if applications do not.
	admin  *admin.Client
	direct []rocketmq.Option // of its client

	typed     bool // topics have attributes
	packs     bool // topics can store a batch as one record
	proxied   bool
	before5   bool
	lacksLite bool // its brokers are older than 5.5
	port      portKind
	// The proxy refuses groups that an operator has not created.
	needsGroups bool
	// A new group starts at the last message even in a young queue, unless an operator has given it offsets.
	needsOffsets bool
	// The requests of a connection may take effect in any order, and the answer to a POP can exceed any frame.
	likeApache bool

	// These are nil if the deployment cannot do it.
	cluster      *testbroker.Cluster
	staticTopic  func(t *testing.T, name string) (remap func())
	changeMaster func(t *testing.T)
	stopMaster   func(t *testing.T) (restart func())
}

// A portKind says which protocols applications speak at a deployment.
type portKind int

const (
	remotingPort portKind = iota
	grpcPort
	sharedPort // it has both, and each producer and consumer takes one
)

// through returns the view of applications that enable gRPC at the address of a proxy.
func (d deployment) through(column string, port portKind, addr string) *deployment {
	d.column, d.port, d.proxied = column, port, true
	for _, role := range []*[]rocketmq.Option{&d.publisher, &d.subscriber, &d.operator} {
		*role = append([]rocketmq.Option{rocketmq.WithNameServers(addr), grpcmq.Enable()}, (*role)[1:]...)
	}
	return &d
}

// usesGRPC reports whether a path does. At a shared port, transactions do unless they choose their queue.
func (d *deployment) usesGRPC(on *path) bool {
	return d.port == grpcPort || d.port == sharedPort && slices.Contains([]*path{asPop, asInOrder, asStreams, asSimple, byTransaction}, on)
}

// A feature is a row of that table. check returns the error with which the feature was refused, or
// errNotApplicable; all other faults fail the test.
type feature struct {
	row   string
	check func(*trial) error
	slow  bool // only make deployments checks it at Apache's servers
	alone bool // it disturbs the cluster, or other trials disturb it

	needs capability // the tables of other deployments lack the row
	limit exemption  // the reason for the cells limited and avoid
}

var (
	errNotApplicable = errors.New("not applicable")
	errAvoid         = errors.New("it must not be used")
)

var trials atomic.Int32

var trialLimit = flag.Duration("trial", 3*time.Minute, "how long the check of one feature or cell may take")

// try checks the feature at a deployment, and compares the outcome with the table.
func (p feature) try(t *testing.T, d *deployment) (cell string) {
	x := newTrial(t, d)
	err := p.check(x)
	switch {
	case err == errAvoid:
		cell = avoid
	case err == nil && p.limit.partial && p.limit.at.of(d, nil):
		cell = limited
	case err == nil:
		cell = kept
	case err == errNotApplicable:
		cell = notApplicable
	default:
		cell = refused
		require.ErrorIs(t, err, rocketmq.ErrUnsupported)
		require.Less(t, time.Since(x.prepared), atOnce, "the refusal is late: %v", err)
	}
	require.Equal(t, documented(t, p.row, d.column), cell, "%s, row %q, column %q: %v", deploymentsPage, p.row, d.column, err)
	return cell
}

// documented returns what the page says of a feature at a deployment, "" if it has no such column. A feature
// without a row, such as "`Pop` extends ...", has the cell of the name that it begins with, and otherwise must work.
func documented(t tester, row, column string) string {
	page, err := os.ReadFile(deploymentsPage)
	require.NoError(t, err)
	at, rows := -1, map[string]string{}
	for line := range strings.Lines(string(page)) {
		cells := strings.Split(strings.Trim(line, "| \r\n"), " | ")
		switch {
		case cells[0] == "Feature":
			at = slices.Index(cells, column)
		case !strings.HasPrefix(line, "|"):
			at = -1
		case at >= 0 && at < len(cells):
			rows[cells[0]] = cells[at]
		}
	}
	if len(rows) == 0 {
		return ""
	}
	name, _, _ := strings.Cut(row, " ")
	return cmp.Or(rows[row], rows[strings.TrimSuffix(name, ":")], kept)
}

// tester is what *testing.T and *rapid.T have in common.
type tester interface {
	require.TestingT
	Helper()
	Fatal(args ...any)
	Fatalf(format string, args ...any)
	Cleanup(func())
	Context() context.Context
	Failed() bool
	Logf(format string, args ...any)
}

// A trial is the check of one feature or cell at one deployment.
type trial struct {
	tester
	d         *deployment
	path      *path // nil for a feature
	condition condition
	ctx       context.Context
	name      string    // of its group, and the start of the names of its topics
	topics    int       // created so far
	prepared  time.Time // when the last one was

	direct *producer.Producer // see directProducer
	large  int                // messages that publish has padded

	storedAgain atomic.Bool // a member has warned that it repeats the request to store a dead letter

	// What an application would keep outside its process.
	offsetStores          sync.Map // of broadcasting members, by group
	committedTransactions sync.Map // by id

	preparedGroups sync.Map // see prepareGroup
}

func newTrial(t tester, d *deployment) *trial {
	ctx, cancel := context.WithTimeout(t.Context(), *trialLimit)
	t.Cleanup(cancel)
	x := &trial{tester: t, d: d, ctx: ctx, name: "app-" + strconv.Itoa(int(trials.Add(1)))}
	if d.needsGroups {
		for _, group := range []string{x.name, x.name + "-b"} {
			x.ok(d.admin.SetGroup(ctx, admin.GroupConfig{Name: group}))
		}
	}
	x.prepared = time.Now()
	return x
}

// ok ends the test after an error.
func (x *trial) ok(err error) {
	x.Helper()
	require.NoError(x, err)
}

// warningsOf returns a logger whose output is shown if the test fails, and goes to the watchers.
func warningsOf(t tester, watchers ...io.Writer) *slog.Logger {
	var log logtest.Log
	t.Cleanup(func() {
		if t.Failed() && log.String() != "" {
			t.Logf("a client has logged:\n%.8192s", &log) // The beginning shows the cause.
		}
	})
	return slog.New(slog.NewTextHandler(io.MultiWriter(append(watchers, &log)...), &slog.HandlerOptions{Level: slog.LevelWarn}))
}

// Write receives the lines that the trial's clients log.
func (x *trial) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("no broker stores the copy of a message")) {
		x.storedAgain.Store(true)
	}
	return len(line), nil
}

func (x *trial) client(role []rocketmq.Option) *rocketmq.Client {
	cl, err := rocketmq.NewClient(append([]rocketmq.Option{rocketmq.WithLogger(warningsOf(x, x))}, role...)...)
	x.ok(err)
	x.Cleanup(func() { x.ok(cl.Close(send.WithoutChecks(context.Background()))) })
	return cl
}

// subscriber returns a new client, so that each consumer is another member.
func (x *trial) subscriber() *rocketmq.Client { return x.client(x.d.subscriber) }

func (x *trial) operator() *admin.Client { return admin.New(x.client(x.d.operator)) }

// unhurried lets a send wait for a JVM that is busy, but not for the periodic refresh of routes.
var unhurried = []producer.Option{producer.WithTimeout(20 * time.Second), producer.WithAttemptTimeout(10 * time.Second)}

func (x *trial) producer(opts ...producer.Option) *producer.Producer {
	p, err := producer.New(x.client(x.d.publisher), slices.Concat(unhurried, opts)...)
	x.ok(err)
	return p
}

// directProducer returns one that does not use the proxy, and knows the queues that grow has added.
func (x *trial) directProducer() *producer.Producer {
	if x.direct == nil {
		p, err := producer.New(x.client(x.d.direct), unhurried...)
		x.ok(err)
		x.direct = p
	}
	return x.direct
}

// topic creates a topic for a type of messages, with two queues at each broker.
func (x *trial) topic(kind string) string { return x.topicWith(x.attributes(kind)) }

// attributes returns those of a topic for a type of messages on the trial's path.
func (x *trial) attributes(kind string) (attributes map[string]string) {
	if x.path == asStreams && !x.d.lacksLite {
		kind = "LITE"
	}
	if x.d.typed {
		attributes = map[string]string{"message.type": kind}
	}
	return attributes
}

func (x *trial) topicWith(attributes map[string]string) string {
	x.topics++
	name := fmt.Sprint(x.name, "-", x.topics)
	x.ok(x.d.admin.CreateTopic(x.ctx, admin.TopicConfig{Name: name, Queues: 2, Attributes: attributes}))
	if x.d.needsOffsets {
		_, err := x.d.admin.ResetOffset(x.ctx, x.name, name, rocketmq.Earliest())
		x.ok(err)
	}
	x.prepared = time.Now()
	return name
}

// queues returns those of a topic, as the name servers list them now.
func (x *trial) queues(topic string) []rocketmq.Queue {
	route, err := x.d.admin.Route(x.ctx, topic)
	x.ok(err)
	return route.Publish
}

// resize gives a topic n queues at each broker.
func (x *trial) resize(topic string, n int) {
	brokers := len(slices.CompactFunc(slices.Clone(x.queues(topic)), func(a, b rocketmq.Queue) bool { return a.Broker == b.Broker }))
	listed := func(readable int) bool {
		deadline := time.Now().Add(3 * time.Second)
		ctx, cancel := context.WithDeadline(x.ctx, deadline)
		defer cancel()
		err := x.d.admin.UpdateTopic(ctx, topic, admin.TopicChange{ReadQueues: readable, WriteQueues: n, Force: true})
		if time.Now().Before(deadline) { // a request can time out before ctx knows of it
			x.ok(err)
		}
		return err == nil && eventually.Before(ctx, eventually.Every(50*time.Millisecond), func() bool { return len(x.queues(topic)) == brokers*n })
	}
	// Apache's name server ignores one of two changes that a broker makes at the same time. The broker does
	// not repeat it for the same request, so another change comes in between.
	for !listed(n) {
		listed(n + 1)
	}
	x.direct = nil
}

// configure changes settings of all brokers. Those that a version lacks are left out.
func (d *deployment) configure(t tester, settings brokerSettings) (restore func()) {
	var servers []admin.Server
	require.EventuallyWithT(t, func(c *assert.CollectT) { // a broker of 4.9 has no status in its first second
		var err error
		servers, err = d.admin.Cluster(t.Context())
		require.NoError(c, err)
	}, time.Minute, 100*time.Millisecond)
	before := map[string]map[string]string{}
	for _, s := range servers {
		config, err := d.admin.BrokerConfig(t.Context(), s.Addr)
		require.NoError(t, err)
		before[s.Addr] = map[string]string{}
		changes := map[string]string{}
		for setting := range strings.FieldsSeq(string(settings)) {
			key, value, _ := strings.Cut(setting, "=")
			if old, ok := config[key]; ok {
				before[s.Addr][key], changes[key] = old, value
			}
		}
		require.NoError(t, d.admin.SetBrokerConfig(t.Context(), s.Addr, changes))
	}
	return func() {
		for addr, old := range before {
			require.NoError(t, d.admin.SetBrokerConfig(t.Context(), addr, old))
		}
	}
}

// numbered returns messages whose bodies are the numbers from first to before end.
func numbered(topic string, first, end int) (ms []*rocketmq.Message) {
	for i := first; i < end; i++ {
		ms = append(ms, &rocketmq.Message{Topic: topic, Body: []byte(strconv.Itoa(i))})
	}
	return ms
}

// numberOf returns the number of a message from its body, -1 if it has none.
func numberOf(body []byte) int {
	n, err := strconv.Atoi(label(body))
	if err != nil {
		return -1
	}
	return n
}

// label returns a body without what pad has added.
func label(body []byte) string {
	text, _, _ := bytes.Cut(body, []byte(" "))
	return string(text)
}

// padding is what pad adds. It cannot be compressed.
var padding = sync.OnceValue(func() []byte {
	b := make([]byte, rocketmq.MaxBody+1)
	_, _ = rand.Read(b)
	return b
})

// pad lengthens a numbered message to a size.
func pad(m *rocketmq.Message, size int) {
	start := label(m.Body) + " "
	m.Body = append([]byte(start), padding()[:size-len(start)]...)
}

// keyed gives numbered messages some sharding keys in turn.
func keyed(ms []*rocketmq.Message, keys int) []*rocketmq.Message {
	for _, m := range ms {
		m.ShardingKey = "key-" + strconv.Itoa(numberOf(m.Body)%keys)
	}
	return ms
}

// described gives each message a tag, keys and properties of its own.
func described(ms []*rocketmq.Message) []*rocketmq.Message {
	for _, m := range ms {
		n := label(m.Body)
		m.Tag, m.Keys, m.Properties = "tag-"+n, []string{"order-" + n, "shop"}, map[string]string{"n": n, "region": "north"}
	}
	return ms
}

func (x *trial) send(p *producer.Producer, ms ...*rocketmq.Message) (results []rocketmq.SendResult) {
	x.Helper()
	for _, m := range ms {
		r, err := p.Send(x.ctx, m)
		x.ok(err)
		results = append(results, r)
	}
	return results
}

// until waits for a condition.
func (x *trial) until(what string, holds func() bool) {
	x.Helper()
	if !x.eventually(holds) {
		x.Fatal("waited in vain until", what)
	}
}

// eventually reports whether a condition holds before the trial ends. It looks less often over time,
// because many trials share a cluster.
func (x *trial) eventually(holds func() bool) bool {
	doubling := func(waited time.Duration) time.Duration { return min(10*time.Millisecond+waited, 500*time.Millisecond) }
	return eventually.Before(x.ctx, doubling, holds)
}

// lull is the time in which something that must not happen gets its chance. On a busy machine it may
// be too short for that, which fails no test.
const lull = time.Second

func (x *trial) lull() { time.Sleep(lull) }

// runner is a consumer with handlers.
type runner interface {
	Run(ctx context.Context) error
	Ready(ctx context.Context) error
	Close(ctx context.Context) error
}

// run runs a consumer and waits until it is ready. The error is that of Run.
func (x *trial) run(c runner) (stop func(), err error) {
	ended := make(chan error, 1)
	go func() { ended <- c.Run(context.WithoutCancel(x.ctx)) }()
	if err := c.Ready(x.ctx); err != nil {
		_ = c.Close(x.ctx)
		return nil, errors.Join(err, <-ended)
	}
	stop = sync.OnceFunc(func() { assert.NoError(x, errors.Join(c.Close(context.Background()), <-ended)) })
	x.Cleanup(stop)
	return stop, nil
}

func (x *trial) start(c runner, err error) (stop func()) {
	x.Helper()
	x.ok(err)
	stop, err = x.run(c)
	x.ok(err)
	return stop
}

var fromEarliest = consumer.StartFrom(rocketmq.Earliest())

// startOption is the type of consumer.StartFrom's result.
type startOption interface {
	consumer.PushOption
	consumer.OrderedOption
	consumer.PopOption
	consumer.LitePullOption
	consumer.SimpleOption
}

// fromFirst makes a new group start at the beginning of a topic that is still in the brokers' memory.
// At a gRPC port only the default does that.
func (x *trial) fromFirst() startOption {
	if x.d.port == grpcPort {
		return consumer.StartFrom(rocketmq.Latest())
	}
	return fromEarliest
}

// keepOrder makes a group FIFO if its members on a path need that.
func (x *trial) keepOrder(group string, on *path) {
	if x.d.usesGRPC(on) && on.keepsOrder() {
		x.ok(x.d.admin.SetGroup(x.ctx, admin.GroupConfig{Name: group, Ordered: new(true)}))
	}
}

// receive consumes a topic from its beginning with a Push consumer.
func (x *trial) receive(topic string) *inbox {
	in := &inbox{x: x}
	x.start(consumer.NewPush(x.subscriber(), x.name, x.fromFirst(), in.subscribe(topic, selector.All())))
	return in
}

// receiveInOrder is like receive, with an Ordered consumer.
func (x *trial) receiveInOrder(topic string) *inbox {
	in := &inbox{x: x}
	x.keepOrder(x.name, asOrdered)
	x.start(consumer.NewOrdered(x.subscriber(), x.name, x.fromFirst(), in.subscribe(topic, selector.All())))
	return in
}

// deadLetters waits until the group has n dead letters, and returns their bodies. A request that timed
// out may have stored its letter, so copies count once if a member has warned that it repeats one.
func (x *trial) deadLetters(n int) (bodies []string) {
	x.until("the dead letters are stored", func() bool {
		bodies = nil
		for letter, err := range x.d.admin.DeadLetters(x.ctx, x.name, admin.Range{}) {
			if errors.Is(err, rocketmq.ErrNoQueue) { // up to 4.9.1 the topic is write-only
				x.ok(x.d.admin.UpdateTopic(x.ctx, "%DLQ%"+x.name, admin.TopicChange{Access: admin.ReadWrite}))
			}
			if err == nil && (!x.storedAgain.Load() || !slices.Contains(bodies, label(letter.Body))) {
				bodies = append(bodies, label(letter.Body))
			}
		}
		return len(bodies) >= n
	})
	return bodies
}

// requireReasons checks that the dead letters have the error errFailed, and their attempts by body.
// gRPC can pass on neither the error nor the attempts that an ordered member has made by itself.
func (x *trial) requireReasons(attempts map[string]int) {
	x.Helper()
	for letter, err := range x.d.admin.DeadLetters(x.ctx, x.name, admin.Range{}) {
		x.ok(err)
		require.True(x, strings.HasPrefix(letter.Topic, x.name), "the topic of %s is %q", label(letter.Body), letter.Topic)
		if !x.d.usesGRPC(x.path) {
			require.Contains(x, letter.DeadLetterReason(), errFailed.Error())
		}
		if !x.d.usesGRPC(x.path) || !x.path.keepsOrder() {
			require.Equal(x, attempts[label(letter.Body)], letter.Attempt-1, "attempts of %s", label(letter.Body))
		}
	}
}

// testName returns a text as the name of a test.
func testName(text string) string {
	return strings.Join(strings.FieldsFunc(text, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) }), "_")
}
