// Package tally lets a caller count the items that a long call has finished, without a
// parameter in the public API.
package tally

import (
	"context"
	"sync/atomic"
)

type key struct{}

// With returns a context whose calls add to done.
func With(ctx context.Context, done *atomic.Int64) context.Context {
	return context.WithValue(ctx, key{}, done)
}

// Add counts n items, if the caller has asked for that.
func Add(ctx context.Context, n int) {
	if done, ok := ctx.Value(key{}).(*atomic.Int64); ok {
		done.Add(int64(n))
	}
}
