package consume

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/errtext"
	"github.com/gorocketmq/rocketmq/internal/base/guard"
	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
	"github.com/gorocketmq/rocketmq/internal/sdk/pop"
	"github.com/gorocketmq/rocketmq/internal/sdk/send"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
)

// Subscription is one topic that an application wants, and its handler.
type Subscription struct {
	Topic  string
	Expr   selector.Expr
	Handle func(ctx context.Context, msgs []*rocketmq.MessageView) error
	Settings
}

// Settings of a subscription can be changed while it is in use.
type Settings struct {
	Concurrency, Batch        int     // for handlers
	CacheMessages, CacheBytes int     // per queue
	Span                      int     // per queue; without effect if a queue has one call at a time
	Rate                      float64 // messages a second over all queues; 0: no limit

	BatchWait time.Duration // for a batch to fill across queues; 0: no wait

	// These are fixed.
	ByKey    bool                                 // the order is that of each key, not of each queue
	PerKey   *int                                 // the most calls for one key at once, without order; nil: no limit
	Key      func(m *rocketmq.MessageView) string // nil: the sharding key
	Overflow *string                              // the topic for the backlogs of slow keys; nil: none
}

// keyed reports whether messages can wait for others of their key.
func (s Settings) keyed() bool { return s.ByKey || s.PerKey != nil }

// Outcome is the result for one message.
type Outcome = dispatch.Outcome

// HandlerConfig is what every consumer with handlers needs.
type HandlerConfig struct {
	Config
	Handle        *bridge.Handle // for the sends to overflow topics
	Subscriptions []Subscription
	Defaults      Settings // of the retry topic, until there is a subscription
	// Classify returns what the error of a handler means for message i of its batch. A
	// panic is a *rocketmq.PanicError.
	Classify       func(err error, i int) Outcome
	MaxAttempts    int           // 0: the default of the mode
	Backoff        retry.Policy  // between attempts whose time the consumer chooses; zero: the default of the mode
	Reasons        bool          // dead letters get their last error
	HandlerTimeout time.Duration // 0: none
	DrainTimeout   time.Duration
	StuckAfter     time.Duration
	Invisible      time.Duration // of popped messages
	Unsupported    error         // why it cannot run at a port that only has gRPC; nil: it can

	RetryUndecodable bool
	// Values adds the consumer's values to the context from which handlers get theirs. It may be nil.
	Values func(context.Context) context.Context
}

// HandlerConsumer is what consumers that call handlers have in common: subscriptions with
// their workers, a watchdog, and Run and Close. It is the [delivery] of its core.
type HandlerConsumer struct {
	*core
	hc         HandlerConfig
	dispatcher *dispatch.Dispatcher
	assemble   func(pop.Protocol) error // see protocol.go
	joins      bool                     // it sends heartbeats to the brokers
	afterPop   []func(context.Context)  // the loops of afterpop.go

	skipping atomic.Bool // Skip runs

	tuning   sync.Mutex // guards settings and copies, and is taken before the others: subscriptions are changed one at a time
	settings map[*topic]Settings
	copies   *send.Pipeline // to overflow topics; nil before the first

	done       chan struct{}   // closed when Run has returned
	stopping   context.Context // ends when the shutdown begins; its cause is for Ready
	beginStop  context.CancelCauseFunc
	drainLimit context.Context // ended by a Close whose context ends
	endDrain   context.CancelCauseFunc

	runMu   sync.Mutex // guards all below
	state   runState
	runCtx  context.Context         // that of Run; nil before
	end     context.CancelCauseFunc // ends the running phase of Run
	bounded bool                    // a Close had a deadline of its own
	closeBy time.Time               // that deadline, if its caller has set it
	result  error
}

type runState uint8

const (
	stateNew runState = iota
	stateRunning
	stateClosed
)

// newHandlerConsumer makes a consumer whose ownership and offsets are not set yet.
func newHandlerConsumer(cfg HandlerConfig, r role) *HandlerConsumer {
	c := &HandlerConsumer{core: newCore(cfg.Config, r), hc: cfg, done: make(chan struct{}), settings: make(map[*topic]Settings)}
	c.delivery, c.drainTimeout, c.retries = c, cfg.DrainTimeout, newRetrier(c.core, cfg)
	c.dispatcher = dispatch.New(dispatch.Config{
		Group: cfg.Group, Logger: c.log, Hooks: cfg.Hooks.Consume, Ordered: r.orderly,
		Classify: cfg.Classify, Timeout: cfg.HandlerTimeout,
	})
	c.stopping, c.beginStop = context.WithCancelCause(context.Background())
	c.drainLimit, c.endDrain = context.WithCancelCause(context.Background())
	return c
}

