package sqlmq

// A timer is a row that has a message and its time. The mover of a relay (mover.go) turns it into a row of the outbox.

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
)

// maxTimerKey is the most bytes that the key of a timer has.
const maxTimerKey = 1024

// Schedule writes a timer in tx. If tx commits, a [Relay] moves m to the outbox when the timer is due, and sends it
// as a plain message. So a timer can have any length, at any release of the brokers. The store needs [WithTimers].
// Schedule asks no broker: if the topic turns out not to take the message, as one of the type DELAY behind a proxy, the relay parks it.
//
// when is a [rocketmq.DelayFor], which counts from this call, or a [rocketmq.DeliverAt]. A time that has passed, like the zero Delay, is due at
// once. The database's clock decides, or the clock of a test cluster that has testbroker.ManualClock or testbroker.Virtual.
// Timers that are due in the same millisecond have no order.
//
// The topic and tag of m and the key, which has 1 to 1024 bytes, identify the timer. If such a timer is waiting, Schedule replaces its time
// and its message. If it has gone to the outbox, Schedule sets another timer; call [Store.Cancel] first to learn which.
//
// Middleware wraps Schedule as it wraps [Store.Add], and sees when as the Delay of the message, but cannot change it. The message gets its id now.
//
// The errors are as for Add. A [rocketmq.DelayLevel], a time before 1970 or after 9999, a message with a Delay of its own, and a reply
// are [rocketmq.ErrInvalidMessage].
// An invalid key and a store without timers are [rocketmq.ErrInvalidOption].
func (s *Store) Schedule(ctx context.Context, tx Execer, key string, when rocketmq.Delay, m *rocketmq.Message) error {
	return s.writeTo(ctx, tx, opSchedule, func(exec execFunc) error { return s.schedule(ctx, exec, key, when, m) })
}

// Schedule is [Store.Schedule].
func (a *adapter[T]) Schedule(ctx context.Context, tx T, key string, when rocketmq.Delay, m *rocketmq.Message) error {
	return a.writeTo(ctx, tx, opSchedule, func(exec execFunc) error { return a.store.schedule(ctx, exec, key, when, m) })
}

// Cancel deletes a timer in tx. topic, tag and key are those that [Store.Schedule] got.
//
// If inTime is true and tx commits, the timer's message is never sent. It is false if no such timer is waiting: the message has gone to
// the outbox, or the timer was cancelled before or never scheduled. Cancel may miss a timer whose transaction has not committed, so
// update the row that the key stands for first, in both transactions.
//
// The errors are as for Schedule.
func (s *Store) Cancel(ctx context.Context, tx Execer, topic, tag, key string) (inTime bool, err error) {
	err = s.writeTo(ctx, tx, opCancel, func(exec execFunc) (err error) {
		inTime, err = s.cancel(ctx, exec, topic, tag, key)
		return err
	})
	return inTime && err == nil, err
}

// Cancel is [Store.Cancel].
func (a *adapter[T]) Cancel(ctx context.Context, tx T, topic, tag, key string) (inTime bool, err error) {
	err = a.writeTo(ctx, tx, opCancel, func(exec execFunc) (err error) {
		inTime, err = a.store.cancel(ctx, exec, topic, tag, key)
		return err
	})
	return inTime && err == nil, err
}

var errTimersOff = invalid("timers need a store with the option WithTimers")

// timerID returns the primary key of a timer. It is stored data. A digest compares exactly under every collation.
func (s *Store) timerID(topic, tag, key string) ([]byte, error) {
	if !s.timers {
		return nil, errTimersOff
	}
	if key == "" || len(key) > maxTimerKey {
		return nil, invalid("the key of a timer has %d bytes, and must have 1 to %d", len(key), maxTimerKey)
	}
	return digest(nil, topic, tag, key), nil
}

func (s *Store) schedule(ctx context.Context, exec execFunc, key string, when rocketmq.Delay, m *rocketmq.Message) error {
	if m == nil {
		return m.Validate()
	}
	// Middleware may change the topic or tag, but Cancel does not pass through middleware.
	id, err := s.timerID(m.Topic, m.Tag, key)
	if err != nil {
		return err
	}
	if !m.Delay.IsZero() {
		return invalidTimer(m, "the message has a Delay, but only the time of the timer applies")
	}
	if when.Duration() < 0 {
		when = rocketmq.Delay{}
	}
	delayed := *m
	delayed.Delay = when
	written := false
	write := s.withMiddleware(func(ctx context.Context, m *rocketmq.Message) (rocketmq.SendResult, error) {
		if written {
			return rocketmq.SendResult{}, invalid("middleware has passed on a second message, which would replace the first one of the timer")
		}
		messageID := s.newID()
		if err := s.writeTimer(ctx, exec, id, key, messageID, when, m); err != nil {
			return rocketmq.SendResult{}, err
		}
		written = true
		return rocketmq.SendResult{MessageID: messageID}, nil
	})
	res, err := write(ctx, &delayed)
	if err == nil && s.injector != nil {
		s.injector.NoteTimer(ctx, s.prefix+string(id), res.MessageID)
	}
	return err
}

