package chaos

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/txn"
)

const (
	topic        = "chaos"
	padding      = "."
	syncProducer = "sync"
	pushGroup    = "push"
	orderedGroup = "ordered"
	popGroup     = "pop"
)

// load is the clients of a round. They use the default options.
type load struct {
	*history
	c                    *cluster
	producing, consuming *workers
	closers              []func(context.Context) error
}

// workers are goroutines that stop together.
type workers struct {
	sync.WaitGroup
	ctx    context.Context
	cancel func()
}

func newWorkers(ctx context.Context) *workers {
	ctx, cancel := context.WithCancel(ctx)
	return &workers{ctx: ctx, cancel: cancel}
}

// repeat calls f with 1, 2, 3 and so on, after pauses of the given average length.
func (w *workers) repeat(pause time.Duration, f func(n int)) {
	w.Go(func() {
		for n := 1; sleep(w.ctx, rand.N(2*pause)); n++ {
			f(n)
		}
	})
}

func (w *workers) stop() {
	w.cancel()
	w.Wait()
}

// newLoad creates the topic.
func newLoad(c *cluster) *load {
	ctx := c.t.Context()
	l := &load{history: newHistory(), c: c, producing: newWorkers(ctx), consuming: newWorkers(ctx)}
	c.t.Cleanup(l.close)
	a := admin.New(l.client("admin"))
	require.NoError(c.t, persist(ctx, func() error { return a.CreateTopic(ctx, admin.TopicConfig{Name: topic, Queues: 4}) }))
	return l
}

func (l *load) startAll() {
	l.consumePush()
	l.consumeOrdered("ordered-1")
	l.consumeOrdered("ordered-2")
	l.consumeByKey()
	l.consumePop()
	l.sendSync(15 * time.Millisecond)
	l.sendAsync()
	l.sendDelayed()
	l.sendAndRecall()
	l.sendTransactions()
	l.probeOffsets()
	l.probeLocks()
}

// finish stops the producers, lets the consumers catch up, and closes all clients.
func (l *load) finish() {
	l.producing.stop()
	_ = l.awaitHandled() // the checker reports what is missing
	l.close()
}

// awaitHandled waits until the consumers have got what is acknowledged now.
func (l *load) awaitHandled() error {
	now := time.Now()
	return persist(l.c.t.Context(), func() error {
		if len(l.unhandled(now)) > 0 {
			return errors.New("the consumers have not got all messages")
		}
		return nil
	})
}

// awaitAck waits for a result of [history.nextAck].
func (l *load) awaitAck(after time.Time) (at time.Time) {
	require.NoError(l.c.t, persist(l.c.t.Context(), func() error {
		var ok bool
		if at, ok = l.nextAck(after); !ok {
			return fmt.Errorf("no send was acknowledged since %s", after.Format(timeFormat))
		}
		return nil
	}))
	return at
}

func (l *load) close() {
	l.producing.stop()
	l.consuming.stop()
	ctx, cancel := context.WithTimeout(l.c.t.Context(), patience)
	defer cancel()
	for _, closer := range slices.Backward(l.closers) {
		if err := closer(ctx); err != nil {
			l.c.log.Info("CHAOS: closing a client", "err", err)
		}
	}
	l.closers = nil
}

func (l *load) client(name string) *rocketmq.Client {
	cl, err := rocketmq.NewClient(rocketmq.WithNameServers(l.c.nameServer), rocketmq.WithInstanceName(name),
		rocketmq.WithDialer(l.c.dial), rocketmq.WithLogger(l.c.log.With("self", name)))
	require.NoError(l.c.t, err)
	l.closers = append(l.closers, cl.Close)
	return cl
}

func (l *load) producer(name string) *producer.Producer {
	p, err := producer.New(l.client(name))
	require.NoError(l.c.t, err)
	l.closers = append(l.closers, p.Close)
	return p
}

// message records the start of a send. Bodies are too short to be compressed.
func (l *load) message(producer, key string, n int) (*rocketmq.Message, *send) {
	body := fmt.Sprint(producer, "-", n, strings.Repeat(padding, n*37%1000))
	return &rocketmq.Message{Topic: topic, ShardingKey: key, Body: []byte(body)}, l.begin(producer, key, body)
}

// recorder returns a function that records the result of a send.
func (l *load) recorder(m *rocketmq.Message, s *send) func(rocketmq.SendResult, error) {
	return func(res rocketmq.SendResult, err error) {
		switch {
		case err != nil:
			l.c.log.Info("CHAOS: send failed", "message", label(s.body), "err", err)
			l.end(s, unknown, nil, err)
		case m.Delay.IsZero():
			id, _ := hex.DecodeString(res.OffsetID)
			l.locked(func() { s.storeHost = net.IP(id[:net.IPv4len]).String() })
			l.end(s, acknowledged, &position{res.Queue.ID, res.Offset}, nil)
		default:
			l.end(s, acknowledged, nil, nil)
		}
	}
}

func (l *load) sendSync(pause time.Duration) {
	p := l.producer(syncProducer)
	l.producing.repeat(pause, func(n int) {
		m, s := l.message(syncProducer, []string{"", "a", "b"}[n%3], n)
		l.recorder(m, s)(p.Send(l.c.t.Context(), m))
	})
}

func (l *load) sendAsync() {
	const burst = 6
	p := l.producer("async")
	l.producing.repeat(60*time.Millisecond, func(n int) {
		for i := range burst {
			m, s := l.message("async", []string{"", "c", "d"}[i%3], n*burst+i)
			l.producing.Add(1)
			p.SendAsync(l.c.t.Context(), m, func(res rocketmq.SendResult, err error) {
				defer l.producing.Done()
				l.recorder(m, s)(res, err)
			})
		}
	})
}

