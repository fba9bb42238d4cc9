package consumer

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/sdk/consume"
	"github.com/gorocketmq/rocketmq/internal/sdk/msgtrace"
)

// Push is a member of a consumer group that passes messages to handlers, many at a time
// and in no particular order. The members of the group share the queues of its topics,
// unless they [Broadcast]. It corresponds to Java's DefaultMQPushConsumer with a
// MessageListenerConcurrently. All methods are safe for concurrent use.
//
// At a gRPC port it works as a [Pop] does; see package grpcmq.
//
// # Offsets
//
// A message is done when its handler has returned nil, or when the broker has stored it for a retry or as a
// dead letter. A member commits the offset of the first message of a queue that is not done. When
// the queue moves to another running member, the new owner waits until the previous
// owner has finished its running calls and committed; see [WithDrainTimeout]. It leaves out the messages that
// are done after an unfinished one, unless its filter differs from the previous owner's.
//
// Except behind a proxy, pulls carry offsets, too. A busy Apache broker can handle the last
// pull after the last commit, so a few messages may be repeated even after a clean stop. A broker
// that is killed may forget its last commits.
//
// Members keep the list of done messages, and a mark of the last pulled one, as offsets of queue ids from 65,536 on.
// admin.Client.ResetOffset and rmq remove the list. If another tool resets a stopped group to a position among
// the listed messages, the replay leaves them out.
//
// If a broker has lost its last messages and uses their offsets again, the member goes back to the first message
// that is newer than the mark. Without a mark, as at the start of a member that broadcasts or follows another client,
// it reads a queue that ends before its offset from the beginning, and warns. It cannot tell if such a queue has
// grown past the offset again, so reset the group after a broker has lost data.
//
// # Retries
//
// A member sends up to 1024 failed messages back to each broker at a time, and further ones wait. It also
// handles the retries that POP or gRPC have left in its group. While no broker takes a message, or the group's retry topic
// has no queue, the message waits for its next attempt in the process.
//
// While ordered members have locked a queue of the group, Apache's brokers of 5.x make a dead letter of each retry that a member
// copies itself: one with a chosen pause, and any behind a proxy. So stop all members before you change a group from [Ordered] to Push,
// and wait a minute if one was killed.
//
// # Master down
//
// While the master of a broker does not answer, members read from its replicas and commit
// their offsets there, if the replicas allow it (slaveReadEnable=true). They return when the
// master is back or another one appears. A replica may lack the newest messages; they are
// delivered when the master is back. [Ordered], [Pop], [Streams] and [Simple] consumers wait for the master,
// because it has the locks and the receipts. In a group that elects its master, replicas always
// serve consumers, but offsets can only be committed to a master.
//
// # Rolling deployments
//
// Filters are not applied to retries: a message that has failed comes again even if the
// group's filter has changed meanwhile, as in Java.
//
// A group has one retry topic for all its topics. While you replace members by a
// version that subscribes to an additional topic, old members therefore receive retries
// of that topic, too. They log a warning and return such a message to the group
// with the usual delays. This does not count as an attempt and does not block other
// messages. After 16 times, which takes almost five hours, the message goes to the
// dead-letter topic.
type Push struct{ member }

// NewPush returns a consumer for the client's cluster. It does no I/O; [Push.Run] does.
// All invalid options are reported together, as [rocketmq.ErrInvalidOption]. A client can
// have one consumer of a group that is not closed: further members need clients of their
// own.
func NewPush(c *rocketmq.Client, group string, opts ...PushOption) (*Push, error) {
	p := &Push{}
	if err := p.init(c, group, newConfig(c, group, opts, PushOption.applyPush), kindPush); err != nil {
		return nil, err
	}
	return p, nil
}

// kind is the constructor of a member.
type kind uint8

const (
	kindPush kind = iota
	kindOrdered
	kindPop
	kindStreams
)

// member is what [Push], [Ordered], [Pop] and [Streams] have in common.
type member struct {
	inside
	kind   kind
	group  string
	handle *bridge.Handle
	free   func() // lets the client have another consumer of the group
	c      *consume.HandlerConsumer
	store  OffsetStore      // nil: the group's offsets are at the brokers
	wrap   wrapping         // for the handlers of later subscriptions
	trace  *msgtrace.Tracer // nil: no traces
	drain  time.Duration    // the drain timeout
	info   atomic.Pointer[Info]

	earliest bool // it asks for a new group to start at the earliest message

	started atomic.Bool   // Run or Close has been called
	ended   chan struct{} // closed when Run has returned, or by a Close before it
	err     error         // what Ready returns from then on
}

// inside lets package topology ask for the overflow topics. The alias keeps the field unexported.
type inside = consume.Inside

