package sqlmq

import (
	"context"
	"database/sql"
	"encoding/binary"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/send"
	"github.com/gorocketmq/rocketmq/producer"
)

// Execer is the transaction to which [Store.Add] writes: a [*sql.Tx], a *sqlx.Tx, the DBTX of
// sqlc, or the Statement.ConnPool of a GORM transaction. Pools and connections, such as a [*sql.DB]
// or a [*sql.Conn], are refused as [rocketmq.ErrInvalidOption].
type Execer interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
}

// Add writes messages to the outbox in tx. A [Relay] sends them if tx commits. Each gets its id
// now, and keeps it however often it is sent. Add does not need a broker. One statement writes
// up to 128 messages or 1 MiB.
//
// The relays of this store are woken when [Store.Transact], an [Inbox] or a [Producer] commits. After
// an Add to a transaction of your own they look for the commit after 1 ms, and then ever more rarely.
//
// [rocketmq.DelayFor] counts from this call, by the database's clock. [rocketmq.DelayLevel] counts
// from the send, because only the broker knows the durations of its levels.
//
// The error is [rocketmq.ErrInvalidMessage] as for [rocketmq.Message.Validate], [ErrSchema], or that
// of the database. Roll tx back after an error: it may have some of the messages. In a transaction
// of your own, Add notices missing tables and another namespace, but does not check their version.
func (s *Store) Add(ctx context.Context, tx Execer, msgs ...*rocketmq.Message) error {
	switch v := tx.(type) {
	case nil:
		return errNoTx
	case *sql.Tx:
		return s.std.Add(ctx, v, msgs...)
	case interface{ Commit() error }:
	case interface{ Stats() sql.DBStats }, interface{ Ping() error }, interface{ PingContext(context.Context) error },
		interface{ GetDBConn() (*sql.DB, error) }:
		return invalid("Add needs a transaction, not a %T, which would commit the messages at once", tx)
	}
	endAdd := s.std.enclosing(ctx).beginAdd() // tx may wrap the transaction of ctx
	defer endAdd()
	exec := func(ctx context.Context, statement string, args ...any) (int64, error) {
		_, err := tx.ExecContext(ctx, statement, args...)
		return 0, err
	}
	if err := s.add(ctx, exec, msgs); err != nil {
		return err
	}
	s.relays.notify(added)
	if q, ok := tx.(rowQuerier); ok {
		return s.checkNamespaceIn(func(query string) (int64, error) { return queryInt(ctx, q, query) })
	}
	return nil
}

var errNoTx = invalid("the transaction is nil")

// Add is [Store.Add].
func (a *Adapter[T]) Add(ctx context.Context, tx T, msgs ...*rocketmq.Message) error {
	var none T
	if tx == none {
		return errNoTx
	}
	s := a.store
	in := a.scopeOf(ctx, tx)
	endAdd := in.beginAdd()
	defer endAdd()
	exec := func(ctx context.Context, statement string, args ...any) (int64, error) {
		return a.driver.Exec(ctx, tx, statement, args...)
	}
	if err := s.add(ctx, exec, msgs); err != nil {
		return err
	}
	if in != nil && in.store == s {
		in.added.Store(true)
		return nil
	}
	s.relays.notify(added)
	return s.checkNamespaceIn(func(query string) (int64, error) { return a.driver.QueryInt(ctx, tx, query) })
}

// scopeOf returns the scope in which ctx uses a transaction, or nil if the transaction is the user's own.
func (a *Adapter[T]) scopeOf(ctx context.Context, tx T) *scope {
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

// execFunc runs a statement in a transaction.
type execFunc func(ctx context.Context, statement string, args ...any) (rows int64, err error)

func (s *Store) add(ctx context.Context, exec execFunc, msgs []*rocketmq.Message) error {
	pending := inserter{store: s, exec: exec}
	if len(s.middleware) == 0 {
		for _, m := range msgs {
			if err := pending.add(ctx, s.newID(), m, 0); err != nil {
				return err
			}
		}
		return pending.flush(ctx)
	}
	add := producer.SendFunc(func(ctx context.Context, m *rocketmq.Message) (res rocketmq.SendResult, err error) {
		one, id := pending, s.newID()
		if err = one.add(ctx, id, m, 0); err == nil {
			err = one.flush(ctx)
		}
		if err == nil {
			res.MessageID = id
		}
		return res, err
	})
	for _, wrap := range slices.Backward(s.middleware) {
		add = wrap(add)
	}
	for _, m := range msgs {
		if _, err := add(ctx, m); err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) newID() string { return string(s.handle.Runtime.AppendID(nil, time.Now())) }

// The limits of one INSERT. A larger message has a statement of its own.
const (
	insertRows  = 128
	insertBytes = 1 << 20
)

// inserter collects the rows of one INSERT into the outbox.
type inserter struct {
	store       *Store
	exec        execFunc
	args        []any
	rows, bytes int
}

func (w *inserter) add(ctx context.Context, id string, m *rocketmq.Message, ageMs int64) error {
	if err := m.Validate(); err != nil {
		return err
	}
	if m.Verbatim != nil {
		return fmt.Errorf("%w: topic %q: the outbox does not store Message.Verbatim", rocketmq.ErrInvalidMessage, m.Topic)
	}
	stored := encode(m)
	if w.rows == insertRows || w.bytes+len(stored) > insertBytes {
		if err := w.flush(ctx); err != nil {
			return err
		}
	}
	w.args, w.rows, w.bytes = append(w.args, id, m.Topic, laneOf(m), stored, ageMs), w.rows+1, w.bytes+len(stored)
	return nil
}

func (w *inserter) flush(ctx context.Context) error {
	statement := w.store.insertMessage
	if w.rows == 0 {
		return nil
	} else if w.rows > 1 {
		statement = w.store.insertMessages(w.rows)
	}
	_, err := w.exec(ctx, statement, w.args...)
	w.args, w.rows, w.bytes = nil, 0, 0
	return w.store.failed("add to the outbox", err)
}

func (s *Store) insertMessages(n int) string {
	return s.dialect.withParameters(s.expand("INSERT INTO {outbox} (message_id, topic, lane, message, added_ms) VALUES (?, ?, ?, ?, {now} - ? {durably})" +
		strings.Repeat(", (?, ?, ?, ?, {now} - ?)", n-1)))
}

// laneOf identifies the messages that keep their order. It is 0 for those without a sharding key or lite topic.
func laneOf(m *rocketmq.Message) int64 {
	key := send.KeyOf(m)
	if key == "" {
		return 0
	}
	return int64(binary.BigEndian.Uint64(digest(nil, m.Topic, key)) | 1)
}
