package explore

import (
	"context"
	"time"
)

// A verdict decides whether the failure of a run is a finding. It is none if the test does not tolerate the fault although the
// service may. That is judged when the failure is first seen: before a wait, after it, or at the test's end.
type verdict struct {
	failed func() bool // set before the test begins, and called without the lock

	activeWaits int
	// callerHasError is true from an injected error outside of handlers until the caller has tried again with success, or the
	// test's next wait has returned. A test that fails meanwhile has required its own call to succeed.
	callerHasError bool
	request        string // what the step of that error was to do
	deadlinePassed bool   // the context of a wait has ended while the run let time pass

	// contexts has the Done channels of the steps and waits outside of handlers. Their deadlines would not tell them apart,
	// because two timeouts can begin in the same instant of virtual time.
	contexts map[<-chan struct{}]bool

	reached    bool
	skipReason string // why the failure is no finding, or ""
	certain    bool   // a failure is a finding whatever came before it
	skipped    bool   // the test has called Skip
}

// The reasons for which a run is skipped.
const (
	notReached     = "the run did not come to the step of the fault"
	skippedByTest  = "the test has called Skip"
	ownCall        = "the test requires its own call to succeed; to explore this fault, let it try again as a client would"
	checkedTooSoon = "the test checks before the flow has ended; a check that follows WaitFinished is explored"
	noAttemptLeft  = "the message has no attempt left with which to come again"
	noTimeLeft     = "the deadline of the test's context has passed while the flow finished; to explore this fault, use t.Context() without a timeout"
	timeStoodStill = "virtual time stood still, as a goroutine waited for a sync.Mutex while a handler slept; ManualClock can explore this fault"
)

// reach judges the failure that has just been seen, unless an earlier one has been judged.
func (v *verdict) reach(skipReason string) {
	if !v.reached {
		v.reached = true
		v.skipReason = skipReason
	}
}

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
	unfinished := r.hold.active || len(r.running) > 0 || left.Due > 0 || left.Waiting > r.leftOnPurposeLocked()
	// A new dead letter is the service's doing, however long its retries have taken.
	outOfTime := r.verdict.deadlinePassed && r.deadLetters <= r.explorer.first.deadLetters
	switch {
	case !r.faulted:
		r.verdict.reach("")
	case r.hold.dead:
		r.verdict.reach(noAttemptLeft)
	case r.verdict.callerHasError:
		r.verdict.reach(ownCall)
	case outOfTime:
		r.verdict.reach(noTimeLeft)
	case unfinished:
		r.verdict.reach(checkedTooSoon)
	default:
		r.verdict.reach("")
	}
}

// failInWaitLocked reaches the verdict for a wait that has failed, or during which a handler has failed the test.
func (r *Run) failInWaitLocked() {
	if r.hold.dead {
		r.verdict.reach(noAttemptLeft)
	} else {
		r.verdict.reach("")
	}
}

func (r *Run) noteContext(ctx context.Context) {
	if callOf(ctx) != nil {
		return
	}
	done := ctx.Done()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.verdict.contexts[done] = true
}

// hasUsed reports whether the test has used a context for an earlier step or wait.
func (r *Run) hasUsed(ctx context.Context) bool {
	done := ctx.Done()
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.verdict.contexts[done]
}

// noteRequest notes what the step of the fault is to do. request is "" in a handler.
func (r *Run) noteRequest(request string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.verdict.request = request
}

// noteSuccess is called after each other send and commit. If it repeats the request that the fault has failed, the caller
// has tolerated the error.
func (r *Run) noteSuccess(request string) {
	r.mu.Lock()
	repeats := r.verdict.callerHasError && !r.ended && request == r.verdict.request
	r.mu.Unlock()
	if !repeats {
		return
	}
	failed := r.verdict.failed()
	r.mu.Lock()
	defer r.mu.Unlock()
	if failed {
		r.verdict.reach(ownCall)
	}
	r.verdict.callerHasError = false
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
	case failed && r.verdict.certain:
		return ""
	case failed:
		return r.verdict.skipReason
	case r.verdict.skipped:
		return skippedByTest
	case r.fault == nil:
		return ""
	case !r.faulted:
		return notReached
	case r.hold.dead:
		return noAttemptLeft
	}
	return ""
}