func (m *member) init(c *rocketmq.Client, group string, cfg *config, k kind) error {
	m.kind = k
	ordered := k == kindOrdered || cfg.inOrder
	cfg.checkOrder(k, ordered, cfg.store != nil)
	if c == nil {
		return errNoClient
	}
	if cfg.store != nil && cfg.strategy != nil {
		cfg.fault("WithStrategy", "Broadcast reads all queues, there is nothing to divide: leave WithStrategy out")
	}
	if err := cfg.err(); err != nil {
		return err
	}
	if err := cfg.needsRemoting(ordered); err != nil && bridge.Of(c).Runtime.OnlyGRPC() {
		return err
	}
	m.group, m.handle, m.store, m.drain = group, bridge.Of(c), cfg.store, cfg.drain
	m.ended = make(chan struct{})
	m.earliest = cfg.startOrDefault().Kind() == rocketmq.PositionEarliest
	m.info.Store(&Info{Group: m.plainName(group), Ordered: ordered, Broadcast: cfg.store != nil})
	cfg.attachHandlers(m)
	cfg.ofClient = middlewareOfClient(m.handle, m.Info().Group)
	cfg.injected = injectedMiddleware(m.handle, m.Info())
	if m.handle.Trace != "" {
		m.trace = msgtrace.New(msgtrace.Config{Handle: m.handle, Group: group, Role: msgtrace.Consume})
		cfg.traceCalls = traceCalls(m.trace, cfg.timeout, ordered)
	}
	m.wrap = cfg.wrapping
	cfg.wrapHandlers()
	err := cfg.err()
	if err == nil {
		err = m.newInner(cfg)
	}
	if err == nil {
		m.noteTopics()
		m.free, err = m.handle.ReserveGroup(group)
	}
	if err != nil {
		m.closeTrace(context.Background())
	}
	return err
}

// needsRemoting returns why the options rule out a gRPC port, or nil.
func (c *config) needsRemoting(ordered bool) error {
	switch {
	case c.store != nil:
		return client.NotOverGRPC("consumer.Broadcast", "give each member a group of its own")
	case c.startsElsewhere(rocketmq.PositionLatest):
		return client.NotOverGRPC("a start position", "leave StartFrom out and give the group its offsets with rmq group create --topic, or rmq group reset")
	case c.strategy != nil || c.onRebalance != nil:
		return client.NotOverGRPC("dividing queues", "leave WithStrategy and OnRebalance out")
	case c.backoff.Max > MaxInvisible && !ordered:
		return client.NotOverGRPC("a pause of more than "+MaxInvisible.String(), "lower the limit of WithBackoff")
	}
	return nil
}

// newInner creates the consumer of package consume for the options.
func (m *member) newInner(cfg *config) error {
	hc := consume.HandlerConfig{
		Config:        cfg.common(m.handle, m.group),
		Handle:        m.handle,
		Subscriptions: cfg.subscriptions(), Defaults: defaultSettings(), Classify: classify, MaxAttempts: cfg.attempts, HandlerTimeout: cfg.timeout,
		DrainTimeout: cfg.drain, StuckAfter: cfg.stuckAfter, Backoff: cfg.backoff, Reasons: !cfg.noReasons,
		Invisible: cfg.invisible, Unsupported: cfg.needsRemoting(m.Info().Ordered), RetryUndecodable: cfg.retryUndecodable,
	}
	hc.Values = func(ctx context.Context) context.Context { return memberContext{ctx, m} }
	var err error
	switch {
	case m.kind == kindStreams:
		m.c, err = consume.NewStreams(hc, cfg.onLost)
	case m.kind == kindPop:
		m.c, err = consume.NewPop(hc, cfg.inOrder)
	case m.kind != kindOrdered && cfg.store != nil:
		m.c, err = consume.NewBroadcast(hc, cfg.store)
	default:
		m.c, err = consume.NewPush(hc, cfg.strategyOrDefault(), m.kind == kindOrdered)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", rocketmq.ErrInvalidOption, err)
	}
	m.inside = consume.Hide(m.c)
	return nil
}

// common returns what all consumers of package consume need.
func (c *config) common(h *bridge.Handle, group string) consume.Config {
	return consume.Config{
		Runtime: h.Runtime, Group: group, Start: c.startOrDefault(), Logger: h.Logger, Hooks: hooksOf(h.Hooks), OnRebalance: c.listener(),
	}
}

// errNoClient is the error of all constructors for a nil client.
var errNoClient = fmt.Errorf("%w: the client is nil", rocketmq.ErrInvalidOption)

// subscriptions converts the subscriptions for package consume.
func (c *config) subscriptions() []consume.Subscription {
	var out []consume.Subscription
	for _, s := range c.subs {
		out = append(out, s.inner())
	}
	return out
}

