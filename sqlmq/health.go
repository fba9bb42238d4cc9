package sqlmq

import (
	"context"
	"time"

	"github.com/gorocketmq/rocketmq"
)

// RelayHealth is the state of an outbox. The numbers are those of the whole table, so all its
// relays report the same.
type RelayHealth struct {
	Table string
	// Measured is when the numbers were read. If it is zero, they are unknown.
	Measured time.Time
	Backlog  int64         // messages that are neither sent nor parked
	Age      time.Duration // of the oldest of them, by the database's clock; 0 if there is none
	Failing  int64         // those of the backlog whose last send has failed; the log says why
	Parked   int64
	// Err is why the relay cannot use the database, or [rocketmq.ErrClosed]. The numbers may then be
	// out of date.
	Err error
}

// Health returns the state of the outbox. It does no I/O. A running relay counts the rows every
// second, or more rarely if that takes longer than 20 ms.
func (r *Relay) Health() (h RelayHealth) {
	if last := r.measured.Load(); last != nil {
		h = *last
	}
	h.Table = r.store.prefix + "outbox"
	if err := r.failure.Load(); err != nil && *err != nil {
		h.Err = *err
	} else if r.stopping.Err() != nil {
		h.Err = rocketmq.ErrClosed
	}
	return h
}

// scanPause returns the pause after a query whose duration grows with the table.
func scanPause(began time.Time) time.Duration {
	return min(max(time.Second, 50*time.Since(began)), time.Minute)
}

func (r *Relay) measureLoop() {
	query := r.store.expand("SELECT state, COUNT(*), {now} - MIN(added_ms), SUM(CASE WHEN failures > 0 THEN 1 ELSE 0 END) FROM {outbox} GROUP BY state")
	type count struct {
		state              string
		rows, age, failing int64
	}
	for {
		began := time.Now()
		ctx, cancel := context.WithTimeout(r.stopping, statementTimeout)
		counts, err := queryAll(ctx, r.store, func(c *count) []any { return []any{&c.state, &c.rows, &c.age, &c.failing} }, query)
		cancel()
		if r.stopping.Err() != nil {
			return
		}
		h := RelayHealth{Measured: began}
		for _, c := range counts {
			if c.state == stateParked {
				h.Parked = c.rows
				continue
			}
			h.Backlog += c.rows
			h.Failing += c.failing
			h.Age = max(h.Age, time.Duration(c.age)*time.Millisecond)
		}
		if err != nil {
			h = r.Health()
			h.Err = r.store.failed("count the rows of the outbox", err)
		}
		r.measured.Store(&h)
		if !r.pause(scanPause(began)) {
			return
		}
	}
}
