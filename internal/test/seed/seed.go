// Package seed gives all random tests their seed. It is fixed unless the environment variable TEST_SEED
// is set, which "make full" does with a new value in each run.
package seed

import (
	"iter"
	"os"
	"strconv"
	"testing"
)

const variable = "TEST_SEED"

// Get returns the seed of this run, by default 1.
func Get(tb testing.TB) uint64 {
	tb.Helper()
	text := os.Getenv(variable)
	if text == "" {
		return 1
	}
	seed, err := strconv.ParseUint(text, 10, 63)
	if err != nil {
		tb.Fatalf("%s: %v", variable, err)
	}
	return seed
}

// Range returns n seeds, which count up from the seed of this run. So each of them can be
// repeated as the first seed of another run.
func Range(tb testing.TB, n uint64) iter.Seq[uint64] {
	tb.Helper()
	first := Get(tb)
	return func(yield func(uint64) bool) {
		for i := range n {
			if !yield(first + i) {
				return
			}
		}
	}
}
