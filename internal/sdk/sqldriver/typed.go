package sqldriver

import (
	"context"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
)

// A MessageFunc handles a message in the transaction of an inbox.
type MessageFunc[Tx any] = func(context.Context, Tx, *rocketmq.MessageView) error

type (
	valueFunc[T any]     = func(context.Context, *T, *rocketmq.MessageView) error
	typedFunc[T, Tx any] = func(context.Context, Tx, *T, *rocketmq.MessageView) error
)

// Typed returns a function for an inbox that decodes the body as [consumer.Typed] does, and then calls f.
// It returns nil if f is nil.
func Typed[T, Tx any](f typedFunc[T, Tx]) MessageFunc[Tx] {
	return decoding(consumer.Typed[T], f)
}

// TypedWith is like [Typed], but decodes as [consumer.TypedWith] does.
func TypedWith[T, Tx any](unmarshal func(body []byte, v any) error, f typedFunc[T, Tx]) MessageFunc[Tx] {
	if unmarshal == nil {
		return nil
	}
	return decoding(func(f valueFunc[T]) consumer.Handler { return consumer.TypedWith(unmarshal, f) }, f)
}

func decoding[T, Tx any](typed func(valueFunc[T]) consumer.Handler, f typedFunc[T, Tx]) MessageFunc[Tx] {
	if f == nil {
		return nil
	}
	// Each attempt decodes again, because the previous one may have changed the value.
	return func(ctx context.Context, tx Tx, m *rocketmq.MessageView) error {
		h := typed(func(ctx context.Context, v *T, m *rocketmq.MessageView) error { return f(ctx, tx, v, m) })
		return h.Handle(ctx, []*rocketmq.MessageView{m})
	}
}
