package consumer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	sdk "github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/rebalance"
	"github.com/gorocketmq/rocketmq/selector"

	mqerrors "github.com/apache/rocketmq-client-go/v2/errors"
	"github.com/apache/rocketmq-client-go/v2/internal/engine"
	"github.com/apache/rocketmq-client-go/v2/internal/replaced"
	"github.com/apache/rocketmq-client-go/v2/primitive"
)

// runner is a Push or an Ordered of the engine.
type runner interface {
	sdk.Runner
	Close(ctx context.Context) error
	Subscribe(topic string, e selector.Expr, h sdk.Handler, opts ...sdk.SubscribeOption) error
	Unsubscribe(topic string) error
	Tune(topic string, opts ...sdk.TuneOption) error
	Pause(topic string) error
	Resume(topic string) error
	Health() sdk.Health
}

type holder = engine.Holder

// member is what push and pull consumers have in common: the engine's consumer between Start and Shutdown.
type member struct {
	holder
	user      *engine.User
	opts      consumerOptions
	group     string                // with the namespace
	intercept primitive.Interceptor // nil: none
	polled    bool                  // it is that of a pull consumer
	pacers    sync.Map              // *pacer by rocketmq.Queue

	started     func() error    // start, once
	changing    chan struct{}   // has one slot, for Subscribe and Unsubscribe
	running     context.Context // of the runner
	stop        context.CancelFunc
	reported    atomic.Bool // Start has returned nil
	startFailed atomic.Bool

	mu     sync.Mutex // guards all below
	subs   map[string]*subscription
	runner runner        // nil before Start
	done   chan struct{} // closed when the runner has returned
	paused bool
	ended  bool
}

type subscription struct {
	expr   selector.Expr
	handle atomic.Value // sdk.HandlerFunc
}

func (m *member) open(opts []Option) error {
	m.opts.model, m.opts.retries, m.subs = Clustering, -1, map[string]*subscription{}
	for _, set := range opts {
		if set != nil {
			set(&m.opts)
		}
	}
	m.user, m.intercept = engine.UserOf(&m.holder), primitive.ChainInterceptors(m.opts.Interceptors...)
	m.started, m.changing = sync.OnceValue(m.start), make(chan struct{}, 1)
	m.running, m.stop = context.WithCancel(context.Background())
	m.group = engine.Namespace(m.opts.Namespace).Wrap(cmp.Or(m.opts.Group, "DEFAULT_CONSUMER"))
	return m.user.Open(&m.opts.Settings)
}

// positive returns n, or the default if it is below 1.
func positive(n, standard int) int { return cmp.Or(max(n, 0), standard) }

// attempts returns how often a message is delivered. An ordered consumer has no such limit by default,
// but applies this one to results that the official client drops.
func (o *consumerOptions) attempts() int {
	switch {
	case o.retries == -1:
		return 17
	case o.ordered:
		return int(min(max(o.retries, -1), math.MaxInt32-2)) + 2
	}
	return int(min(max(o.retries, 0), math.MaxInt32-1)) + 1
}

// pullSize returns the most messages in one pull of the official client.
func (o *consumerOptions) pullSize() int { return positive(o.pullBatch, 32) }

// callSize returns the most messages in one call. The official client divides each pull into calls, so programs
// with pulls of one message may read only the first message of a call.
func (o *consumerOptions) callSize() int {
	size := min(positive(o.batch, 1), 1024)
	if o.ordered && o.interval <= 0 {
		return size // Its ordered consumer takes messages from a cache, which several pulls may have filled.
	}
	return min(size, o.pullSize())
}

func (o *consumerOptions) position() (rocketmq.Position, error) {
	switch {
	case o.from == ConsumeFromFirstOffset:
		return rocketmq.Earliest(), nil
	case o.from != ConsumeFromTimestamp:
		return rocketmq.Latest(), nil
	case o.timestamp == "":
		return rocketmq.AtTime(time.Now().Add(-30 * time.Minute)), nil
	}
	t, err := time.Parse("20060102150405", o.timestamp)
	return rocketmq.AtTime(t), err
}

func (m *member) strategy() sdk.RebalanceOption {
	if m.opts.strategy == nil {
		return sdk.WithStrategy(rebalance.Averagely())
	}
	return sdk.WithStrategy(custom{m.opts.strategy, m.user.NS})
}