func (l *load) sendDelayed() {
	p := l.producer("delayed")
	l.producing.repeat(50*time.Millisecond, func(n int) {
		kind, delay := "level", rocketmq.DelayLevel(1)
		if n%2 == 0 {
			kind, delay = "timer", rocketmq.DelayFor(time.Duration(1+n*97%2000)*time.Millisecond)
		}
		m, s := l.message(kind, "", n)
		m.Delay = delay
		l.recorder(m, s)(p.Send(l.c.t.Context(), m))
	})
}

// sendAndRecall recalls timers, some just before their slot begins. Their time is absolute, so that
// the copies of a repeated send are in the slot that the handle names.
func (l *load) sendAndRecall() {
	p := l.producer("recalled")
	l.producing.repeat(50*time.Millisecond, func(n int) {
		m, s := l.message("recalled", "", n)
		m.Delay = rocketmq.DeliverAt(time.Now().Add(time.Duration(500+n*97%2000) * time.Millisecond))
		res, err := p.Send(l.c.t.Context(), m)
		if err != nil || res.RecallHandle == "" {
			l.recorder(m, s)(res, err)
			return
		}
		result := aborted
		if _, err := p.Recall(l.c.t.Context(), topic, res.RecallHandle); err != nil || l.c.clockJumped.Load() {
			result = unknown // a leader whose clock is behind recalls what another has delivered
		}
		l.end(s, result, nil, nil)
	})
}

// sendTransactions commits and rolls back, and leaves some of both to the broker's check. The
// history serves as the local database.
func (l *load) sendTransactions() {
	stateOf := func(body []byte) (state txn.State) {
		l.locked(func() {
			if s := l.byBody[string(body)]; s != nil {
				state = map[outcome]txn.State{acknowledged: txn.Commit, aborted: txn.Rollback}[s.outcome]
			}
		})
		return state
	}
	p, err := txn.NewProducer(l.client("txn"), "txn", func(_ context.Context, half *rocketmq.MessageView) (txn.State, error) {
		return stateOf(half.Body), nil
	})
	require.NoError(l.c.t, err)
	l.closers = append(l.closers, p.Close)
	l.producing.repeat(50*time.Millisecond, func(n int) {
		m, s := l.message("txn", "", n)
		_, err := p.Send(l.c.t.Context(), m, func(context.Context, txn.Tx) (txn.State, error) {
			l.end(s, []outcome{acknowledged, acknowledged, aborted}[n%3], nil, nil)
			if n%4 == 0 {
				return txn.Unknown, nil
			}
			return stateOf(m.Body), nil
		})
		assert.NotErrorIs(l.c.t, err, txn.ErrLost)
		assert.NotErrorIs(l.c.t, err, txn.ErrDecided)
		if stateOf(m.Body) == txn.Unknown { // the local transaction has not run
			l.end(s, aborted, nil, err)
		}
	})
}

// handler returns a function that records deliveries. From now on the group must get all messages.
func (l *load) handler(group string) func(context.Context, *rocketmq.MessageView) error {
	l.locked(func() { l.deliveries[group] = append([]delivery{}, l.deliveries[group]...) })
	return func(_ context.Context, m *rocketmq.MessageView) error {
		d := delivery{body: string(m.Body), delay: time.Since(m.StoredAt)}
		if m.Queue.Topic == topic {
			d.at = &position{m.Queue.ID, m.Offset}
		}
		l.locked(func() { l.deliveries[group] = append(l.deliveries[group], d) })
		return nil
	}
}

func (l *load) subscription(group string) consumer.HandlerOption {
	return consumer.Subscribe(topic, selector.All(), consumer.Each(l.handler(group)))
}

func (l *load) runConsumer(run func(context.Context) error) {
	l.consuming.Go(func() {
		if err := run(l.consuming.ctx); l.consuming.ctx.Err() == nil {
			l.c.t.Errorf("a consumer has stopped: %v", err)
		}
	})
}

func (l *load) consumePush() {
	c, err := consumer.NewPush(l.client(pushGroup), pushGroup, l.subscription(pushGroup), consumer.StartFrom(rocketmq.Earliest()))
	require.NoError(l.c.t, err)
	l.runConsumer(c.Run)
}

func (l *load) consumeOrdered(name string) {
	c, err := consumer.NewOrdered(l.client(name), orderedGroup, l.subscription(orderedGroup), consumer.StartFrom(rocketmq.Earliest()))
	require.NoError(l.c.t, err)
	l.runConsumer(c.Run)
}

func (l *load) consumePop() {
	c, err := consumer.NewSimple(l.client(popGroup), popGroup, consumer.FromTopic(topic, selector.All()), consumer.StartFrom(rocketmq.Earliest()))
	require.NoError(l.c.t, err)
	l.closers = append(l.closers, c.Close)
	ctx, handle := l.consuming.ctx, l.handler(popGroup)
	l.consuming.repeat(10*time.Millisecond, func(int) {
		msgs, err := c.Receive(ctx, 32, consumer.MinInvisible)
		for _, m := range msgs {
			_ = handle(ctx, m.MessageView)
		}
		if err = errors.Join(err, c.AckAll(ctx, msgs...)); err != nil {
			l.c.log.Info("CHAOS: POP failed", "err", err)
		}
	})
}
