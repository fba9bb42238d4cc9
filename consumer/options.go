package consumer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/sdk/consume"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/rebalance"
)

// Default values of options.
const (
	defaultConcurrency   = 20
	defaultBatch         = 1
	defaultCacheMessages = 1000      // per queue
	defaultCacheBytes    = 100 << 20 // per queue
	defaultSpan          = 2000      // per queue
	defaultPollSize      = 32        // what one pull usually returns
	defaultDrainTimeout  = 30 * time.Second
	defaultStuckAfter    = 45 * time.Second
	defaultInvisible     = 30 * time.Second

	maxConcurrency = 1 << 16
	maxBatch       = 1024
	maxAttempts    = math.MaxInt32
)

// PushOption is an option of [NewPush].
type PushOption interface{ applyPush(c *config) }

// OrderedOption is an option of [NewOrdered].
type OrderedOption interface{ applyOrdered(c *config) }

// PopOption is an option of [NewPop].
type PopOption interface{ applyPop(c *config) }

// StreamsOption is an option of [NewStreams].
type StreamsOption interface{ applyStreams(c *config) }

// LitePullOption is an option of [NewLitePull].
type LitePullOption interface{ applyLitePull(c *config) }

// SimpleOption is an option of [NewSimple].
type SimpleOption interface{ applySimple(c *config) }

// Option is an option of all these constructors.
type Option interface {
	HandlerOption
	LitePullOption
	SimpleOption
}

// HandlerOption is an option of the consumers that call handlers: [NewPush],
// [NewOrdered], [NewPop] and [NewStreams].
type HandlerOption interface {
	PushOption
	OrderedOption
	PopOption
	StreamsOption
}

// RebalanceOption is an option of the consumers that divide the queues of a topic
// among the members of the group: [NewPush], [NewOrdered] and [NewLitePull].
type RebalanceOption interface {
	PushOption
	OrderedOption
	LitePullOption
}

// SubscribeOption is an option of [Subscribe].
type SubscribeOption interface{ applySubscribe(s *consume.Settings) }

// TuneOption is an option of [Subscribe] that [Push.Tune] can change later.
type TuneOption interface {
	SubscribeOption
	tunable()
}

// CacheOption is an option of [Subscribe], [Push.Tune] and [NewLitePull].
type CacheOption interface {
	TuneOption
	LitePullOption
}

// option implements the types above. The result type of an option's function
// decides which constructors accept it. A type that only one function would return has no name.
type option func(c *config)

func (o option) applyPush(c *config)     { o(c) }
func (o option) applyOrdered(c *config)  { o(c) }
func (o option) applyPop(c *config)      { o(c) }
func (o option) applyStreams(c *config)  { o(c) }
func (o option) applyLitePull(c *config) { o(c) }
func (o option) applySimple(c *config)   { o(c) }

// config is what the options of a constructor set.
type config struct {
	start       rocketmq.Position
	strategy    rebalance.Strategy // nil: not set
	attempts    int                // 0: not set
	drain       time.Duration
	onRebalance func(ctx context.Context, r Rebalance)
	relaxed     bool // see rocketmq.WithRelaxedValidation
	faults      []error

	// Push, Ordered, Pop and Streams.
	subs []subscription
	wrapping
	timeout    time.Duration // of a handler
	stuckAfter time.Duration
	store      OffsetStore // Broadcast; nil: the group's offsets are at the brokers

	retryUndecodable bool

	noReasons bool         // of dead letters
	backoff   retry.Policy // zero: not set

	// Pop.
	invisible time.Duration
	inOrder   bool
	onLost    func(ctx context.Context, name string) // Streams

	// LitePull and Simple.
	topics []topicFilter

	// LitePull.
	fromQueues bool
	queues     []rocketmq.Queue
	manual     bool
	pollSize   int
	cache      consume.Settings
}

