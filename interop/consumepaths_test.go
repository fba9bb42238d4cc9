package interop

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
)

var (
	asPush      = &path{name: "`Push`", entries: []string{"consumer.NewPush"}, newMember: newPush(false)}
	asBroadcast = &path{name: "`Broadcast`", entries: []string{"consumer.Broadcast"}, newMember: newPush(true)}
	asOrdered   = &path{name: "`Ordered`", entries: []string{"consumer.NewOrdered"}, newMember: newOrdered()}
	asByKey     = &path{name: "`ByKey`", entries: []string{"consumer.ByKey"}, newMember: newOrdered(consumer.ByKey())}
	asPop       = &path{name: "`Pop`", entries: []string{"consumer.NewPop"}, newMember: newPop()}
	asInOrder   = &path{name: "`InOrder`", entries: []string{"consumer.InOrder"}, newMember: newPop(consumer.InOrder())}
	asStreams   = &path{name: "`Streams`", entries: []string{"consumer.NewStreams"}, newMember: newStreams}
	asLitePull  = &path{name: "`LitePull`", entries: []string{"consumer.NewLitePull"}, newMember: newLitePull}
	asSimple    = &path{name: "`Simple`", entries: []string{"consumer.NewSimple"}, newMember: newSimple}

	consumePaths = []*path{asPush, asBroadcast, asOrdered, asByKey, asPop, asInOrder, asStreams, asLitePull, asSimple}
)

// keepsOrder reports whether the path is one of the ordered consumers.
func (p *path) keepsOrder() bool {
	return p == asOrdered || p == asByKey || p == asInOrder || p == asStreams
}

// memberOptions describe a member of any kind. Zero values stand for the defaults.
type memberOptions struct {
	topic       string
	group       string // that of the trial by default
	filter      selector.Expr
	from        rocketmq.Position
	attempts    int
	concurrency int
	invisible   time.Duration
	stuckAfter  time.Duration
	client      []rocketmq.Option
	onNameLost  func(ctx context.Context, name string)
	persistent  bool  // the loop of a Simple outlasts errors
	more        []any // further options of a consumer with handlers
	// handleBatch, unless it is nil, gets up to 4 messages in place of the member's function.
	handleBatch consumer.HandlerFunc
	subscribe   []consumer.SubscribeOption // these come last
}

// A pathMember is a consumer of one kind. Where the kind has no handlers, it includes the loop that an
// application would have.
type pathMember struct {
	runner
	x      *trial
	client *rocketmq.Client
	handle func(ctx context.Context, m *rocketmq.MessageView) error

	// These are nil for Simple.
	health        func() consumer.Health
	pause, resume func() error

	stop func() // closes it, which must succeed; set by join
}

// member returns a member on the trial's path, with a client of its own. It is not running yet.
func (x *trial) member(handle func(context.Context, *rocketmq.MessageView) error, o memberOptions) *pathMember {
	x.Helper()
	m, err := x.tryMember(handle, o)
	x.ok(err)
	return m
}

// tryMember is like member, and returns the error of the constructor.
func (x *trial) tryMember(handle func(context.Context, *rocketmq.MessageView) error, o memberOptions) (*pathMember, error) {
	x.Helper()
	o.group = cmp.Or(o.group, x.name)
	x.prepareGroup(&o)
	options := x.d.subscriber
	if x.condition&fullCache != 0 {
		options = append(slices.Clone(options), rocketmq.WithCacheLimit(64<<10))
	}
	m := &pathMember{x: x, client: x.client(slices.Concat(options, o.client)), handle: handle}
	return m, x.path.newMember(m, o)
}

// prepareGroup does for a new group what gRPC leaves to an operator: it orders the group, and moves it to
// the beginning of a topic that has left the brokers' memory.
func (x *trial) prepareGroup(o *memberOptions) {
	x.Helper()
	if x.path == asStreams {
		x.prepareLiteGroup(o)
		return
	}
	rewind := x.d.port == grpcPort && o.from == rocketmq.Earliest()
	if rewind {
		o.from = rocketmq.Position{}
	}
	if _, known := x.preparedGroups.LoadOrStore(o.group, nil); known {
		return
	}
	x.keepOrder(o.group, x.path)
	if rewind && x.condition&evicted != 0 {
		x.ok(x.d.admin.StartGroup(x.ctx, o.group, o.topic))
	}
}

