package sqlmq

// Timers that are due and stay in their table show that no relay moves them, or that the relays are behind.

import (
	"context"
	"time"
)

// maxTimerLag is how late a timer may be before that counts as a problem.
const maxTimerLag = time.Minute

func (r *Relay) mayHaveOverdueTimers() bool {
	until := r.noTimersUntil.Load()
	return r.store.hasTimers() && (until == nil || time.Now().After(*until))
}

// timerLag returns the longest time for which one of the first timers has been due, or 0. A timer for a time in the past is late from when it was scheduled.
func (v *snapshot) timerLag() (time.Duration, error) {
	var lagMs int64
	now := v.timerNow()
	err := v.one("SELECT COALESCE("+now+" - MIN(CASE WHEN added_ms > due_ms THEN added_ms ELSE due_ms END), 0) FROM "+
		"(SELECT added_ms, due_ms FROM {timers} {by timers_due} WHERE due_ms <= "+now+" ORDER BY due_ms, id LIMIT ?) t", []any{pageRows}, &lagMs)
	return time.Duration(max(lagMs, 0)) * time.Millisecond, err
}

// countOverdue counts the timers that are due, in short statements.
func countOverdue(ctx context.Context, read readFunc) (n int64, lag time.Duration, err error) {
	var last *timerRow // the last timer that is counted
	for {
		var end timerRow
		var rows int64
		err := read(ctx, func(v *snapshot) (err error) {
			if last == nil {
				if lag, err = v.timerLag(); err != nil {
					return err
				}
			}
			after, args := v.dialect.afterTimer(last)
			page := "(SELECT due_ms, id FROM {timers} {by timers_due} WHERE " + after + " AND due_ms <= " + v.timerNow() + " ORDER BY due_ms, id LIMIT ?) t"
			args = append(args, scanRows)
			if err := v.one("SELECT COUNT(*) FROM "+page, args, &rows); err != nil || rows < scanRows {
				return err
			}
			return v.one("SELECT due_ms, id FROM "+page+" ORDER BY due_ms DESC, id DESC", args, &end.dueMs, &end.timerID)
		})
		n += rows
		if err != nil || rows < scanRows {
			return n, lag, err
		}
		last = &end
	}
}

// warnOfOverdueTimers is for a store that moves no timers, and checks at most once a minute. If no relay runs,
// nothing else would report that they are not sent.
func (s *Store) warnOfOverdueTimers(ctx context.Context) {
	now := time.Now().Unix()
	last := s.overdueChecked.Load()
	hasMover := s.timerPoll.Load() > 0
	if hasMover || now-last < 60 || !s.overdueChecked.CompareAndSwap(last, now) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	var lag time.Duration
	err := s.read(ctx, func(v *snapshot) (err error) {
		lag, err = v.timerLag()
		return err
	})
	if err == nil && lag > maxTimerLag {
		s.log.Warn("timers are overdue; run a relay to send them", "by", lag)
	}
}
