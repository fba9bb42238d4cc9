package interop

import (
	"context"
	"errors"
	"fmt"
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
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
)

// deploymentsPage has the table that says which promises hold where.
const deploymentsPage = "../docs/DEPLOYMENTS.md"

// The cells of that table.
const (
	kept          = "yes"
	refused       = "no" // at once, with ErrUnsupported
	notApplicable = "-"
)

// atOnce bounds the time of a refusal. It is generous, because the machine may be busy.
const atOnce = 15 * time.Second

// A deployment is a cluster as an application sees it.
type deployment struct {
	column string // in the table

	// The options of clients. The first two have the least rights that the manual names, for
	// topics and groups whose names begin with "app-".
	publisher, subscriber, operator []rocketmq.Option

	// admin reaches the name servers, even if applications do not.
	admin *admin.Client
	typed bool // topics have attributes
	packs bool // topics can store a batch as one record

	// These are nil if the deployment cannot do it.
	staticTopic  func(t *testing.T, name string) (remap func())
	changeMaster func(t *testing.T)
	stopMaster   func(t *testing.T) (restart func())
}

// A promise is a row of the table. check returns the error with which the feature was refused, or
// errNotApplicable; all other faults fail the test.
type promise struct {
	row   string
	check func(*trial) error
	slow  bool // only make deployments checks it at Apache's servers
	alone bool // it disturbs the cluster
}

var errNotApplicable = errors.New("not applicable")

var trials atomic.Int32

