package run

import (
	"context"
	"sync/atomic"
)

// Rounds lets concurrent callers share a query whose result must not be older than their call.
type Rounds[T any] struct {
	begun   atomic.Int64
	turn    Turn // guards all below
	result  T
	err     error
	expired bool // the last round ran out of its caller's time; the next caller may have more
}

// NewRounds returns Rounds that have had no query yet.
func NewRounds[T any]() *Rounds[T] { return &Rounds[T]{turn: NewTurn()} }

// Do returns the result of a round that began during the call. If there is none, it calls query.
func (r *Rounds[T]) Do(ctx context.Context, query func(context.Context) (T, error)) (T, error) {
	begun := r.begun.Load()
	if err := r.turn.TakeContext(ctx); err != nil {
		var none T
		return none, err
	}
	defer r.turn.Release()
	if r.begun.Load() == begun || r.expired {
		r.begun.Add(1)
		r.result, r.err = query(ctx)
		r.expired = ctx.Err() != nil
	}
	return r.result, r.err
}
