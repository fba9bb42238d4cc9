package consumer_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
)

// bubble runs f in virtual time with a fake cluster, which is closed inside the bubble.
func bubble(t *testing.T, f func(t *testing.T, b *fake)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		b := newFake(t)
		f(t, b)
	})
}

// handlerConsumer is a consumer that passes messages to handlers: a Push or an Ordered.
type handlerConsumer interface {
	Run(ctx context.Context) error
	Ready(ctx context.Context) error
	Close(ctx context.Context) error
	Health() consumer.Health
	Subscribe(topic string, e selector.Expr, h consumer.Handler, opts ...consumer.SubscribeOption) error
	Unsubscribe(topic string) error
	Pause(topic string) error
	Resume(topic string) error
	Tune(topic string, opts ...consumer.TuneOption) error
}

// running is a consumer that runs until the test ends.
type running struct {
	handlerConsumer
	cancel context.CancelFunc
	result chan error
}

// launch runs a consumer without waiting until it is ready.
func launch(t testing.TB, p handlerConsumer) *running {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	r := &running{p, cancel, make(chan error, 1)}
	go func() { r.result <- p.Run(ctx) }()
	t.Cleanup(cancel)
	return r
}

// start runs a consumer and waits until it is ready.
func start(t testing.TB, p handlerConsumer) *running {
	t.Helper()
	r := launch(t, p)
	require.NoError(t, p.Ready(context.Background()))
	return r
}

// stop cancels the context of Run and returns its result.
func (r *running) stop() error {
	r.cancel()
	return <-r.result
}

// earliest makes a new group begin at the first message.
var earliest = consumer.StartFrom(rocketmq.Earliest())

// noReasons leaves it to the broker to make dead letters.
var noReasons = consumer.WithDeadLetterReason(false)

func newPush(t testing.TB, cl *rocketmq.Client, opts ...consumer.PushOption) *consumer.Push {
	t.Helper()
	p, err := consumer.NewPush(cl, "G", opts...)
	require.NoError(t, err)
	return p
}

// newOrdered returns an Ordered that begins at the first message unless opts say otherwise.
func newOrdered(t testing.TB, cl *rocketmq.Client, opts ...consumer.OrderedOption) *consumer.Ordered {
	t.Helper()
	p, err := consumer.NewOrdered(cl, "G", append([]consumer.OrderedOption{earliest}, opts...)...)
	require.NoError(t, err)
	return p
}

// memberOption is an option of both NewPush and NewOrdered.
type memberOption interface {
	consumer.PushOption
	consumer.OrderedOption
}

// constructor returns a consumer that begins at the first message.
type constructor func(t testing.TB, cl *rocketmq.Client, opts ...memberOption) handlerConsumer

func parallelConsumer(t testing.TB, cl *rocketmq.Client, opts ...memberOption) handlerConsumer {
	t.Helper()
	return newPush(t, cl, append(convert[consumer.PushOption](opts), earliest)...)
}

func orderedConsumer(t testing.TB, cl *rocketmq.Client, opts ...memberOption) handlerConsumer {
	t.Helper()
	return newOrdered(t, cl, convert[consumer.OrderedOption](opts)...)
}

// eachKind runs f for both kinds of consumers that pass messages to handlers.
func eachKind(t *testing.T, f func(t *testing.T, newConsumer constructor)) {
	t.Run("push", func(t *testing.T) { f(t, parallelConsumer) })
	t.Run("ordered", func(t *testing.T) { f(t, orderedConsumer) })
}

// eachKindInBubble runs f like eachKind, each time with a fake cluster in virtual time.
func eachKindInBubble(t *testing.T, f func(t *testing.T, b *fake, newConsumer constructor)) {
	eachKind(t, func(t *testing.T, newConsumer constructor) {
		bubble(t, func(t *testing.T, b *fake) { f(t, b, newConsumer) })
	})
}

