package consumer

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/sdk/consume"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// LitePull returns messages on request, with [LitePull.Poll] or [LitePull.Messages].
// Messages are pulled into a cache in the background. With [FromTopic] it is a member
// of its group and shares the queues with the others; with [FromQueues] it reads given
// queues. It corresponds to Java's DefaultLitePullConsumer. All methods are safe for
// concurrent use, but only one goroutine may poll.
//
// The first call that needs a broker connects. Call [LitePull.Ready] to connect
// earlier.
//
// # Commits
//
// By default offsets are committed in the background, at least every 5 s. A poll
// confirms the messages of earlier polls: they are committed, and those of the latest
// poll are not. So no message is lost in a crash, and few are returned again.
//
// A poll fails while another poll or a loop over [LitePull.Messages] is running, because it would
// confirm messages that are still being worked on. So would [LitePull.Commit], with [WithManualCommit].
// For work in parallel, finish all messages of a poll before the next one, or use a [Push].
//
// Close commits the confirmed messages. Call [LitePull.Commit] before to include those
// of the latest poll.
//
// # Rebalances
//
// After a queue has been assigned to another member, none of its messages is returned.
// Its next owner waits until the messages that were returned before are confirmed or committed,
// for at most 30 s ([WithDrainTimeout]). With [WithManualCommit] it does not wait for an
// application that goes on polling and has never committed.
//
// # Failures
//
// There are no retries. The message at which a loop over [LitePull.Messages] is left comes again.
// To get a message of [LitePull.Poll] again, call [LitePull.Seek] before the next poll.
type LitePull struct {
	l        *consume.PollConsumer
	assigned *consume.AssignedPull // nil if the queues are shared within the group
	asks     *consume.Puller
	group    string
	size     int
	free     func() // lets the client have another consumer of the group
}

// NewLitePull returns a consumer for the client's cluster. It does no I/O. Either
// [FromTopic] or [FromQueues] is needed. All invalid options are reported together, as
// [rocketmq.ErrInvalidOption]. With FromTopic, a client can have one consumer of a group that
// is not closed.
func NewLitePull(c *rocketmq.Client, group string, opts ...LitePullOption) (*LitePull, error) {
	if c == nil {
		return nil, errNoClient
	}
	cfg := newConfig(c, group, opts, LitePullOption.applyLitePull)
	switch {
	case len(cfg.topics) > 0 && cfg.fromQueues:
		cfg.fault("FromTopic", "cannot be combined with FromQueues: use FromTopic to share the queues within the group, FromQueues to read given queues")
	case len(cfg.topics) == 0 && !cfg.fromQueues:
		cfg.fault("FromTopic", "no topic; at least one is needed, or FromQueues for given queues")
	case cfg.fromQueues && cfg.strategy != nil:
		cfg.fault("WithStrategy", "FromQueues reads given queues, there is nothing to divide: leave WithStrategy out")
	}
	cfg.checkCache("", cfg.cache)
	if err := cfg.err(); err != nil {
		return nil, err
	}
	h := bridge.Of(c)
	if h.Runtime.OnlyGRPC() {
		return nil, consume.ErrPulls
	}
	p := &LitePull{group: group, size: cfg.pollSize, free: func() {}, asks: consume.NewPuller(h.Runtime, group)}
	pc := consume.PollConfig{
		Config: cfg.common(h, group), Manual: cfg.manual, DrainTimeout: cfg.drain,
		Adopt: func() (func(), error) { return h.Adopt(p.Close, run.Grace) },
	}
	if cfg.fromQueues {
		var err error
		p.assigned, err = consume.NewAssignedPull(consume.AssignedPullConfig{PollConfig: pc, Queues: cfg.queues, Settings: cfg.cache})
		if err != nil {
			return nil, fmt.Errorf("%w: %w", rocketmq.ErrInvalidOption, err)
		}
		p.l = p.assigned.PollConsumer
		return p, nil
	}
	var topics []consume.PollTopic
	for _, t := range cfg.topics {
		topics = append(topics, consume.PollTopic{Topic: t.topic, Expr: t.expr, Settings: cfg.cache})
	}
	l, err := consume.NewLitePull(pc, topics, cfg.strategyOrDefault())
	if err != nil {
		return nil, fmt.Errorf("%w: %w", rocketmq.ErrInvalidOption, err)
	}
	p.l = l
	if p.free, err = h.ReserveGroup(group); err != nil {
		return nil, err
	}
	return p, nil
}

