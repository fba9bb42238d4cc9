package sqlmq

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
)

// RelayHealth is the state of an outbox. The numbers are those of the whole table, so all its
// relays report the same, apart from timers.
type RelayHealth struct {
	Table string
	// Measured is when the numbers were read. If it is zero, they are unknown.
	Measured time.Time
	Backlog  int64         // messages that are neither sent nor parked
	Age      time.Duration // of the oldest of them, by the database's clock; 0 if there is none
	Failing  int64         // those of the backlog whose last send has failed; [Store.Topics] says why
	Parked   int64
	// HasTimers says that the relay sends timers. Otherwise OverdueTimers and TimerLag are unknown.
	HasTimers     bool
	OverdueTimers int64         // are due, and no relay has moved them to the outbox yet
	TimerLag      time.Duration // for how long the first of them has been due; 0 if there is none
	// Err is why the relay cannot use the database, or [rocketmq.ErrClosed]. The numbers may then be
	// out of date.
	Err error
}

// Health returns the state of the outbox. It does no I/O. A running relay counts the rows every
// second. If a count takes longer than 20 ms, the relay waits fifty times as long for the next, up to a minute.
// A database that hangs shows in Err at the latest when that next count has waited for five seconds.
func (r *Relay) Health() (h RelayHealth) {
	if last := r.measured.Load(); last != nil {
		h = *last
	}
	h.Table = r.store.prefix + "outbox"
	h.HasTimers = r.store.hasTimers()
	if err := r.failure.Load(); err != nil && *err != nil {
		h.Err = *err
	} else if err := r.timerFailure.Load(); err != nil && *err != nil {
		h.Err = *err
	} else if r.stopping.Err() != nil {
		h.Err = rocketmq.ErrClosed
	} else if since := r.counting.Load(); h.Err == nil && since != nil && time.Since(*since) > leaseTime {
		h.Err = errors.New("sqlmq: " + noAnswer)
	}
	return h
}

// Problem sums up [Relay.Health] for a consumer.Combined. It is nil if the relay can read the outbox, no message is failing or parked,
// and no timer is overdue by more than a minute and the poll interval.
func (r *Relay) Problem() error {
	switch h := r.Health(); {
	case h.Err != nil:
		return h.Err
	case h.Measured.IsZero():
		return fmt.Errorf("sqlmq: the table %s has not been read yet", h.Table)
	case h.Failing+h.Parked > 0:
		return fmt.Errorf("sqlmq: in the table %s, %d messages are failing and %d are parked", h.Table, h.Failing, h.Parked)
	case h.TimerLag > r.poll+maxTimerLag:
		return fmt.Errorf("sqlmq: in the table %stimers, %d timers are overdue by up to %s", r.store.prefix, h.OverdueTimers, h.TimerLag.Round(time.Second))
	}
	return nil
}

func (r *Relay) measureLoop() {
	var busy time.Duration
	read := func(ctx context.Context, f func(*snapshot) error) error {
		began := time.Now()
		r.counting.Store(&began)
		err := r.store.readBriefly(ctx, f)
		r.counting.Store(nil)
		took := time.Since(began)
		if busy += took; err == nil && busy > 100*time.Millisecond { // a large table must not slow the sends
			r.pause(min(3*took, 100*time.Millisecond))
		}
		return err
	}
	empty := func(list []span) (bool, error) {
		if r.store.dialect != PostgreSQL || !r.wasEmpty() { // elsewhere a probe may read a replica
			return false, nil
		}
		r.counting.Store(new(time.Now()))
		defer r.counting.Store(nil)
		return r.store.probeEmpty(r.stopping, list)
	}
	for {
		began := time.Now()
		busy = 0
		topics, err := r.spans.census(r.stopping, r.store.dialect, read, empty)
		h := RelayHealth{Measured: began}
		if err == nil && r.mayHaveOverdueTimers() {
			h.OverdueTimers, h.TimerLag, err = countOverdue(r.stopping, read)
		}
		if r.stopping.Err() != nil {
			return
		}
		for _, t := range topics {
			h.Backlog, h.Failing, h.Parked, h.Age = h.Backlog+t.Backlog, h.Failing+t.Failing, h.Parked+t.Parked, max(h.Age, t.Age)
		}
		if err != nil {
			h, busy = r.Health(), 0
			h.Err = r.store.failed("count the rows of the outbox", err)
		}
		r.measured.Store(&h)
		if !r.pause(min(max(time.Second, 50*busy), time.Minute)) {
			return
		}
	}
}

