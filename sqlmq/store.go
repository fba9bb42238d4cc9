package sqlmq

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"math/bits"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
)

// ErrCommitUnknown means that the commit of a transaction has failed. The database may have
// committed it all the same, for example if the connection broke.
var ErrCommitUnknown = errors.New("sqlmq: the transaction may have committed")

// Store is a set of tables in a database. It is safe for concurrent use. It has no goroutines, and
// needs no Close.
//
// All processes that use the same tables must use the same cluster and namespace, because any
// of them may send a message of the outbox.
type Store struct {
	config
	db      *sql.DB
	dialect Dialect
	client  *rocketmq.Client
	handle  *bridge.Handle
	log     *slog.Logger
	expand  func(template string) string
	checked atomic.Bool // the tables have the right version

	insertMessage, insertKey, insertCommit string

	relays          signals
	inbox, outcomes cleaner
}

// New returns a store for db, which must be the primary database and not a replica. It does no
// I/O: create the tables with [Store.CreateTables] or [DDL]. All invalid options are reported
// together as [rocketmq.ErrInvalidOption].
func New(c *rocketmq.Client, db *sql.DB, d Dialect, opts ...Option) (*Store, error) {
	cfg, bad := newConfig(d, opts)
	h := bridge.Of(c)
	if h == nil {
		bad.add("the client is nil")
	}
	if db == nil {
		bad.add("the database is nil")
	}
	if err := bad.err(); err != nil {
		return nil, err
	}
	s := &Store{config: cfg, db: db, dialect: d, client: c, handle: h, log: h.Logger.With("tables", cfg.prefix), expand: d.expander(cfg.prefix)}
	s.insertMessage = s.expand("INSERT INTO {outbox} (message_id, topic, lane, message, added_ms) VALUES (?, ?, ?, ?, {now})")
	s.insertKey = s.insertKeys(1)
	s.insertCommit = s.expand("INSERT INTO {outcomes} (id, committed, expires_ms) VALUES (?, 1, {now} + ?) {unless duplicate}")
	s.inbox.table, s.outcomes.table = "inbox", "outcomes"
	return s, nil
}

// Transact calls f in a transaction, and commits it if f returns nil. If f has added messages
// to the outbox, the relays of this store send them at once.
//
// After a deadlock, a serialization failure or SQLITE_BUSY it calls f again in a new transaction,
// until ten attempts have failed and 10 s have passed. For that, f must return the errors of its
// statements, wrapped or not. It must not end the transaction itself. If it panics, the
// transaction is rolled back and the panic continues.
//
// After [ErrCommitUnknown] the transaction may have committed; after any other error it has not.
func (s *Store) Transact(ctx context.Context, f func(ctx context.Context, tx *sql.Tx) error) error {
	if f == nil {
		return fmt.Errorf("%w: sqlmq: the function is nil", rocketmq.ErrInvalidOption)
	}
	if err := s.checkSchema(ctx); err != nil {
		return err
	}
	var again bool
	return repeat(ctx, func(error) bool { return again }, func() (err error) {
		again, err = s.attempt(ctx, f)
		return err
	})
}

// running is a transaction of [Store.Transact]. The context of its function has it under the key of the store.
type running struct {
	tx    *sql.Tx
	added atomic.Bool
}

type runningKey struct{ s *Store }

func (s *Store) attempt(ctx context.Context, f func(context.Context, *sql.Tx) error) (conflict bool, err error) {
	tx, err := s.db.BeginTx(ctx, &sql.TxOptions{Isolation: s.isolation})
	if err != nil {
		return s.dialect.conflict(err), s.failed("begin", err)
	}
	defer tx.Rollback() // after a panic
	r := &running{tx: tx}
	if err := f(context.WithValue(ctx, runningKey{s}, r), tx); err != nil {
		if errors.Is(tx.Rollback(), sql.ErrTxDone) && ctx.Err() == nil {
			return false, fmt.Errorf("%w: the function has ended it: %w", ErrCommitUnknown, err)
		}
		return s.dialect.conflict(err), err
	}
	err = tx.Commit()
	if r.added.Load() {
		s.relays.notify(committed)
	}
	if err != nil {
		return s.dialect.conflict(err), fmt.Errorf("%w: %w", ErrCommitUnknown, err)
	}
	return false, nil
}

