package explore

import (
	"context"
	"fmt"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/sdk/inject"
)

// execute runs the test's function. A fault can make it panic, hang or leave goroutines behind, and each of these must fail
// only its own run.
func (x *explorer) execute(t *testing.T, r *Run) {
	if !x.Virtual {
		x.supervise(t, r)
		return
	}
	var bubble atomic.Pointer[[]byte]
	ended := make(chan struct{})
	run.NewGroup(context.Background()).Go(func(context.Context) {
		defer close(ended)
		defer func() {
			if v := recover(); v != nil { // Package synctest panics if goroutines are left in the bubble.
				t.Errorf("testbroker: %v", v)
			}
		}()
		synctest.Test(t, func(t *testing.T) {
			label := bubbleLabel()
			bubble.Store(&label)
			t.Cleanup(func() {
				// The bubble has a testing.T of its own, whose failure would stop go test -failfast.
				if r.skipReason(t.Failed()) != "" {
					withdraw(t)
				}
			})
			x.supervise(t, r)
		})
	})
	check := time.NewTicker(time.Second)
	defer check.Stop()
	var label []byte
	var blocked stall
	for seconds := 0; blocked == notStalled || seconds < blocked.patience(); {
		select {
		case <-ended:
			return
		case <-check.C:
		}
		if stored := bubble.Load(); stored != nil {
			label = *stored
		}
		now := stallOf(label)
		if now != blocked {
			seconds = 0
		}
		blocked = now
		seconds++
	}
	// Nothing outside of a bubble can wake its goroutines, so they stay blocked until the process ends.
	r.noteStall(blocked == onMutex && handlerSleeps(label))
	t.Errorf("testbroker: virtual time stands still, because a goroutine waits for %s:\n%s", blocked, waiterOf(label, blocked))
}

// failOnPanic makes a failure of a panic in the test's function.
func (r *Run) failOnPanic(t *testing.T, v any) {
	// Test helpers panic with an error in place of t.Fatal, and a check that comes too soon may find nothing to index.
	inService := !strings.HasSuffix(userFrame().File, "_test.go") && !strings.Contains(fmt.Sprint(v), inject.Mark)
	r.mu.Lock()
	abandoned := r.ended
	r.verdict.certain = r.verdict.certain || (inService && !abandoned)
	r.mu.Unlock()
	if !abandoned {
		t.Errorf("panic: %v\n%s", v, debug.Stack())
	}
}

// supervise runs the test's function on a goroutine of its own, and gives up if it waits for something that does not happen.
func (x *explorer) supervise(t *testing.T, r *Run) {
	r.verdict.failed = t.Failed
	test := run.NewGroup(context.Background())
	t.Cleanup(func() {
		// The test's context has ended, and its clients are closed.
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = test.WaitContext(ctx) // The run has failed for it.
	})
	cluster, f := x.Start(t, r)
	r.begin(cluster)
	began := time.Now()
	returned := make(chan struct{})
	test.Go(func(context.Context) {
		defer close(returned)
		defer func() {
			if v := recover(); v != nil {
				r.failOnPanic(t, v)
			}
		}()
		f()
	})
	defer func() { r.end(t.Skipped()) }()
	if r.fault == nil {
		<-returned
		x.took = time.Since(began)
		x.groups = cluster.Groups()
		return
	}
	if limit := 2*x.took + x.WaitLimit; !r.awaitTest(t.Context(), returned, limit) {
		r.mu.Lock()
		r.verdict.certain = !r.verdict.callerHasError // A test that ignores its error may wait for what it has not sent.
		r.mu.Unlock()
		t.Errorf("testbroker: the test has not ended after %s outside of the cluster's waits", limit)
	}
	r.checkFailure()
}

// awaitTest reports whether the test's function has returned within the limit. The time of the cluster's waits does not count,
// as they have their own limits.
func (r *Run) awaitTest(ctx context.Context, returned <-chan struct{}, limit time.Duration) bool {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	lastProgress := -1
	for elapsed := time.Duration(0); elapsed < limit; {
		select {
		case <-returned:
			return true
		case <-tick.C:
		}
		r.mu.Lock()
		waits := r.verdict.activeWaits > 0
		progress := len(r.messages) + len(r.calls) + len(r.transactions) + len(r.waits)
		r.mu.Unlock()
		if waits {
			continue
		}
		elapsed += time.Second
		if r.explorer.ManualClock && progress == lastProgress {
			r.finishForTest(ctx)
		}
		lastProgress = progress
	}
	return false
}

// noteStall reaches the verdict for a bubble whose time stands still. In real time, a handler that sleeps would wake up and
// release its mutex. Without such a handler, the service has a deadlock.
func (r *Run) noteStall(handlerSleeps bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if handlerSleeps && r.faulted {
		r.verdict.reach(timeStoodStill)
	} else {
		r.verdict.certain = true
	}
}
