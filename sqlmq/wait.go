package sqlmq

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/retry"
)

// WaitSent waits until the messages that were committed before the call have left the outbox. Tests need
// that, and so do programs that exit after their work. A [Relay] must be running, in any process. A
// message that is redirected meanwhile counts as a new one. Timers that are due count as messages, if the store has [WithTimers] or a relay that sends them.
//
// If one of them is parked, the error is [rocketmq.ErrInvalidMessage]. Otherwise it is that of ctx or of the database.
func (s *Store) WaitSent(ctx context.Context) error { return s.waitSent(ctx, false) }

// runningRelay lets a test cluster wait for a relay. Parked messages are no error here, because the
// test has not asked about them.
type runningRelay struct{ relay *Relay }

// WaitSent implements client.Relay.
func (r runningRelay) WaitSent(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(r.relay.stopping, cancel)
	defer stop()
	err := r.relay.store.waitSent(ctx, true)
	if r.relay.stopping.Err() != nil {
		return nil
	}
	return err
}

// NextTimer implements client.Relay.
func (r runningRelay) NextTimer(ctx context.Context) (at time.Time, found bool, err error) {
	var dueMs int64
	err = r.readTimers(ctx, func(v *snapshot) (err error) {
		found, err = v.first("SELECT due_ms FROM {timers} {by timers_due} WHERE due_ms > "+v.timersDueUpTo()+" ORDER BY due_ms, id", nil, &dueMs)
		return err
	})
	return time.UnixMilli(dueMs), found, err
}

// CountTimers implements client.Relay. The name is the id of the first timer's message, which no other table has.
func (r runningRelay) CountTimers(ctx context.Context) (table string, n int64, err error) {
	err = r.readTimers(ctx, func(v *snapshot) error {
		if _, err := v.first("SELECT message_id"+fromTimers, nil, &table); err != nil {
			return err
		}
		return v.one("SELECT COUNT(*) FROM {timers}", nil, &n)
	})
	return table, n, err
}

// readTimers does nothing if the relay has no timers or has stopped.
func (r runningRelay) readTimers(ctx context.Context, f func(*snapshot) error) error {
	s := r.relay.store
	if !s.hasTimers() {
		return nil
	}
	err := s.read(ctx, f)
	if r.relay.stopping.Err() != nil {
		return nil
	}
	return s.failed("read the timers", err)
}

// waitMoved waits until the timers that are due now have gone to the outbox.
func (s *Store) waitMoved(ctx context.Context) error {
	pauses := retry.Policy{Min: time.Millisecond, Max: 100 * time.Millisecond}.New()
	upToMs := int64(math.MaxInt64)
	for {
		var found bool
		var key []byte
		var topic string
		var dueMs, nowMs int64
		err := s.read(ctx, func(v *snapshot) (err error) {
			found, err = v.first("SELECT timer_key, topic, due_ms, "+s.timerNow()+fromTimers, nil, &key, &topic, &dueMs, &nowMs)
			return err
		})
		upToMs = min(upToMs, nowMs)
		if err != nil || !found || dueMs > upToMs {
			return s.failed("read the timers", err)
		}
		s.relays.notify(timerSoon) // The clock of a test cluster may have moved.
		if !clock.Sleep(ctx, clock.Real(), pauses.Next()) {
			return fmt.Errorf("sqlmq: the timer %q for %q is due, and no relay has moved it to the outbox: %w", key, topic, ctx.Err())
		}
	}
}

// waitSent with skipParked leaves out the parked messages, and the messages that wait behind them.
func (s *Store) waitSent(ctx context.Context, skipParked bool) error {
	awaited := inSpan
	if skipParked {
		awaited = sendableInSpan
	}
	if err := s.checkForRepair(ctx); err != nil {
		return err
	}
	if s.hasTimers() {
		if err := s.waitMoved(ctx); err != nil {
			return err
		}
	}
	pauses := retry.Policy{Min: time.Millisecond, Max: 100 * time.Millisecond}.New()
	for in := everything; ; {
		var left, parked []*row
		if err := s.read(ctx, func(v *snapshot) (err error) {
			if in, err = v.upToNewest(in); err == nil {
				left, err = v.rows(withDetails, awaited+" LIMIT 1", in.after, in.upTo)
			}
			if err == nil && len(left) > 0 && !skipParked {
				parked, err = v.rows(withDetails, parkedInSpan+" LIMIT 1", in.after, in.upTo)
			}
			return err
		}); err != nil || len(left) == 0 {
			return s.failed("read the outbox", err)
		}
		if len(parked) > 0 {
			return fmt.Errorf("%w: sqlmq: message %q is parked: %s", rocketmq.ErrInvalidMessage, parked[0].id, parked[0].reason)
		}
		first := left[0]
		if in.after = first.seq - 1; !clock.Sleep(ctx, clock.Real(), pauses.Next()) {
			lastFailure := ""
			if first.reason != "" {
				lastFailure = " (" + first.reason + ")"
			}
			return fmt.Errorf("sqlmq: message %q for %q is not sent, after %d failures%s: %w", first.id, first.topic, first.failures, lastFailure, ctx.Err())
		}
	}
}
