package explore

import (
	"context"
	"time"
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
	waiting int64          // messages that wait for a retry or a check
	fired   map[string]int // timers that have been delivered, by label
}

// Wait runs a wait of the test. wait is its ordinary behaviour, and finish is WaitFinished with the same outboxes. The run may be nil.
//
// The test was written for a flow without faults. So in a run with a fault, a wait also lets the retries happen that the fault has
// caused, and then the test may check its results as usual.
func (r *Run) Wait(ctx context.Context, kind WaitKind, wait, finish func(context.Context) error) error {
	if r == nil {
		return wait(ctx)
	}
	r.checkFailure()
	like, finishes := r.beginWait(kind)
	var err error
	if finishes {
		err = r.finish(ctx, like, finish)
	}
	if err == nil {
		err = wait(ctx)
	}
	if finishes && err == nil {
		err = r.finish(ctx, like, finish)
	}
	r.endWait(ctx, kind, err)
	return err
}

// beginWait returns the same wait of the first run, and whether this wait has to finish the flow.
func (r *Run) beginWait(kind WaitKind) (like waitRecord, finishes bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.verdict.activeWaits++
	if r.fault == nil || r.ended {
		return waitRecord{}, false
	}
	like, isLast := r.nextWaitLocked()
	// If the test has left a retry waiting on purpose, finishing would use up its attempts.
	return like, like.waiting == 0 && (isLast || kind != Settling || r.fault.delay == 0)
}

// nextWaitLocked returns what the run's next wait has left in the first run.
func (r *Run) nextWaitLocked() (like waitRecord, isLast bool) {
	first := r.explorer.first.waits
	if len(first) == 0 {
		return waitRecord{}, true
	}
	i := min(len(r.waits), len(first)-1)
	return first[i], i == len(first)-1
}

func (r *Run) endWait(ctx context.Context, kind WaitKind, err error) {
	var left Pending
	if r.fault == nil && err == nil {
		left, _ = r.cluster.Pending(ctx) // With a broker down, the count only decides whether to wait longer.
	}
	failed := r.verdict.failed()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.verdict.activeWaits--
	if r.ended {
		return
	}
	r.waits = append(r.waits, waitRecord{kind, left.Waiting, r.firedLocked()})
	r.verdict.callerHasError = false
	if (failed || err != nil) && !r.verdict.reached {
		r.verdict.reached = true
		r.verdict.excuse = r.excuseOfHoldLocked()
	}
}

// finish lets everything happen that the fault has delayed. That time is not the test's, so the deadline of ctx does not apply.
func (r *Run) finish(ctx context.Context, like waitRecord, finish func(context.Context) error) error {
	if ctx.Err() != nil {
		return nil // The ordinary wait reports it.
	}
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.verdict.deadlinePassed = r.verdict.deadlinePassed || ctx.Err() != nil
	}()
	unlimited := context.WithoutCancel(ctx)
	for {
		if r.fault.delay > 0 {
			if err := r.release(unlimited); err != nil {
				return err
			}
		}
		if err := finish(unlimited); err != nil {
			return err
		}
		due, isLate := r.lateTimer(like)
		if isLate {
			if err := r.cluster.PassTime(unlimited, due); err != nil {
				return err
			}
		} else if _, active := r.heldUntil(); !active {
			return nil
		}
	}
}

// release lets all other messages be handled, and then ends the hold.
func (r *Run) release(ctx context.Context) error {
	if err := r.cluster.Settle(ctx); err != nil {
		return err
	}
	until, active := r.heldUntil()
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

func (r *Run) heldUntil() (until time.Time, active bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.hold.until, r.hold.active
}

// lateTimer returns when the next timer is due that the first run had handled by this wait. If the fault has delayed the
// handler that sets a timer, the test has not waited long enough for it.
func (r *Run) lateTimer(like waitRecord) (due time.Time, found bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fired := r.firedLocked()
	now := r.cluster.Now()
	for _, m := range r.messages {
		if !m.isTimer() || len(m.calls) > 0 || fired[m.label()] >= like.fired[m.label()] {
			continue
		}
		at := m.due().Add(timerMargin)
		if at.After(now) && (!found || at.Before(due)) {
			due, found = at, true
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

// finishForTest finishes the flow for a test that waits for something else than the cluster, such as a channel. Nothing
// else would move the manual clock to the retry.
func (r *Run) finishForTest(ctx context.Context) {
	r.mu.Lock()
	like, _ := r.nextWaitLocked()
	needed := r.struck && like.waiting == 0
	r.mu.Unlock()
	if needed {
		_ = r.finish(ctx, waitRecord{}, r.cluster.Finish) // The test's own wait will fail, too.
	}
}
