package sqlmq

import (
	"context"
	"database/sql"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/txn"
)

// keepCommits is how long the record of a commit is kept. It is not an option, because the
// process that answers a check must know when another one may have removed the record.
const keepCommits = 7 * day

// Producer sends transactional messages that are bound to transactions of a database, and answers
// the brokers' checks. It is safe for concurrent use.
//
// The transaction records the id of its message. A check that finds no record inserts a rollback
// marker under the same primary key, so that a slow transaction can no longer commit. Records of
// commits are removed after 7 days. Markers are rare, and are kept.
//
// Each half message names the tables of its transaction. If it names other tables or none, a check that finds
// no record is answered with [txn.Unknown], so that the broker asks again.
type Producer struct {
	store *Store
	txn   *txn.Producer
}

// NewProducer is like [txn.NewProducer], for the client of s. All producers of the group should be
// made by this function and use the same tables. Any of them may get a check, and brokers give up after 15 without an answer.
func NewProducer(s *Store, group string, opts ...txn.Option) (*Producer, error) {
	if s == nil {
		return nil, faults{errNoStore}.err()
	}
	p, err := txn.NewProducer(s.client, group, s.check, opts...)
	if err != nil {
		return nil, err
	}
	return &Producer{store: s, txn: p}, nil
}

var (
	errNoStore = errors.New("the store is nil")
	errMarked  = errors.New("sqlmq: a check has rolled the transaction back before it began")
)

// Send stores m at a broker, and calls f as [Store.Transact] does. The message is delivered if and
// only if the transaction commits.
//
// The result and the errors are those of [txn.Producer.Send]. The error of f is wrapped in
// [txn.ErrRolledBack]. If the commit fails, Send asks the database for the outcome. If that fails,
// too, or if ctx has ended, the error is [txn.ErrUnknown], and a check decides.
//
// Send cannot join another transaction, as Transact does. With the context of one, such as that of an
// [Inbox] handler, it fails with [rocketmq.ErrInvalidOption]; use [Store.Add] there.
func (p *Producer) Send(ctx context.Context, m *rocketmq.Message, f func(ctx context.Context, tx *sql.Tx) error) (txn.Result, error) {
	return p.store.std.Send(ctx, p, m, f)
}

// Send is [Producer.Send].
func (a *adapter[T]) Send(ctx context.Context, p *Producer, m *rocketmq.Message, f func(ctx context.Context, tx T) error) (txn.Result, error) {
	s := a.store
	switch {
	case f == nil:
		return txn.Result{}, errNoFunction
	case a.enclosing(ctx) != nil:
		return txn.Result{}, invalid("Send would commit apart from the transaction that is running; add the message to the outbox")
	}
	if err := s.checkOnce(ctx); err != nil {
		return txn.Result{}, err
	}
	identity, err := s.identity(ctx)
	if err != nil {
		return txn.Result{}, err
	}
	res, err := p.txn.Send(ctx, withIdentity(m, identity), func(ctx context.Context, half txn.Tx) (txn.State, error) {
		began := time.Now()
		// The record comes first, so that a check waits for the transaction instead of aborting it.
		_, err := a.transact(ctx, claim{s.insertCommit, []any{half.ID, keepCommits.Milliseconds()}, 1}, f)
		if err == errClaimed {
			err = errMarked
		}
		if err == nil {
			return txn.Commit, nil
		} else if !errors.Is(err, ErrCommitUnknown) {
			return txn.Rollback, err
		}
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		switch state, failure := s.settle(ctx, half.ID, began, true); {
		case failure != nil:
			return txn.Unknown, errors.Join(err, failure)
		case state == txn.Rollback:
			return state, fmt.Errorf("sqlmq: the transaction has not committed: %v", err) // no longer ErrCommitUnknown
		}
		return txn.Commit, nil
	})
	if err == nil {
		s.outcomes.noteExpiring(ctx, s, "outcomes", 1)
	}
	return res, err
}

// Close is [txn.Producer.Close]. The database must stay open until it has returned.
func (p *Producer) Close(ctx context.Context) error { return p.txn.Close(ctx) }

func (s *Store) check(ctx context.Context, half *rocketmq.MessageView) (txn.State, error) {
	if err := s.checkOnce(ctx); err != nil {
		return txn.Unknown, err
	}
	if n := len(half.TransactionID); n == 0 || n > 64 {
		return txn.Unknown, fmt.Errorf("sqlmq: a transaction id of %d bytes is not from this package", n)
	}
	identity, err := s.identity(ctx)
	if err != nil {
		return txn.Unknown, err
	}
	own := identity != "" && half.Properties.Get(wire.PropTransactionTables) == identity
	return s.settle(ctx, half.TransactionID, half.BornAt, own)
}

// identity returns what tells the store's tables from all others, or "" if that cannot be recorded. It includes
// the name of the database, because a copy, as from a template, has the same random number.
func (s *Store) identity(ctx context.Context) (string, error) {
	if known := s.knownIdentity.Load(); known != nil {
		return *known, nil
	}
	var database string
	number, err := s.claimMeta(ctx, identityRow, 1+rand.Int64N(math.MaxInt32))
	if err == nil && s.dialect != SQLite {
		err = s.read(ctx, func(v *snapshot) error {
			return v.one(s.dialect.pick("SELECT current_database()", "SELECT COALESCE(DATABASE(), '')", ""), nil, &database)
		})
	}
	if err != nil {
		return "", s.failed("read the identity of the tables", err)
	}
	identity := ""
	if number != 0 {
		identity = hex.EncodeToString(digest(nil, strconv.FormatInt(number, 10), database)[:8])
	} else {
		s.log.Warn("cannot record the identity of the tables without INSERT on " + s.prefix + "meta, so checks roll no transaction back")
	}
	s.knownIdentity.Store(&identity)
	return identity, nil
}

// withIdentity returns a copy of m that names the tables of its transaction.
func withIdentity(m *rocketmq.Message, identity string) *rocketmq.Message {
	if m == nil || identity == "" {
		return m
	}
	marked := *m
	marked.Properties = make(map[string]string, len(m.Properties)+1)
	maps.Copy(marked.Properties, m.Properties)
	marked.Properties[wire.PropTransactionTables] = identity
	return &marked
}

// settle returns the outcome of a transaction. If that has none, and is known to use the store's own tables,
// settle keeps it from committing.
func (s *Store) settle(ctx context.Context, id string, began time.Time, own bool) (txn.State, error) {
	var committed int
	read := func() error {
		return s.read(ctx, func(v *snapshot) error {
			return v.one("SELECT committed FROM {outcomes} WHERE id = ?", []any{id}, &committed)
		})
	}
	err := read()
	if errors.Is(err, sql.ErrNoRows) {
		if !own {
			return txn.Unknown, fmt.Errorf("sqlmq: transaction %s has no record, and its message does not name these tables; "+
				"services with different databases need different producer groups", id)
		}
		if time.Since(began) > keepCommits-day { // a day for clocks that differ
			return txn.Unknown, fmt.Errorf("sqlmq: transaction %s began at %v, so its record may have been removed", id, began)
		}
		// The marker does not expire: nothing limits how late the transaction may still try to begin.
		_, err = s.write(ctx, "INSERT INTO {outcomes} (id, committed) VALUES (?, 0 {durably}) {unless duplicate}", id)
		if err == nil || s.dialect.duplicate(err) {
			err = read()
		}
	}
	switch {
	case err != nil:
		return txn.Unknown, s.failed("look up the transaction", err)
	case committed == 1:
		return txn.Commit, nil
	}
	return txn.Rollback, nil
}
