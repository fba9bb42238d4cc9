package sqlmq

import (
	"context"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/retry"
)

// The lease only keeps relays from doing the same work. Order does not depend on it: a relay reads
// the rows in one snapshot, and sends one only when every earlier row of its lane is deleted or
// has been stored by a broker. So a relay that wakes up after its lease can only send duplicates.
const (
	leaseTime  = 5 * time.Second
	renewAfter = time.Second
	// A relay keeps the lease for a while after its last message, and polls quickly meanwhile,
	// because it is not told about the commits of other processes.
	keepIdle  = 250 * time.Millisecond
	quickPoll = 8 * time.Millisecond

	statementTimeout = 30 * time.Second
	releaseTimeout   = 10 * time.Minute // a lane may have millions of waiting rows

	// Larger messages are read one by one, up to batchBytes.
	inlineBytes = 16 << 10
	batchBytes  = 16 << 20
)

// forwarder is the state of a running relay. It belongs to one goroutine.
type forwarder struct {
	*Relay
	id                    int64
	peekQuery, fetchQuery string

	renewed     time.Time // when the lease was taken or renewed; zero without it
	worked      time.Time // when there were rows
	nextRetry   time.Time // when to look for failed rows that are due
	nextRelease time.Time // when to look for lanes that no longer have to wait
}

// row is a ready row of the outbox.
type row struct {
	seq, lane, ageMs int64
	id               string
	failures         int
	blocked          bool
	stored           []byte // nil if it is larger than inlineBytes
}

// heldIn is the condition that the lane of row o has a row in a state.
func heldIn(state string) string {
	return "EXISTS (SELECT 1 FROM {outbox} h {by lane} WHERE h.state = " + state + " AND h.lane = o.lane)"
}

func newForwarder(r *Relay) *forwarder {
	// There is no cursor, because a row with a low number may commit late. A row that has failed was
	// the first of its lane, so the others do not block it. MAX is evaluated once, and unlike EXISTS
	// it makes PostgreSQL use an index.
	blocked := "CASE WHEN lane = 0 OR failures > 0 OR (SELECT MAX(state) FROM {outbox}) = 0 THEN 0 WHEN " +
		heldIn(stateFailed) + " OR " + heldIn(stateParked) + " OR " + heldIn(stateWaiting) + " THEN 1 ELSE 0 END"
	return &forwarder{
		Relay: r, id: rand.Int64() | 1,
		peekQuery: r.store.expand("SELECT (SELECT seq FROM {outbox} {by state} WHERE " + inState(stateReady) + " ORDER BY seq LIMIT 1), " +
			"CASE WHEN relay = ? OR relay_until_ms <= {now} THEN 1 ELSE 0 END FROM {meta} WHERE id = 1"),
		fetchQuery: r.store.expand("SELECT seq, lane, {now} - added_ms, message_id, failures, " + blocked + ", " +
			"CASE WHEN LENGTH(message) <= " + strconv.Itoa(inlineBytes) + " THEN message END " +
			"FROM {outbox} o {by state} WHERE " + inState(stateReady) + " ORDER BY seq" + limitBatch),
	}
}

// progress is the result of a step.
type progress int

const (
	idle      progress = iota
	sent               // all rows that were ready are dealt with
	more               // there are more
	contended          // another relay has the lease
	cutOff             // no broker took a message
)

func (f *forwarder) loop(ctx context.Context, events *listener) {
	defer f.returnLease(ctx)
	failures := retry.Policy{Min: 50 * time.Millisecond, Max: 2 * time.Second}.New()
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for wait := f.poll; f.stopping.Err() == nil; {
		p, err := f.step(ctx)
		if err != nil && f.stopping.Err() != nil {
			return
		}
		f.noteFailure(err)
		if err != nil {
			f.returnLease(ctx)
			f.pause(failures.Next())
			wait = time.Millisecond
			continue
		}
		failures.Reset()
		switch p {
		case more:
			continue
		case cutOff:
			f.returnLease(ctx) // another relay may be able to reach the brokers
			f.pause(min(f.poll, time.Second))
			wait = f.poll
			continue
		case contended:
			f.pause(quickPoll) // however many local commits there are
			wait = min(wait, time.Second)
		}
		if !f.renewed.IsZero() {
			if time.Since(f.worked) > keepIdle {
				f.returnLease(ctx)
				wait = f.poll
				continue // another relay may just have left a row to this one
			}
			wait = quickPoll
		}
		wait = min(wait, f.poll)
		timer.Reset(wait)
		wait = f.await(timer, events, 2*wait)
	}
}

