package sqlmq

import (
	"context"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/errtext"
	"github.com/gorocketmq/rocketmq/internal/base/retry"
)

// outcome is what is to be written to the outbox. If it is lost, rows are sent again.
type outcome struct {
	stored, deferred, waiting []*row
	failed                    map[failureKind]*failure
}

// failure has rows that failed in the same way, so that one statement can record them.
type failure struct {
	err  error
	rows []*row
}

type failureKind struct {
	topic, broker string
	park          bool
	reason        string // if it is the message's own
}

func (o *outcome) fail(kind failureKind, r *row, err error) {
	if o.failed == nil {
		o.failed = map[failureKind]*failure{}
	}
	if o.failed[kind] == nil {
		o.failed[kind] = &failure{err: err}
	}
	o.failed[kind].rows = append(o.failed[kind].rows, r)
}

// postpone defers the ready ones of rows that cannot be sent now.
func (o *outcome) postpone(rows ...*row) {
	for _, r := range rows {
		if r.state == stateReady {
			o.deferred = append(o.deferred, r)
		}
	}
}

// record writes the pending outcome. After an error, what is not written stays pending.
func (f *forwarder) record(ctx context.Context) (err error) {
	f.sender.collect()
	s, o := f.store, &f.pending
	write := func(rows *[]*row, statement func(ctx context.Context, rows []*row) error) {
		for err == nil && len(*rows) > 0 {
			n := min(len(*rows), f.limit)
			ctx, cancel := context.WithTimeout(ctx, statementTimeout)
			if err = statement(ctx, (*rows)[:n]); err == nil {
				clear((*rows)[:n])
				*rows = (*rows)[n:]
			}
			cancel()
		}
	}
	write(&o.stored, func(ctx context.Context, rows []*row) error {
		f.worked = time.Now()
		if err := f.queues.remember(ctx, rows); err != nil { // The next rows of the topic try again.
			s.log.Warn("cannot record the queues of a topic", "err", err)
		}
		_, err := s.deleteRows(ctx, rows, "")
		return err
	})
	for kind, g := range o.failed {
		write(&g.rows, func(ctx context.Context, rows []*row) error { return f.recordFailure(ctx, kind.park, rows, g.err) })
		if err == nil {
			delete(o.failed, kind)
		}
	}
	write(&o.deferred, func(ctx context.Context, rows []*row) error {
		f.deferred.wake(rows)
		return s.deferRows(ctx, rows, "")
	})
	write(&o.waiting, func(ctx context.Context, rows []*row) error {
		_, err := s.update(ctx, seqsOf(rows), "state = {waiting}, due_ms = 0", unlessParked)
		return err
	})
	return s.failed("record what was sent", err)
}

const countFailure = ", failures = failures + 1, last_error = ?"

func (f *forwarder) recordFailure(ctx context.Context, park bool, rows []*row, why error) error {
	s, reason := f.store, printable(errtext.Redact(why.Error()))
	if park {
		_, err := s.update(ctx, seqsOf(rows), "state = {parked}, due_ms = 0"+countFailure, unlessParked, reason)
		if err == nil {
			s.log.Error("messages of the outbox are parked", "topic", rows[0].topic, "messages", len(rows), "first", rows[0].id, "err", why)
		}
		return err
	}
	if err := s.deferRows(ctx, rows, countFailure, reason); err != nil {
		return err
	}
	s.log.Warn("messages of the outbox were not sent, trying again", "topic", rows[0].topic, "messages", len(rows), "err", why)
	now := time.Now()
	for _, r := range rows {
		f.deferred.retryAt[r.seq] = now.Add(retry.Policy{Min: 250 * time.Millisecond, Max: 10 * time.Second}.Delay(int(r.failures)))
	}
	f.deferred.wake(rows)
	return nil
}