// join runs a member that passes its messages to an inbox, and waits until it is ready.
func (x *trial) join(in *inbox, o memberOptions) *pathMember {
	x.Helper()
	m := x.member(in.handle, o)
	m.stop = x.start(m, nil)
	return m
}

// queues returns the member's view of a topic.
func (m *pathMember) queues(topic string) []consumer.QueueHealth {
	return slices.DeleteFunc(m.health().Queues, func(q consumer.QueueHealth) bool { return q.Queue.Topic != topic })
}

// optionsOf returns the options of o as the type that a constructor takes. It panics if that does not take one of them.
func optionsOf[O any](o memberOptions, more ...any) (all []O) {
	if o.from != (rocketmq.Position{}) {
		more = append(more, consumer.StartFrom(o.from))
	}
	if o.attempts > 0 {
		more = append(more, consumer.WithMaxAttempts(o.attempts))
	}
	for _, option := range more {
		all = append(all, option.(O))
	}
	return all
}

// handlerOptions returns the subscription, and the options that only consumers with handlers take.
func (m *pathMember) handlerOptions(o memberOptions, opts ...consumer.SubscribeOption) []any {
	opts = slices.Clone(opts)
	if m.x.condition&fullCache != 0 {
		opts = append(opts, consumer.CacheMessages(1))
	}
	if o.concurrency > 0 {
		opts = append(opts, consumer.Concurrency(o.concurrency))
	}
	handler := consumer.Each(m.handle)
	if o.handleBatch != nil {
		handler, opts = o.handleBatch, append(opts, consumer.Batch(4))
	}
	all := append([]any{consumer.Subscribe(o.topic, o.filter, handler, append(opts, o.subscribe...)...)}, o.more...)
	if o.stuckAfter > 0 {
		all = append(all, consumer.WithStuckAfter(o.stuckAfter))
	}
	return all
}

// withHandlers is what Push, Ordered and Pop have in common.
type withHandlers interface {
	runner
	Health() consumer.Health
	Pause(topic string) error
	Resume(topic string) error
}

func (m *pathMember) adopt(c withHandlers, topic string) {
	m.runner, m.health = c, c.Health
	m.pause = func() error { return c.Pause(topic) }
	m.resume = func() error { return c.Resume(topic) }
}

func newPush(broadcast bool) func(*pathMember, memberOptions) error {
	return func(m *pathMember, o memberOptions) error {
		opts := optionsOf[consumer.PushOption](o, m.handlerOptions(o)...)
		if broadcast { // each member succeeds the previous one of its group
			store, _ := m.x.offsetStores.LoadOrStore(o.group, consumer.MemoryOffsets())
			opts = append(opts, consumer.Broadcast(store.(consumer.OffsetStore)))
		}
		c, err := consumer.NewPush(m.client, o.group, opts...)
		if err == nil {
			m.adopt(c, o.topic)
		}
		return err
	}
}

func newOrdered(opts ...consumer.SubscribeOption) func(*pathMember, memberOptions) error {
	return func(m *pathMember, o memberOptions) error {
		c, err := consumer.NewOrdered(m.client, o.group, optionsOf[consumer.OrderedOption](o, m.handlerOptions(o, opts...)...)...)
		if err == nil {
			m.adopt(c, o.topic)
		}
		return err
	}
}

func newPop(opts ...consumer.PopOption) func(*pathMember, memberOptions) error {
	return func(m *pathMember, o memberOptions) error {
		all := append(optionsOf[consumer.PopOption](o, m.handlerOptions(o)...), opts...)
		if o.invisible > 0 {
			all = append(all, consumer.WithInvisible(o.invisible))
		}
		c, err := consumer.NewPop(m.client, o.group, all...)
		if err == nil {
			m.adopt(c, o.topic)
		}
		return err
	}
}

