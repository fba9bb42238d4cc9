package sqlmq

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"
)

// survey finds what other processes have left: topics with deferred rows, deferred rows without a
// place, and waiting rows whose lane has no parked one. It needs no lease.
func (f *forwarder) survey(ctx context.Context) error {
	d, began := &f.deferred, time.Now()
	if began.Before(d.nextSurvey) {
		return nil
	}
	maps.DeleteFunc(d.retryAt, func(_ int64, at time.Time) bool { return at.Before(began) })
	f.sender.forgetIdle()
	var unplaced, waiting []*row
	var parked map[int64]stateSet
	if err := f.read(func(v *snapshot) (err error) {
		if empty, err := v.empty(f.spans.get()); err != nil || empty {
			return err
		}
		for from := int64(-1 << 62); from < 0; {
			rows, err := v.deferredBetween(from, -1, 1)
			if err != nil {
				return err
			} else if len(rows) == 0 {
				break
			}
			d.note(rows)
			from = rows[0].place | placesOfTopic + 1
		}
		if unplaced, err = v.deferredBetween(0, math.MaxInt64, f.limit); err != nil {
			return err
		}
		if waiting, err = v.rows(withKeys, "{by outbox_lane} WHERE state = {waiting} AND lane > ? ORDER BY lane LIMIT ?", d.nextLane, f.limit); err == nil {
			parked, err = v.laneStates(waiting, stateParked)
		}
		return err
	}); err != nil {
		return err
	}
	pause := min(50*time.Since(began), leaseTime)
	if d.nextLane = firstLane; len(waiting) == f.limit {
		d.nextLane = waiting[len(waiting)-1].lane
	} else {
		pause = max(pause, time.Second)
	}
	d.surveyMore = len(waiting) == f.limit || len(unplaced) == f.limit
	found := append(unplaced, slices.DeleteFunc(waiting, func(r *row) bool { return parked[r.lane] != 0 })...)
	if d.surveyMore && len(found) > 0 {
		pause = 0
	}
	d.nextSurvey, f.pending.deferred = time.Now().Add(pause), append(f.pending.deferred, found...)
	return f.record(ctx)
}

// empty reports whether the outbox has no row. Unlike the other queries of a survey, it skips deleted ones.
func (v *snapshot) empty(list []span) (bool, error) {
	for _, in := range list {
		if found, err := v.first("SELECT seq FROM {outbox} "+inSpan, []any{in.after, in.upTo}, new(int64)); err != nil || found {
			return false, err
		}
	}
	return true, nil
}
