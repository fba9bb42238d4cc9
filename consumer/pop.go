package consumer

import (
	"time"

	"github.com/gorocketmq/rocketmq"
)

// Pop is a member of a consumer group that passes messages to handlers, like [Push], but the
// members share messages instead of queues. So a group can have more members than queues, and a
// member that hangs holds up only the messages that it has. Without [InOrder], messages are in
// no particular order. It corresponds to Java's DefaultMQPushConsumer in POP mode, and both can be
// members of one group, as can [Simple] consumers. All methods are safe for concurrent use.
//
// It needs Apache RocketMQ 5.0 or later, and behind the proxy package grpcmq; otherwise Run fails with
// [rocketmq.ErrUnsupported]. Options, handlers and methods are those of Push, with these differences:
//
//   - With [rocketmq.Latest], a new group usually gets the last old message of each queue, too; see [StartFrom].
//   - Brokers hide the messages that a member has from the others ([WithInvisible]). The member
//     extends that time for as long as a handler runs; [WithHandlerTimeout] sets a limit.
//   - Each request in flight needs room for rocketmq.WithMaxFrame within rocketmq.WithCacheLimit. The defaults allow 16 requests
//     of 32 messages, so a higher cache limit reads a backlog at a distant broker faster.
//   - It fetches what its free calls can take, and what quick handlers get to within 50 ms. It gives
//     back messages that have not begun when it closes or pauses, and after half of the
//     invisible time. Before Apache RocketMQ 5.5 that raises their Attempt. That alone makes
//     no dead letter. While its handler returns [Postpone], it keeps the messages past half of the invisible time, so that they lose no attempt.
//   - A message that is past its attempts without having failed gets a last call, alone. If the process ends in that call,
//     the message becomes a dead letter. Other calls of the consumer are held back for at most 30 s before it and 30 s during it; if
//     that was not enough and the process has ended, the next last call holds them back without a limit. With only
//     gRPC, the message comes until the proxy makes a dead letter. [InOrder] has no last calls.
//   - A failed message is hidden until its retry, which Apache's brokers may deliver some seconds late; see [RetryAfter].
//   - Without [InOrder], brokers do not tell it of a reset, so a reset does not end its running calls.
//   - [CacheMessages] and [CacheBytes] apply to the whole topic. [Span] only applies with [PerKey].
//     It takes no messages from a broker that is behind with its acknowledgements.
//   - Health has one entry for each subscribed topic, with the queue ID -1 and no broker. Its Committed is 0,
//     and its Lag includes the messages that any member of the group may still get.
//   - While all calls are taken, it does not learn of new messages. If those calls hang, Health shows that in BusySince,
//     but may not count them as stuck. rmq doctor does, because it asks the brokers.
//
// One member can take [Concurrency] messages or more at once, so a small burst reaches only some members.
// Apache's brokers limit an answer only by its number of messages, so a member asks for fewer after it has seen
// large ones. If an answer exceeds rocketmq.WithMaxFrame all the same, its messages come again after the invisible
// time, and get one more attempt. Topics with queue.type=BatchCQ are better read by Push; see [Simple.Receive].
//
// With Apache's access control, a member also needs Sub for the group GROUP_TOPIC, which is how those brokers name
// its retries.
//
// # Sharing a group
//
// Java's members drop a message, without a dead letter, if it comes to them after more than their maxReconsumeTimes
// retries. Set that above the attempts of your Go members, which warn if it is not.
//
// A Push cannot be in the group. To change from Push to Pop, stop all members first; offsets and pending retries
// carry over. Apache's brokers with popConsumerKVServiceEnable would continue after the last message that was
// pulled, handled or not, so the first member waits 20 s for the last pulls to end, and moves the
// brokers back to the committed offsets. Where it cannot tell
// that gap from one that POP has left, it logs a warning with the offsets to reset to.
//
// At the proxy's port 8080 a member uses both protocols, so that it gets the retries of a Push. The proxy lists it twice.
type Pop struct{ member }

// NewPop returns a consumer for the client's cluster. It does no I/O; [Pop.Run] does. All invalid
// options are reported together, as [rocketmq.ErrInvalidOption]. A client can have one consumer of
// a group that is not closed: further members need clients of their own.
func NewPop(c *rocketmq.Client, group string, opts ...PopOption) (*Pop, error) {
	cfg := newConfig(c, group, opts, PopOption.applyPop)
	cfg.checkPopStart("Pop")
	p := &Pop{}
	if err := p.init(c, group, cfg, kindPop); err != nil {
		return nil, err
	}
	return p, nil
}

func (c *config) checkPopStart(consumer string) {
	if c.startsElsewhere(rocketmq.PositionEarliest, rocketmq.PositionLatest) {
		c.fault("StartFrom", "a %s consumer can start from Earliest or Latest only, brokers support nothing else", consumer)
	}
}

// WithInvisible sets for how long at a time brokers hide the messages of a [Pop] from other
// members, between [MinInvisible] and [MaxInvisible]. This is how long messages wait after their
// member has died or frozen, not a limit for handlers. The default is 30 s.
func WithInvisible(d time.Duration) interface {
	PopOption
	StreamsOption
} {
	return option(func(c *config) {
		if d < MinInvisible || d > MaxInvisible {
			c.fault("WithInvisible", "%s is not between %s and %s", d, MinInvisible, MaxInvisible)
		}
		c.invisible = d
	})
}

// InOrder makes a [Pop] handle the messages of each queue one after the other, with the retries of
// an [Ordered] consumer. A member gets up to 32 messages of a queue, and the broker gives nobody
// further ones until these are done. Then any member can get the next. All members of the group
// must use InOrder. Each counts the attempts of a message from 1.
//
// If the invisible time cannot be extended, the handler's context ends with [rocketmq.ErrRevoked]
// shortly before another member can get the queue, and within seconds after a reset. A broker that restarts may forget who has it.
// [WithHandlerTimeout] only ends the context, so a handler that ignores that keeps its queue.
//
// Brokers before 5.1 give the queue to another member when the first invisible time ends, so slow calls
// lose their order there. Use an Ordered consumer instead.
func InOrder() PopOption { return option(func(c *config) { c.inOrder = true }) }
