// Package rounds provides goroutines that work in rounds, on request or when something is
// due. Any number of goroutines can request a round and wait until it has ended.
package rounds

import (
	"context"
	"sync"
)

// Work coordinates one working goroutine with those that request rounds from it. Requests
// that are made during a round share the next one.
type Work struct {
	wake chan struct{} // capacity 1

	mu      sync.Mutex // guards all below; nothing is called under it
	asked   uint64
	done    uint64
	closed  bool
	waiters []waiter
}

type waiter struct {
	seq uint64
	ch  chan struct{}
}

// New returns a Work without requests.
func New() *Work { return &Work{wake: make(chan struct{}, 1)} }

// Wake returns the channel that receives a value when a round is requested.
func (w *Work) Wake() <-chan struct{} { return w.wake }

// Ask requests a round that begins after this call. The result is for [Work.Wait].
func (w *Work) Ask() uint64 {
	w.mu.Lock()
	w.asked++
	seq := w.asked
	w.mu.Unlock()
	select {
	case w.wake <- struct{}{}:
	default:
	}
	return seq
}

// Begin is called by the worker when it begins a round. The result is for [Work.End].
func (w *Work) Begin() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.asked
}

// BeginOwn is [Work.Begin] for a round that nobody may have asked for. Others can wait for it all
// the same, with the result of Begin.
func (w *Work) BeginOwn() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.asked++
	return w.asked
}

// End ends a round, and with it the wait of those who asked before it began.
func (w *Work) End(seq uint64) {
	w.mu.Lock()
	w.done = max(w.done, seq)
	rest := w.waiters[:0]
	var ready []chan struct{}
	for _, x := range w.waiters {
		if x.seq <= w.done {
			ready = append(ready, x.ch)
		} else {
			rest = append(rest, x)
		}
	}
	w.waiters = rest
	w.mu.Unlock()
	for _, ch := range ready {
		close(ch)
	}
}

// Wait blocks until the round that Ask requested has ended, or [Work.Close] is called.
func (w *Work) Wait(ctx context.Context, seq uint64) error {
	w.mu.Lock()
	if w.done >= seq || w.closed {
		w.mu.Unlock()
		return nil
	}
	ch := make(chan struct{})
	w.waiters = append(w.waiters, waiter{seq, ch})
	w.mu.Unlock()
	select {
	case <-ch:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Open undoes [Work.Close] for another worker. A new Work is open.
func (w *Work) Open() {
	w.mu.Lock()
	w.closed = false
	w.mu.Unlock()
}

// Close ends all calls of [Work.Wait], and makes further ones return at once until
// [Work.Open]. The worker calls it when it ends.
func (w *Work) Close() {
	w.mu.Lock()
	w.closed = true
	waiters := w.waiters
	w.waiters = nil
	w.mu.Unlock()
	for _, x := range waiters {
		close(x.ch)
	}
}
