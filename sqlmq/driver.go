package sqlmq

import (
	"context"
	"database/sql"
	"errors"

	"github.com/gorocketmq/rocketmq/internal/sdk/sqldriver"
)

// An adapter has the methods of a [Store], its inboxes and its producers that involve a transaction,
// for the transactions of one driver.
type adapter[T comparable] struct {
	store  *Store
	driver sqldriver.Driver[T]
}

// inside lets contrib/pgxmq get an adapter, with [sqldriver.Adapt].
type inside = sqldriver.Inside[*Inbox, *Producer]

// stdDriver is the [sqldriver.Driver] of database/sql.
type stdDriver struct {
	db      *sql.DB
	dialect Dialect
}

func (d stdDriver) Begin(ctx context.Context, level sql.IsolationLevel, statement string, args ...any) (tx *sql.Tx, end sqldriver.EndFunc, rows int64, err error) {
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