// newConfig applies the options. Each reports its own invalid values in
// config.faults; the constructor checks how they go together.
func newConfig[O any](owner *rocketmq.Client, group string, opts []O, apply func(o O, c *config)) *config {
	c := &config{
		drain: defaultDrainTimeout, stuckAfter: defaultStuckAfter,
		pollSize: defaultPollSize, cache: defaultSettings(), invisible: defaultInvisible,
	}
	h := bridge.Of(owner)
	c.relaxed = h != nil && h.Relaxed
	isDefault := group == wire.GroupDefaultCons || group == wire.GroupDefaultProd
	if err := wire.ValidateGroup(group); err != nil {
		c.fault("group", "%w", err)
	} else if wire.IsSystemGroup(group) || isDefault && !c.relaxed {
		c.fault("group", "%q is reserved for the system, choose another name", group)
	}
	for _, o := range opts {
		if any(o) != nil {
			apply(o, c)
		}
	}
	return c
}

// fault records an invalid option.
func (c *config) fault(option, format string, args ...any) {
	c.faults = append(c.faults, fmt.Errorf("%w: %s: "+format, append([]any{rocketmq.ErrInvalidOption, option}, args...)...))
}

// err joins all faults, nil if there are none.
func (c *config) err() error { return errors.Join(c.faults...) }

// strategyOrDefault is the strategy that divides the queues.
func (c *config) strategyOrDefault() rebalance.Strategy {
	if c.strategy == nil {
		return rebalance.Averagely()
	}
	return c.strategy
}

// duration reports an option whose duration is not positive or lacks a unit.
func (c *config) duration(option string, d time.Duration) {
	if err := clock.CheckUnit(d); err != nil {
		c.fault(option, "%w", err)
	} else if d <= 0 {
		c.fault(option, "%s is not positive", d)
	}
}

// StartFrom sets where a new group starts in each queue. Once the group has committed an offset for a queue,
// StartFrom is ignored. The default is [rocketmq.Earliest], so that a group misses nothing that was sent before
// its first start. A member logs the size of that backlog, and warns from 1,000 messages on. There are two exceptions:
//
//   - A [Broadcast] with [MemoryOffsets] starts at the end, because it is new at each start of its process.
//   - At a port that only has gRPC, the proxy starts a group near the end, and the only position allowed is
//     [rocketmq.Latest]. Give the group its offsets beforehand, with the Topics of a topology.Group or with
//     "rmq group create GROUP --topic TOPIC".
//
// [NewPop] and [NewSimple] accept only Latest and [rocketmq.Earliest]. For them and over gRPC, Latest usually includes the last old
// message of each queue. Brokers take their Earliest to exclude messages that only a compaction log still has; the consumer warns then.
// [NewStreams] does not take the option, because each lite topic has its own start; see [Streams.FollowFrom].
//
// A queue that is added to the topic later is read from its beginning, so
// that no message is missed when the topic grows or moves to other brokers, even
// if no member is running at that time. Over gRPC that holds only while the queue's
// first messages are in the broker's memory, unless package admin or rmq has added it.
//
// A group counts as new while no broker that responds has an offset for it. That also happens if Apache's broker is killed
// in the group's first ten seconds. A group that starts at the end then skips what was sent in between.
//
// Brokers before 5.0 answer 0 for a young queue without an offset. With [rocketmq.StrictLatest],
// [rocketmq.AtTime] and [rocketmq.AtOffset] the consumer then looks into the broker's table of all offsets.
// If that is refused, it starts at the beginning and logs a warning.
//
// To move a group that has offsets, use admin.Client.ResetOffset or "rmq group reset".
func StartFrom(p rocketmq.Position) interface {
	PushOption
	OrderedOption
	PopOption
	LitePullOption
	SimpleOption
} {
	return option(func(c *config) {
		if p.Offset() < 0 {
			c.fault("StartFrom", "the offset %d is negative", p.Offset())
		}
		c.start = p
	})
}

// startOrDefault is where a new group starts.
func (c *config) startOrDefault() rocketmq.Position {
	if _, forgets := c.store.(*memoryOffsets); forgets {
		return cmp.Or(c.start, rocketmq.Latest())
	}
	return cmp.Or(c.start, rocketmq.Earliest())
}

// startsElsewhere reports whether StartFrom has chosen a position of another kind than those given.
func (c *config) startsElsewhere(kinds ...rocketmq.PositionKind) bool {
	return c.start.Kind() != rocketmq.PositionUnset && !slices.Contains(kinds, c.start.Kind())
}

