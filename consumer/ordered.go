package consumer

import "github.com/gorocketmq/rocketmq"

// Ordered is a member of a consumer group that handles the messages of each queue one
// after the other, in the order in which they were stored. Messages with the same
// sharding key are in the same queue, so they are handled in order. It corresponds to
// Java's DefaultMQPushConsumer with a MessageListenerOrderly, and both can be members
// of one group. All methods are safe for concurrent use.
//
// Options, handlers and methods are those of [Push], with these differences:
//
//   - A queue has one handler call at a time. [Concurrency] limits the calls over all
//     queues. With [ByKey], what is said here about a queue applies to each key.
//   - A failure suspends the queue for a second, or as [RetryAfter] or [WithBackoff] say.
//     Then the same message is delivered again, before any other.
//   - There is no limit of attempts by default. With [WithMaxAttempts], or after
//     [DeadLetter], the message goes to the dead-letter topic and the queue continues.
//   - A message that cannot be decoded fails like any other; see [Undecodable].
//   - If a call with several messages fails, all of them are delivered again. [Acked]
//     and [BatchError] exclude the messages before the first failure.
//   - The Attempt of a message starts at 1 again when another member takes over the
//     queue. It also starts at 1 for a message from the retry topic, such as a resent dead letter.
//
// A member consumes a queue only while it holds the queue's lock at the broker. It
// releases the lock after the running handler has returned and the offset is committed.
// So a handler that ignores the end of its context blocks the queue for other members,
// too. If the lock is lost, because another member has it or it could not be renewed
// for 40 s, the handler's context ends with [rocketmq.ErrRevoked]. The broker frees the
// locks of a crashed member after 60 s. A broker that restarts forgets its locks. If queues move at
// that moment, two members can have one queue until the old owner has reconnected.
//
// At a gRPC port it works as a [Pop] with [InOrder] does; see package grpcmq.
type Ordered struct{ member }

// NewOrdered returns an ordered consumer for the client's cluster. It does no I/O;
// [Ordered.Run] does. All invalid options are reported together, as
// [rocketmq.ErrInvalidOption]. A client can have one consumer of a group that is
// not closed: further members need clients of their own.
func NewOrdered(c *rocketmq.Client, group string, opts ...OrderedOption) (*Ordered, error) {
	o := &Ordered{}
	if err := o.init(c, group, newConfig(c, group, opts, OrderedOption.applyOrdered), kindOrdered); err != nil {
		return nil, err
	}
	return o, nil
}
