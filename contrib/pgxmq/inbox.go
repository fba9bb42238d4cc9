package pgxmq

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/sdk/sqldriver"
	"github.com/gorocketmq/rocketmq/sqlmq"
)

// Inbox is a [sqlmq.Inbox] whose transactions are those of pgx. It records a message in the round trip of BEGIN.
type Inbox struct {
	native adapter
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
	if in == nil || f == nil {
		return nil // reported by Subscribe
	}
	return in.native.Each(in.inbox, func(ctx context.Context, tx any, m *rocketmq.MessageView) error {
		return f(ctx, tx.(pgx.Tx), m)
	})
}

// Batch is [sqlmq.Inbox.Batch].
func (in *Inbox) Batch(f func(ctx context.Context, tx pgx.Tx, msgs []*rocketmq.MessageView) error) consumer.Handler {
	if f == nil {
		return nil // reported by Subscribe
	}
	return in.native.Batch(in.inbox, func(ctx context.Context, tx any, msgs []*rocketmq.MessageView) error {
		return f(ctx, tx.(pgx.Tx), msgs)
	})
}

// Typed is [sqlmq.Typed].
func Typed[T any](in *Inbox, f func(ctx context.Context, tx pgx.Tx, v *T, m *rocketmq.MessageView) error) consumer.Handler {
	return in.Each(sqldriver.Typed(f))
}

// TypedWith is [sqlmq.TypedWith].
func TypedWith[T any](in *Inbox, unmarshal func(body []byte, v any) error, f func(ctx context.Context, tx pgx.Tx, v *T, m *rocketmq.MessageView) error) consumer.Handler {
	return in.Each(sqldriver.TypedWith(unmarshal, f))
}
