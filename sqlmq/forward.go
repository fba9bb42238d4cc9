package sqlmq

// A forwarder is a running relay. One goroutine owns it, and runs all its statements. In each step it
// reads a page of deferred rows (deferred.go) and one of ready rows (ready.go), gives them to their
// destinations (sender.go), and records the outcome (record.go).
//
// The invariant: a row is sent only when a snapshot has shown that every earlier row of its lane is
// deleted, or is on the same page and has since been stored by a broker.

import (
	"context"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/retry"
)

const (
	// A relay keeps the lease for a while after its last message, and polls quickly meanwhile,
	// because it is not told about the commits of other processes.
	keepIdle  = 250 * time.Millisecond
	quickPoll = 8 * time.Millisecond
	slowPoll  = 100 * time.Millisecond // while it only has messages that fail
	// yieldFor is how long a relay that reaches no broker leaves the lease to others.
	yieldFor = 300 * time.Millisecond
)

type forwarder struct {
	*Relay
	lease    lease
	sender   *sender
	pending  outcome // is not in the table yet
	deferred deferredRows
	ahead    lookAhead
	queues   queuesLog

	limit   int       // of the rows of a page; it shrinks while statements fail, in case they time out
	worked  time.Time // when there were rows
	polling bool      // the last wait has ended without an event, so no new row is expected
}

func newForwarder(ctx context.Context, r *Relay) *forwarder {
	f := &forwarder{Relay: r, lease: newLease(r.store, outboxRow), limit: pageRows}
	f.sender = newSender(ctx, r, &f.pending)
	f.queues = newQueuesLog(r.store, f.sender.pipe)
	f.deferred = deferredRows{topics: map[string]*deferredTopic{}, retryAt: map[int64]time.Time{}, nextLane: firstLane}
	return f
}

// progress is the result of a step.
type progress int

const (
	idle      progress = iota
	more               // there are more ready rows
	contended          // another relay has the lease
)

func (f *forwarder) loop(ctx context.Context, events *listener) {
	defer f.finish(ctx)
	failures := retry.Policy{Min: 50 * time.Millisecond, Max: 2 * time.Second}.New()
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for wait := f.poll; f.stopping.Err() == nil; {
		p, err := f.step(ctx)
		if err != nil && f.stopping.Err() != nil {
			return
		}
		f.noteFailure(&f.failure, err)
		if err != nil {
			f.limit, f.ahead.rows, wait = max(f.limit/2, 1), nil, time.Millisecond
			f.spans.forget()
			f.lease.giveBack(ctx)
			f.pause(failures.Next())
			continue
		}
		failures.Reset()
		f.limit = min(f.limit+f.limit/8+1, pageRows)
		switch {
		case f.lease.held() && f.sender.cutOff():
			f.lease.giveBack(ctx)
			f.pause(yieldFor)
			continue
		case p == more:
			continue
		case p == contended:
			f.pause(quickPoll) // however many local commits there are
			wait = min(wait, time.Second)
		case !f.lease.held():
		case time.Since(f.worked) <= keepIdle:
			wait = quickPoll
		case f.sender.busy() || f.untilDeferred(slowPoll) < slowPoll:
			wait = min(wait, slowPoll)
		default:
			f.lease.giveBack(ctx)
			wait = f.poll
			continue // another relay may just have left a row to this one
		}
		wait = min(wait, f.poll)
		if timer.Reset(wait); p != contended {
			timer.Reset(f.untilDeferred(wait))
		}
		wait = f.await(timer, events, 2*wait)
	}
}

// await waits for the timer or an event, and returns the length of the next wait.
func (f *forwarder) await(timer *time.Timer, events *listener, next time.Duration) time.Duration {
	f.polling = false
	for expected := events[added]; ; {
		select {
		case <-expected:
			timer.Reset(time.Millisecond)
			expected, next = nil, 2*time.Millisecond
			continue
		case <-events[repaired]:
			f.deferred.nextSurvey = time.Time{}
		case done := <-f.sender.ended:
			f.sender.conclude(done)
		case <-events[committed]:
		case <-timer.C:
			f.polling = expected != nil
		case <-f.stopping.Done():
		}
		return next
	}
}

func (f *forwarder) step(ctx context.Context) (progress, error) {
	// Nothing is sent while an outcome cannot be recorded, or it would be sent again and again.
	if err := f.record(ctx); err != nil {
		return idle, err
	}
	if skip, err := f.stillIdle(); skip || err != nil {
		return idle, err
	}
	if err := f.survey(ctx); err != nil {
		return idle, err
	}
	if p, err := f.takeLease(); err != nil || !f.lease.held() {
		return p, f.store.failed("take the lease", err)
	}
	// Deferred rows come first, so that a busy lane can run out of them.
	if err := f.sendDeferred(ctx); err != nil {
		return idle, err
	}
	return f.sendReady(ctx)
}

// takeLease renews the lease, or takes it if there is work. An idle relay writes nothing.
func (f *forwarder) takeLease() (progress, error) {
	if !f.lease.held() {
		t, due := f.nextDeferred()
		work, free := t != nil && !due.After(time.Now()), false
		if err := f.store.readBriefly(f.stopping, func(v *snapshot) error {
			rows, err := f.firstReady(v, withKeys, 1)
			if work = work || len(rows) > 0; err == nil && work {
				free, err = f.lease.free(v)
			}
			return err
		}); err != nil || !work {
			return idle, err
		} else if !free {
			return contended, nil
		}
		f.ahead.rows, f.sender.stuckSince = nil, time.Time{}
	}
	return contended, f.lease.take(f.stopping)
}

func (f *forwarder) read(look func(v *snapshot) error) error {
	return f.store.failed("read the outbox", f.store.readBriefly(f.stopping, look))
}

// send sends the rows of a page that nothing holds back, and records the outcome.
func (f *forwarder) send(ctx context.Context, rows []*row) error {
	if err := f.queues.recall(f.stopping, rows); err != nil {
		return err
	}
	if err := f.sender.send(rows, int64(f.limit)*2*inlineBytes, func(rows []*row) error {
		return f.read(func(v *snapshot) error { return v.load(rows) })
	}); err != nil {
		return err
	}
	return f.record(ctx)
}

// finish waits for the messages that are on their way.
func (f *forwarder) finish(ctx context.Context) {
	f.sender.close()
	if err := f.record(ctx); err != nil && ctx.Err() == nil {
		f.store.log.Warn("the relay has stopped, and its last messages will be sent again", "err", err)
	}
	f.lease.giveBack(ctx)
}
