package consumer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	sdk "github.com/gorocketmq/rocketmq/consumer"

	"github.com/apache/rocketmq-client-go/v2/hooks"
	"github.com/apache/rocketmq-client-go/v2/internal/engine"
	"github.com/apache/rocketmq-client-go/v2/internal/replaced"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/rlog"
)

type pushConsumer struct {
	member
	found sync.Map // topics that a repeated Start has checked
}

type callback = func(context.Context, ...*primitive.MessageExt) (ConsumeResult, error)

// NewPushConsumer returns a consumer that is not started yet.
//
//revive:disable-next-line:unexported-return the official signature
func NewPushConsumer(opts ...Option) (*pushConsumer, error) {
	c := new(pushConsumer)
	if err := c.open(opts); err != nil {
		return nil, err
	}
	if c.opts.ordered && c.opts.manualCommit {
		engine.Once(slog.LevelError, "WithAutoCommit(false) has no effect: ConsumeSuccess commits a message like Commit, so it does not come again after a crash or a Rollback")
	}
	if c.opts.Namespace != "" && c.group == c.opts.Group {
		engine.Once(slog.LevelError, "the name of a group begins with its namespace; the official client may have added that again, and then has its offsets under the longer name", "group", c.group)
	}
	c.opts.followRelease()
	return c, nil
}

// followRelease sets the defaults of a push consumer that depend on the required version.
func (o *consumerOptions) followRelease() {
	if o.callLimit <= 0 && !replaced.Before(replaced.ConsumeTimeout) {
		o.callLimit = 15 * time.Minute
	}
	if o.goroutines <= 0 && replaced.Before(replaced.LimitedCalls) {
		o.goroutines = maxCalls // only the caches of the queues limit them
	}
	if o.batch <= 0 && replaced.Before(replaced.SingleMessageCalls) {
		// Many functions only read the first message, and would lose the others.
		engine.Once(slog.LevelWarn, "each call gets one message, not up to 32 as with the required release; WithConsumeMessageBatchMaxSize changes that")
	}
}

// Start checks the topics each time, because programs call it again after a further Subscribe.
func (c *pushConsumer) Start() error {
	again := c.reported.Load()
	if err := c.member.Start(); err != nil || !again {
		return err
	}
	c.mu.Lock()
	topics := slices.Sorted(maps.Keys(c.subs))
	c.mu.Unlock()
	for _, topic := range topics {
		if _, found := c.found.Load(topic); found {
			continue
		}
		_, err := admin.New(c.user.Client).Route(c.running, topic)
		if errors.Is(err, rocketmq.ErrTopicNotFound) {
			c.shutdown(nil)
			return engine.Err(err)
		}
		if err != nil {
			engine.Log.Warn("the topics of a running consumer cannot be checked now", "group", c.group, "err", err)
			break
		}
		c.found.Store(topic, true)
	}
	return nil
}

func (c *pushConsumer) Shutdown() error {
	c.shutdown(nil)
	return nil
}

func (c *pushConsumer) Suspend() { c.setPaused(true) }
func (c *pushConsumer) Resume()  { c.setPaused(false) }

func (c *pushConsumer) GetOffsetDiffMap() map[string]int64 {
	lags := map[string]int64{}
	if r := c.current(); r != nil {
		for _, q := range r.Health().Queues {
			lags[c.user.NS.Wrap(q.Queue.Topic)] += q.Lag
		}
	}
	return lags
}

func (c *pushConsumer) Subscribe(topic string, selector MessageSelector, f func(context.Context, ...*primitive.MessageExt) (ConsumeResult, error)) error {
	if f == nil {
		return errors.New("the function of a subscription is nil")
	}
	return c.subscribe(topic, selector, func(ctx context.Context, views []*rocketmq.MessageView) error {
		msgs := c.receive(views)
		switch {
		// The engine makes calls for a moment after Shutdown has begun. They must not overtake one that was given back.
		case !c.pace(ctx, views) || c.running.Err() != nil:
			return sdk.Acked(0, nil)
		case len(msgs) == 0:
			return nil
		case c.opts.ordered:
			return c.inOrder(ctx, f, msgs)
		case c.opts.limiter != nil:
			c.opts.limiter(strings.TrimPrefix(msgs[0].Topic, c.opts.Namespace+"%"))
		}
		callCtx := c.newCallContext(msgs)
		result, err := c.call(callCtx, f, msgs)
		return concurrentOutcome(result, err, callCtx.concurrently.DelayLevelWhenNextConsume)
	})
}

