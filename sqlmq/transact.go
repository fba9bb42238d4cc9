package sqlmq

// All transactions of the user's functions run here, whatever their driver.

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/gorocketmq/rocketmq/internal/base/run"
)

// Transact is [Store.Transact].
func (a *adapter[T]) Transact(ctx context.Context, f func(ctx context.Context, tx T) error) error {
	if f == nil {
		return errNoFunction
	}
	_, err := a.transact(ctx, claim{}, f)
	return err
}

// A claim is an INSERT {unless duplicate} whose rows must all be new. It waits for transactions that
// have inserted one of the keys. Unlike a SELECT, it does not depend on a snapshot.
type claim struct {
	statement string
	args      []any
	rows      int
}

var errClaimed = errors.New("sqlmq: the key is recorded already")

func (s *Store) claimResult(c claim, rows int64, err error) error {
	if s.dialect.duplicate(err) || err == nil && rows != int64(c.rows) {
		return errClaimed
	}
	return s.failed("begin the transaction", err)
}

func (a *adapter[T]) insert(ctx context.Context, tx T, c claim) error {
	rows, err := a.driver.Exec(ctx, tx, c.statement, c.args...)
	return a.store.claimResult(c, rows, err)
}

// A cause says why a transaction has failed.
type cause int

const (
	rejected    cause = iota // by the function, or because of what it did
	unavailable              // the database failed before the function was called, or its disk is full
	interrupted              // the database failed later
	misused                  // the function has ended the transaction, so it must not be called again
)

// transact is Transact for a transaction that begins with a claim. It may return errClaimed.
func (a *adapter[T]) transact(ctx context.Context, first claim, f func(context.Context, T) error) (why cause, err error) {
	for in := a.enclosing(ctx); in != nil; in = a.enclosing(ctx) {
		goroutine := run.GoroutineID(new([32]byte))
		in = in.innermost(goroutine)
		if err := a.store.waitToJoin(ctx, in); err != nil {
			return rejected, err
		}
		if !in.ended.Load() {
			return rejected, a.join(ctx, in, goroutine, first, f)
		}
		in.turn.Release()
	}
	if err := a.store.checkOnce(ctx); err != nil {
		return unavailable, err
	}
	return a.attempts(ctx, first, f)
}

func (a *adapter[T]) attempts(ctx context.Context, first claim, f func(context.Context, T) error) (why cause, err error) {
	d := a.store.dialect
	err = repeat(ctx, func(err error) bool { return why != misused && (d.conflict(err) || d.otherSession(err)) }, func() (err error) {
		if why, err = a.attempt(ctx, first, f); d.otherSession(err) {
			a.store.log.Warn("a transaction has failed", "err", err, "hint", poolerHint)
		}
		return err
	})
	if d.demoted(err) {
		a.store.dropReadOnly(ctx)
	}
	return why, err
}

var errIgnored = errors.New("sqlmq: rolled back, because the function has ignored the error of a statement")

func (a *adapter[T]) attempt(ctx context.Context, first claim, f func(context.Context, T) error) (cause, error) {
	s := a.store
	tx, end, rows, err := a.begin(ctx, first)
	open := err == nil
	defer func() {
		if open {
			_ = end(ctx, false) // after a panic or errClaimed
		}
	}()
	if err := cmp.Or(s.claimResult(first, rows, err), ctx.Err()); err != nil {
		return unavailable, err
	}
	t := &transaction{store: s, driver: a.driver, tx: tx}
	outermost := &scope{transaction: t, goroutine: run.GoroutineID(new([32]byte))}
	if isHashable(tx) {
		s.running.Store(tx, outermost)
		defer s.running.CompareAndDelete(tx, outermost)
	}
	err = a.call(ctx, outermost, f)
	if err == nil && s.silentRollback.Load() {
		if _, probe := a.driver.Exec(ctx, tx, "SELECT 1"); hasState(probe, "25P02") {
			err = errIgnored
		} else {
			err = probe
		}
	}
	open = false
	ending := end(ctx, err == nil)
	if err == nil && t.added.Load() {
		s.relays.notify(committed)
	}
	switch {
	case ending == nil:
	case errors.Is(ending, sql.ErrTxDone) && ctx.Err() == nil:
		return misused, fmt.Errorf("%w: the function must not call Commit or Rollback, not even with defer: %w", ErrCommitUnknown, cmp.Or(err, ending))
	case ctx.Err() != nil && (disconnected(err) || errors.Is(err, sql.ErrTxDone)): // the driver has ended it for the context
		err = fmt.Errorf("%w: %w", ctx.Err(), err)
	case err != nil:
	case hasText(ending, "unexpectedly resulted in rollback", "in a failed transaction"): // pgx and lib/pq
		err = fmt.Errorf("%w: %w", errIgnored, ending)
	case s.dialect.refusedCommit(ending):
		err = fmt.Errorf("sqlmq: the database has refused the commit, and rolled back: %w", ending)
	default:
		err = fmt.Errorf("%w: %w", ErrCommitUnknown, ending)
	}
	// A network error of f may be about another server, so only that of the end counts.
	if err != nil && (disconnected(ending) || s.dialect.outage(ending) || s.dialect.outage(err)) {
		return interrupted, err
	}
	if err == nil && t.scheduled.Load() {
		s.warnOfOverdueTimers(ctx)
	}
	return rejected, err
}
