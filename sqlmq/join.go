package sqlmq

// A function joins the transaction of its context, in a savepoint. If the function fails, it is undone alone
// only on the goroutine that began the transaction; anywhere else, the whole transaction fails.

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/run"
)

// transaction is what the functions in one transaction share.
type transaction struct {
	store      *Store
	driver, tx any
	added      atomic.Bool           // the store's outbox has new messages
	scheduled  atomic.Bool           // the store has new timers
	doomed     atomic.Pointer[error] // a function that has joined could not be undone alone
}

// A scope is the call of one function in a transaction. The function's context has it.
type scope struct {
	*transaction
	outer  *scope // of any database; nil if there is none
	parent *scope // that it has joined; nil if it has begun the transaction
	depth  int
	turn   run.Turn // of the calls that join; their savepoints must not overlap
	ended  atomic.Bool

	inner     atomic.Pointer[scope] // of the last call that has joined
	goroutine uint64                // on which the function runs
	// concurrent says that an outer function runs on another goroutine. The savepoint of this call may
	// then contain the outer function's statements, too.
	concurrent bool

	addsBegun, addsEnded atomic.Int64 // calls of Add, Schedule and Cancel by the function itself, on any goroutine
}

// beginAdd notes a call of Add, so that a nested call cannot undo it unnoticed. in may be nil.
func (in *scope) beginAdd() (end func()) {
	if in == nil {
		return func() {}
	}
	if in.inner.Load() != nil {
		in = in.innermost(run.GoroutineID(new([32]byte)))
	}
	in.addsBegun.Add(1)
	return func() { in.addsEnded.Add(1) }
}

// adds counts the calls of Add in a scope and in the outer scopes of its transaction.
func (in *scope) adds() (begun, ended int64) {
	for s := in; s != nil; s = s.parent {
		begun += s.addsBegun.Load()
		ended += s.addsEnded.Load()
	}
	return begun, ended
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
func (a *adapter[T]) enclosing(ctx context.Context) *scope {
	in, _ := ctx.Value(scopeKey{}).(*scope)
	for in != nil && (in.ended.Load() || in.driver != any(a.driver) && in.store.db != a.store.db) {
		in = in.outer
	}
	return in
}

// slowJoin is the time after which a call that waits to join a transaction logs a warning.
const slowJoin = 5 * time.Second

// waitToJoin takes the turn of a scope. The function that holds the turn may itself be waiting for the caller.
// That deadlock looks like a slow function, so it only causes a warning.
func (s *Store) waitToJoin(ctx context.Context, in *scope) error {
	soon, cancel := context.WithTimeout(ctx, slowJoin)
	defer cancel()
	err := in.turn.TakeContext(soon)
	if err == nil || ctx.Err() != nil {
		return err
	}
	s.log.Warn("a call is still waiting to join a transaction", "waited", slowJoin,
		"hint", "if a nested function waits for this goroutine, pass the goroutine that function's context, not an outer one")
	return in.turn.TakeContext(ctx)
}

// call calls f in a new scope, and waits for the goroutines that have joined it.
func (a *adapter[T]) call(ctx context.Context, in *scope, f func(context.Context, T) error) (err error) {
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

var errPanicked = errors.New("sqlmq: a function in the transaction has panicked")

// join calls f in a savepoint of a running transaction, and releases the turn of its scope.
func (a *adapter[T]) join(ctx context.Context, in *scope, goroutine uint64, first claim, f func(context.Context, T) error) (err error) {
	defer in.turn.Release()
	if in.driver != any(a.driver) {
		return invalid("the running transaction is a %T, which the function does not take; use the store that has begun it", in.tx)
	}
	tx := in.tx.(T)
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
	_, addsBefore := in.adds()
	if err := savepoint(ctx, ""); err != nil {
		return err
	}
	concurrent := in.concurrent || goroutine != in.goroutine
	err = errPanicked
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), statementTimeout)
		defer cancel()
		if err == nil {
			if err = savepoint(ctx, "RELEASE "); err == nil {
				return
			}
		}
		if concurrent {
			in.doomed.CompareAndSwap(nil, new(fmt.Errorf("sqlmq: a part of the transaction has failed in another goroutine, "+
				"and cannot be undone alone; see WithoutTransaction: %w", err)))
			return
		}
		// After a conflict only a new transaction helps, and MySQL has already rolled this one back.
		if a.store.dialect.conflict(err) || savepoint(ctx, "ROLLBACK TO ") != nil || savepoint(ctx, "RELEASE ") != nil {
			in.doomed.CompareAndSwap(nil, new(fmt.Errorf("sqlmq: a part of the transaction has failed: %w", err)))
		}
		if begun, _ := in.adds(); begun != addsBefore {
			in.doomed.CompareAndSwap(nil, new(fmt.Errorf("sqlmq: undoing a part of the transaction may have undone an Add, Schedule or Cancel "+
				"on another goroutine: %w", err)))
		}
	}()
	if first.statement != "" {
		if err := a.insert(ctx, tx, first); err != nil {
			return err
		}
	}
	inner := &scope{transaction: in.transaction, parent: in, depth: in.depth + 1, goroutine: goroutine, concurrent: concurrent}
	in.inner.Store(inner)
	return a.call(ctx, inner, f)
}
