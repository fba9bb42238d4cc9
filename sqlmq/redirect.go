package sqlmq

// A row never changes its topic or lane, because a relay may have read them. So a redirect adds a copy, in
// the transaction that deletes the row. Rows that hold back their key must stay until the others have gone, or those
// would be sent to the old topic. They are parked with a mark instead, and deleted at the end.

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gorocketmq/rocketmq"
)

// redirected is that mark, in last_error. It is stored data, and must need no escaping.
const (
	redirected       = "redirected, and only holds back its key: if this stays, repeat the redirect"
	unlessRedirected = "AND last_error <> '" + redirected + "'"
)

var errRowsChanged = errors.New("sqlmq: a relay or another repair keeps changing the messages")

// Redirect moves the selected messages to another topic, and returns their number. They keep their ids and their
// order, and follow the messages that were added for that topic before. Each is moved once, also if calls overlap
// or are repeated. Messages of their keys that are not selected go on to the old topic. If that takes a
// selected message while the call runs, it may arrive at both.
//
// The errors are as for [Store.RetryAll], [rocketmq.ErrInvalidMessage] for an invalid topic, or
// [rocketmq.ErrInvalidOption] if all selected messages have that topic. It stops at a message that is damaged or
// from a newer version of the library; the error says which.
func (s *Store) Redirect(ctx context.Context, sel Selection, topic string) (int64, error) {
	if err := (&rocketmq.Message{Topic: topic, Body: []byte{0}}).Validate(); err != nil {
		return 0, err
	}
	d := &redirect{Store: s, topic: topic, marked: map[int64]*row{}}
	elsewhere := false
	err := s.walk(ctx, sel, oldestFirst, func(rows []*row) error {
		rows = slices.DeleteFunc(rows, func(r *row) bool { return r.topic == topic }) // such as the copies of an earlier call
		elsewhere = elsewhere || len(rows) > 0
		return repeat(ctx, func(err error) bool { return err == errRowsChanged }, func() error {
			return s.withMessages(ctx, rows, func(rows []*row) error { return d.move(ctx, rows) })
		})
	})
	if err == nil && !elsewhere {
		return 0, invalid("the selected messages already have the topic %q", topic)
	}
	for rows := range slices.Chunk(slices.Collect(maps.Values(d.marked)), pageRows) {
		if err == nil {
			_, err = s.deleteRows(ctx, rows, "")
			err = s.failed("change the outbox", err)
			s.release(ctx, rows)
		}
	}
	s.logRepair("redirected", sel, d.moved, "to", topic)
	return d.moved, err
}

// redirect is the state of one call of [Store.Redirect].
type redirect struct {
	*Store
	topic  string
	moved  int64
	marked map[int64]*row
}

// move moves all of rows or none. It may return errRowsChanged.
func (d *redirect) move(ctx context.Context, rows []*row) error {
	var fresh []*row
	var mark, remove []int64
	for _, r := range rows {
		if r.reason == redirected || r.lane != 0 && (r.failures > 0 || r.state == stateParked) {
			d.marked[r.seq] = &row{seq: r.seq, lane: r.lane, state: stateParked}
			if r.reason == redirected {
				continue
			}
			mark = append(mark, r.seq)
		} else {
			remove = append(remove, r.seq)
		}
		fresh = append(fresh, r)
	}
	_, err := d.std.attempts(ctx, claim{}, func(ctx context.Context, tx *sql.Tx) error {
		if len(mark) > 0 {
			template, args := d.updateStatement(mark, "state = {parked}, due_ms = 0, last_error = ?", unlessRedirected, redirected)
			if err := d.changeAll(ctx, tx, len(mark), template, args); err != nil {
				return err
			}
		}
		if len(remove) > 0 {
			template, args := d.deleteStatement(remove, true)
			if err := d.changeAll(ctx, tx, len(remove), template+" "+unlessRedirected, args); err != nil {
				return err
			}
		}
		return d.addCopies(ctx, tx, fresh)
	})
	if err == nil {
		d.moved += int64(len(fresh))
		d.relays.notify(committed)
	}
	return err
}

// changeAll runs a statement that must change n rows.
func (d *redirect) changeAll(ctx context.Context, tx *sql.Tx, n int, template string, args []any) (err error) {
	var changed int64
	for statement := range strings.SplitSeq(d.script(template, args), "; ") {
		if changed, err = d.std.driver.Exec(ctx, tx, statement); err != nil {
			return d.failed("change the outbox", err)
		}
	}
	if changed != int64(n) {
		return errRowsChanged
	}
	return nil
}

func (d *redirect) addCopies(ctx context.Context, tx *sql.Tx, rows []*row) error {
	w := inserter{store: d.Store, exec: func(ctx context.Context, statement string, args ...any) (int64, error) {
		return d.std.driver.Exec(ctx, tx, statement, args...)
	}}
	for _, r := range rows {
		m, err := decode(r.stored)
		if err == nil {
			m.Topic = d.topic
			err = w.add(ctx, r.id, m, r.age().Milliseconds())
		}
		if err != nil {
			return fmt.Errorf("sqlmq: redirect message %q: %w", r.id, err)
		}
	}
	return w.flush(ctx)
}