// await waits for the timer or an event, and returns the length of the next wait.
func (f *forwarder) await(timer *time.Timer, events *listener, next time.Duration) time.Duration {
	for expected := events[added]; ; {
		select {
		case <-expected:
			timer.Reset(time.Millisecond)
			expected, next = nil, 2*time.Millisecond
			continue
		case <-events[unparked]:
			f.nextRelease = time.Time{}
		case <-events[committed]:
		case <-timer.C:
		case <-f.stopping.Done():
		}
		return next
	}
}

// step sends one batch, if there is one and it is this relay's turn.
func (f *forwarder) step(ctx context.Context) (p progress, err error) {
	moreDue, err := f.retryDue()
	if err != nil {
		return idle, f.store.failed("look for failed messages", err)
	}
	if p, err = f.takeLease(); err != nil || p == contended {
		return p, f.store.failed("take the lease", err)
	}
	if !f.renewed.IsZero() {
		rows, full, err := f.fetch()
		if err != nil {
			return idle, f.store.failed("read the outbox", err)
		}
		if len(rows) > 0 {
			b := f.send(ctx, rows)
			if err := f.record(ctx, b); err != nil {
				return idle, f.store.failed("record what was sent", err)
			}
			f.worked, p = time.Now(), sent
			if moreDue && len(b.failed) == 0 {
				f.nextRetry, full = time.Time{}, true
			}
			if b.cutOff() {
				return cutOff, nil
			} else if full || b.unfinished {
				p = more
			}
		}
	}
	// Only after the batch: the first row of a lane is ready while it is retried.
	if moreDue && p == more {
		return more, nil
	}
	if released, err := f.releaseLanes(); err != nil || released {
		return more, f.store.failed("release waiting messages", err)
	}
	return p, nil
}

// retryDue makes failed rows ready whose time has come, and reports whether there may be more.
func (f *forwarder) retryDue() (bool, error) {
	if time.Now().Before(f.nextRetry) {
		return false, nil
	}
	f.nextRetry = time.Now().Add(min(f.poll, time.Second) / 2)
	ctx, cancel := context.WithTimeout(f.stopping, statementTimeout)
	defer cancel()
	s, due := f.store, "state = "+stateFailed+" AND due_ms <= {now}"
	seqs, err := queryAll(ctx, s, oneColumn, s.expand("SELECT seq FROM {outbox} WHERE "+due+" ORDER BY due_ms"+limitBatch))
	if err == nil {
		err = s.execIn(ctx, "UPDATE {outbox} {by primary key} SET state = "+stateReady+", due_ms = 0 WHERE "+due+" AND seq IN", seqs)
	}
	return len(seqs) == batchRows, err
}

// takeLease renews the lease, or takes it if there are rows. An idle relay writes nothing.
func (f *forwarder) takeLease() (progress, error) {
	now := time.Now()
	if now.Sub(f.renewed) < renewAfter {
		return idle, nil
	}
	ctx, cancel := context.WithTimeout(f.stopping, statementTimeout)
	defer cancel()
	if f.renewed.IsZero() {
		var first *int64
		var free bool
		if err := f.store.queryRow(ctx, f.peekQuery, []any{f.id}, &first, &free); err != nil || first == nil {
			return idle, err
		} else if !free {
			return contended, nil
		}
	}
	rows, err := f.store.exec(ctx, f.store.expand("UPDATE {meta} SET relay = ?, relay_until_ms = {now} + ? WHERE id = 1 AND (relay = ? OR relay_until_ms <= {now})"),
		f.id, leaseTime.Milliseconds(), f.id)
	if err == nil && rows == 0 {
		f.renewed = time.Time{}
		return contended, nil
	}
	f.renewed = now // also after an error: the update may have happened, and the lease is then returned
	return idle, err
}

func (f *forwarder) returnLease(ctx context.Context) {
	if f.renewed.IsZero() {
		return
	}
	f.renewed = time.Time{}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if _, err := f.store.exec(ctx, f.store.expand("UPDATE {meta} SET relay = 0, relay_until_ms = 0 WHERE id = 1 AND relay = ?"), f.id); err != nil {
		f.store.log.Debug("cannot return the lease of the outbox; it will expire", "err", err)
	}
}

