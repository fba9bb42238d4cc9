package explore

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
)

// A WaitKind says how a wait of the test treats a message that a fault holds back.
type WaitKind int

const (
	// Settling waits leave the message out, so that the test's next step overtakes it. The test's last wait is an exception.
	Settling WaitKind = iota
	// Finishing waits let it be handled, because they wait for a result that may depend on it.
	Finishing
	// NextTimer is like Finishing, and then waits for a timer.
	NextTimer
)

// A waitRecord says what a wait has left.
type waitRecord struct {
	kind    WaitKind
	slept   time.Duration  // between the wait before and this wait
	waiting int64          // messages that wait for a retry or a check
	fired   map[string]int // timers that have been delivered, by label
}

// Wait runs a wait of the test. wait is its ordinary behaviour. The run may be nil.
//
// The test was written for a flow without faults. So in a run with a fault, a wait also lets the retries happen that the fault has
// caused, and then the test may check its results as usual.
func (r *Run) Wait(ctx context.Context, kind WaitKind, outboxes []Outbox, wait func(context.Context) error) error {
	if r == nil {
		return wait(ctx)
	}
	r.checkFailure()
	began := time.Now()
	firstWait, finishes := r.beginWait(kind)
	var err error
	if finishes && ctx.Err() == nil {
		err = r.finishAround(ctx, firstWait, outboxes, wait)
	} else {
		err = wait(ctx)
	}
	r.endWait(ctx, kind, began, err)
	return err
}

// finishAround finishes the flow before a wait, which may need its result, and again after it. That time is not the test's, so
// the deadline of ctx does not apply to it.
func (r *Run) finishAround(ctx context.Context, firstWait waitRecord, outboxes []Outbox, wait func(context.Context) error) error {
	isShared := r.hasUsed(ctx) // If the context only serves this wait, its end harms no later step.
	unlimited := context.WithoutCancel(ctx)
	began := time.Now()
	if err := r.finish(unlimited, firstWait, outboxes); err != nil {
		return err
	}
	limited := ctx
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(unlimited, deadline.Sub(began))
		defer cancel()
	}
	if err := wait(limited); err != nil {
		return err
	}
	if err := r.finish(unlimited, firstWait, outboxes); err != nil {
		return err
	}
	if extra := r.timeForPollers(ctx); extra > 0 {
		clock.Sleep(unlimited, clock.Real(), extra)
		if err := r.finish(unlimited, firstWait, outboxes); err != nil {
			return err
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.verdict.deadlinePassed = r.verdict.deadlinePassed || (ctx.Err() != nil && isShared)
	return nil
}

// timeForPollers returns how long to sleep at the end of a wait. A test that sleeps may do so for a poller of the service, such
// as the relay of its own outbox. If the fault has delayed a message beyond that sleep, the poller needs the time again.
func (r *Run) timeForPollers(ctx context.Context) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.faulted || !r.explorer.Virtual || r.explorer.ManualClock {
		return 0
	}
	first := r.explorer.first.waits
	if len(r.waits) >= len(first) {
		return 0
	}
	extra := min(first[len(r.waits)].slept, time.Minute)
	if deadline, ok := ctx.Deadline(); ok {
		extra = min(extra, time.Until(deadline)/2)
	}
	for _, m := range r.messages {
		if m.isTimer() && len(m.calls) == 0 && time.Until(m.due()) > 0 {
			extra = min(extra, time.Until(m.due())/2) // The test may expect the timer to be pending.
		}
	}
	return extra
}

// beginWait returns the same wait of the first run, and whether this wait has to finish the flow.
func (r *Run) beginWait(kind WaitKind) (firstWait waitRecord, finishes bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.verdict.activeWaits++
	if r.fault == nil || r.ended {
		return waitRecord{}, false
	}
	firstWait, isLast := r.nextWaitLocked()
	mayBeOvertaken := kind == Settling && r.fault.delay > 0 && !isLast
	// If the test has left a retry waiting on purpose, finishing would use up its attempts.
	return firstWait, firstWait.waiting == 0 && !mayBeOvertaken
}

