package pgxmq

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/sqlmq"
)

// Inbox is a [sqlmq.Inbox] whose transactions are those of pgx. It records a message in the round trip of BEGIN.
type Inbox struct {
	native *sqlmq.Adapter[pgx.Tx]
	inbox  *sqlmq.Inbox
}

// NewInbox is [sqlmq.NewInbox].
func NewInbox(s *Store, name string, opts ...sqlmq.InboxOption) (*Inbox, error) {
	if s == nil {
		return nil, errNoStore
	}
	in, err := sqlmq.NewInbox(s.Store, name, opts...)
	if err != nil {
		return nil, err
	}
	return &Inbox{s.native, in}, nil
}

// Each is [sqlmq.Inbox.Each].
func (in *Inbox) Each(f func(ctx context.Context, tx pgx.Tx, m *rocketmq.MessageView) error) consumer.Handler {
	return in.native.Each(in.inbox, f)
}

// Batch is [sqlmq.Inbox.Batch].
func (in *Inbox) Batch(f func(ctx context.Context, tx pgx.Tx, msgs []*rocketmq.MessageView) error) consumer.Handler {
	return in.native.Batch(in.inbox, f)
}

// Typed is [sqlmq.Typed].
func Typed[T any](in *Inbox, f func(ctx context.Context, tx pgx.Tx, v *T, m *rocketmq.MessageView) error) consumer.Handler {
	return typed(in, consumer.Typed[T], f)
}

// TypedWith is [sqlmq.TypedWith].
func TypedWith[T any](in *Inbox, unmarshal func(body []byte, v any) error, f func(ctx context.Context, tx pgx.Tx, v *T, m *rocketmq.MessageView) error) consumer.Handler {
	if unmarshal == nil {
		return nil
	}
	return typed(in, func(f valueFunc[T]) consumer.Handler { return consumer.TypedWith(unmarshal, f) }, f)
}

type valueFunc[T any] = func(context.Context, *T, *rocketmq.MessageView) error

func typed[T any](in *Inbox, decoding func(valueFunc[T]) consumer.Handler, f func(context.Context, pgx.Tx, *T, *rocketmq.MessageView) error) consumer.Handler {
	if in == nil || f == nil {
		return nil
	}
	return in.Each(func(ctx context.Context, tx pgx.Tx, m *rocketmq.MessageView) error {
		return decoding(func(ctx context.Context, v *T, m *rocketmq.MessageView) error {
			return f(ctx, tx, v, m)
		}).Handle(ctx, []*rocketmq.MessageView{m})
	})
}