// TopicHealth is the state of one topic in an outbox. The numbers mean the same as in [RelayHealth].
type TopicHealth struct {
	Topic   string
	Backlog int64
	Age     time.Duration
	Failing int64
	Parked  int64
	// Reason is the last error of the newest message that is failing or parked. It is empty if there
	// is none: the relays are then behind, or none is running.
	Reason string
}

// Topics returns the topics that have messages in the outbox, sorted by name. It reads the whole table,
// in short statements.
func (s *Store) Topics(ctx context.Context) ([]TopicHealth, error) {
	if err := s.checkForRepair(ctx); err != nil {
		return nil, err
	}
	counts := topicCounts{}
	if _, err := counts.add(ctx, s.read, everything); err != nil {
		return nil, s.failed("count the rows of the outbox", err)
	}
	var topics []TopicHealth
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		t := counts[name]
		if t.lastFailed != 0 {
			if err := s.read(ctx, func(v *snapshot) error {
				rows, err := v.rowsAt([]int64{t.lastFailed}, withDetails)
				if len(rows) > 0 {
					t.Reason = rows[0].reason
				}
				return err
			}); err != nil {
				return nil, s.failed("read the outbox", err)
			}
		}
		topics = append(topics, t.TopicHealth)
	}
	return topics, nil
}

type topicCount struct {
	TopicHealth
	lastFailed int64 // the number of a row
}

type topicCounts map[string]topicCount

type readFunc func(context.Context, func(*snapshot) error) error

// add counts the rows of a span, and returns the part of it that has them.
func (c topicCounts) add(ctx context.Context, read readFunc, in span) (used span, err error) {
	const query = "SELECT name, state, COUNT(*), COUNT(failed), COALESCE(MAX(failed), 0), {now} - MIN(added_ms), MIN(seq), MAX(seq) FROM (" +
		"SELECT {exact topic} AS name, state, CASE WHEN failures > 0 THEN seq END AS failed, added_ms, seq FROM {outbox} {by primary key} " +
		"WHERE seq > ? AND seq <= ? ORDER BY seq LIMIT ?) t GROUP BY name, state LIMIT ?"
	type group struct {
		topic                                               string
		state, rows, failed, lastFailed, ageMs, first, last int64
	}
	used = span{after: in.upTo, upTo: in.after}
	for rows := int64(scanRows); rows == scanRows; {
		var groups []group
		if err := read(ctx, func(v *snapshot) error {
			var g group
			groups = nil
			return v.each(query, []any{used.upTo, in.upTo, scanRows, scanRows},
				[]any{&g.topic, &g.state, &g.rows, &g.failed, &g.lastFailed, &g.ageMs, &g.first, &g.last}, func() { groups = append(groups, g) })
		}); err != nil {
			return used, err
		}
		rows = 0
		for _, g := range groups {
			rows, used = rows+g.rows, span{min(used.after, g.first-1), max(used.upTo, g.last)}
			t := c[g.topic]
			if t.Topic, t.lastFailed = g.topic, max(t.lastFailed, g.lastFailed); g.state == stateParked {
				t.Parked += g.rows
			} else {
				t.Backlog, t.Failing, t.Age = t.Backlog+g.rows, t.Failing+g.failed, max(t.Age, time.Duration(g.ageMs)*time.Millisecond)
			}
			c[g.topic] = t
		}
	}
	return used, nil
}
