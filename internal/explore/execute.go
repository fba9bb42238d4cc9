package explore

import (
	"bytes"
	"context"
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/run"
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
		defer failOnPanic(t)
		synctest.Test(t, func(t *testing.T) {
			label := bubbleLabel()
			bubble.Store(&label)
			x.supervise(t, r)
		})
	})
	check := time.NewTicker(time.Second)
	defer check.Stop()
	for stalls := 0; stalls < 2; {
		select {
		case <-ended:
			return
		case <-check.C:
		}
		stalls++
		if label := bubble.Load(); label == nil || !isStalled(*label) {
			stalls = 0
		}
	}
	// Nothing outside of a bubble can wake its goroutines, so they stay blocked until the process ends.
	r.noteStall()
	t.Errorf("testbroker: virtual time stands still, because a goroutine waits for a mutex that is not released:\n%s", mutexWaiter(*bubble.Load()))
}

func failOnPanic(t *testing.T) {
	//revive:disable-next-line:defer It is the deferred function.
	if v := recover(); v != nil {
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
		defer failOnPanic(t)
		f()
	})
	defer r.end()
	if r.fault == nil {
		<-returned
		x.took = time.Since(began)
		x.groups = cluster.Groups()
		return
	}
	if limit := 2*x.took + x.WaitLimit; !r.awaitTest(t.Context(), returned, limit) {
		r.mu.Lock()
		r.verdict.reached = r.verdict.reached || !r.verdict.callerHasError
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

// noteStall excuses a stall if the fault has made two calls, or a call and the test, wait for the same mutex. Otherwise
// the service has not released the mutex.
func (r *Run) noteStall() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.verdict.reached = true
	if r.fault == nil || !r.struck {
		return
	}
	switch r.fault.kind {
	case twiceAtOnce, overlapping, takenOver, beginsLate, sendReturnsLate, checkedEarly:
		r.verdict.excuse = timeStoodStill
	default:
		if r.running > 1 {
			r.verdict.excuse = timeStoodStill
		}
	}
}

var bubblePattern = regexp.MustCompile(`synctest bubble \d+\b`)

// bubbleLabel returns the text that marks the goroutines of the caller's bubble in a dump.
func bubbleLabel() []byte {
	header, _, _ := bytes.Cut(debug.Stack(), []byte("\n"))
	return bubblePattern.Find(header)
}

// isStalled reports whether a goroutine of a bubble waits for a mutex, and all others for that goroutine or for virtual time.
// Package synctest does not move its time then.
func isStalled(label []byte) bool {
	stalled := false
	for header := range goroutinesOf(label) {
		switch {
		case waitsForMutex(header):
			stalled = true
		case !bytes.Contains(header, []byte("(durable)")):
			return false
		}
	}
	return stalled
}

func waitsForMutex(header []byte) bool { return bytes.Contains(header, []byte("Mutex.")) }

// mutexWaiter returns the stack of a goroutine of a bubble that waits for a mutex.
func mutexWaiter(label []byte) string {
	for header, stack := range goroutinesOf(label) {
		if waitsForMutex(header) {
			return fmt.Sprintf("%s\n%s", header, stack)
		}
	}
	return ""
}

// goroutinesOf yields the first line and the stack of each goroutine of a bubble.
func goroutinesOf(label []byte) func(yield func(header, stack []byte) bool) {
	dump := make([]byte, 1<<20)
	for {
		n := runtime.Stack(dump, true)
		if n < len(dump) {
			dump = dump[:n]
			break
		}
		dump = make([]byte, 2*len(dump))
	}
	return func(yield func(header, stack []byte) bool) {
		for goroutine := range bytes.SplitSeq(dump, []byte("\n\n")) {
			header, stack, _ := bytes.Cut(goroutine, []byte("\n"))
			if label != nil && bytes.Equal(bubblePattern.Find(header), label) && !yield(header, stack) {
				return
			}
		}
	}
}
