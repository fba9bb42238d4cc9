// Package eventually polls for a condition that no event announces.
//
// The condition is checked at once, and then after each pause. It runs on the caller's goroutine, so it may
// end the test and set the caller's variables, and no limit interrupts it. In a synctest bubble, pauses and
// limits are virtual time.
package eventually

import (
	"context"
	"testing"
	"time"
)

// Require checks a cheap condition every 2 ms, and ends the test unless it holds within a minute.
// what names the condition in the failure.
func Require(tb testing.TB, what string, condition func() bool) {
	tb.Helper()
	const limit = time.Minute
	if !Within(limit, Every(2*time.Millisecond), condition) {
		tb.Fatalf("not within %v: %s", limit, what)
	}
}

// Within reports whether a condition holds within limit. It gives up after the first check that ends at or
// after the limit, so a limit of 0 means one check.
func Within(limit time.Duration, pace Pace, condition func() bool) bool {
	end := time.Now().Add(limit)
	holds := false
	Before(context.Background(), pace, func() bool {
		holds = condition()
		return holds || !time.Now().Before(end)
	})
	return holds
}

// Before reports whether a condition holds before ctx ends. It checks once even if ctx has already ended.
func Before(ctx context.Context, pace Pace, condition func() bool) bool {
	began := time.Now()
	for !condition() {
		select {
		case <-time.After(pace(time.Since(began))):
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// A Pace returns the pause before the next check, given how long the wait has lasted. The pause must be
// positive, or time would stand still in a bubble.
type Pace func(waited time.Duration) (pause time.Duration)

// Every returns a pace with a constant pause.
func Every(pause time.Duration) Pace {
	return func(time.Duration) time.Duration { return pause }
}
