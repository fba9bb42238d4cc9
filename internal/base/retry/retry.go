// Package retry computes the pauses between attempts. It is the only user of the backoff
// package.
package retry

import (
	"time"

	"github.com/cenkalti/backoff/v4"
)

// Policy describes pauses that double with each failure. The zero value is usable.
type Policy struct {
	Min time.Duration // the first pause; 0: 100 ms
	Max time.Duration // the longest pause; 0: [DefaultMax]
}

// DefaultMax is the longest pause of a [Policy] without Max.
const DefaultMax = 10 * time.Second

const (
	shortest = 100 * time.Millisecond

	factor = 2
	// jitter is the fraction by which a pause is randomly longer or shorter, so that
	// clients that have lost the same server do not all return at the same moment.
	jitter = 0.2
)

// Delay returns the pause after a failure, given the number of failures before it. It has
// no jitter, and is for callers that count their failures anyway.
func (p Policy) Delay(before int) time.Duration {
	d, limit := orDefault(p.Min, shortest), orDefault(p.Max, DefaultMax)
	for ; before > 0 && d < limit; before-- {
		if d > limit/factor { // The product could overflow.
			return limit
		}
		d *= factor
	}
	return min(d, limit)
}

// Backoff computes the pauses of one sequence of failures. It is not safe for concurrent use.
type Backoff struct{ b *backoff.ExponentialBackOff }

// New returns a Backoff without failures.
func (p Policy) New() *Backoff {
	b := backoff.NewExponentialBackOff(
		backoff.WithInitialInterval(orDefault(p.Min, shortest)),
		backoff.WithMaxInterval(orDefault(p.Max, DefaultMax)),
		backoff.WithMultiplier(factor),
		backoff.WithRandomizationFactor(jitter),
		backoff.WithMaxElapsedTime(0),
	)
	return &Backoff{b}
}

// Next returns the pause after another failure.
func (b *Backoff) Next() time.Duration { return b.b.NextBackOff() }

// Reset starts again with the shortest pause, after a success.
func (b *Backoff) Reset() { b.b.Reset() }

func orDefault(v, def time.Duration) time.Duration {
	if v <= 0 {
		return def
	}
	return v
}
