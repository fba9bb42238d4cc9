package sqlmq

import (
	"context"
	"database/sql"
	"errors"
	"reflect"
)

// A Driver runs transactions of type T for an [Adapter]. Implement it to support a library other than
// database/sql, as the module contrib/pgxmq does for pgx.
//
// Drivers must be comparable, and equal if they use the same pool. Statements have the placeholders of the
// store's dialect. Errors of the database must be returned as they are, or wrapped.
type Driver[T comparable] interface {
	// Begin starts a transaction. Unless statement is empty, it also runs that, if possible in the same
	// round trip, and returns the number of rows that it has changed. After an error, no transaction is open.
	// When ctx ends, the transaction must roll back and free its place in the pool, even if end is never called.
	Begin(ctx context.Context, level sql.IsolationLevel, statement string, args ...any) (tx T, end EndFunc, rows int64, err error)
	// Exec runs a statement, and returns the number of rows that it has changed.
	Exec(ctx context.Context, tx T, statement string, args ...any) (rows int64, err error)
	// QueryInt runs a query whose result is one integer.
	QueryInt(ctx context.Context, tx T, query string) (int64, error)
}

// An EndFunc commits or rolls back a transaction of a [Driver], and releases its connection, also if
// ctx has ended. It is called once. The error is [sql.ErrTxDone] if the transaction had ended before.
type EndFunc func(ctx context.Context, commit bool) error

// An Adapter has those methods of a [Store], its inboxes and its producers that involve a transaction,
// for the transactions of a [Driver]. It is safe for concurrent use.
type Adapter[T comparable] struct {
	store  *Store
	driver Driver[T]
}

// NewAdapter returns an adapter for s. d must use the same database as s, whose [sql.DB] still runs the
// relays, checks and repairs. It does no I/O. The error is [rocketmq.ErrInvalidOption].
func NewAdapter[T comparable](s *Store, d Driver[T]) (*Adapter[T], error) {
	switch {
	case s == nil:
		return nil, faults{errNoStore}.err()
	case d == nil || !reflect.ValueOf(d).Comparable():
		return nil, invalid("the driver is nil or not comparable")
	}
	return &Adapter[T]{s, d}, nil
}

// stdDriver is the [Driver] of database/sql.
type stdDriver struct {
	db      *sql.DB
	dialect Dialect
}

func (d stdDriver) Begin(ctx context.Context, level sql.IsolationLevel, statement string, args ...any) (tx *sql.Tx, end EndFunc, rows int64, err error) {
	// SQLite keeps a transaction open if its COMMIT fails, and modernc.org/sqlite before v1.46.1 returns
	// the connection to the pool like that.
	var conn *sql.Conn
	begin := d.db.BeginTx
	if d.dialect == SQLite {
		if conn, err = d.db.Conn(ctx); err != nil {
			return nil, nil, 0, err
		}
		begin = conn.BeginTx
	}
	release := func(err error) error {
		if conn != nil {
			if err != nil && ctx.Err() == nil || d.dialect.conflict(err) {
				d.dialect.abandon(ctx, conn)
			}
			_ = conn.Close() // a dead one is closed already
		}
		return err
	}
	if tx, err = begin(ctx, &sql.TxOptions{Isolation: level}); err != nil {
		return nil, nil, 0, release(err)
	}
	stop := func() {}
	if conn != nil {
		stop = closeWith(ctx, conn)
	}
	end = func(_ context.Context, commit bool) error {
		stop()
		if commit {
			return release(tx.Commit())
		}
		return release(tx.Rollback())
	}
	if statement != "" {
		if rows, err = d.Exec(ctx, tx, statement, args...); err != nil {
			_ = end(ctx, false) // err is the cause
		}
	}
	return tx, end, rows, err
}

// closeWith returns conn to its pool when ctx ends, so that a function that hangs cannot keep it. stop
// prevents that, or waits until it is done.
func closeWith(ctx context.Context, conn *sql.Conn) (stop func()) {
	closed := make(chan struct{})
	prevent := context.AfterFunc(ctx, func() {
		defer close(closed)
		_ = conn.Close() // a dead one is closed already
	})
	return func() {
		if !prevent() {
			<-closed
		}
	}
}

func (stdDriver) Exec(ctx context.Context, tx *sql.Tx, statement string, args ...any) (int64, error) {
	res, err := tx.ExecContext(ctx, statement, args...)
	if err != nil {
		return 0, err
	}
	return res.RowsAffected()
}

func (stdDriver) QueryInt(ctx context.Context, tx *sql.Tx, query string) (int64, error) {
	return queryInt(ctx, tx, query)
}

// rowQuerier does not use QueryRowContext, whose result GORM leaves empty after an error.
type rowQuerier interface {
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

func queryInt(ctx context.Context, q rowQuerier, query string) (n int64, err error) {
	rows, err := q.QueryContext(ctx, query)
	if err != nil {
		return 0, err
	}
	defer rows.Close()
	if !rows.Next() {
		return 0, errors.Join(rows.Err(), sql.ErrNoRows)
	}
	err = rows.Scan(&n)
	return n, err
}