// repeat calls f until it succeeds, fails with an error that is not temporary, or has failed too often.
func repeat(ctx context.Context, temporary func(error) bool, f func() error) error {
	var pauses *retry.Backoff
	for n, began := 1, time.Now(); ; n++ {
		err := f()
		if err == nil || !temporary(err) || n >= 10 && time.Since(began) >= 10*time.Second {
			return err
		}
		if pauses == nil {
			pauses = retry.Policy{Min: time.Millisecond, Max: 100 * time.Millisecond}.New()
		}
		select {
		case <-time.After(pauses.Next()):
		case <-ctx.Done():
			return fmt.Errorf("%w, after: %w", ctx.Err(), err)
		}
	}
}

// The following methods run single statements outside of transactions, and repeat them after
// conflicts. So a process that freezes holds no lock.

func (s *Store) exec(ctx context.Context, statement string, args ...any) (rows int64, err error) {
	err = repeat(ctx, s.dialect.conflict, func() error {
		res, err := s.db.ExecContext(ctx, statement, args...)
		if err == nil {
			rows, err = res.RowsAffected()
		}
		return err
	})
	return rows, err
}

func (s *Store) queryRow(ctx context.Context, query string, args []any, dest ...any) error {
	return repeat(ctx, s.dialect.conflict, func() error { return s.db.QueryRowContext(ctx, query, args...).Scan(dest...) })
}

// queryAll returns all rows of a query. fields returns where the columns of one row go.
func queryAll[T any](ctx context.Context, s *Store, fields func(*T) []any, query string, args ...any) (all []T, err error) {
	err = repeat(ctx, s.dialect.conflict, func() error {
		rows, err := s.db.QueryContext(ctx, query, args...)
		if err != nil {
			return err
		}
		defer rows.Close()
		var zero T
		for all = all[:0]; rows.Next(); {
			all = append(all, zero)
			if err := rows.Scan(fields(&all[len(all)-1])...); err != nil {
				return err
			}
		}
		return rows.Err()
	})
	return all, err
}

func oneColumn(v *any) []any { return []any{v} }

// batchRows is the most rows that a statement reads or names. MariaDB turns lists of 1000 into joins.
const (
	batchRows  = 512
	limitBatch = " LIMIT 512"
)

// execIn runs a template that ends with IN, for up to batchRows keys. args come before them.
func (s *Store) execIn(ctx context.Context, template string, keys []any, args ...any) error {
	if len(keys) == 0 {
		return nil
	}
	keys = padded(keys)
	_, err := s.exec(ctx, s.expand(template+" (?"+strings.Repeat(", ?", len(keys)-1)+")"), slices.Concat(args, keys)...)
	return err
}

// padded repeats a key until their number is a power of two, because drivers cache each statement.
func padded(keys []any) []any {
	return slices.Concat(keys, slices.Repeat(keys[:1], 1<<bits.Len(uint(len(keys)-1))-len(keys)))
}

// deleteKeys deletes the rows with up to batchRows primary keys, if they meet a condition.
func (s *Store) deleteKeys(ctx context.Context, table, column, condition string, keys []any) error {
	if s.dialect != MySQL || len(keys) == 0 {
		return s.execIn(ctx, "DELETE FROM "+table+" WHERE "+condition+" AND "+column+" IN", keys)
	}
	// With IN, MariaDB scans a small table in spite of FORCE INDEX. A join looks up each key.
	key := "SELECT CAST(? AS BINARY)"
	if column == "seq" {
		key = "SELECT CAST(? AS SIGNED)"
	}
	keys = padded(keys)
	_, err := s.exec(ctx, s.expand("DELETE "+table+" FROM ("+key+" AS k"+strings.Repeat(" UNION ALL "+key, len(keys)-1)+") wanted "+
		"STRAIGHT_JOIN "+table+" {by primary key} ON "+column+" = k WHERE "+condition), keys...)
	return err
}

// insertNew runs an INSERT {unless duplicate} of n rows, and reports whether all were new. It
// waits for transactions that have inserted one of the keys. Unlike a SELECT, it does not depend
// on a snapshot.
func (s *Store) insertNew(ctx context.Context, tx Execer, n int, statement string, args ...any) (bool, error) {
	res, err := tx.ExecContext(ctx, statement, args...)
	if s.dialect.duplicate(err) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	rows, err := res.RowsAffected()
	return rows == int64(n), err
}