// fetch returns the first ready rows, and reports whether there may be more.
func (f *forwarder) fetch() (rows []row, full bool, err error) {
	ctx, cancel := context.WithTimeout(f.stopping, statementTimeout)
	defer cancel()
	s := f.store
	rows, err = queryAll(ctx, s, func(r *row) []any {
		return []any{&r.seq, &r.lane, &r.ageMs, &r.id, &r.failures, &r.blocked, &r.stored}
	}, f.fetchQuery)
	if err != nil {
		return nil, false, err
	}
	size := 0
	for i := range rows {
		r := &rows[i]
		if r.stored == nil && !r.blocked {
			found, err := queryAll(ctx, s, func(b *[]byte) []any { return []any{b} }, s.expand("SELECT message FROM {outbox} WHERE seq = ?"), r.seq)
			if err != nil || len(found) == 0 { // another relay has sent it
				return rows[:i], true, err
			}
			r.stored = found[0]
		}
		if size += len(r.stored); size >= batchBytes {
			return rows[:i+1], true, nil
		}
	}
	return rows, len(rows) == batchRows, nil
}

// record writes the outcome of a batch to the outbox. If it is interrupted, rows are sent again.
func (f *forwarder) record(ctx context.Context, b *batch) error {
	ctx, cancel := context.WithTimeout(ctx, statementTimeout)
	defer cancel()
	s := f.store
	if err := s.deleteKeys(ctx, "{outbox}", "seq", "TRUE", b.stored); err != nil {
		return err
	}
	if b.recovered {
		f.nextRelease = time.Time{}
	}
	const update = "UPDATE {outbox} {by primary key} SET "
	const ifReady = " WHERE state = " + stateReady + " AND seq IN"
	for _, g := range b.failed {
		set, args := "state = "+stateParked, []any{printable(g.err.Error())}
		if !g.park {
			pause := retry.Policy{Min: 250 * time.Millisecond, Max: 10 * time.Second}.Delay(g.failures)
			set, args = "state = "+stateFailed+", due_ms = {now} + ?", append(args, pause.Milliseconds())
			s.log.Warn("messages of the outbox were not sent, trying again", "topic", g.topic, "messages", len(g.seqs), "retry_in", pause, "err", g.err)
		}
		if err := s.execIn(ctx, update+"failures = failures + 1, last_error = ?, "+set+ifReady, g.seqs, args...); err != nil {
			return err
		}
		if g.park {
			s.log.Error("messages of the outbox are parked", "topic", g.topic, "messages", len(g.seqs), "first", g.firstID, "err", g.err)
		}
	}
	return s.execIn(ctx, update+"state = "+stateWaiting+ifReady, b.blocked)
}

// releaseLanes makes waiting rows ready whose lane has no failed or parked row. It also runs from
// time to time, because another process may have discarded that row, or died after it had sent it.
func (f *forwarder) releaseLanes() (bool, error) {
	began := time.Now()
	if began.Before(f.nextRelease) {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(f.stopping, releaseTimeout)
	defer cancel()
	find, cancel := context.WithTimeout(ctx, statementTimeout)
	defer cancel()
	s := f.store
	const from = " FROM {outbox} WHERE state = " + stateWaiting
	waiting := "SELECT DISTINCT lane" + from
	if s.dialect == PostgreSQL { // its DISTINCT reads every row, so jump from lane to lane
		waiting = "WITH RECURSIVE w (lane) AS (SELECT MIN(lane)" + from + " UNION ALL SELECT (SELECT MIN(lane)" + from +
			" AND lane > w.lane) FROM w WHERE w.lane IS NOT NULL) SELECT lane FROM w WHERE lane IS NOT NULL"
	}
	lanes, err := queryAll(find, s, oneColumn, s.expand("SELECT lane FROM ("+waiting+") o "+
		"WHERE NOT "+heldIn(stateFailed)+" AND NOT "+heldIn(stateParked)+limitBatch))
	if err != nil || len(lanes) == 0 {
		f.nextRelease = time.Now().Add(scanPause(began))
		return false, err
	}
	// All rows of a lane at once, because any that still waited would block the others.
	return true, s.execIn(ctx, "UPDATE {outbox} {by lane} SET state = "+stateReady+" WHERE state = "+stateWaiting+" AND lane IN", lanes)
}