// subscribeAll adds the subscriptions of the configuration.
func (c *HandlerConsumer) subscribeAll() error {
	for _, s := range c.hc.Subscriptions {
		if err := c.addSubscription(s); err != nil {
			return err
		}
	}
	return nil
}

// Ready is closed once every queue that is assigned of the topics subscribed so far has
// its start offset and is being pulled.
func (c *HandlerConsumer) Ready() <-chan struct{} { return c.rebalancer.readiness() }

// Stopping is closed when the shutdown of a consumer that has started begins.
func (c *HandlerConsumer) Stopping() <-chan struct{} { return c.stopping.Done() }

// StopCause returns why the consumer shuts down, nil if it has not been told to.
func (c *HandlerConsumer) StopCause() error {
	c.runMu.Lock()
	ctx := c.runCtx
	c.runMu.Unlock()
	if ctx != nil && ctx.Err() != nil { // Run may not have noticed it yet
		c.beginStop(rocketmq.ErrClosed)
	}
	return context.Cause(c.stopping)
}

// Run consumes until ctx ends or Close is called, then waits for running handlers. It
// returns an [*Abandoned] if some did not return in time. If a subscribed topic has no
// route it fails at once. It can be called once.
func (c *HandlerConsumer) Run(ctx context.Context) error {
	c.runMu.Lock()
	if c.state != stateNew {
		c.runMu.Unlock()
		return fmt.Errorf("consumer of group %q: Run was called before, or Close: %w", c.cfg.Group, rocketmq.ErrClosed)
	}
	c.state, c.runCtx = stateRunning, ctx
	// A deadline of ctx ends the consumer. It is no time limit for looking up the topics.
	running, end := context.WithCancelCause(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { end(context.Cause(ctx)) })
	defer stop()
	if ctx.Err() != nil {
		end(context.Cause(ctx))
	}
	c.end = end
	c.runMu.Unlock()

	err := c.connect(running)
	switch {
	case err == nil:
		select {
		case <-running.Done():
			c.beginStop(rocketmq.ErrClosed)
			err = c.shutDown(ctx)
		case err = <-c.rebalancer.rejected:
			c.beginStop(err)
			end(err)
			_ = c.shutDown(ctx) // the brokers reject that as well
		}
	case running.Err() != nil:
		err = nil // closed while it opened
	}
	end(nil)
	c.endDrain(nil)
	c.runMu.Lock()
	c.state, c.result = stateClosed, err
	c.runMu.Unlock()
	close(c.done)
	return err
}

// connect looks up the topics, joins the group and starts the goroutines.
func (c *HandlerConsumer) connect(ctx context.Context) error {
	if err := c.chooseProtocol(ctx); err != nil {
		return err
	}
	if err := c.findTopics(ctx); err != nil {
		return err
	}
	g := run.NewGroup(c.withValues(context.WithoutCancel(ctx)))
	c.tuning.Lock()
	err := c.dispatcher.Open(g)
	c.tuning.Unlock()
	if err == nil && c.joins {
		if err = c.join(ctx, c); err != nil {
			err = errors.Join(err, c.dispatcher.Close(ctx))
		}
	}
	if err != nil {
		g.Stop()
		return err
	}
	c.start(g)
	for _, loop := range c.afterPop {
		g.Go(loop)
	}
	c.every(max(c.hc.StuckAfter/watchShare, time.Millisecond), c.watchAll)
	return nil
}

func (c *HandlerConsumer) withValues(ctx context.Context) context.Context {
	if c.hc.Values == nil {
		return ctx
	}
	return c.hc.Values(ctx)
}

// newFeed opens one for a source.
func (c *HandlerConsumer) newFeed(e *entry, messages *cache.Cache, wholeTopic bool) *dispatch.Feed {
	cfg := dispatch.FeedConfig{
		Cache: messages, Queue: e.key, Stats: &e.topic.stats.Stats, OnFailure: e.topic.noteFailure,
		Handler: e.topic.handler, WholeTopic: wholeTopic, Overflow: e.topic.isOverflow(),
	}
	switch {
	case cfg.Overflow:
		cfg.Screen = e.topic.screenOverflow
	case c.role.orderly: // Brokers take no retries of ordered consumers.
	case e.topic.retry, e.isPopped(): // An operator can move retries to where POP finds them.
		cfg.Screen = c.retries.screenEarly
	}
	return c.dispatcher.Feed(cfg)
}

func (c *HandlerConsumer) open(cur *cursor) { cur.feed = c.newFeed(&cur.q.entry, cur.Cache, false) }

func (c *HandlerConsumer) assigned(*queue) {}

func (c *HandlerConsumer) deliver(cur *cursor, p *cache.Page) { cur.feed.Push(p, cur) }

func (c *HandlerConsumer) stop(cur *cursor) { cur.feed.Stop() }

