package sqlmq

import (
	"context"
	"database/sql"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/sdk/inject"
	"github.com/gorocketmq/rocketmq/internal/sdk/sqldriver"
	"github.com/gorocketmq/rocketmq/producer"
)

// ErrCommitUnknown means that the outcome of a commit is unknown, because the connection broke or the context
// ended during the commit.
// A commit that the database refuses, as for a deferred constraint, is rolled back and returns another error.
var ErrCommitUnknown = errors.New("sqlmq: the transaction may have committed")

// Store is a set of tables in a database. It is safe for concurrent use. It has no goroutines, and
// needs no Close.
//
// All processes that use the same tables must use the same cluster and namespace, because any
// of them may send a message of the outbox. Another namespace is refused as [ErrSchema].
type Store struct {
	config
	inside
	db      *sql.DB
	dialect Dialect
	client  *rocketmq.Client
	handle  *bridge.Handle
	log     *slog.Logger
	expand  func(template string) string
	std     *adapter[*sql.Tx]

	injector inject.Injector // nil except under testbroker.Explore

	checked          atomic.Bool // see checkOnce
	databaseChecked  atomic.Bool
	namespaceChecked atomic.Bool // also by an Add in a transaction of the user
	postgres13       atomic.Bool // or later
	silentRollback   atomic.Bool // the driver may report success when PostgreSQL answers COMMIT with ROLLBACK, as Bun's does

	knownIdentity atomic.Pointer[string] // see identity

	insertMessage, insertCommit string
	insertFewKeys               [2]string // for one and two rows

	readers sync.Map // nameOnTopic to reader
	owners  sync.Map // nameOnTopic to the group that the meta table names
	sources sync.Map // sourceName to *source
	running sync.Map // the transactions that the store has begun, to their outermost *scope

	sharing atomic.Pointer[sharing] // see sharingTerms

	relays          signals
	inbox, outcomes cleaner

	// timerPoll is the longest time for which a relay of this store does not read the timers. A timer that is
	// due later needs no signal.
	timerPoll      atomic.Int64
	foundTimers    atomic.Bool  // the store lacks WithTimers, but a relay has found and checked their table
	overdueChecked atomic.Int64 // Unix time; see warnOfOverdueTimers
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
	for _, m := range slices.Backward(bridge.HooksOf[rocketmq.Middleware](h.Middleware)) {
		cfg.middleware = slices.Insert(cfg.middleware, 0, func(next producer.SendFunc) producer.SendFunc { return m.WrapSend(next) })
	}
	s := &Store{config: cfg, db: db, dialect: d, client: c, handle: h, log: h.Logger.With("tables", cfg.prefix), expand: d.expander(cfg.prefix)}
	s.injector = inject.Of(h)
	if s.injector != nil {
		s.middleware = append(s.middleware, func(next producer.SendFunc) producer.SendFunc { return s.injector.InjectSends(true, next) })
	}
	s.std = &adapter[*sql.Tx]{s, stdDriver{db, d}}
	s.inside = func(other sqldriver.Driver[any]) sqldriver.Adapter[*Inbox, *Producer] { return &adapter[any]{s, other} }
	s.insertMessage = s.insertMessages(1)
	s.insertFewKeys = [2]string{s.insertKeys(1), s.insertKeys(2)}
	s.insertCommit = d.withParameters(s.expand("INSERT INTO {outcomes} (id, committed, expires_ms) VALUES (?, 1, {now} + ? {durably}) {unless duplicate}"))
	return s, nil
}

// Transact calls f in a transaction, and commits it if f returns nil. If f has added messages
// to the outbox, the relays of this store send them at once.
//
// After a deadlock, a serialization failure, SQLITE_BUSY or a prepared statement that a pooler has
// lost, it calls f again in a new transaction, until ten attempts have failed and 10 s have passed.
// For that, f must return the errors of its statements, wrapped or not. It must not end the
// transaction itself. If it panics, the transaction is rolled back and the panic continues.
//
// If ctx comes from a handler of an [Inbox], or from another running transaction of this package on
// the same [sql.DB], f joins that transaction and commits with it. To commit f on its own, use
// [WithoutTransaction]; [context.WithoutCancel] does not do that. When f joins:
//
//   - If f fails, it is undone alone only on the goroutine that began the transaction; on any other goroutine,
//     the whole transaction fails.
//   - Undoing f rolls back to a savepoint. That undoes all statements since f began, so other
//     goroutines must not use the transaction directly while f runs. If one has added a message or changed a timer meanwhile, the whole transaction fails.
//   - Calls from several goroutines run one at a time. If f waits for a goroutine that calls Transact, pass
//     that goroutine the context of f. With an outer context, it waits for f to return, and logs a warning.
//   - The whole transaction also fails if ctx ends during a statement.
//   - A stricter [WithIsolation] than that of the transaction is refused as [rocketmq.ErrInvalidOption].
//
// After [ErrCommitUnknown] the transaction may have committed; after any other error it has not.
func (s *Store) Transact(ctx context.Context, f func(ctx context.Context, tx *sql.Tx) error) error {
	return s.std.Transact(ctx, f)
}
