package sqlmq

// Deferred rows are read in the order of their places: topics take turns, and so do the lanes of a topic.
// A page begins at a place, so it has the first deferred rows of each of its lanes.

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"
)

const (
	firstLane = math.MinInt64
	// roundPause follows a round through a topic in which nothing could be sent.
	roundPause = 250 * time.Millisecond
)

// deferredRows is what a forwarder knows of the rows that are not ready. Only its pace depends on that.
type deferredRows struct {
	topics     map[string]*deferredTopic
	retryAt    map[int64]time.Time // of rows that have failed
	nextSurvey time.Time
	nextLane   int64 // where the survey of waiting rows continues
	surveyMore bool  // it has not reached the end
}

type deferredTopic struct {
	name     string
	first    int64     // place
	next     int64     // where the round continues
	advanced bool      // in this round
	due      time.Time // of the next page
}

// note takes rows that are deferred.
func (d *deferredRows) note(rows []*row) {
	for _, r := range rows {
		if d.topics[r.topic] == nil {
			first := firstPlace(r.topic)
			d.topics[r.topic] = &deferredTopic{name: r.topic, first: first, next: first}
		}
	}
}

// nextDeferred returns the topic that is due first, or nil.
func (f *forwarder) nextDeferred() (next *deferredTopic, due time.Time) {
	for _, t := range f.deferred.topics {
		at, known := f.sender.opensAt(t.name)
		if t.due.After(at) {
			at = t.due
		}
		if known && (next == nil || at.Before(due)) {
			next, due = t, at
		}
	}
	return next, due
}

// untilDeferred shortens a wait if deferred rows or a survey are due before its end.
func (f *forwarder) untilDeferred(wait time.Duration) time.Duration {
	if t, due := f.nextDeferred(); t != nil {
		wait = min(wait, time.Until(due))
	}
	if f.deferred.surveyMore {
		wait = min(wait, time.Until(f.deferred.nextSurvey))
	}
	return max(wait, 0)
}

// sendDeferred sends a page of the topic whose turn it is.
func (f *forwarder) sendDeferred(ctx context.Context) error {
	began := time.Now()
	t, due := f.nextDeferred()
	if t == nil || due.After(began) {
		return nil
	}
	var p deferredPage
	if err := f.read(func(v *snapshot) (err error) {
		p, err = f.readDeferred(v, t)
		return err
	}); err != nil {
		return err
	}
	if len(p.rows) == 0 && t.next == t.first {
		delete(f.deferred.topics, t.name)
		return nil
	}
	f.pending.waiting, f.pending.deferred = append(f.pending.waiting, p.waiting...), append(f.pending.deferred, p.released...)
	took, flights := time.Since(began), f.sender.started
	err := f.send(ctx, p.free)

	advanced := f.sender.started > flights || len(p.waiting)+len(p.released) > 0
	var pause time.Duration
	if t.advanced = t.advanced || advanced; advanced {
		f.worked = time.Now()
	} else {
		pause = 9 * took // the search for rows that can be sent takes a tenth of the time
	}
	if len(p.rows) == f.limit {
		t.next = p.rows[len(p.rows)-1].place + 1
	} else {
		if pause = max(pause, roundPause); t.advanced {
			pause = 0
		}
		t.next, t.advanced = t.first, false
	}
	t.due = time.Now().Add(pause)
	return err
}

type deferredPage struct {
	rows     []*row
	free     []*row // to be sent
	waiting  []*row // behind a parked row
	released []*row // waiting rows of lanes without a parked one
}

func (f *forwarder) readDeferred(v *snapshot, t *deferredTopic) (p deferredPage, err error) {
	if p.rows, err = v.deferredBetween(t.next, t.first+placesOfTopic, f.limit); err != nil || len(p.rows) == 0 {
		return p, err
	}
	// Relays of release 9a398a79 make deferred rows ready, and defer rows without a place. Either may be
	// earlier than a row of the page.
	unplaced, err := v.deferredBetween(0, math.MaxInt64, 1)
	if err != nil {
		return p, err
	}
	ready, err := f.firstReady(v, withKeys, 1)
	if err != nil {
		return p, err
	}
	afterReady := func(r *row) bool { return len(ready) > 0 && r.seq > ready[0].seq }
	states := []int{stateParked, stateWaiting}
	if slices.ContainsFunc(p.rows, afterReady) {
		states = append(states, stateReady)
	}
	held, err := v.laneStates(p.rows, states...)
	if err != nil {
		return p, err
	}

	var free []int64
	now, stopped := time.Now(), map[int64]bool{}
	for _, r := range p.rows {
		lane, first := held[r.lane], r.lane == 0 || r.failures > 0
		switch {
		case !first && lane.has(stateParked):
			p.waiting = append(p.waiting, r)
		case r.lane != 0 && stopped[r.lane], f.deferred.retryAt[r.seq].After(now):
		case first || !lane.has(stateWaiting) && len(unplaced) == 0 && !(lane.has(stateReady) && afterReady(r)):
			free = append(free, r.seq)
			continue
		case lane.has(stateWaiting) && len(p.released) < releaseRows:
			// No index has the order of a lane's waiting rows, so the lane goes on when all are deferred.
			rows, err := v.waitingIn(r.lane, 2*f.limit)
			if err != nil {
				return p, err
			}
			p.released = append(p.released, rows...)
		}
		stopped[r.lane] = true
	}
	p.free, err = v.rowsAt(free, withMessage)
	return p, err
}

// releaseRows is about the most waiting rows that are deferred in one step.
const releaseRows = 4 * pageRows

func (v *snapshot) deferredBetween(from, to int64, limit int) ([]*row, error) {
	return v.rows(withKeys, "{by outbox_state} WHERE state = {deferred} AND due_ms BETWEEN ? AND ? ORDER BY due_ms, seq LIMIT ?", from, to, limit)
}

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
		for from := int64(math.MinInt64 + 1); from < 0; {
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
		if found, err := v.first("SELECT seq FROM {outbox} {by primary key} WHERE seq > ? AND seq <= ? ORDER BY seq", []any{in.after, in.upTo}, new(int64)); err != nil || found {
			return false, err
		}
	}
	return true, nil
}