// WithManualCommit turns off background commits: only [LitePull.Commit] commits messages.
// Offsets before which the application got no message are still committed: the start of a
// queue for which the group has no offset, an offset that an operator or the broker has
// moved, and messages that the subscription skips.
func WithManualCommit() LitePullOption { return option(func(c *config) { c.manual = true }) }

// WithPollSize limits how many messages [LitePull.Poll] returns. The default is 32, and the limit 1024.
// A poll returns messages of one pull, which brings 32 at Apache's brokers by default, and otherwise up to 256.
func WithPollSize(n int) LitePullOption {
	return option(func(c *config) {
		if n < 1 || n > maxBatch {
			c.fault("WithPollSize", "%d is outside of 1 to %d", n, maxBatch)
		}
		c.pollSize = n
	})
}

// Ready connects and waits until the member has its first assignment and knows where to
// start in each queue. From then on it misses no message, whatever the start position.
// It fails if a topic does not exist ([rocketmq.ErrTopicNotFound]), if no name server
// answers ([rocketmq.ErrNameServer]), if access control rejects the consumer
// ([rocketmq.AccessError]), or if a queue of [FromQueues] does not exist
// ([rocketmq.ErrNoQueue]). It can be called again then.
//
// After [LitePull.Assign], Ready waits for the added queues as well.
func (p *LitePull) Ready(ctx context.Context) error { return p.l.Ready(ctx) }

// Poll returns messages of one queue, in order. It returns at least one message and at
// most [WithPollSize]; queues that have messages take turns. If there are none it waits
// until ctx ends, and then returns the error of ctx. After Close the error is
// [rocketmq.ErrClosed].
//
// Each poll confirms all messages that Poll has returned before, so do not poll again while one of them has
// failed: use [LitePull.Seek] first, or [LitePull.Messages] instead.
//
// A message that cannot be read is returned as a [*BodyError]; the next poll continues
// after it. Until the consumer has connected, Poll returns the errors of
// [LitePull.Ready]. Later failures are retried in the background, see
// [LitePull.Health].
//
// The application may keep the messages but must not change them.
func (p *LitePull) Poll(ctx context.Context) ([]*rocketmq.MessageView, error) {
	msgs, err := p.l.Poll(ctx, p.size)
	if err != nil {
		return nil, publicBodyError(err)
	}
	return msgs, nil
}

// Messages returns an iterator over the messages. The next iteration confirms the
// message of the previous one, see [LitePull]. If the loop is left, by return, break or a panic, its
// last message is not confirmed: the next loop or poll gets it again, before later messages of its queue.
// [LitePull.Commit] includes that message, in the loop or before the next poll, and it is not repeated then.
//
// The loop ends after an error of [LitePull.Poll], except a [*BodyError]. To go past such a message,
// continue the loop.
func (p *LitePull) Messages(ctx context.Context) iter.Seq2[*rocketmq.MessageView, error] {
	return func(yield func(*rocketmq.MessageView, error) bool) {
		p.l.Each(ctx, func(m *rocketmq.MessageView, err error) bool { return yield(m, publicBodyError(err)) })
	}
}

// Commit commits all returned messages of the given queues, or of all queues if none is
// given, and waits for the brokers to confirm it. If ctx has no deadline, the limit is
// 3 s.
//
// A queue that has been handed over to another member is
// [rocketmq.ErrRevoked]. The error joins those of all queues; other queues are still
// committed. After other errors the consumer commits again in the background.
// It also does so if a broker was killed and has lost the offset.
func (p *LitePull) Commit(ctx context.Context, queues ...rocketmq.Queue) error {
	return p.l.Commit(ctx, queues)
}

// Committed returns the group's committed offset of a queue. found is false if there is
// none. Brokers before 5.0 may report 0 instead.
func (p *LitePull) Committed(ctx context.Context, q rocketmq.Queue) (off int64, found bool, err error) {
	return p.asks.Committed(ctx, q)
}