// receive translates messages, and returns those that the filters keep.
func (m *member) receive(views []*rocketmq.MessageView) []*primitive.MessageExt {
	msgs := m.user.NS.Incoming(views...)
	for _, msg := range msgs {
		m.restoreTopic(msg)
	}
	for _, filter := range m.opts.filters {
		if len(msgs) == 0 {
			break
		}
		if kept, err := filter(&hooks.FilterMessageContext{ConsumerGroup: m.group, Msg: msgs, MQ: msgs[0].Queue}); err != nil {
			engine.Log.Error("a filter hook has failed, keeping its messages", "group", m.group, "err", err)
		} else {
			msgs = kept
		}
	}
	return msgs
}

// restoreTopic gives a message the topic from which it was read, unless it is a retry of the member's group. The engine
// also shows the original topic of dead letters, and of retries that somebody has forwarded.
func (m *member) restoreTopic(msg *primitive.MessageExt) {
	source := msg.Queue.Topic
	if source == msg.Topic {
		return
	}
	rest, isRetry := strings.CutPrefix(source, "%RETRY%"+m.group)
	isOwn := isRetry && (rest == "" || strings.HasSuffix(rest, msg.Topic)) // POP has one for each topic
	switch {
	case !isOwn:
		msg.Topic = source
	case replaced.Before(replaced.OriginalRetryTopic):
		engine.Once(slog.LevelWarn, "a retry has its original Topic, not the retry topic as with the required release; ReconsumeTimes shows that it is one")
	}
}

// pacer spreads the messages of a queue over the intervals of WithPullInterval.
type pacer struct {
	mu    sync.Mutex // guards all below
	begin time.Time  // of the interval that is being filled
	count int
}

// pace waits until the messages are due, and reports whether they may still be handled.
func (m *member) pace(ctx context.Context, views []*rocketmq.MessageView) bool {
	if m.opts.interval <= 0 {
		return true
	}
	v, _ := m.pacers.LoadOrStore(views[0].Queue, new(pacer))
	p, now := v.(*pacer), time.Now()
	p.mu.Lock()
	if next := p.begin.Add(m.opts.interval); now.After(next) {
		p.begin, p.count = now, 0
	} else if p.count >= m.opts.pullSize() {
		p.begin = next
		p.count -= m.opts.pullSize() // What the last call had too much counts for the next interval.
	}
	p.count += len(views)
	wait := p.begin.Sub(now)
	p.mu.Unlock()
	return wait <= 0 || sleep(ctx, m.running.Done(), wait)
}

// sleep reports whether d has passed before ctx has ended and before stop was closed.
func sleep(ctx context.Context, stop <-chan struct{}, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
	case <-stop:
	}
	return false
}

// describe adds what interceptors and the application's function find in their context.
func (m *member) describe(ctx context.Context, mode primitive.CommunicationMode, msgs []*primitive.MessageExt, q *primitive.MessageQueue) (context.Context, *primitive.ConsumeMessageContext) {
	about := &primitive.ConsumeMessageContext{ConsumerGroup: m.group, Msgs: msgs, MQ: q, Properties: map[string]string{}}
	return primitive.WithMethod(primitive.WithConsumerCtx(ctx, about), mode), about
}

func noteResult(about *primitive.ConsumeMessageContext, result ConsumeResult) {
	kind := primitive.FailedReturn
	if about.Success = result == ConsumeSuccess; about.Success {
		kind = primitive.SuccessReturn
	}
	about.Properties[primitive.PropCtxType] = string(kind)
}

var errPanic = errors.New("the function has panicked")