// nextWaitLocked returns what the run's next wait has left in the first run.
func (r *Run) nextWaitLocked() (firstWait waitRecord, isLast bool) {
	first := r.explorer.first.waits
	if len(first) == 0 {
		return waitRecord{}, true
	}
	i := min(len(r.waits), len(first)-1)
	return first[i], i == len(first)-1
}

func (r *Run) endWait(ctx context.Context, kind WaitKind, began time.Time, err error) {
	var left Pending
	if r.fault == nil && err == nil {
		left, _ = r.cluster.Pending(ctx) // With a broker down, the count only decides whether to wait longer.
	}
	r.noteContext(ctx)
	failed := r.verdict.failed()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.verdict.activeWaits--
	if r.ended {
		return
	}
	r.waits = append(r.waits, waitRecord{kind: kind, slept: began.Sub(r.lastWait), waiting: left.Waiting, fired: r.firedLocked()})
	r.lastWait = time.Now()
	r.verdict.callerHasError = false
	switch {
	case err != nil && r.verdict.deadlinePassed && ctx.Err() != nil:
		// The context had ended in an earlier wait, which checkFailure judges.
	case failed || err != nil:
		r.failInWaitLocked()
	}
}

// finish lets everything happen that the fault has delayed.
func (r *Run) finish(ctx context.Context, firstWait waitRecord, outboxes []Outbox) error {
	began := time.Now()
	for {
		if r.fault.delay > 0 {
			if err := r.release(ctx, outboxes); err != nil {
				return err
			}
		}
		if err := r.cluster.Finish(ctx, outboxes); err != nil {
			// A handler may postpone its message until a lease expires, which can outlast the limit of one wait.
			if errors.Is(err, context.DeadlineExceeded) && r.postpones() && time.Since(began) < r.explorer.horizon() && !r.explorer.ManualClock {
				continue
			}
			return err
		}
		due, isLate := r.lateTimer(firstWait)
		if isLate {
			if err := r.cluster.PassTime(ctx, due); err != nil {
				return err
			}
		} else if _, active := r.HeldUntil(); !active {
			return nil
		}
	}
}

func (r *Run) postpones() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.failingLocked(), func(c *call) bool { return c.postponed })
}

// release lets all other messages be handled, and then ends the hold.
func (r *Run) release(ctx context.Context, outboxes []Outbox) error {
	if err := r.cluster.Settle(ctx, outboxes); err != nil {
		return err
	}
	until, active := r.HeldUntil()
	if !active {
		return nil
	}
	if err := r.cluster.PassTime(ctx, until); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.hold.active = false
	return nil
}

// lateTimer returns when the next timer is due that the first run had handled by this wait. If the fault has delayed the
// handler that sets a timer, the test has not waited long enough for it.
func (r *Run) lateTimer(firstWait waitRecord) (due time.Time, found bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fired := r.firedLocked()
	now := r.cluster.Now()
	for _, m := range r.messages {
		if !m.isTimer() || len(m.calls) > 0 || fired[m.label()] >= firstWait.fired[m.label()] {
			continue
		}
		at := m.due().Add(timerMargin)
		isFirst := !found || at.Before(due)
		if at.After(now) && isFirst {
			due = at
			found = true
		}
	}
	return due, found
}

// timerMargin is how long after its due time a timer is taken to have been handled.
const timerMargin = 3 * time.Second

func (r *record) firedLocked() map[string]int {
	fired := map[string]int{}
	for _, m := range r.messages {
		if m.isTimer() && len(m.calls) > 0 {
			fired[m.label()]++
		}
	}
	return fired
}

// finishForTest finishes the flow for a test that waits for something other than the cluster, such as a channel. Without
// that, nothing would move the manual clock to the retry.
func (r *Run) finishForTest(ctx context.Context) {
	r.mu.Lock()
	firstWait, _ := r.nextWaitLocked()
	needed := r.faulted && firstWait.waiting == 0
	r.mu.Unlock()
	if needed {
		_ = r.finish(ctx, waitRecord{}, nil) // If the flow does not finish, the test fails for lack of its result.
	}
}
