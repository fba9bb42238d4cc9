package sqlmq

// A mover is the part of a running relay that moves due timers to the outbox. One goroutine owns it.
//
// The invariant: the transaction that inserts a timer's message into the outbox has locked and deletes the timer. So a
// cancellation either deletes the row first, or finds none. The lease only keeps the timers in the order of their times.

import (
	"context"
	"database/sql"
	"errors"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/retry"
)

// minMovePause lets timers that are due in quick succession share a transaction.
const minMovePause = 10 * time.Millisecond

type mover struct {
	*Relay
	lease    lease
	interval time.Duration // the longest wait between two checks of the table
	limit    int           // the most timers of a page; it shrinks while moves fail or are slow, as with large messages
	// confirmed is when a snapshot has last read the timers. A proxy for MySQL may send probes to a replica that is behind.
	confirmed time.Time
}

func newMover(r *Relay) *mover {
	m := &mover{Relay: r, lease: newLease(r.store, timersRow), limit: pageRows}
	m.interval = min(3*r.poll, max(r.poll, 750*time.Millisecond))
	for {
		longest := r.store.timerPoll.Load()
		if longest >= int64(m.interval) || r.store.timerPoll.CompareAndSwap(longest, int64(m.interval)) {
			return m
		}
	}
}

func (m *mover) loop(ctx context.Context, soon <-chan struct{}) {
	defer m.lease.giveBack(ctx)
	failures := retry.Policy{Min: 50 * time.Millisecond, Max: 2 * time.Second}.New()
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	// A signal comes before the commit of its timer. So the waits after it start short, and double.
	longest := m.interval
	for m.stopping.Err() == nil {
		wait, err := m.step(ctx)
		if err != nil && m.stopping.Err() != nil {
			return
		}
		m.noteFailure(&m.timerFailure, m.store.failed("move timers to the outbox", err))
		if err != nil {
			m.limit = max(m.limit/2, 1)
			m.lease.giveBack(ctx)
			m.pause(failures.Next())
			continue
		}
		failures.Reset()
		if wait == 0 {
			continue
		}
		timer.Reset(min(wait, longest))
		longest = min(2*longest, m.interval)
		select {
		case <-soon:
			longest = minMovePause
			m.pause(time.Millisecond) // however many signals there are
		case <-timer.C:
		case <-m.stopping.Done():
		}
	}
}

// step moves a page of timers if one is due, and returns how long to wait.
func (m *mover) step(ctx context.Context) (wait time.Duration, err error) {
	wait, leaseFree, err := m.untilFirst()
	if err != nil {
		return 0, err
	}
	if wait > 0 {
		m.noTimersUntil.Store(new(time.Now().Add(min(wait, 10*time.Second) + time.Second)))
		if wait >= m.interval || wait > renewAfter {
			m.lease.giveBack(ctx)
		}
		return max(wait, minMovePause), nil
	}
	m.noTimersUntil.Store(nil)
	if !leaseFree {
		return min(m.interval, time.Second), nil
	}
	return m.moveDue(ctx)
}

// untilFirst returns how long it is until the first timer is due, but at most the interval. If one is due, it
// also reports whether the lease is free.
func (m *mover) untilFirst() (wait time.Duration, leaseFree bool, err error) {
	s := m.store
	// Time brings no timer closer while the clock of a test cluster stands. The cluster signals when it has moved.
	lookAhead := m.interval.Milliseconds()
	if s.handle.Runtime.ManualClock() != nil {
		lookAhead = 0
	}
	trustsProbe := s.dialect != MySQL || time.Since(m.confirmed) < 10*time.Second
	if trustsProbe && !m.lease.held() {
		none, err := s.probe(m.stopping, "COALESCE((SELECT due_ms"+fromTimers+" LIMIT 1), ?) > "+s.timersDueUpTo()+" + ?", int64(math.MaxInt64), lookAhead)
		if err != nil || none {
			return m.interval, false, err
		}
	}
	m.confirmed = time.Now()
	err = s.readBriefly(m.stopping, func(v *snapshot) error {
		var dueMs, upToMs int64
		found, err := v.first("SELECT due_ms, "+s.timersDueUpTo()+fromTimers, nil, &dueMs, &upToMs)
		switch {
		case err != nil:
		case !found || dueMs > upToMs+lookAhead:
			wait = m.interval
		case dueMs > upToMs:
			wait = time.Duration(dueMs-upToMs) * time.Millisecond
		default:
			wait = 0
			leaseFree, err = m.lease.free(v)
		}
		return err
	})
	return wait, leaseFree, err
}

