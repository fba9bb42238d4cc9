package sqlmq

import (
	"context"
	"database/sql"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/producer"
)

// The states of a row of the outbox, as SQL. Rows that cannot be sent now leave the ready state,
// so that they cost nothing when a relay looks for work.
const (
	stateReady   = "0"
	stateFailed  = "1" // it becomes ready at due_ms, which is 0 in all other states
	stateParked  = "2"
	stateWaiting = "3" // behind a failed or parked row of its lane
)

// Execer is the transaction to which [Store.Add] writes: a [*sql.Tx], a *sqlx.Tx, the DBTX of
// sqlc, or the Statement.ConnPool of a GORM transaction. A [*sql.DB] is refused as
// [rocketmq.ErrInvalidOption].
type Execer interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
}

// Add writes messages to the outbox in tx. A [Relay] sends them if tx commits. Each gets its id
// now, and keeps it however often it is sent. Add does not need a broker.
//
// The relays of this store are woken when [Store.Transact], an [Inbox] or a [Producer] commits. After
// an Add to a transaction of your own they look for the commit after 1 ms, and then ever more rarely.
//
// [rocketmq.DelayFor] counts from this call, by the database's clock. [rocketmq.DelayLevel] counts
// from the send, because only the broker knows the durations of its levels.
//
// The error is [rocketmq.ErrInvalidMessage] as for [rocketmq.Message.Validate], [ErrSchema], or that
// of the database. Roll tx back after an error: it may have some of the messages. In a transaction
// of your own, Add notices missing tables, but does not check their version.
func (s *Store) Add(ctx context.Context, tx Execer, msgs ...*rocketmq.Message) error {
	if own, ok := tx.(*sql.Tx); tx == nil || ok && own == nil {
		return fmt.Errorf("%w: sqlmq: the transaction is nil", rocketmq.ErrInvalidOption)
	}
	if _, pool := tx.(interface{ Stats() sql.DBStats }); pool {
		return fmt.Errorf("%w: sqlmq: Add needs a transaction, not a %T, which would commit the messages at once", rocketmq.ErrInvalidOption, tx)
	}
	add := producer.SendFunc(func(ctx context.Context, m *rocketmq.Message) (rocketmq.SendResult, error) {
		if err := m.Validate(); err != nil {
			return rocketmq.SendResult{}, err
		}
		id := string(s.handle.Runtime.AppendID(nil, time.Now()))
		if _, err := tx.ExecContext(ctx, s.insertMessage, id, m.Topic, laneOf(m), encode(m)); err != nil {
			return rocketmq.SendResult{}, s.failed("add to the outbox", err)
		}
		return rocketmq.SendResult{MessageID: id}, nil
	})
	for _, wrap := range slices.Backward(s.middleware) {
		add = wrap(add)
	}
	for _, m := range msgs {
		if _, err := add(ctx, m); err != nil {
			return err
		}
	}
	if r, ok := ctx.Value(runningKey{s}).(*running); ok && tx == Execer(r.tx) {
		r.added.Store(true)
	} else {
		s.relays.notify(added)
	}
	return nil
}

// laneOf identifies the messages that keep their order. It is 0 for those without a sharding key.
func laneOf(m *rocketmq.Message) int64 {
	if m.ShardingKey == "" {
		return 0
	}
	return int64(binary.BigEndian.Uint64(digest(nil, m.Topic, m.ShardingKey)) | 1)
}

// Parked is a message of the outbox that was refused for good.
type Parked struct {
	ID      string
	Message *rocketmq.Message // nil if the row is damaged
	AddedAt time.Time         // by the database's clock
	Reason  string
}

// Parked returns an iterator over the parked messages, oldest first. The loop may call
// [Store.Retry] and [Store.Discard]. It ends after an error.
func (s *Store) Parked(ctx context.Context) iter.Seq2[Parked, error] {
	type parked struct {
		Parked
		seq, added int64
		stored     []byte
	}
	fields := func(p *parked) []any { return []any{&p.seq, &p.ID, &p.added, &p.Reason, &p.stored} }
	query := s.expand("SELECT seq, message_id, added_ms, last_error, message FROM {outbox} WHERE " + inState(stateParked) + " AND seq > ? ORDER BY seq LIMIT 16")
	return func(yield func(Parked, error) bool) {
		if err := s.checkSchema(ctx); err != nil {
			yield(Parked{}, err)
			return
		}
		for after := int64(0); ; {
			page, err := queryAll(ctx, s, fields, query, after)
			if err != nil {
				yield(Parked{}, s.failed("list parked messages", err))
				return
			} else if len(page) == 0 {
				return
			}
			for _, p := range page {
				after, p.AddedAt = p.seq, time.UnixMilli(p.added)
				p.Message, _ = decode(p.stored) // Reason has the error
				if !yield(p.Parked, nil) {
					return
				}
			}
		}
	}
}

func inState(state string) string { return "state = " + state + " AND due_ms = 0" }

// Retry lets the relays send a parked message again, before the others of its key. The error is
// [rocketmq.ErrNotFound] if no message with this id is parked.
func (s *Store) Retry(ctx context.Context, id string) error {
	return s.unpark(ctx, id, "UPDATE {outbox} {by primary key} SET state = "+stateReady)
}

// Discard deletes a parked message, so that the later ones of its key are sent. The error is
// [rocketmq.ErrNotFound] if no message with this id is parked.
func (s *Store) Discard(ctx context.Context, id string) error {
	return s.unpark(ctx, id, "DELETE FROM {outbox}")
}

func (s *Store) unpark(ctx context.Context, id, change string) error {
	if err := s.checkSchema(ctx); err != nil {
		return err
	}
	var seq, rows int64
	err := s.queryRow(ctx, s.expand("SELECT seq FROM {outbox} WHERE "+inState(stateParked)+" AND message_id = ?"), []any{printable(id)}, &seq)
	if err == nil {
		rows, err = s.exec(ctx, s.expand(change+" WHERE state = "+stateParked+" AND seq = ?"), seq)
	}
	if errors.Is(err, sql.ErrNoRows) || err == nil && rows == 0 {
		return fmt.Errorf("%w: sqlmq: message %q is not parked", rocketmq.ErrNotFound, id)
	}
	s.relays.notify(unparked)
	return s.failed("change a parked message", err)
}

// printable returns a text that fits into last_error, whatever the encoding of the database.
func printable(text string) string {
	b := []byte(text[:min(len(text), 1000)])
	for i, c := range b {
		if c < ' ' || c > '~' {
			b[i] = '?'
		}
	}
	return string(b)
}

// An event is something in this process that concerns the relays.
type event int

const (
	committed event = iota // a transaction with messages has ended
	added                  // a transaction of the user has messages, and may commit soon
	unparked
	events
)

// listener has one slot for each event.
type listener [events]chan struct{}

// signals passes events to the running relays of a store.
type signals struct{ listeners sync.Map }

func (s *signals) listen() (l *listener, stop func()) {
	l = new(listener)
	for e := range l {
		l[e] = make(chan struct{}, 1)
	}
	s.listeners.Store(l, nil)
	return l, func() { s.listeners.Delete(l) }
}

func (s *signals) notify(e event) {
	for l := range s.listeners.Range {
		select {
		case l.(*listener)[e] <- struct{}{}:
		default:
		}
	}
}
