package sqlmq

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"github.com/gorocketmq/rocketmq"
)

// Retry lets the relays send a parked message again, before the others of its key. The error is
// [rocketmq.ErrNotFound] if no message with this id is parked. See also [Store.RetryAll].
func (s *Store) Retry(ctx context.Context, id string) error {
	return s.unpark(ctx, id, "retried", s.retryRows)
}

// Discard deletes a parked message, so that the later ones of its key are sent. The error is
// [rocketmq.ErrNotFound] if no message with this id is parked. See also [Store.DiscardAll].
func (s *Store) Discard(ctx context.Context, id string) error {
	return s.unpark(ctx, id, "discarded", s.deleteRows)
}

// change changes those of some rows that meet a condition, and returns their number.
type change func(ctx context.Context, rows []*row, condition string) (int64, error)

func (s *Store) unpark(ctx context.Context, id, what string, c change) error {
	if id != "" {
		if n, err := s.repair(ctx, Selection{id: id, parked: true, valid: true}, oldestFirst, what, c); n > 0 || err != nil {
			return err
		}
	}
	return fmt.Errorf("%w: sqlmq: message %q is not parked", rocketmq.ErrNotFound, id)
}

// RetryAll lets the relays try those of the selected messages now that are parked or have failed, and
// returns their number. The error is [rocketmq.ErrNotFound] if the outbox has no selected message.
//
// After another error, the number says how many are done; call it again for the rest.
func (s *Store) RetryAll(ctx context.Context, sel Selection) (int64, error) {
	return s.repair(ctx, sel, oldestFirst, "retried", s.retryRows)
}

func (s *Store) retryRows(ctx context.Context, rows []*row, condition string) (int64, error) {
	failed := slices.DeleteFunc(slices.Clone(rows), func(r *row) bool { return r.failures == 0 && r.state != stateParked })
	return s.update(ctx, seqsOf(failed), "state = {ready}, due_ms = 0", condition)
}

// DiscardAll deletes the selected messages, whether they are parked or not, and returns their number.
// Those that a relay is sending at that moment may still arrive. The errors are as for [Store.RetryAll].
func (s *Store) DiscardAll(ctx context.Context, sel Selection) (int64, error) {
	return s.repair(ctx, sel, newestFirst, "discarded", s.deleteRows) // the first of a key holds back the others until the end
}

func (s *Store) repair(ctx context.Context, sel Selection, dir direction, what string, c change) (total int64, err error) {
	condition := ""
	if sel.parked {
		condition = "AND state + 0 = {parked}"
	}
	err = s.walk(ctx, sel, dir, func(rows []*row) error {
		n, err := c(ctx, rows, condition)
		if total += n; err == nil {
			s.release(ctx, rows)
		}
		return s.failed("change the outbox", err)
	})
	s.logRepair(what, sel, total)
	return total, err
}

func (s *Store) logRepair(what string, sel Selection, n int64, args ...any) {
	if n > 0 {
		s.log.Warn("messages of the outbox were "+what, append(args, "with", sel.String(), "messages", n)...)
	}
}

// release defers one row behind each of rows that was parked. A relay that meets it defers the others.
func (s *Store) release(ctx context.Context, rows []*row) {
	defer s.relays.notify(repaired)
	var behind []*row
	err := s.read(ctx, func(v *snapshot) error {
		behind = nil
		for _, r := range rows {
			if r.state == stateParked && r.lane != 0 {
				one, err := v.waitingIn(r.lane, 1)
				if err != nil {
					return err
				}
				behind = append(behind, one...)
			}
		}
		return nil
	})
	if err == nil {
		err = s.deferRows(ctx, behind, "")
	}
	if err != nil {
		s.log.Debug("cannot release waiting messages; a relay's survey will", "err", err)
	}
}

// Redirect moves the selected messages to another topic, and returns their number. They keep their ids and their
// order, and follow the messages that were added for that topic before. If the old topic takes a message while
// the call runs, that may arrive at both.
//
// The errors are as for [Store.RetryAll], or [rocketmq.ErrInvalidMessage] for an invalid topic. It stops at a
// damaged message; discard that one.
func (s *Store) Redirect(ctx context.Context, sel Selection, topic string) (total int64, err error) {
	if err := (&rocketmq.Message{Topic: topic, Body: []byte{0}}).Validate(); err != nil {
		return 0, err
	}
	// Rows that hold back their key are deleted last, or the others would be sent to the old topic. If the call is
	// repeated after an error, they are copied again, with the same ids.
	var firsts []*row
	err = s.walk(ctx, sel, oldestFirst, func(rows []*row) error {
		return s.withMessages(ctx, rows, func(rows []*row) error {
			var moved []int64
			for _, r := range rows {
				if r.topic == topic {
					return invalid("message %q already has the topic %q", r.id, topic)
				} else if r.lane != 0 && (r.failures > 0 || r.state == stateParked) {
					firsts = append(firsts, &row{seq: r.seq, lane: r.lane, state: r.state})
				} else {
					moved = append(moved, r.seq)
				}
			}
			err := s.copyTo(ctx, topic, rows, moved)
			if err == nil {
				total += int64(len(rows))
				s.relays.notify(committed)
			}
			return err
		})
	})
	for rows := range slices.Chunk(firsts, pageRows) {
		if err == nil {
			_, err = s.deleteRows(ctx, rows, "")
			err = s.failed("change the outbox", err)
			s.release(ctx, rows)
		}
	}
	s.logRepair("redirected", sel, total, "to", topic)
	return total, err
}

// copyTo adds copies of rows for a topic, and deletes some rows in the same transaction. A row never
// changes its topic or lane, because a relay may have read them.
func (s *Store) copyTo(ctx context.Context, topic string, rows []*row, remove []int64) error {
	_, err := s.std.attempts(ctx, claim{}, func(ctx context.Context, tx *sql.Tx) error {
		w := inserter{store: s, exec: func(ctx context.Context, statement string, args ...any) (int64, error) {
			return s.std.driver.Exec(ctx, tx, statement, args...)
		}}
		for _, r := range rows {
			m, err := decode(r.stored)
			if err == nil {
				m.Topic = topic
				err = w.add(ctx, r.id, m, r.age().Milliseconds())
			}
			if err != nil {
				return fmt.Errorf("sqlmq: redirect message %q: %w", r.id, err)
			}
		}
		if err := w.flush(ctx); err != nil || len(remove) == 0 {
			return err
		}
		template, args := s.deleteStatement(remove, true)
		for statement := range strings.SplitSeq(s.script(template, args), "; ") {
			if _, err := w.exec(ctx, statement); err != nil {
				return s.failed("change the outbox", err)
			}
		}
		return nil
	})
	return err
}