func invalidTimer(m *rocketmq.Message, reason string) error {
	return fmt.Errorf("%w: topic %q: %s", rocketmq.ErrInvalidMessage, m.Topic, reason)
}

// fromTimers follows the columns of a query for the timers in the order of their times.
const fromTimers = " FROM {timers} {by timers_due} ORDER BY due_ms, id"

const insertTimer = "INSERT INTO {timers} (id, timer_key, message_id, topic, lane, message, due_ms, added_ms) "

// orReplaceTimer completes insertTimer, so that it replaces a timer with the same id.
func (d Dialect) orReplaceTimer() string {
	var assignments []string
	for _, column := range [...]string{"message_id", "topic", "lane", "message", "due_ms", "added_ms"} {
		assignments = append(assignments, column+" = "+d.pick("excluded."+column, "VALUES("+column+")", "excluded."+column))
	}
	const standard = " ON CONFLICT (id) DO UPDATE SET "
	return d.pick(standard, " ON DUPLICATE KEY UPDATE ", standard) + strings.Join(assignments, ", ")
}

// writeTimer ignores the Delay that middleware has left in the message. Middleware that cuts delays to the limit of the
// brokers would make the timer early.
func (s *Store) writeTimer(ctx context.Context, exec execFunc, id []byte, key, messageID string, when rocketmq.Delay, delayed *rocketmq.Message) error {
	if delayed == nil {
		return delayed.Validate()
	}
	m := *delayed
	m.Delay = rocketmq.Delay{}
	sent := m
	sent.Topic = s.handle.Runtime.Wrap(m.Topic) // The namespace can make it too long.
	if err := cmp.Or(checkStorable(&sent), checkTimer(&m, when)); err != nil {
		return err
	}
	now := s.timerNow()
	due, dueArg := now+" + ?", when.Duration().Milliseconds()
	left := when.Duration()
	if when.Kind() == rocketmq.DelayUntil {
		due, dueArg = "?", when.Time().UnixMilli()
		left = time.Until(when.Time())
	}
	statement := s.dialect.withParameters(s.expand(insertTimer + "VALUES (?, ?, ?, ?, ?, ?, " + due + ", " + now + " {durably})" + s.dialect.orReplaceTimer()))
	if _, err := exec(ctx, statement, id, []byte(key), messageID, m.Topic, laneOf(&m), encode(&m), dueArg); err != nil {
		return s.failed("schedule a timer", err)
	}
	if left < time.Duration(s.timerPoll.Load()) {
		s.relays.notify(timerSoon)
	}
	return nil
}

func checkTimer(m *rocketmq.Message, when rocketmq.Delay) error {
	switch {
	case when.Kind() == rocketmq.DelayByLevel:
		return invalidTimer(m, "a timer needs DelayFor or DeliverAt, because only a broker knows the durations of its levels")
	case when.Kind() == rocketmq.DelayUntil && when.Time().Unix() < 0:
		return invalidTimer(m, "the time of the timer is before 1970; is it a zero time.Time?")
	case when.Kind() == rocketmq.DelayUntil && when.Time().UTC().Year() > 9999:
		return invalidTimer(m, "the time of the timer is after the year 9999; are its units right?")
	case m.ReplyTo != nil:
		return invalidTimer(m, "a reply cannot wait for a timer")
	}
	return nil
}

func (s *Store) cancel(ctx context.Context, exec execFunc, topic, tag, key string) (inTime bool, err error) {
	id, err := s.timerID(topic, tag, key)
	// No timer can have an invalid topic or tag, but "not in time" would hide the mistake.
	if err := cmp.Or(err, (&rocketmq.Message{Topic: topic, Tag: tag, Body: []byte{0}}).Validate()); err != nil {
		return false, err
	}
	rows, err := exec(ctx, s.dialect.withParameters(s.expand("DELETE FROM {timers} WHERE id = ? AND 0 {durably} = 0")), id)
	if rows > 0 && s.injector != nil {
		s.injector.NoteTimer(ctx, s.prefix+string(id), "")
	}
	return rows > 0, s.failed("cancel a timer", err)
}

// timerNow returns an expression of SQL for the time of timers, in milliseconds since 1970.
func (s *Store) timerNow() string {
	if now, ok := s.handle.Runtime.TestTime(); ok {
		return "CAST(" + strconv.FormatInt(now.UnixMilli(), 10) + s.dialect.pick(" AS BIGINT)", " AS SIGNED)", " AS INTEGER)")
	}
	return "{now}"
}

// timersDueUpTo returns an expression for the latest time of a timer that is due. The database's clock is rounded to
// milliseconds when a timer is written and when it is read, so a timer waits for one more.
func (s *Store) timersDueUpTo() string {
	if _, ok := s.handle.Runtime.TestTime(); ok {
		return s.timerNow()
	}
	return "({now} - 1)"
}