// call calls f inside the interceptors. A panic is a failure.
func (c *pushConsumer) call(ctx context.Context, f callback, msgs []*primitive.MessageExt) (result ConsumeResult, err error) {
	defer func() {
		if v := recover(); v != nil {
			result, err = ConsumeRetryLater, fmt.Errorf("%w: %v", errPanic, v)
			engine.Log.Error("a consumer's function has panicked", "group", c.group, "panic", fmt.Sprint(v), rlog.LogKeyStack, string(debug.Stack()))
			if primitive.PanicHandler != nil || primitive.DefaultPanicHandler != nil {
				primitive.WithRecover(func() { panic(v) })
			}
		}
	}()
	if c.intercept == nil {
		result, err = f(ctx, msgs...)
	} else {
		about, _ := primitive.GetConsumerCtx(ctx)
		reply, called := new(ConsumeResultHolder), false
		err = c.intercept(ctx, msgs, reply, func(ctx context.Context, req, reply any) (err error) {
			holder := reply.(*ConsumeResultHolder)
			holder.ConsumeResult, called = ConsumeRetryLater, true // it stays if an interceptor recovers from a panic
			holder.ConsumeResult, err = f(ctx, req.([]*primitive.MessageExt)...)
			noteResult(about, holder.ConsumeResult)
			return err
		})
		if result = reply.ConsumeResult; err != nil && !called && result == ConsumeSuccess {
			engine.Once(slog.LevelError, "an interceptor has returned an error without calling the function; the official client drops such messages, this one retries them", "group", c.group)
			result = ConsumeRetryLater
		}
	}
	if err != nil && result == ConsumeSuccess {
		engine.Log.Warn("a call has returned ConsumeSuccess with an error; its messages count as consumed", "group", c.group, "err", err)
	}
	return result, err
}

var errNoSuccess = errors.New("the result was not ConsumeSuccess")

// The delay levels of a broker with the default configuration. The engine keeps that time at any broker.
var levelSeconds = [...]time.Duration{1, 5, 10, 30, 60, 120, 180, 240, 300, 360, 420, 480, 540, 600, 1200, 1800, 3600, 7200}

func concurrentOutcome(result ConsumeResult, err error, level int) error {
	if result == ConsumeSuccess {
		return nil
	}
	switch err = failure(err); {
	case level < 0:
		return sdk.DeadLetter(err)
	case level > 0:
		return sdk.RetryAfter(levelSeconds[min(level, len(levelSeconds))-1]*time.Second, err)
	}
	return err
}

// failure keeps only the text of an error, because only the result decides.
func failure(err error) error { return errors.New(fmt.Sprint(cmp.Or(err, errNoSuccess))) }

// inOrder makes the call of an ordered consumer. With broadcasting it also repeats it, because later messages would pass a retry of the engine.
func (c *pushConsumer) inOrder(ctx context.Context, f callback, msgs []*primitive.MessageExt) error {
	for {
		callCtx := c.newCallContext(msgs)
		own := callCtx.orderly
		attempt := int(msgs[0].ReconsumeTimes) + 1
		result, err := c.call(callCtx, f, msgs)
		if result == ConsumeSuccess || result == Commit {
			return nil
		}
		if result != SuspendCurrentQueueAMoment && !errors.Is(err, errPanic) {
			engine.Once(slog.LevelError, "an ordered consumer has returned ConsumeRetryLater or Rollback; the official client drops such messages, "+
				"this one holds their queue, retries them, and in the end makes them dead letters, unless it broadcasts", "group", c.group, "attempts", c.opts.attempts())
		}
		if attempt >= c.opts.attempts() && (result != SuspendCurrentQueueAMoment || c.opts.retries != -1) {
			engine.Log.Error("an ordered consumer gives up on a message", "group", c.group, rlog.LogKeyMessageId, msgs[0].MsgId, "attempts", attempt, "err", err)
			return sdk.DeadLetter(failure(err))
		}
		pause := cmp.Or(max(c.opts.suspend, 0), time.Second)
		if own.SuspendCurrentQueueTimeMillis >= 0 {
			pause = time.Duration(own.SuspendCurrentQueueTimeMillis) * time.Millisecond
		}
		if pause = max(pause, 10*time.Millisecond); c.opts.model == Clustering {
			return sdk.RetryAfter(pause, failure(err))
		}
		if !sleep(ctx, c.running.Done(), pause) {
			return sdk.Acked(0, nil)
		}
		for _, m := range msgs {
			m.ReconsumeTimes++
		}
	}
}
