// Package pgxmq is package [sqlmq] for the native interface of pgx: the outbox, timers, the inbox and
// transactional messages with a [pgx.Tx]. Tables, options and guarantees are those of sqlmq, so services
// can share tables with those that use database/sql.
//
// docs/reference/DATABASE.md of the SDK shows it with sqlc.
package pgxmq

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/sqldriver"
	"github.com/gorocketmq/rocketmq/sqlmq"
	"github.com/gorocketmq/rocketmq/txn"
)

// Store is a [sqlmq.Store] whose transactions are those of pgx. It is safe for concurrent use.
type Store struct {
	// Store creates, checks and repairs the tables. Pass it to [sqlmq.NewRelay].
	*sqlmq.Store
	native adapter
	db     *sql.DB
}

// New is like [sqlmq.New], for a pool of pgx. Call [Store.Close] when the store is no longer used.
func New(c *rocketmq.Client, pool *pgxpool.Pool, opts ...sqlmq.Option) (*Store, error) {
	if pool == nil {
		return nil, fmt.Errorf("%w: pgxmq: the pool is nil", rocketmq.ErrInvalidOption)
	}
	db := stdlib.OpenDBFromPool(pool)
	store, err := sqlmq.New(c, db, sqlmq.PostgreSQL, opts...)
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return &Store{Store: store, native: sqldriver.Adapt(store, driver{pool}), db: db}, nil
}

// Close closes the [sql.DB] through which the store uses the pool. Stop its relays, producers and consumers first. The pool stays open.
func (s *Store) Close() error { return s.db.Close() }

// Transact is [sqlmq.Store.Transact]. It joins a running transaction of any store on the same pool.
func (s *Store) Transact(ctx context.Context, f func(ctx context.Context, tx pgx.Tx) error) error {
	return s.native.Transact(ctx, adapted(f))
}

// Add is [sqlmq.Store.Add]. tx may also be a transaction of your own.
func (s *Store) Add(ctx context.Context, tx pgx.Tx, msgs ...*rocketmq.Message) error {
	return s.native.Add(ctx, tx, msgs...)
}

var errNoStore = fmt.Errorf("%w: pgxmq: the store is nil", rocketmq.ErrInvalidOption)

// Producer is a [sqlmq.Producer] whose transactions are those of pgx.
type Producer struct {
	native   adapter
	producer *sqlmq.Producer
}

// NewProducer is [sqlmq.NewProducer].
func NewProducer(s *Store, group string, opts ...txn.Option) (*Producer, error) {
	if s == nil {
		return nil, errNoStore
	}
	p, err := sqlmq.NewProducer(s.Store, group, opts...)
	if err != nil {
		return nil, err
	}
	return &Producer{s.native, p}, nil
}

// Send is [sqlmq.Producer.Send].
func (p *Producer) Send(ctx context.Context, m *rocketmq.Message, f func(ctx context.Context, tx pgx.Tx) error) (txn.Result, error) {
	return p.native.Send(ctx, p.producer, m, adapted(f))
}

// Close is [sqlmq.Producer.Close].
func (p *Producer) Close(ctx context.Context) error { return p.producer.Close(ctx) }