// Run joins the group and handles messages until ctx ends or Close is called. It can be
// called once.
//
// When it ends, it stops pulling, waits for running handlers within the drain timeout
// ([WithDrainTimeout]), commits the offsets and leaves the group. While a call is slow, other members already
// take over the idle queues. It waits for a broker that is down for 10 s or the rest of the drain timeout,
// whichever is less, and at least for the request timeout. It returns nil, a [*DrainError] if handlers were still running,
// or an error for the offsets that could not be committed. Over gRPC it also waits for its polls, up to 5 s,
// unless it is a [Streams].
//
// Run fails if a topic that was subscribed before the call does not exist
// ([rocketmq.ErrTopicNotFound]), if no name server answers
// ([rocketmq.ErrNameServer]), if access control rejects the consumer
// ([rocketmq.AccessError]), or if stored offsets cannot be read
// ([FileOffsets]). It waits while no broker is registered, for example because the only
// one restarts. Once it has started, it survives failures of brokers and name servers.
func (m *member) Run(ctx context.Context) error {
	if !m.started.CompareAndSwap(false, true) {
		return fmt.Errorf("consumer of group %q: Run was called before, or the consumer is closed: %w", m.group, rocketmq.ErrClosed)
	}
	err := m.run(ctx)
	m.end(err)
	return err
}

func (m *member) run(ctx context.Context) error {
	release, err := m.handle.Adopt(m.close, m.drain)
	if err != nil {
		return err
	}
	defer release()
	if s, ok := m.store.(exclusive); ok {
		free, err := s.acquire(ctx, m.handle.Runtime.Wrap(m.group))
		if err != nil {
			return err
		}
		defer free()
	}
	err = m.outcome(m.c.Run(ctx))
	m.closeTrace(context.WithoutCancel(ctx))
	return err
}

// closeTrace sends the remaining trace records. Further calls wait for the first.
func (m *member) closeTrace(ctx context.Context) {
	if m.trace != nil {
		m.trace.Close(ctx)
	}
}

// end makes Ready return err, or [rocketmq.ErrClosed] if it is nil.
func (m *member) end(err error) {
	m.free()
	if m.err = err; err == nil {
		m.err = rocketmq.ErrClosed
	}
	close(m.ended)
}

// Ready waits until Run, which has to be called on another goroutine, has got the first
// assignment and knows where to start in each queue. From then on it misses no message,
// whatever the start position. A member that gets no queue, because the group has more
// members than queues, is ready, too.
//
// After Subscribe, Ready waits for the added topic as well, even if it does not exist yet.
//
// Ready returns the error of Run if Run has failed, [rocketmq.ErrClosed] from the
// moment when the shutdown begins, and the error of ctx when ctx ends. It does not fail during a later
// outage; Health shows those.
func (m *member) Ready(ctx context.Context) error {
	select {
	case <-m.c.Ready():
	case <-m.c.Stopping():
	case <-m.ended:
	case <-ctx.Done():
		if !m.started.Load() {
			return fmt.Errorf("consumer of group %q: Run was not called: %w", m.group, context.Cause(ctx))
		}
		return context.Cause(ctx)
	}
	select {
	case <-m.ended:
		return m.err
	default:
		return m.c.StopCause()
	}
}

// Close ends Run and waits until it has returned. It returns the same error as Run. If
// ctx ends first, the contexts of running handlers are cancelled and the error is a
// [*DrainError]. If ctx has no deadline, or has already ended when Close is called, the
// drain timeout applies.
//
// If a broker is down, does not answer or has no master, Close tries to commit the offsets until
// ctx ends, and at least for 3 s. Without a deadline it tries for 10 s or the rest of the drain
// timeout, whichever is less, and at least for the request timeout.
//
// Do not call Close from a handler. After Run has returned, Close does nothing and returns nil.
func (m *member) Close(ctx context.Context) error {
	if m.started.CompareAndSwap(false, true) {
		err := m.close(ctx)
		m.end(nil)
		return err
	}
	ctx, cancel := run.Closing(ctx, m.drain)
	defer cancel()
	defer m.free() // Run does it a moment later
	return m.close(ctx)
}

func (m *member) close(ctx context.Context) error {
	err := m.outcome(m.c.Close(ctx))
	m.closeTrace(ctx)
	return err
}

// outcome converts the errors of package consume.
func (m *member) outcome(err error) error {
	if err == nil {
		return nil
	}
	var a *consume.Abandoned
	if !errors.As(err, &a) {
		return err
	}
	d := &DrainError{Group: m.group, Handlers: a.Handlers, Cause: a.Cause}
	for _, l := range a.Queues {
		d.Queues = append(d.Queues, Unfinished{Queue: l.Queue, Offsets: l.Offsets})
	}
	return d
}