func (m *member) newRunner(offsets sdk.OffsetStore) (runner, error) {
	o := &m.opts
	from, err := o.position()
	if err != nil {
		return nil, fmt.Errorf("WithConsumeTimestamp: %w", err)
	}
	common := []interface {
		sdk.PushOption
		sdk.OrderedOption
	}{sdk.StartFrom(from)}
	if m.polled { // a call that waits for the next Poll must not hold up its queue for long
		common = append(common, sdk.WithDrainTimeout(engine.ShutdownWait))
	}
	if o.topicMessages > 0 || o.topicMiB > 0 {
		common = append(common, sdk.OnRebalance(m.shareLimits()))
	}
	if o.model == Clustering {
		common = append(common, m.strategy())
		if !o.ordered && o.callLimit > 0 {
			common = append(common, sdk.WithHandlerTimeout(max(o.callLimit, time.Second)))
		}
	}
	if !o.ordered || o.retries != -1 {
		common = append(common, sdk.WithMaxAttempts(o.attempts()))
	}
	var push []sdk.PushOption
	var ordered []sdk.OrderedOption
	for _, opt := range common {
		push, ordered = append(push, opt), append(ordered, opt)
	}
	if o.model != Clustering {
		push = append(push, sdk.Broadcast(offsets))
	} else if o.ordered {
		return sdk.NewOrdered(m.user.Client, m.group, ordered...)
	}
	return sdk.NewPush(m.user.Client, m.group, push...)
}

// broadcastOffsets returns nil unless the member broadcasts. As in the official client, it runs without its files, too.
func (m *member) broadcastOffsets() sdk.OffsetStore {
	if m.opts.model == Clustering {
		return nil
	}
	files := sdk.GoClientOffsets("", m.user.Instance)
	switch _, err := files.Load(m.running, m.group, nil); {
	case errors.Is(err, sdk.ErrOffsetsDamaged):
		engine.Log.Error("the offsets of broadcasting are damaged", "group", m.group, "err", err)
	case err != nil:
		engine.Log.Error("the offsets of broadcasting cannot be read, and are only kept in memory; set rocketmq.client.localOffsetStoreDir in the environment", "group", m.group, "err", err)
		return sdk.MemoryOffsets()
	}
	return files
}

// limits returns the cache limits of a topic of which the member has some queues.
func (o *consumerOptions) limits(queues int) (cacheMessages, cacheBytes sdk.CacheOption) {
	messages, bytes := positive(o.queueMessages, 1024), min(positive(o.queueMiB, 512), 1024)*Mb
	if o.topicMessages > 0 {
		messages = max(o.topicMessages/queues, 1)
	}
	if o.topicMiB > 0 {
		bytes = max(min(o.topicMiB, 1024)*Mb/queues, 1)
	}
	return sdk.CacheMessages(messages), sdk.CacheBytes(bytes)
}

// shareLimits returns a listener that divides the limits of a topic among its queues.
func (m *member) shareLimits() func(context.Context, sdk.Rebalance) {
	queues := map[string]int{}
	return func(_ context.Context, r sdk.Rebalance) {
		if r.Kind == sdk.Assigned {
			queues[r.Topic] += len(r.Queues)
		} else {
			queues[r.Topic] -= len(r.Queues)
		}
		messages, bytes := m.opts.limits(max(queues[r.Topic], 1))
		_ = m.current().Tune(r.Topic, messages, bytes) // it fails for the retry topic
	}
}

func (m *member) current() runner {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.runner
}

// maxCalls is the engine's limit of concurrent calls.
const maxCalls = 1 << 16

// add passes a subscription to the runner. The caller holds mu.
func (m *member) add(topic string, s *subscription) error {
	o := &m.opts
	calls := min(positive(o.goroutines, 20), maxCalls)
	if o.ordered && o.model == Clustering {
		calls = 1024 // the official client has one for each queue
	} else if o.ordered {
		calls = 1 // the engine has no order with broadcasting
	}
	messages, bytes := o.limits(1)
	err := m.runner.Subscribe(topic, s.expr, sdk.HandlerFunc(func(ctx context.Context, views []*rocketmq.MessageView) error {
		return s.handle.Load().(sdk.HandlerFunc)(ctx, views)
	}), messages, bytes, sdk.Concurrency(calls), sdk.Batch(o.callSize()), sdk.Span(positive(o.span, 2000)), sdk.Rate(float64(max(o.tps, 0))))
	if err == nil && m.paused {
		err = m.runner.Pause(topic)
	}
	return err
}