// Seek sets the position of an assigned queue. Messages in the cache are dropped, so
// later polls return only messages from the new position on. Unless [WithManualCommit]
// is used, the new position is committed at once, even if it is lower than before.
//
// Seek waits for a queue that is being assigned; for one that is not assigned the error
// is [rocketmq.ErrRevoked]. An offset outside of the queue is a
// [*rocketmq.OffsetError].
//
// To restore offsets that are stored elsewhere, call Seek in [OnRebalance] for the queues
// of an [Assigned] event: no message of them is returned before. With the listener's
// context, Seek does not wait for other queues.
//
// If the queue has just been revoked or the consumer is closing, unconfirmed messages from
// the position on are left to the next owner. After any other error the position is unchanged.
// To repeat a message, retry Seek before the next poll or commit, which would confirm it.
// If an operator has reset the group since the last poll, the reset stands: a Seek back to
// an unconfirmed message then only logs a warning, and returns nil.
func (p *LitePull) Seek(ctx context.Context, q rocketmq.Queue, to rocketmq.Position) error {
	if to.Kind() == rocketmq.PositionUnset {
		return fmt.Errorf("%w: seek queue %s: the position is not set", rocketmq.ErrInvalidOption, q)
	}
	return p.l.Seek(ctx, q, to)
}

// Pause stops returning messages of the given queues until [LitePull.Resume] is called,
// even if a queue is reassigned meanwhile. The cache is still filled, but dropped if other
// queues wait for its memory ([rocketmq.WithCacheLimit]).
func (p *LitePull) Pause(queues ...rocketmq.Queue) { p.l.Pause(queues) }

// Resume ends a [LitePull.Pause].
func (p *LitePull) Resume(queues ...rocketmq.Queue) { p.l.Resume(queues) }

// Assignment returns the assigned queues, sorted. It is empty before the first Poll or
// Ready.
func (p *LitePull) Assignment() []rocketmq.Queue { return p.l.Assignment() }

// Assign replaces the queues of a consumer that was created with [FromQueues]. Queues
// that stay continue at their position. It does no I/O; if a queue does not exist, this
// is logged and the consumer waits for it. The error is [rocketmq.ErrInvalidOption] for
// a consumer with [FromTopic].
//
// Once the consumer has connected, the latest position ([StartFrom]) of an added queue is
// the time of this call. [LitePull.Ready] waits until the queue has started.
func (p *LitePull) Assign(queues ...rocketmq.Queue) error {
	if p.assigned == nil {
		return fmt.Errorf("%w: the queues of this consumer are shared within its group, make one with FromQueues", rocketmq.ErrInvalidOption)
	}
	for _, q := range queues {
		if err := checkQueue(q); err != nil {
			return fmt.Errorf("%w: %w", rocketmq.ErrInvalidOption, err)
		}
	}
	return p.assigned.Assign(queues)
}

// Health returns the state of the assigned queues. It does no I/O. InFlight is always
// 0, because there are no handlers.
func (p *LitePull) Health() Health {
	h := Health{Group: p.group}
	h.Rebalanced, h.RebalanceError = p.l.LastRebalance()
	for _, q := range p.l.Health() {
		h.Queues = append(h.Queues, publicHealth(q))
	}
	return h
}

// Close ends running polls, commits the confirmed messages (see [LitePull]) and leaves
// the group. It waits for brokers, also for those that are down, until ctx ends. If ctx has
// no deadline, it waits for 10 s, or for the request timeout if that is longer. A ctx that has
// already ended is ignored. Further calls return the same error.
func (p *LitePull) Close(ctx context.Context) error {
	defer p.free()
	return p.l.Close(ctx)
}

// BodyError reports a message that cannot be read, because its body cannot be
// decompressed or the stored record is damaged.
type BodyError struct {
	Message *rocketmq.MessageView // with the unreadable body, or the damaged record as its body
	Err     error
}

// Error implements error.
func (e *BodyError) Error() string {
	return fmt.Sprintf("message %s at offset %d of queue %s cannot be read: %v", e.Message.ID, e.Message.Offset, e.Message.Queue, e.Err)
}

// Unwrap returns the cause.
func (e *BodyError) Unwrap() error { return e.Err }

// publicBodyError converts a BodyError of package consume and returns other errors as they are.
func publicBodyError(err error) error {
	if body, ok := errors.AsType[*consume.BodyError](err); ok {
		return &BodyError{body.View, body.Err}
	}
	return err
}

func checkQueue(q rocketmq.Queue) error {
	if err := wire.ValidateTopic(q.Topic); err != nil {
		return err
	}
	if q.Broker == "" || q.ID < 0 {
		return fmt.Errorf("queue %s has no broker, or a negative number", q)
	}
	return nil
}
