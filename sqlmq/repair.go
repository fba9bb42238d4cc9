package sqlmq

import (
	"context"
	"slices"

	"github.com/gorocketmq/rocketmq/internal/base/lograte"
)

// change changes those of some rows that meet a condition, and returns their number.
type change func(ctx context.Context, rows []*row, condition string) (int64, error)

// RetryAll lets the relays try those of the selected messages now that are parked or have failed, and
// returns their number. The error is [rocketmq.ErrNotFound] if the outbox has no selected message, and
// [rocketmq.ErrInvalidOption] if [ByID] or [AllParked] meets a message whose [Store.Redirect] is unfinished.
//
// After another error, at least that many are done; call it again for the rest.
func (s *Store) RetryAll(ctx context.Context, sel Selection) (int64, error) {
	return s.repair(ctx, sel, oldestFirst, "retried", s.retryRows)
}

func (s *Store) retryRows(ctx context.Context, rows []*row, condition string) (int64, error) {
	failed := slices.DeleteFunc(slices.Clone(rows), func(r *row) bool { return r.failures == 0 && r.state != stateParked })
	return s.update(ctx, seqsOf(failed), "state = {ready}, due_ms = 0", condition+" "+unlessRedirected)
}

// DiscardAll deletes the selected messages, whether they are parked or not, and returns their number.
// Those that a relay is sending at that moment may still arrive. The errors are as for [Store.RetryAll].
//
// The later messages of a discarded one's key are then sent. A relay first updates all their rows, so a key
// with very many takes a while to go on.
func (s *Store) DiscardAll(ctx context.Context, sel Selection) (int64, error) {
	return s.repair(ctx, sel, newestFirst, "discarded", s.deleteRows) // the first of a key holds back the others until the end
}

func (s *Store) repair(ctx context.Context, sel Selection, dir direction, what string, c change) (total int64, err error) {
	condition := ""
	if sel.parked {
		condition = "AND state + 0 = {parked}"
	}
	err = s.walk(ctx, sel, dir, func(rows []*row) error {
		// A redirect's mark keeps the rest of its key from the old topic, so it may only go together with that rest.
		if i := slices.IndexFunc(rows, func(r *row) bool { return r.reason == redirected }); i >= 0 && sel.topic == "" {
			return invalid("message %q is being redirected from %q; if that was interrupted, repeat it", rows[i].id, rows[i].topic)
		}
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
		s.log.WarnContext(lograte.Exempt(context.Background()), "messages of the outbox were "+what, append(args, "each", sel.condition(), "messages", n)...)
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
