package sqlmq

// Add, Schedule and Cancel write to a transaction that the caller passes. This package may have begun that
// transaction, or the user.

import (
	"context"
	"database/sql"
	"reflect"
)

// Execer is the transaction to which [Store.Add], [Store.Schedule] and [Store.Cancel] write: a [*sql.Tx], a *sqlx.Tx, the DBTX of
// sqlc, or the Statement.ConnPool of a GORM transaction. Pools and connections, such as a [*sql.DB]
// or a [*sql.Conn], are refused as [rocketmq.ErrInvalidOption].
type Execer interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
}

// An operation is the name of a method that writes to the caller's transaction.
type operation string

const (
	opAdd      operation = "Add"
	opSchedule operation = "Schedule"
	opCancel   operation = "Cancel"
)

// execFunc runs a statement in a transaction.
type execFunc func(ctx context.Context, statement string, args ...any) (rows int64, err error)

var errNoTx = invalid("the transaction is nil")

// writeTo lets write run its statements in tx.
func (s *Store) writeTo(ctx context.Context, tx Execer, op operation, write func(execFunc) error) error {
	switch v := tx.(type) {
	case nil:
		return errNoTx
	case *sql.Tx:
		return s.std.writeTo(ctx, v, op, write)
	case interface{ Commit() error }:
	case interface{ Stats() sql.DBStats }, interface{ Ping() error }, interface{ PingContext(context.Context) error },
		interface{ GetDBConn() (*sql.DB, error) }:
		return invalid("%s needs a transaction, not a %T, which would commit at once", op, tx)
	}
	in := s.std.enclosing(ctx) // tx may wrap the transaction of ctx
	endAdd := in.beginAdd()
	defer endAdd()
	err := write(func(ctx context.Context, statement string, args ...any) (int64, error) {
		res, err := tx.ExecContext(ctx, statement, args...)
		if err != nil || op != opCancel { // The others also work with a wrapper that counts no rows.
			return 0, err
		}
		return res.RowsAffected()
	})
	if err != nil {
		return err
	}
	if op == opAdd {
		s.relays.notify(added)
	}
	if q, ok := tx.(rowQuerier); ok {
		return s.checkNamespaceIn(func(query string) (int64, error) { return queryInt(ctx, q, query) })
	}
	return nil
}

// writeTo lets write run its statements in tx.
func (a *adapter[T]) writeTo(ctx context.Context, tx T, op operation, write func(execFunc) error) error {
	var none T
	if tx == none {
		return errNoTx
	}
	s := a.store
	in := a.scopeOf(ctx, tx)
	endAdd := in.beginAdd()
	defer endAdd()
	err := write(func(ctx context.Context, statement string, args ...any) (int64, error) {
		return a.driver.Exec(ctx, tx, statement, args...)
	})
	if err != nil {
		return err
	}
	if in != nil && in.store == s {
		switch op {
		case opAdd:
			in.added.Store(true)
		case opSchedule:
			in.scheduled.Store(true)
		}
		return nil
	}
	if op == opAdd {
		s.relays.notify(added)
	}
	return s.checkNamespaceIn(func(query string) (int64, error) { return a.driver.QueryInt(ctx, tx, query) })
}

// scopeOf returns the scope in which ctx uses a transaction, or nil if the transaction is the user's own.
func (a *adapter[T]) scopeOf(ctx context.Context, tx T) *scope {
	if in := a.enclosing(ctx); in != nil && in.tx == any(tx) {
		return in
	}
	if !isHashable(tx) {
		return nil
	}
	found, _ := a.store.running.Load(tx)
	outermost, _ := found.(*scope)
	return outermost
}

// isHashable reports whether a transaction can be the key of a map. A wrapper of the user's may have a func or a slice.
func isHashable(tx any) bool { return reflect.ValueOf(tx).Comparable() }
