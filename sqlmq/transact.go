package sqlmq

// All transactions of the user's functions run here, whatever their driver.

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"

	"github.com/gorocketmq/rocketmq/internal/base/run"
)

// Transact is [Store.Transact].
func (a *Adapter[T]) Transact(ctx context.Context, f func(ctx context.Context, tx T) error) error {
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

func (a *Adapter[T]) insert(ctx context.Context, tx T, c claim) error {
	rows, err := a.driver.Exec(ctx, tx, c.statement, c.args...)
	return a.store.claimResult(c, rows, err)
}

// A cause says why a transaction has failed.
type cause int

const (
	rejected    cause = iota // by the function, or because of what it did
	unavailable              // the database failed before the function was called, or is full
	interrupted              // the database failed later
	misused                  // the function has ended the transaction, so it must not be called again
)

// transaction is what the functions in one transaction share.
type transaction struct {
	store      *Store
	driver, tx any
	added      atomic.Bool           // the store's outbox has new messages
	doomed     atomic.Pointer[error] // a function that has joined could not be undone alone
}

// A scope is the call of one function in a transaction. The function's context has it.
type scope struct {
	*transaction
	outer *scope // of any database; nil if there is none
	depth int
	turn  run.Turn // of the calls that join; their savepoints must not overlap
	ended atomic.Bool

	inner     atomic.Pointer[scope] // of the last call that has joined
	goroutine uint64
	// concurrent says that an outer function runs on another goroutine. A savepoint may then have its statements, too.
	concurrent bool
}

type scopeKey struct{}

// WithoutTransaction returns a context with which [Store.Transact] begins a transaction of its own, although
// ctx belongs to a running one. Use it for work that must stay if that rolls back, such as a log of
// attempts, and for goroutines that outlive it. In the handler of an [Inbox], such work can take effect several times.
func WithoutTransaction(ctx context.Context) context.Context {
	return context.WithValue(ctx, scopeKey{}, nil)
}

// innermost returns the scope in which the calling goroutine runs. A function that has joined may use the
// context of an outer one, and would then wait for its own turn.
func (in *scope) innermost(goroutine uint64) *scope {
	for next := in.inner.Load(); next != nil && !next.ended.Load(); next = next.inner.Load() {
		if next.goroutine == goroutine {
			in = next
		}
	}
	return in
}

// enclosing returns the innermost running scope of ctx on the adapter's database, or nil.
func (a *Adapter[T]) enclosing(ctx context.Context) *scope {
	in, _ := ctx.Value(scopeKey{}).(*scope)
	for in != nil && (in.ended.Load() || in.driver != any(a.driver) && in.store.db != a.store.db) {
		in = in.outer
	}
	return in
}

// call calls f in a new scope, and waits for the goroutines that have joined it.
func (a *Adapter[T]) call(ctx context.Context, in *scope, f func(context.Context, T) error) (err error) {
	in.turn = run.NewTurn()
	in.outer, _ = ctx.Value(scopeKey{}).(*scope)
	defer func() {
		in.turn.Take()
		in.ended.Store(true)
		in.turn.Release()
		if doomed := in.doomed.Load(); doomed != nil && err == nil {
			err = *doomed
		}
	}()
	return f(context.WithValue(ctx, scopeKey{}, in), in.tx.(T))
}

// transact is Transact for a transaction that begins with a claim. It may return errClaimed.
func (a *Adapter[T]) transact(ctx context.Context, first claim, f func(context.Context, T) error) (why cause, err error) {
	for in := a.enclosing(ctx); in != nil; in = a.enclosing(ctx) {
		goroutine := run.GoroutineID(new([32]byte))
		in = in.innermost(goroutine)
		if err := in.turn.TakeContext(ctx); err != nil {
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

func (a *Adapter[T]) attempts(ctx context.Context, first claim, f func(context.Context, T) error) (why cause, err error) {
	err = repeat(ctx, func(err error) bool { return why != misused && a.store.dialect.conflict(err) }, func() (err error) {
		why, err = a.attempt(ctx, first, f)
		return err
	})
	return why, err
}

var errIgnored = errors.New("sqlmq: rolled back, because the function has ignored the error of a statement")

func (a *Adapter[T]) attempt(ctx context.Context, first claim, f func(context.Context, T) error) (cause, error) {
	s := a.store
	tx, end, rows, err := a.driver.Begin(ctx, s.isolation, first.statement, first.args...)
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
	err = a.call(ctx, &scope{transaction: t, goroutine: run.GoroutineID(new([32]byte))}, f)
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
	case err != nil:
	case hasText(ending, "unexpectedly resulted in rollback", "in a failed transaction"): // pgx and lib/pq
		err = fmt.Errorf("%w: %w", errIgnored, ending)
	default:
		err = fmt.Errorf("%w: %w", ErrCommitUnknown, ending)
	}
	// A network error of f may be about another server, so only that of the end counts.
	if err != nil && (disconnected(ending) || s.dialect.outage(ending) || s.dialect.outage(err)) {
		return interrupted, err
	}
	return rejected, err
}

var errPanicked = errors.New("sqlmq: a function in the transaction has panicked")

// join calls f in a savepoint of a running transaction, and releases the turn of its scope.
func (a *Adapter[T]) join(ctx context.Context, in *scope, goroutine uint64, first claim, f func(context.Context, T) error) (err error) {
	defer in.turn.Release()
	tx, ok := in.tx.(T)
	if !ok {
		return invalid("the function takes a %T, and cannot join the %T that is running; call Transact of the store that began that", tx, in.tx)
	}
	if want := a.store.isolation; want > max(in.store.isolation, sql.LevelReadCommitted) {
		return invalid("the function needs the isolation level %v, but the transaction that is running has %v", want, in.store.isolation)
	}
	if doomed := in.doomed.Load(); doomed != nil {
		return *doomed
	}
	savepoint := func(ctx context.Context, verb string) error {
		_, err := a.driver.Exec(ctx, tx, verb+"SAVEPOINT sqlmq_"+strconv.Itoa(in.depth))
		return a.store.failed("join the transaction", err)
	}
	if err := savepoint(ctx, ""); err != nil {
		return err
	}
	inner := &scope{transaction: in.transaction, depth: in.depth + 1, goroutine: goroutine, concurrent: in.concurrent || in.goroutine != goroutine}
	err = errPanicked
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), statementTimeout)
		defer cancel()
		if err == nil {
			if err = savepoint(ctx, "RELEASE "); err == nil {
				return
			}
		}
		if inner.concurrent {
			in.doomed.CompareAndSwap(nil, new(fmt.Errorf("sqlmq: a part of the transaction has failed in another goroutine, "+
				"and cannot be undone alone; see WithoutTransaction: %w", err)))
			return
		}
		// After a conflict only a new transaction helps, and MySQL has already rolled this one back.
		if a.store.dialect.conflict(err) || savepoint(ctx, "ROLLBACK TO ") != nil || savepoint(ctx, "RELEASE ") != nil {
			in.doomed.CompareAndSwap(nil, new(fmt.Errorf("sqlmq: a part of the transaction has failed: %w", err)))
		}
	}()
	if first.statement != "" {
		if err := a.insert(ctx, tx, first); err != nil {
			return err
		}
	}
	in.inner.Store(inner)
	return a.call(ctx, inner, f)
}