func (m *member) subscribe(topic string, sel MessageSelector, handle sdk.HandlerFunc) error {
	expr, err := sel.expr(m.user.Client)
	if err != nil {
		return fmt.Errorf("topic %s: %w", topic, err)
	}
	topic = m.user.NS.Wrap(topic)
	if topic == "%RETRY%"+m.group && m.opts.model == Clustering {
		engine.NoEffect("a subscription to the group's own retry topic", "retries go to the function of their original topic")
		return nil
	}
	m.changing <- struct{}{}
	defer func() { <-m.changing }()
	m.mu.Lock()
	old, ended := m.subs[topic], m.ended
	m.mu.Unlock()
	switch {
	case ended:
		return mqerrors.ErrStartTopic
	case old != nil && old.expr == expr:
		old.handle.Store(handle)
		return nil
	case old != nil:
		_ = m.remove(topic)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	s := &subscription{expr: expr}
	s.handle.Store(handle)
	if m.runner != nil {
		if err := m.add(topic, s); err != nil {
			return err
		}
	}
	m.subs[topic] = s
	return nil
}

func (m *member) Unsubscribe(topic string) error {
	m.changing <- struct{}{}
	defer func() { <-m.changing }()
	return m.remove(m.user.NS.Wrap(topic))
}

func (m *member) remove(topic string) error {
	m.mu.Lock()
	r, subscribed := m.runner, m.subs[topic] != nil
	delete(m.subs, topic)
	m.mu.Unlock()
	if r == nil || !subscribed {
		return nil
	}
	return r.Unsubscribe(topic) // without the lock, because it calls hooks
}

func (m *member) setPaused(paused bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.paused == paused {
		return
	}
	m.paused = paused
	for topic := range m.subs {
		if m.runner != nil && paused {
			_ = m.runner.Pause(topic) // the topic is subscribed
		} else if m.runner != nil {
			_ = m.runner.Resume(topic)
		}
	}
}

// startWait is how long Start waits for the first queues. The locks of an ordered group may take a minute.
const startWait = 10 * time.Second

func (m *member) Start() error {
	m.mu.Lock()
	ended := m.ended
	m.mu.Unlock()
	if ended && !m.startFailed.Load() { // after a failure, each call returns its reason
		return mqerrors.ErrStartTopic
	}
	return m.started()
}

func (m *member) start() error {
	r, err := m.launch()
	if err == nil {
		err = m.awaitQueues(r)
	}
	if err != nil {
		m.startFailed.Store(true)
		m.shutdown(nil)
	}
	m.reported.Store(err == nil)
	return engine.Err(err)
}

func (m *member) awaitQueues(r runner) error {
	ctx, cancel := context.WithTimeout(context.Background(), startWait)
	defer cancel()
	if err := r.Ready(ctx); m.running.Err() != nil { // a handler has called Shutdown
		return nil
	} else if ctx.Err() == nil {
		return err
	}
	// Until its first rebalance the engine may still fail, and nobody would learn of that.
	if h := r.Health(); len(h.Queues) == 0 && h.Rebalanced.IsZero() && h.RebalanceError == nil {
		return fmt.Errorf("route info not found: group %s has reached no broker of its topics in %s: %w", m.group, startWait, rocketmq.ErrUnavailable)
	}
	engine.Log.Warn("the consumer has not got all of its queues yet, and goes on in the background", "group", m.group)
	return nil
}

// launch runs the engine's consumer and returns it.
func (m *member) launch() (runner, error) {
	if m.group == "DEFAULT_CONSUMER" && !replaced.Before(replaced.RequiredGroup) {
		return nil, fmt.Errorf("%w: the group DEFAULT_CONSUMER is reserved; set another with WithGroupName", rocketmq.ErrInvalidOption)
	}
	offsets := m.broadcastOffsets()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.ended {
		return nil, mqerrors.ErrStartTopic
	}
	r, err := m.newRunner(offsets)
	if errors.Is(err, sdk.ErrGroupTaken) {
		return nil, mqerrors.ErrCreated
	} else if err != nil {
		return nil, err
	}
	m.runner, m.done = r, make(chan struct{})
	for topic, s := range m.subs {
		err = errors.Join(err, m.add(topic, s))
		m.user.NoteConsumed(topic)
	}
	if err != nil {
		m.stop() // Run then only frees the group
	}
	go func(done chan struct{}) {
		defer close(done)
		if err := r.Run(m.running); m.running.Err() != nil {
			engine.Unfinished(err)
		} else if err != nil && m.reported.Load() {
			engine.Log.Error("the consumer has stopped", "group", m.group, "err", err)
		}
	}(m.done)
	if err != nil {
		return nil, err
	}
	return r, nil
}

// leave ends the runner and waits for it.
func (m *member) leave() {
	m.stop()
	m.mu.Lock()
	r, done := m.runner, m.done
	m.mu.Unlock()
	if done == nil {
		return
	}
	// Handlers get less time than when their queue moves.
	ctx, cancel := context.WithTimeout(context.Background(), engine.ShutdownWait)
	defer cancel()
	_ = r.Close(ctx) // Run returns the same
	<-done
}

// shutdown also calls last, if that is not nil.
func (m *member) shutdown(last func(context.Context) error) {
	m.mu.Lock()
	again := m.ended
	m.ended = true
	m.mu.Unlock()
	if again {
		return
	}
	m.leave()
	ctx, cancel := context.WithTimeout(context.Background(), engine.ShutdownWait)
	defer cancel()
	if last != nil {
		engine.Unfinished(last(ctx))
	}
	m.user.Release(ctx)
}
