package consumer

import (
	"context"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/guard"
)

// Handler handles messages. It is called concurrently, up to [Concurrency] times, with
// 1 to [Batch] messages, which are of one queue unless [BatchWait] is set. The error it returns decides
// what happens to them:
//
//	nil                all messages are done
//	any other error    all are retried; this counts as an attempt
//	RetryAfter(d, err) all are retried, not before d has passed
//	Postpone(d, err)   all come again after d; this is no attempt
//	DeadLetter(err)    all go to the dead-letter topic now
//	BatchError{...}    one result for each message
//	Acked(n, err)      the first n are done, message n has the result err, and the
//	                   others are delivered again without counting an attempt
//
// These errors may be wrapped or joined with others.
//
// A panic is logged with its stack and treated as a failure. So are runtime.Goexit, as in t.Fatal, and an error
// whose methods panic, such as a nil pointer of an error type. A message whose body
// cannot be decompressed is not passed to the handler; it is logged and goes to the
// dead-letter topic, but an ordered consumer and a [Broadcast] retry it.
//
// The context ends
//
//   - when the queue was assigned to another member and the drain timeout ([WithDrainTimeout]) has passed,
//     or at once if an [Ordered] consumer loses its lock ([rocketmq.ErrRevoked]),
//   - when the consumer is closed and the drain timeout has passed
//     ([rocketmq.ErrClosed]),
//   - when the call takes longer than [WithHandlerTimeout] allows
//     ([ErrHandlerTimeout]).
//
// It may also end as soon as the call returns, so do not use it for background work.
//
// [InfoOf] returns the group from it, and [ContextOf] the context for one message of a batch.
//
// The handler may keep the messages but must not change them.
//
// A handler can refuse a consumer with a method "Attach(Info) error". The constructor or [Push.Subscribe] calls that with only
// the topic of the subscription, and fails with its error. Inboxes and routers have the method.
type Handler interface {
	Handle(ctx context.Context, msgs []*rocketmq.MessageView) error
}

// HandlerFunc is a function that implements [Handler].
type HandlerFunc func(ctx context.Context, msgs []*rocketmq.MessageView) error

// Handle implements [Handler].
func (f HandlerFunc) Handle(ctx context.Context, msgs []*rocketmq.MessageView) error {
	return f(ctx, msgs)
}

// Each returns a [Handler] that calls f for each message. With a [Batch] above 1 it
// stops at the first message that fails; the messages before it are done.
func Each(f func(ctx context.Context, m *rocketmq.MessageView) error) Handler {
	if f == nil {
		return nil // reported by Subscribe
	}
	return each(f)
}

type each func(ctx context.Context, m *rocketmq.MessageView) error

func (f each) Handle(ctx context.Context, msgs []*rocketmq.MessageView) error {
	if len(msgs) == 1 {
		return f(ContextOf(ctx, msgs[0]), msgs[0])
	}
	for i, m := range msgs {
		if err := f.one(ContextOf(ctx, m), m); err != nil {
			return Acked(i, err)
		}
	}
	return nil
}

// one recovers a panic, so that the messages before it count as done.
func (f each) one(ctx context.Context, m *rocketmq.MessageView) error {
	return guard.Inline[rocketmq.PanicError](func() error { return f(ctx, m) })
}

// WithHandlerTimeout ends the context of a handler call after d, with
// [ErrHandlerTimeout] as its cause. The default is no limit. Java's consumeTimeout, 15 min
// by default, is similar.
//
// If the call has not returned a second later, its messages have failed: they are retried,
// and its result is ignored. The call still counts for [Concurrency], so that a handler that
// never returns can stop the subscription in the end, which is reported as stuck. An
// [Ordered] consumer, or a [Pop] with [InOrder], only ends the context and waits for the call,
// because a queue must not have two calls at a time.
//
// The time is for the whole call. If a call with several messages runs out of it, nobody knows which message is slow. So those
// that have failed lose no attempt, and come again at once in smaller calls. Only a message that is alone fails by a timeout.
func WithHandlerTimeout(d time.Duration) HandlerOption {
	return option(func(c *config) {
		if err := clock.CheckUnit(d); err != nil {
			c.fault("WithHandlerTimeout", "%w", err)
		} else if d < 0 {
			c.fault("WithHandlerTimeout", "%s is negative", d)
		}
		c.timeout = d
	})
}