// convert converts options that several constructors accept to the option type of one
// of them.
func convert[To, From any](opts []From) (out []To) {
	for _, o := range opts {
		out = append(out, any(o).(To))
	}
	return out
}

// subscribeT subscribes to all messages of topic T.
func subscribeT(f func(ctx context.Context, m *rocketmq.MessageView) error, opts ...consumer.SubscribeOption) consumer.HandlerOption {
	return consumer.Subscribe("T", selector.All(), consumer.Each(f), opts...)
}

// ignore is a handler that does nothing.
func ignore(context.Context, *rocketmq.MessageView) error { return nil }

func exit() { runtime.Goexit() }

// received collects messages from handlers.
type received struct {
	mu   sync.Mutex
	msgs []*rocketmq.MessageView
}

func (r *received) add(msgs ...*rocketmq.MessageView) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.msgs = append(r.msgs, msgs...)
}

func (r *received) handle(_ context.Context, m *rocketmq.MessageView) error {
	r.add(m)
	return nil
}

func (r *received) handler() consumer.Handler { return consumer.Each(r.handle) }

// bodies returns how often each message was received.
func (r *received) bodies() map[string]int {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := map[string]int{}
	for _, m := range r.msgs {
		out[string(m.Body)]++
	}
	return out
}

// sequence records the bodies of handled messages in order, with the attempt if it is
// not the first.
type sequence struct {
	mu   sync.Mutex
	seen []string
}

func (s *sequence) add(m *rocketmq.MessageView) {
	s.mu.Lock()
	defer s.mu.Unlock()
	body := string(m.Body)
	if m.Attempt > 1 {
		body += fmt.Sprint("#", m.Attempt)
	}
	s.seen = append(s.seen, body)
}

func (s *sequence) handle(_ context.Context, m *rocketmq.MessageView) error {
	s.add(m)
	return nil
}

func (s *sequence) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Join(s.seen, " ")
}

// putMany stores messages with the bodies from up to, but not including, to in a queue
// of topic T.
func putMany(b *fake, queue, from, to int) {
	for i := from; i < to; i++ {
		b.put("T", queue, fmt.Sprint(i))
	}
}

func queueT(id int) rocketmq.Queue { return rocketmq.Queue{Topic: "T", Broker: "b", ID: id} }

// health returns the health of a queue of topic T.
func health(t testing.TB, c *running, queue int) consumer.QueueHealth {
	t.Helper()
	for _, q := range c.Health().Queues {
		if q.Queue.Topic == "T" && q.Queue.ID == queue {
			return q
		}
	}
	require.FailNow(t, "not assigned", "queue %d", queue)
	return consumer.QueueHealth{}
}

// assigned returns the number of queues of topic T that a member has.
func assigned(c *running) int {
	n := 0
	for _, q := range c.Health().Queues {
		if q.Queue.Topic == "T" {
			n++
		}
	}
	return n
}

func newLite(t testing.TB, cl *rocketmq.Client, opts ...consumer.LitePullOption) *consumer.LitePull {
	t.Helper()
	l, err := consumer.NewLitePull(cl, "G", opts...)
	require.NoError(t, err)
	t.Cleanup(func() { _ = l.Close(context.Background()) })
	return l
}

// fromT makes a consumer without handlers read topic T.
var fromT = consumer.FromTopic("T", selector.All())

// pollAll polls until no message arrives for a second.
func pollAll(t testing.TB, l *consumer.LitePull) (all []*rocketmq.MessageView) {
	t.Helper()
	for {
		msgs, err := l.Poll(within(t, time.Second))
		if errors.Is(err, context.DeadlineExceeded) {
			return all
		}
		require.NoError(t, err)
		all = append(all, msgs...)
	}
}

// within returns a context that ends after d.
func within(t testing.TB, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	t.Cleanup(cancel)
	return ctx
}

func bodiesOf(msgs []*rocketmq.MessageView) []string {
	var out []string
	for _, m := range msgs {
		out = append(out, string(m.Body))
	}
	return out
}