// try checks the promise at a deployment, and compares the outcome with the table.
func (p promise) try(t *testing.T, d *deployment) (cell string) {
	x := newTrial(t, d)
	err := p.check(x)
	switch {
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

// documented returns a cell of the table, "" if it has none.
func documented(t *testing.T, row, column string) string {
	page, err := os.ReadFile(deploymentsPage)
	require.NoError(t, err)
	at := -1
	for line := range strings.Lines(string(page)) {
		cells := strings.Split(strings.Trim(line, "| \r\n"), " | ")
		switch {
		case cells[0] == "Promise":
			at = slices.Index(cells, column)
		case cells[0] == row && at >= 0 && at < len(cells):
			return cells[at]
		}
	}
	return ""
}

// A trial is the check of one promise at one deployment.
type trial struct {
	*testing.T
	d        *deployment
	ctx      context.Context
	name     string    // of its group, and the start of the names of its topics
	topics   int       // created so far
	prepared time.Time // when the last one was
}

func newTrial(t *testing.T, d *deployment) *trial {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	return &trial{T: t, d: d, ctx: ctx, name: "app-" + strconv.Itoa(int(trials.Add(1)))}
}

// ok ends the test after an error.
func (x *trial) ok(err error) {
	x.Helper()
	require.NoError(x, err)
}

func (x *trial) client(role []rocketmq.Option) *rocketmq.Client {
	log := slog.New(slog.NewTextHandler(x.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	cl, err := rocketmq.NewClient(append(slices.Clone(role), rocketmq.WithLogger(log))...)
	x.ok(err)
	x.Cleanup(func() { x.ok(cl.Close(context.Background())) })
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

// topic creates a topic for a type of messages, with two queues at each broker.
func (x *trial) topic(kind string) string {
	var attributes map[string]string
	if x.d.typed {
		attributes = map[string]string{"message.type": kind}
	}
	return x.topicWith(attributes)
}

func (x *trial) topicWith(attributes map[string]string) string {
	x.topics++
	name := fmt.Sprint(x.name, "-", x.topics)
	x.ok(x.d.admin.CreateTopic(x.ctx, admin.TopicConfig{Name: name, Queues: 2, Attributes: attributes}))
	x.prepared = time.Now()
	return name
}

// numbered returns messages whose bodies are the numbers from first to before end.
func numbered(topic string, first, end int) (ms []*rocketmq.Message) {
	for i := first; i < end; i++ {
		ms = append(ms, &rocketmq.Message{Topic: topic, Body: []byte(strconv.Itoa(i))})
	}
	return ms
}

// keyed gives messages seven sharding keys in turn.
func keyed(ms []*rocketmq.Message) []*rocketmq.Message {
	for i, m := range ms {
		m.ShardingKey = "key-" + strconv.Itoa(i%7)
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
	for tick := time.Tick(20 * time.Millisecond); !holds(); {
		select {
		case <-tick:
		case <-x.ctx.Done():
			x.Fatal("waited in vain until", what)
		}
	}
}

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

// An inbox collects the messages that consumers have handled.
type inbox struct {
	x    *trial
	fail func(m *rocketmq.MessageView) error // may be nil

	mu  sync.Mutex
	got []*rocketmq.MessageView
}

func (in *inbox) subscribe(topic string, e selector.Expr, opts ...consumer.SubscribeOption) consumer.HandlerOption {
	return consumer.Subscribe(topic, e, consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
		if in.fail != nil {
			if err := in.fail(m); err != nil {
				return err
			}
		}
		in.add(m)
		return nil
	}), opts...)
}

func (in *inbox) add(ms ...*rocketmq.MessageView) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.got = append(in.got, ms...)
}

func (in *inbox) all() []*rocketmq.MessageView {
	in.mu.Lock()
	defer in.mu.Unlock()
	return slices.Clone(in.got)
}

// bodies returns the bodies that have arrived, sorted and without duplicates.
func (in *inbox) bodies() (all []string) {
	for _, m := range in.all() {
		all = append(all, string(m.Body))
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// expect waits for these messages. There must be no others.
func (in *inbox) expect(want ...*rocketmq.Message) {
	in.x.Helper()
	var bodies []string
	for _, m := range want {
		bodies = append(bodies, string(m.Body))
	}
	slices.Sort(bodies)
	in.x.until(fmt.Sprint(len(want), " messages have arrived"), func() bool { return len(in.bodies()) >= len(want) })
	require.Equal(in.x, bodies, in.bodies())
}

// requireOrder checks that the numbered messages of each key have first arrived in order.
func (in *inbox) requireOrder() {
	in.x.Helper()
	last, seen := map[string]int{}, map[int]bool{}
	for _, m := range in.all() {
		n, err := strconv.Atoi(string(m.Body))
		in.x.ok(err)
		if !seen[n] {
			require.GreaterOrEqual(in.x, n, last[m.ShardingKey], "order of %s", m.ShardingKey)
			last[m.ShardingKey], seen[n] = n, true
		}
	}
}

var fromEarliest = consumer.StartFrom(rocketmq.Earliest())

// receive consumes a topic from its beginning with a Push consumer.
func (x *trial) receive(topic string) *inbox {
	in := &inbox{x: x}
	x.start(consumer.NewPush(x.subscriber(), x.name, fromEarliest, in.subscribe(topic, selector.All())))
	return in
}

// receiveInOrder is like receive, with an Ordered consumer.
func (x *trial) receiveInOrder(topic string) *inbox {
	in := &inbox{x: x}
	x.start(consumer.NewOrdered(x.subscriber(), x.name, fromEarliest, in.subscribe(topic, selector.All())))
	return in
}

// deadLetters waits until the group has n dead letters, and returns their bodies.
func (x *trial) deadLetters(n int) (bodies []string) {
	x.until("the dead letters are stored", func() bool {
		bodies = nil
		for letter, err := range x.d.admin.DeadLetters(x.ctx, x.name, admin.Range{}) {
			if err == nil {
				bodies = append(bodies, string(letter.Body))
			}
		}
		return len(bodies) >= n
	})
	return bodies
}

// requireReasons checks that the dead letters have the error errFailed, and their attempts by body.
func (x *trial) requireReasons(attempts map[string]int) {
	x.Helper()
	for letter, err := range x.d.admin.DeadLetters(x.ctx, x.name, admin.Range{}) {
		x.ok(err)
		require.Contains(x, letter.DeadLetterReason(), errFailed.Error())
		require.Equal(x, attempts[string(letter.Body)], letter.Attempt-1, "attempts of %s", letter.Body)
	}
}

// name returns the row as the name of a test.
func (p promise) name() string {
	return strings.Join(strings.FieldsFunc(p.row, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) }), "_")
}
