package sqlmq

// Deferred rows are read in the order of their places: topics take turns, and so do the lanes of a topic.
// A page begins at a place, so it has the first deferred rows of each of its lanes.

import (
	"context"
	"math"
	"slices"
	"time"
)

const (
	firstLane = math.MinInt64
	// After a round in which nothing could be sent, a topic pauses until a retry is due, within these limits.
	// Pauses end at their multiples, so that topics share a turn with the lease.
	minRoundPause = 250 * time.Millisecond
	maxRoundPause = 2 * time.Second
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
	retryAt  time.Time // the earliest in this round
	shortcut bool      // the last page had remembered places instead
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

// wake is note for rows that this relay defers. It ends the pause after a round.
func (d *deferredRows) wake(rows []*row) {
	d.note(rows)
	for _, r := range rows {
		t := d.topics[r.topic]
		if t.advanced = t.next != t.first; !t.advanced { // or the round may have passed the row
			t.due = time.Now()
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
	if t.next == t.first {
		t.retryAt = began.Add(maxRoundPause).Truncate(maxRoundPause)
	}
	t.shortcut = !t.shortcut && t.next != t.first && len(f.sender.topics[t.name]) > 1
	var p deferredPage
	if err := f.read(func(v *snapshot) (err error) {
		p, err = f.readDeferred(v, t)
		return err
	}); err != nil {
		return err
	}
	if len(p.rows) == 0 && t.next == t.first {
		delete(f.deferred.topics, t.name)
		for _, d := range f.sender.topics[t.name] {
			clear(d.offsets)
		}
		return nil
	}
	f.pending.waiting, f.pending.deferred = append(f.pending.waiting, p.waiting...), append(f.pending.deferred, p.released...)
	took, flights := time.Since(began), f.sender.started
	err := f.send(ctx, p.free)

	advanced := f.sender.started > flights || len(p.waiting)+len(p.released) > 0
	if t.advanced, t.due = t.advanced || advanced, time.Now(); !advanced && len(p.rows) > 0 {
		t.due = t.due.Add(min(9*took, maxRoundPause)) // the search for rows that can be sent takes a tenth of the time
	}
	switch {
	case t.shortcut:
	case len(p.rows) == f.limit:
		t.next = p.rows[len(p.rows)-1].place + 1
	default:
		if !t.advanced {
			t.due = time.Now().Add(max(time.Until(t.retryAt), 0) + minRoundPause).Truncate(minRoundPause)
		}
		t.next, t.advanced = t.first, false
	}
	return err
}

// remembered returns the rows at some places that the open destinations of a topic remember.
func (f *forwarder) remembered(v *snapshot, t *deferredTopic) (all []*row, err error) {
	now, seen := time.Now(), map[int64]bool{}
	for _, d := range f.sender.topics[t.name] {
		for offset := range d.offsets {
			if !d.open(now) || len(seen) == 64 || len(all) == f.limit {
				break
			} else if seen[offset] {
				continue
			}
			rows, err := v.deferredBetween(t.first+offset, t.first+offset, f.limit-len(all))
			if err != nil {
				return nil, err
			} else if len(rows) == 0 {
				delete(d.offsets, offset)
			}
			seen[offset], all = true, append(all, rows...)
		}
	}
	return all, nil
}

type deferredPage struct {
	rows     []*row
	free     []*row // to be sent
	waiting  []*row // behind a parked row
	released []*row // waiting rows of lanes without a parked one
}

func (f *forwarder) readDeferred(v *snapshot, t *deferredTopic) (p deferredPage, err error) {
	if t.shortcut {
		p.rows, err = f.remembered(v, t)
	} else {
		p.rows, err = v.deferredBetween(t.next, t.first+placesOfTopic, f.limit)
	}
	if err != nil || len(p.rows) == 0 {
		return p, err
	}
	// A table from 9a398a79 can have ready rows among the deferred ones, and deferred rows without a place.
	// Either may be earlier than a row of the page.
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
		behind, retryAt := r.lane != 0 && stopped[r.lane], f.deferred.retryAt[r.seq]
		if !behind && retryAt.Before(t.retryAt) {
			t.retryAt = retryAt
		}
		switch {
		case !first && lane.has(stateParked):
			p.waiting = append(p.waiting, r)
		case behind, retryAt.After(now):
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
	return v.rows(withKeys, "{by outbox_state} WHERE state = {deferred} AND due_ms > ? AND due_ms <= ? ORDER BY due_ms, seq LIMIT ?", from-1, to, limit)
}
