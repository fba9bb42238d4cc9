// Package sqldriver lets package sqlmq run the transactions of a library other than database/sql.
// The module contrib/pgxmq uses it for pgx.
package sqldriver

import (
	"context"
	"database/sql"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/txn"
)

// A Driver runs transactions of type Tx.
//
// Drivers must be comparable, and equal if they use the same pool. Statements have the placeholders of the
// store's dialect. Errors of the database must be returned as they are, or wrapped.
type Driver[Tx any] interface {
	// Begin starts a transaction. Unless statement is empty, it also runs that, if possible in the same
	// round trip, and returns the number of rows that it has changed. After an error, no transaction is open.
	// When ctx ends, the transaction must roll back and free its place in the pool, even if end is never called.
	Begin(ctx context.Context, level sql.IsolationLevel, statement string, args ...any) (tx Tx, end EndFunc, rows int64, err error)
	// Exec runs a statement, and returns the number of rows that it has changed.
	Exec(ctx context.Context, tx Tx, statement string, args ...any) (rows int64, err error)
	// QueryInt runs a query whose result is one integer.
	QueryInt(ctx context.Context, tx Tx, query string) (int64, error)
}

// An EndFunc commits or rolls back a transaction of a [Driver], and releases its connection, also if
// ctx has ended. It is called once. The error is [sql.ErrTxDone] if the transaction had ended before.
type EndFunc func(ctx context.Context, commit bool) error

// An Adapter has the methods of a store, its inboxes and its producers that involve a transaction. Each tx is
// a transaction of the adapter's driver. Inbox and Producer are *sqlmq.Inbox and *sqlmq.Producer.
type Adapter[Inbox, Producer any] interface {
	Transact(ctx context.Context, f func(ctx context.Context, tx any) error) error
	Add(ctx context.Context, tx any, msgs ...*rocketmq.Message) error
	Schedule(ctx context.Context, tx any, key string, when rocketmq.Delay, m *rocketmq.Message) error
	Cancel(ctx context.Context, tx any, topic, tag, key string) (inTime bool, err error)
	Each(in Inbox, f func(ctx context.Context, tx any, m *rocketmq.MessageView) error) consumer.Handler
	Batch(in Inbox, f func(ctx context.Context, tx any, msgs []*rocketmq.MessageView) error) consumer.Handler
	Send(ctx context.Context, p Producer, m *rocketmq.Message, f func(ctx context.Context, tx any) error) (txn.Result, error)
}

// Inside is embedded in a sqlmq.Store, and makes its adapters. It exports nothing, so the store gains no public name.
type Inside[Inbox, Producer any] func(Driver[any]) Adapter[Inbox, Producer]

func (i Inside[Inbox, Producer]) adapt(d Driver[any]) Adapter[Inbox, Producer] { return i(d) }

// store is *sqlmq.Store, which this package cannot import.
type store[Inbox, Producer any] interface {
	adapt(d Driver[any]) Adapter[Inbox, Producer]
}

// Adapt returns an adapter for a *sqlmq.Store. d must use the same database as s, whose [sql.DB] still
// runs the relays, checks and repairs.
func Adapt[Inbox, Producer any](s store[Inbox, Producer], d Driver[any]) Adapter[Inbox, Producer] {
	return s.adapt(d)
}
