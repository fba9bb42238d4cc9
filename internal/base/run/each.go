package run

import (
	"context"
	"sync/atomic"
)

// Each calls f for all items at the same time and waits until every call has
// returned. The results are in the order of the items.
func Each[T any](ctx context.Context, items []T, f func(context.Context, T) error) []error {
	return EachLimited(ctx, len(items), items, f)
}

// EachLimited is like [Each], with at most limit calls at a time. They begin in the order of the items.
func EachLimited[T any](ctx context.Context, limit int, items []T, f func(context.Context, T) error) []error {
	errs := make([]error, len(items))
	var taken atomic.Int64
	g := NewGroup(ctx)
	for range min(limit, len(items)) {
		g.Go(func(ctx context.Context) {
			for i := taken.Add(1) - 1; i < int64(len(items)); i = taken.Add(1) - 1 {
				errs[i] = f(ctx, items[i])
			}
		})
	}
	g.Wait()
	g.Cancel(nil)
	return errs
}
