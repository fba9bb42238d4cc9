package explore

import (
	"context"
	"time"
)

// A verdict decides whether the failure of a run is a finding. It is none if the test cannot bear the fault although the
// service can. That is judged when the failure is first seen: before a wait, after it, or at the test's end.
type verdict struct {
	failed func() bool // set before the test begins, and called without the lock

	activeWaits int
	// callerHasError is true from an injected error outside of handlers until the test's next wait has returned. A test that
	// fails meanwhile has required its own call to succeed.
	callerHasError bool
	deadlinePassed bool // the context of a wait has ended while the run let time pass

	reached bool
	excuse  string // why the failure is no finding, or ""
}

// The reasons for which a run is skipped.
const (
	notReached     = "the run did not come to the step of the fault"
	ownCall        = "the test requires its own call to succeed; to explore this fault, let it try again as a client would"
	checkedTooSoon = "the test checks before the flow has ended; to explore this fault, call WaitFinished before that check"
	noAttemptLeft  = "the message has no attempt left with which to come again"
	noTimeLeft     = "the context of the test has ended before the delayed message came"
	timeStoodStill = "virtual time stood still, because a handler waited for a sync.Mutex that another one held while it slept; ManualClock can explore this fault"
)

// checkFailure reaches the verdict if the test has failed since its last wait.
func (r *Run) checkFailure() {
	if r.fault == nil || !r.verdict.failed() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	left, _ := r.cluster.Pending(ctx) // If that is unknown, the failure counts.
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.verdict.reached {
		return
	}
	r.verdict.reached = true
	r.verdict.excuse = r.excuseOfHoldLocked()
	switch {
	case !r.struck && r.hold.call == nil, r.verdict.excuse != "":
	case r.verdict.callerHasError:
		r.verdict.excuse = ownCall
	case r.hold.active || r.running > 0 || left.Due > 0 || left.Waiting > r.leftOnPurposeLocked():
		r.verdict.excuse = checkedTooSoon
	}
}

// excuseOfHoldLocked returns the excuses that also apply if a wait has failed.
func (r *Run) excuseOfHoldLocked() string {
	switch {
	case r.hold.dead:
		return noAttemptLeft
	case r.verdict.deadlinePassed && r.struck:
		return noTimeLeft
	}
	return ""
}

// leftOnPurposeLocked returns how many retries the first run had waiting after the wait that has returned last.
func (r *Run) leftOnPurposeLocked() int64 {
	first := r.explorer.first.waits
	i := min(len(r.waits), len(first)) - 1
	if i < 0 {
		return 0
	}
	return first[i].waiting
}

// skipReason returns why a run that has ended is skipped, or "" if its result counts.
func (r *Run) skipReason(failed bool) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case failed:
		return r.verdict.excuse
	case !r.struck:
		return notReached
	case r.hold.dead:
		return noAttemptLeft
	}
	return ""
}