// moveDue moves pages until one is not full.
func (m *mover) moveDue(ctx context.Context) (wait time.Duration, err error) {
	for m.stopping.Err() == nil {
		if err := m.lease.take(m.stopping); err != nil || !m.lease.held() {
			return min(m.interval, time.Second), err
		}
		began := time.Now()
		limited, cancel := context.WithTimeout(ctx, statementTimeout)
		moved, err := m.store.moveTimers(limited, m.limit)
		cancel()
		if err != nil {
			return 0, err
		}
		if moved == 0 {
			return slowPoll, nil // Transactions of the user have locked the timers that are due.
		}
		m.store.relays.notify(committed)
		full := moved == int64(m.limit)
		took := time.Since(began)
		if took > renewAfter {
			m.limit = max(m.limit/2, 1)
		} else {
			m.limit = min(m.limit+m.limit/8+1, pageRows)
		}
		if !full {
			return minMovePause, nil
		}
		if m.store.dialect == SQLite {
			m.pause(took) // SQLite has one writer at a time, and no queue for the others.
		}
	}
	return 0, nil
}

const insertMoved = "INSERT INTO {outbox} (message_id, topic, lane, message, added_ms) SELECT message_id, topic, lane, message, (SELECT {now} {durably}) "

// moveTimers moves the first due timers to the outbox in one transaction. It skips timers that another transaction has
// locked. With the limit 0, it runs its statements for no row.
func (s *Store) moveTimers(ctx context.Context, limit int) (moved int64, err error) {
	upTo := s.timersDueUpTo()
	due := "FROM {timers} {by timers_due} WHERE due_ms <= " + upTo + " ORDER BY due_ms, id LIMIT ?"
	if s.dialect != SQLite {
		due += " FOR UPDATE SKIP LOCKED"
	}
	if s.dialect != PostgreSQL {
		return s.moveInSteps(ctx, due, limit)
	}
	// The time is compared again, because each partition of a table has the same values of ctid.
	return s.write(ctx, "WITH moved AS (DELETE FROM {timers} WHERE ctid = ANY(ARRAY(SELECT ctid "+due+")) AND due_ms + 0 <= "+upTo+" RETURNING *) "+
		insertMoved+"FROM moved ORDER BY due_ms, id", limit)
}

// moveInSteps is for the databases in which one statement cannot change two tables. A process that freezes between the steps keeps
// its locks until the database closes the connection.
func (s *Store) moveInSteps(ctx context.Context, due string, limit int) (moved int64, err error) {
	// At a higher level, MySQL would lock gaps of the index, and new timers would wait.
	begin := s.dialect.pick("", "SET TRANSACTION ISOLATION LEVEL READ COMMITTED; START TRANSACTION", "BEGIN IMMEDIATE")
	err = s.inTransaction(ctx, begin, sql.LevelReadCommitted, func(v *snapshot) error {
		var ids, messageIDs []any
		var id []byte
		var messageID string
		err := v.each("SELECT id, message_id "+due, []any{limit}, []any{&id, &messageID}, func() {
			ids = append(ids, id)
			messageIDs = append(messageIDs, messageID)
		})
		if err != nil {
			return err
		}
		moved = int64(len(ids))
		if limit == 0 {
			ids, messageIDs = []any{[]byte("0")}, []any{"0"} // No timer has this id.
		}
		if len(ids) == 0 {
			return nil
		}
		if _, err := v.conn.ExecContext(ctx, s.script(insertMoved+s.fromKeys("{timers}", "id", len(ids))+" ORDER BY due_ms, id", ids)); err != nil {
			return err
		}
		deleted, err := v.deleteMoved(ids, messageIDs)
		if err == nil && deleted != moved {
			return errTimersChanged
		}
		return err
	})
	return moved, err
}

var errTimersChanged = errors.New("a timer was cancelled or replaced during its move, so the move is undone; the database does not lock rows for FOR UPDATE SKIP LOCKED")

// deleteMoved deletes the timers that still have one of the messages. Each Schedule gives its message a new id.
func (v *snapshot) deleteMoved(ids, messageIDs []any) (deleted int64, err error) {
	statement, args := v.deleteByKeys("{timers}", "id", len(ids)), ids
	if v.dialect == MySQL { // In SQLite, the move is the only writer.
		statement += " AND message_id IN (?" + strings.Repeat(", ?", len(messageIDs)-1) + ")"
		args = slices.Concat(ids, messageIDs)
	}
	res, err := v.conn.ExecContext(v.ctx, v.script(statement, args))
	if err != nil {
		return 0, err
	}
	return res.RowsAffected()
}
