package consumer

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
)

// ContextOf returns the context for one message of a batch. It is ctx with the values and the deadline that middleware for single
// messages has added for m, such as its trace and its tenant; see [PerMessage]. Without such middleware it returns ctx.
// If ctx and that middleware both have a value for a key, the value for the message wins.
func ContextOf(ctx context.Context, m *rocketmq.MessageView) context.Context {
	all, ok := ctx.Value(contextsKey).(*messageContexts)
	if !ok {
		return ctx
	}
	own := all.of(m)
	if own == nil {
		return ctx
	}
	return all.merge(ctx, own)
}

// messageContexts has the contexts that middleware has made for the messages of one call.
type messageContexts struct {
	call     context.Context // the parent of all contexts
	msgs     []*rocketmq.MessageView
	contexts []context.Context
	last     atomic.Int32 // the index that was found last
}

// of returns the context of a message, or nil. Handlers go through their messages in order, so the search begins at the last hit.
func (c *messageContexts) of(m *rocketmq.MessageView) context.Context {
	from := int(c.last.Load())
	i := from + slices.Index(c.msgs[from:], m)
	if i < from {
		i = slices.Index(c.msgs, m)
	}
	if i < 0 { // Other middleware has replaced the message by a copy.
		i = slices.IndexFunc(c.msgs, func(v *rocketmq.MessageView) bool { return v.Queue == m.Queue && v.Offset == m.Offset })
	}
	if i < 0 {
		return nil
	}
	c.last.Store(int32(i))
	return c.contexts[i]
}

// merge returns a context that has the values of both contexts, and ends with either.
func (c *messageContexts) merge(inner, own context.Context) context.Context {
	merged := &mergedContext{Context: inner, inner: inner, own: own, call: c.call}
	if own.Done() != c.call.Done() {
		merged.Context = endWithEither(inner, own)
	}
	return merged
}

// endWithEither returns a context that ends with own, which has the middleware's deadline, or with inner.
// The middleware cancels own when it returns, and that releases the result.
func endWithEither(inner, own context.Context) context.Context {
	ctx, cancel := context.WithCancelCause(own)
	stop := context.AfterFunc(inner, func() { cancel(context.Cause(inner)) })
	context.AfterFunc(ctx, func() { stop() })
	return ctx
}

// A mergedContext joins two descendants of the context of a call.
type mergedContext struct {
	context.Context                 // decides when it ends
	own             context.Context // from the middleware, for one message
	inner           context.Context // from the code between that middleware and the handler, for example with a transaction
	call            context.Context
}

// Deadline implements [context.Context].
func (c *mergedContext) Deadline() (time.Time, bool) {
	deadline, ok := c.Context.Deadline()
	if inner, has := c.inner.Deadline(); has && (!ok || inner.Before(deadline)) {
		return inner, true
	}
	return deadline, ok
}

// Value implements [context.Context]. What the middleware has set for the message comes first.
func (c *mergedContext) Value(key any) any {
	if key == contextsKey {
		return nil // It is the context of one message now, so values that are added later must win.
	}
	if v := c.own.Value(key); !identical(v, c.call.Value(key)) {
		return v
	}
	return c.inner.Value(key)
}
