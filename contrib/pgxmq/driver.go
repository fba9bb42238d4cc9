package pgxmq

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/sqldriver"
	"github.com/gorocketmq/rocketmq/sqlmq"
)

// codeReadOnly is the SQLSTATE of a write in a read-only transaction.
const codeReadOnly = "25006"

// driver is the [sqldriver.Driver] of a pool. Each tx is a [pgx.Tx].
type driver struct{ pool *pgxpool.Pool }

func (d driver) Begin(ctx context.Context, level sql.IsolationLevel, statement string, args ...any) (_ any, end sqldriver.EndFunc, rows int64, err error) {
	opts, err := txOptions(level)
	if err != nil {
		return nil, nil, 0, err
	}
	conn, err := d.pool.Acquire(ctx)
	if err != nil {
		return nil, nil, 0, err
	}
	var tx pgx.Tx
	if statement == "" {
		tx, err = conn.BeginTx(ctx, opts)
	} else {
		var b pgx.Batch
		b.BeginTx(opts)
		b.Queue(statement, args...).Exec(func(tag pgconn.CommandTag) error {
			rows = tag.RowsAffected()
			return nil
		})
		results := conn.SendBatch(ctx, &b)
		tx, err = results.Tx(), results.Close()
	}
	if err != nil {
		_ = finish(ctx, conn, tx, false) // err is the cause
		if refusal, ok := errors.AsType[*pgconn.PgError](err); ok && refusal.Code == codeReadOnly {
			d.pool.Reset() // After a failover, all of its connections lead to the former primary.
		}
		return nil, nil, 0, err
	}
	return tx, d.endWith(ctx, conn, tx), rows, nil
}

// endWith returns the end of a transaction, and also ends it with ctx, as database/sql does. A handler that
// hangs would otherwise keep its key of the inbox locked.
func (d driver) endWith(ctx context.Context, conn *pgxpool.Conn, tx pgx.Tx) sqldriver.EndFunc {
	// Only the socket may be closed while the function still uses tx.
	socket, taken := conn.Conn().PgConn().Conn(), make(chan *pgx.Conn, 1)
	stop := context.AfterFunc(ctx, func() {
		_ = socket.Close() // pgx may have closed it
		taken <- conn.Hijack()
	})
	return func(ending context.Context, commit bool) error {
		if stop() {
			return finish(ending, conn, tx, commit)
		}
		dead := <-taken
		if hook := d.pool.Config().BeforeClose; hook != nil {
			hook(dead)
		}
		_ = dead.Close(ctx) // its socket is closed
		return ctx.Err()
	}
}

func finish(ctx context.Context, conn *pgxpool.Conn, tx pgx.Tx, commit bool) (err error) {
	defer conn.Release() // it closes a connection that is still in a transaction
	if commit {
		err = tx.Commit(ctx)
	} else if tx != nil {
		err = tx.Rollback(ctx)
	}
	if errors.Is(err, pgx.ErrTxClosed) {
		return sql.ErrTxDone
	}
	return err
}

func txOptions(level sql.IsolationLevel) (opts pgx.TxOptions, err error) {
	switch level {
	case sql.LevelDefault:
	case sql.LevelReadUncommitted, sql.LevelReadCommitted:
		opts.IsoLevel = pgx.ReadCommitted
	case sql.LevelRepeatableRead, sql.LevelSnapshot:
		opts.IsoLevel = pgx.RepeatableRead
	case sql.LevelSerializable:
		opts.IsoLevel = pgx.Serializable
	default:
		err = fmt.Errorf("%w: pgxmq: PostgreSQL has no isolation level %v", rocketmq.ErrInvalidOption, level)
	}
	return opts, err
}

func (driver) Exec(ctx context.Context, tx any, statement string, args ...any) (int64, error) {
	tag, err := tx.(pgx.Tx).Exec(ctx, statement, args...)
	return tag.RowsAffected(), err
}

func (driver) QueryInt(ctx context.Context, tx any, query string) (n int64, err error) {
	err = tx.(pgx.Tx).QueryRow(ctx, query).Scan(&n)
	return n, err
}

// adapter runs the calls of package sqlmq in the transactions of a driver.
type adapter = sqldriver.Adapter[*sqlmq.Inbox, *sqlmq.Producer]

// adapted returns f as an adapter takes it. A nil function stays nil, so that the adapter refuses it.
func adapted(f func(context.Context, pgx.Tx) error) func(context.Context, any) error {
	if f == nil {
		return nil
	}
	return func(ctx context.Context, tx any) error { return f(ctx, tx.(pgx.Tx)) }
}