func (c *HandlerConsumer) drain(ctx context.Context, q *queue) (takenBack bool) {
	limit, cancel := context.WithTimeout(ctx, c.drainTimeout)
	defer cancel()
	if served := q.serving(); served != nil {
		if q.awaitReturn(limit, served) {
			return true
		}
		served.feed.StopWithGaps()
		c.drainCalls(ctx, limit, &q.entry, served.Cache, q.ordered())
	}
	q.storing.Shut()
	_ = q.storing.Wait(limit) // the others are redelivered
	return false
}

// drainCalls lets the handlers of a revoked source run until limit ends, and then ends their context.
func (c *HandlerConsumer) drainCalls(ctx, limit context.Context, e *entry, calls *cache.Cache, ordered bool) {
	if await(limit, calls.Idle()) || calls.IsIdle() || ctx.Err() != nil {
		return
	}
	calls.Cancel(rocketmq.ErrRevoked)
	grace, cancel := context.WithTimeout(ctx, releaseLimit)
	defer cancel()
	if await(grace, calls.Idle()) || ctx.Err() != nil {
		return
	}
	offsets := fmt.Sprint(calls.Unfinished(true))
	if !ordered {
		c.log.Warn("handlers of a revoked queue do not return", "queue", e.key, "offsets", offsets)
		return
	}
	c.log.Warn("the handler of a revoked queue does not return, the next owner waits for it", "queue", e.key, "offsets", offsets)
	await(ctx, calls.Idle())
}

var _ client.Consumer = (*HandlerConsumer)(nil)

// RunningInfo implements [client.Consumer].
func (c *HandlerConsumer) RunningInfo(_ context.Context, jstack bool) ([]byte, error) {
	workers := strconv.Itoa(c.dispatcher.Workers())
	own := map[string]string{
		wire.InfoPoolSize: workers, "consumeThreadMin": workers, "consumeThreadMax": workers,
		"maxReconsumeTimes": strconv.Itoa(c.hc.MaxAttempts - 1), // -1: the default, also in Java
	}
	if all := c.dispatcher.Handlers(); len(all) > 0 {
		own["consumeMessageBatchMaxSize"] = strconv.Itoa(all[0].Load().Batch)
	}
	if d := c.hc.HandlerTimeout; d > 0 {
		own["consumeTimeout"] = strconv.FormatInt(int64(d/time.Minute), 10)
	}
	var stacks []byte
	if jstack {
		stacks = allStacks()
	}
	own[wire.InfoQueueReports] = wire.EncodeQueueReports(c.queueReports(stacks))
	own[wire.InfoFailureReports] = wire.EncodeFailureReports(c.failureReports())
	return c.runningInfo(stacks, own), nil
}

// ConsumeDirectly implements [client.Consumer]: it handles one message at an operator's
// request. It changes no offset, and a failure is only reported.
func (c *HandlerConsumer) ConsumeDirectly(ctx context.Context, broker string, record []byte) ([]byte, error) {
	var r wire.Record
	if _, err := wire.DecodeRecord(record, &r); err != nil {
		return nil, err
	}
	key := rocketmq.Queue{Topic: c.publicName(string(r.Topic)), Broker: broker, ID: int(r.QueueID)}
	p, _, err := cache.Decode(key, record, cache.Range{}, c.publicName, func(string) bool { return true })
	if err != nil {
		return nil, err
	}
	if len(p.Views) != 1 {
		return nil, fmt.Errorf("the record holds %d messages", len(p.Views))
	}
	h := c.dispatcher.HandlerOf(p.Views[0].Topic)
	if h == nil {
		return nil, fmt.Errorf("group %s does not subscribe to topic %q here", c.cfg.Group, p.Views[0].Topic)
	}
	ctx, cancel := context.WithCancel(c.withValues(ctx))
	defer cancel()
	began := time.Now()
	if p.Views[0], err = p.Open(c.dispatcher.Inflater(), 0, p.Views[0], nil); err != nil {
		err = dispatch.Unreadable(err).Err
	} else {
		err = guard.Call[rocketmq.PanicError](func() error { return h.Call(ctx, p.Views) })
	}
	res := wire.ConsumeDirectlyResult{Order: c.role.orderly, AutoCommit: true, Result: wire.ResultSuccess, SpentMillis: time.Since(began).Milliseconds()}
	var pe *rocketmq.PanicError
	switch {
	case errors.As(err, &pe):
		res.Result, res.Remark = wire.ResultException, errtext.Redact(err.Error())
	case c.hc.Classify(err, 0).Kind != dispatch.Done:
		res.Result, res.Remark = wire.ResultLater, errtext.Redact(err.Error())
	}
	return res.AppendJSON(nil), nil
}