// A receiveLoop is the runner of an application that asks for its messages.
type receiveLoop struct {
	ready func(ctx context.Context) error
	loop  func(ctx context.Context) error // until ctx ends
	close func(ctx context.Context) error

	closing context.Context
	cancel  func()
	ended   chan struct{}
	err     error // of the loop, once it has ended
}

func newReceiveLoop(ready, loop, closeConsumer func(context.Context) error) *receiveLoop {
	closing, cancel := context.WithCancel(context.Background())
	return &receiveLoop{ready: ready, loop: loop, close: closeConsumer, closing: closing, cancel: cancel, ended: make(chan struct{})}
}

func (l *receiveLoop) Run(context.Context) error {
	defer close(l.ended)
	if err := l.loop(l.closing); l.closing.Err() == nil {
		l.err = err
	}
	return l.err
}

func (l *receiveLoop) Ready(ctx context.Context) error { return l.ready(ctx) }

func (l *receiveLoop) Close(ctx context.Context) error {
	l.cancel()
	<-l.ended
	return l.close(ctx)
}

// newLitePull returns to a message that has failed with Seek.
func newLitePull(m *pathMember, o memberOptions) error {
	opts := optionsOf[consumer.LitePullOption](o, consumer.FromTopic(o.topic, o.filter))
	if m.x.condition&fullCache != 0 {
		opts = append(opts, consumer.CacheMessages(1))
	}
	c, err := consumer.NewLitePull(m.client, o.group, opts...)
	if err != nil {
		return err
	}
	loop := func(ctx context.Context) error {
		for msg, err := range c.Messages(ctx) {
			if err != nil {
				return err
			}
			if m.handle(ctx, msg) == nil {
				continue
			}
			// After an error the message is given up, unless its queue has gone to another member, or its broker has lost it or its topic.
			m.x.eventually(func() bool {
				err = c.Seek(context.WithoutCancel(ctx), msg.Queue, rocketmq.AtOffset(msg.Offset))
				return !rocketmq.IsRetryable(err) || ctx.Err() != nil
			})
			gone := errors.Is(err, rocketmq.ErrRevoked) || errors.Is(err, rocketmq.ErrOffset) || errors.Is(err, rocketmq.ErrTopicNotFound)
			if err != nil && !gone {
				return err
			}
		}
		return nil
	}
	m.runner, m.health = newReceiveLoop(c.Ready, loop, c.Close), c.Health
	var paused []rocketmq.Queue
	m.pause = func() error { paused = c.Assignment(); c.Pause(paused...); return nil }
	m.resume = func() error { c.Resume(paused...); return nil }
	return nil
}

// newSimple lets a message that has failed become visible again soon.
func newSimple(m *pathMember, o memberOptions) error {
	c, err := consumer.NewSimple(m.client, o.group, optionsOf[consumer.SimpleOption](o, consumer.FromTopic(o.topic, o.filter))...)
	if err != nil {
		return err
	}
	invisible := cmp.Or(o.invisible, 30*time.Second)
	settle := func(ctx context.Context, got []*consumer.Received) {
		for _, r := range got {
			// Without an acknowledgement the message comes again, which the test sees.
			if m.handle(ctx, r.MessageView) == nil {
				_ = r.Ack(context.WithoutCancel(ctx))
			} else {
				_ = r.Extend(context.WithoutCancel(ctx), consumer.MinInvisible)
			}
		}
	}
	// A Simple has no Ready. It has joined when a call has received something, or has waited in vain.
	first := make(chan error, 1)
	loop := func(ctx context.Context) error {
		short, cancel := context.WithTimeout(ctx, 3*lull)
		defer cancel()
		got, err := c.Receive(short, 32, invisible)
		if short.Err() != nil {
			err = nil
		}
		for first <- err; err == nil || o.persistent && ctx.Err() == nil; got, err = c.Receive(ctx, 32, invisible) {
			if err != nil {
				time.Sleep(100 * time.Millisecond)
			}
			settle(ctx, got)
		}
		return err
	}
	m.runner = newReceiveLoop(func(context.Context) error { return <-first }, loop, c.Close)
	return nil
}