// WithStrategy sets how the queues of a topic are divided among the members of the
// group. All members must use the same strategy. The default is
// [rebalance.Averagely]. It cannot be combined with [Broadcast] or [FromQueues].
//
// If a strategy gives a queue to two members without order, the second waits for the drain
// timeout ([WithDrainTimeout]) before it reads the queue.
func WithStrategy(s rebalance.Strategy) RebalanceOption {
	return option(func(c *config) {
		if s == nil {
			c.fault("WithStrategy", "the strategy is nil")
		}
		c.strategy = s
	})
}

// WithMaxAttempts limits how often a message is delivered. After n failed attempts
// it goes to the group's dead-letter topic, %DLQ%group. The default is the limit
// that the brokers have for the group, 17 attempts unless it was changed; an
// [Ordered] consumer, or a [Pop] with [InOrder], has no limit by default, as in Java's client.
// Nor has a [Broadcast], which drops a message after n attempts.
// Over gRPC, the proxy also limits deliveries to the group's attempts; see package grpcmq.
//
// If no broker can store the dead letter, a consumer with handlers keeps the message
// and tries to store it again, without another call of the handler. If brokers refuse it as illegal, because it
// exceeds their limits, the consumer logs an error and stops trying. The message then holds up its queue.
//
// For a message that ends the process instead of failing, see [Pop] and docs/TROUBLESHOOTING.md.
//
// The limit does not apply to messages read from a dead-letter topic; see [Subscribe].
func WithMaxAttempts(n int) interface {
	HandlerOption
	SimpleOption
} {
	return option(func(c *config) {
		if n < 1 || n > maxAttempts {
			c.fault("WithMaxAttempts", "%d is outside of 1 to %d", n, maxAttempts)
		}
		c.attempts = n
	})
}

// WithDeadLetterReason sets whether a dead letter gets the first 256 characters of its last error, which
// [rocketmq.MessageView.DeadLetterReason] returns. The default is true. Whoever may read the dead letters sees
// the errors. Queries and user information of URLs are hidden, so turn it off if they contain other secrets. The reason of [Undecodable] is always stored.
//
// To attach the error, the consumer must know which attempt is the last. It cannot learn the group's limit behind
// Apache's proxy, or if it may not read its group. It then assumes 17. If your group has another limit, set
// [WithMaxAttempts].
//
// The consumer attaches the error to a copy of the message. If the broker refuses that copy, for example because of
// its size, the dead letter has no reason.
func WithDeadLetterReason(on bool) HandlerOption {
	return option(func(c *config) { c.noReasons = !on })
}

// WithBackoff sets the pauses between the attempts of a message: first after the first failure, then twice as
// long each time, up to limit. They are kept like the time of [RetryAfter], which takes precedence.
//
// By default an ordered consumer always waits 1 s, and a [Broadcast] from 1 s up to a minute. The others follow the broker's
// delay levels: 10 s, 30 s, 1 min and so on, up to 2 h.
//
// At a port that only has gRPC, a consumer without order is refused if limit is above [MaxInvisible].
func WithBackoff(first, limit time.Duration) HandlerOption {
	return option(func(c *config) {
		c.duration("WithBackoff", first)
		if limit < first {
			c.fault("WithBackoff", "the limit %s is below the first pause", limit)
		}
		c.backoff = retry.Policy{Min: first, Max: limit}
	})
}

// WithDrainTimeout limits how long the consumer waits for running work when it
// ends: when the context of [Push.Run] ends, or in a Close whose context has no
// deadline or has already ended. That includes up to 10 s for a broker that is down, to commit the
// offsets. The default is 30 s.
//
// Running handlers have the same time when their queue moves to another member, and after [Push.Unsubscribe]. A [Push]
// also waits at most this long for the previous owner of a queue, so give all members the same value.
// For a [LitePull] it only limits these two waits, see there.
func WithDrainTimeout(d time.Duration) Option {
	return option(func(c *config) {
		c.duration("WithDrainTimeout", d)
		c.drain = d
	})
}
