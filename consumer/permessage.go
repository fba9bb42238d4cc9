package consumer

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/guard"
)

// messageFunc handles one message.
type messageFunc = func(ctx context.Context, m *rocketmq.MessageView) error

// PerMessage returns middleware that calls f for each message, also in a batch. f calls next with the context for its message,
// and gets the result of that message. [Each], [Typed], routers and inboxes pass that context on, and other handlers find it with [ContextOf].
//
// In a batch the calls are nested, because the handler needs the contexts of all messages at once: next calls f for the following
// message, and in the end the handler. So in a batch:
//
//   - f must not hold a lock or a limited resource while it calls next, and must not return before next has.
//   - The deadlines that f sets all begin together. A message that fails after its deadline is treated as with [WithHandlerTimeout].
//   - A second call of next only returns the result again.
//   - If f fails without calling next, the batch ends before its message, and the later messages are delivered again.
//   - A message that the handler has not tried is delivered again, whatever f returns. [OutcomeOf] reports it as untried, without a delay.
func PerMessage(f func(ctx context.Context, m *rocketmq.MessageView, next func(context.Context) error) error) Middleware {
	if f == nil {
		return nil // reported by WithMiddleware
	}
	return func(next Handler) Handler {
		return newPerMessage(next, func(inner messageFunc) messageFunc {
			return func(ctx context.Context, m *rocketmq.MessageView) error {
				return f(ctx, m, func(ctx context.Context) error { return inner(ctx, m) })
			}
		})
	}
}

// perMessage is a handler inside of middleware for single messages.
type perMessage struct {
	next Handler
	wrap func(inner messageFunc) messageFunc
	one  messageFunc // for calls with one message
}

func newPerMessage(next Handler, wrap func(inner messageFunc) messageFunc) *perMessage {
	one := wrap(func(ctx context.Context, m *rocketmq.MessageView) error {
		return next.Handle(ctx, []*rocketmq.MessageView{m})
	})
	return &perMessage{next: next, wrap: wrap, one: one}
}

// Handle implements [Handler].
func (p *perMessage) Handle(ctx context.Context, msgs []*rocketmq.MessageView) error {
	if len(msgs) == 1 {
		return p.one(ContextOf(ctx, msgs[0]), msgs[0])
	}
	b := &nestedBatch{perMessage: p, ctx: ctx, msgs: msgs, results: make(BatchError, len(msgs))}
	for i := range b.results {
		b.results[i] = errUntried
	}
	b.callFrom(0)
	switch {
	case len(b.passed) == len(msgs) && !b.changed:
		return b.err
	case len(b.results.Unwrap()) == 0:
		return nil
	}
	return b.results
}

// A nestedBatch is the state of one call inside the middleware.
type nestedBatch struct {
	*perMessage
	ctx     context.Context
	msgs    []*rocketmq.MessageView
	results BatchError // of the middleware, for msgs
	changed bool       // the middleware has replaced a result of the handler

	passed   []*rocketmq.MessageView // to the handler
	contexts []context.Context       // of passed
	err      error                   // of the handler
}

// callFrom calls the middleware for the messages from index i on, and then the handler.
func (b *nestedBatch) callFrom(i int) {
	for ; i < len(b.msgs); i++ {
		if b.callMiddleware(i) {
			return
		}
		if b.results[i] != nil {
			break // With order, no later message may be handled before this one.
		}
	}
	b.callHandler()
}

// callMiddleware sets the result of message i, and reports whether the middleware has called next.
func (b *nestedBatch) callMiddleware(i int) (passed bool) {
	var handled error
	late := false // the message has failed after the deadline that the middleware gave it
	wrapped := b.wrap(func(ctx context.Context, m *rocketmq.MessageView) error {
		if passed {
			return handled
		}
		passed = true
		position := len(b.passed)
		b.passed = append(b.passed, m)
		b.contexts = append(b.contexts, ctx)
		b.callFrom(i + 1)
		handled = ErrorOf(b.err, position)
		late = handled != nil && errors.Is(ctx.Err(), context.DeadlineExceeded)
		return handled
	})
	m := b.msgs[i]
	err := guard.Inline[rocketmq.PanicError](func() error { return wrapped(ContextOf(b.ctx, m), m) })
	if handled == errUntried {
		return true
	}
	if late && err != nil {
		err = fmt.Errorf("%w: %w", ErrHandlerTimeout, err)
	}
	b.results[i] = err
	b.changed = b.changed || !identical(err, handled)
	return passed
}

func (b *nestedBatch) callHandler() {
	if len(b.passed) == 0 {
		return
	}
	ctx := b.contexts[0]
	if len(b.passed) > 1 {
		ctx = context.WithValue(b.ctx, contextsKey, &messageContexts{call: b.ctx, msgs: b.passed, contexts: b.contexts})
	}
	b.err = guard.Inline[rocketmq.PanicError](func() error { return b.next.Handle(ctx, slices.Clone(b.passed)) })
}

// identical reports whether a == b. Values that cannot be compared are not identical.
func identical(a, b any) (same bool) {
	defer func() { _ = recover() }()
	return a == b
}
