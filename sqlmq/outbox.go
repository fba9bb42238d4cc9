package sqlmq

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/send"
	"github.com/gorocketmq/rocketmq/producer"
)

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
// A message with a delay leaves the outbox at once, and waits at a broker. Brokers before 5.0 cannot keep DelayFor and DeliverAt, and later ones
// refuse more than their limit of a few days; use [Store.Schedule] for those. If the client already knows that all brokers of
// the topic are too old, Add fails with [rocketmq.ErrUnsupported]. If it does not know that yet, Add succeeds, and the message
// counts as failing until it is due.
//
// Any other error is [rocketmq.ErrInvalidMessage] as for [rocketmq.Message.Validate], [ErrSchema], or that
// of the database. Roll tx back after an error: it may have some of the messages. In a transaction
// of your own, Add notices missing tables and another namespace, but does not check their version.
func (s *Store) Add(ctx context.Context, tx Execer, msgs ...*rocketmq.Message) error {
	return s.writeTo(ctx, tx, opAdd, func(exec execFunc) error { return s.add(ctx, exec, msgs) })
}

// Add is [Store.Add].
func (a *adapter[T]) Add(ctx context.Context, tx T, msgs ...*rocketmq.Message) error {
	return a.writeTo(ctx, tx, opAdd, func(exec execFunc) error { return a.store.add(ctx, exec, msgs) })
}

func (s *Store) add(ctx context.Context, exec execFunc, msgs []*rocketmq.Message) error {
	pending := inserter{store: s, exec: exec}
	if len(s.middleware) == 0 {
		for _, m := range msgs {
			if err := pending.addNew(ctx, s.newID(), m); err != nil {
				return err
			}
		}
		return pending.flush(ctx)
	}
	add := s.withMiddleware(func(ctx context.Context, m *rocketmq.Message) (res rocketmq.SendResult, err error) {
		one, id := pending, s.newID()
		if err = one.addNew(ctx, id, m); err == nil {
			err = one.flush(ctx)
		}
		if err == nil {
			res.MessageID = id
		}
		return res, err
	})
	for _, m := range msgs {
		if _, err := add(ctx, m); err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) withMiddleware(write producer.SendFunc) producer.SendFunc {
	for _, wrap := range slices.Backward(s.middleware) {
		write = wrap(write)
	}
	return write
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

// addNew adds a message of the user's. A message that is in the outbox already is not refused for its delay.
func (w *inserter) addNew(ctx context.Context, id string, m *rocketmq.Message) error {
	if err := (delays{w.store.handle.Runtime}).check(m); err != nil {
		return err
	}
	return w.add(ctx, id, m, 0)
}

func (w *inserter) add(ctx context.Context, id string, m *rocketmq.Message, ageMs int64) error {
	if err := checkStorable(m); err != nil {
		return err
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

func checkStorable(m *rocketmq.Message) error {
	if err := m.Validate(); err != nil {
		return err
	}
	if m.Verbatim != nil {
		return fmt.Errorf("%w: topic %q: the outbox does not store Message.Verbatim", rocketmq.ErrInvalidMessage, m.Topic)
	}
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
