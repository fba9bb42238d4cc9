package run

import (
	"context"
	"fmt"
	"sync"
)

// Once runs one function, as sync.Once does, but callers do not wait for it
// longer than their context allows. The zero value is ready for use.
type Once struct {
	mu   sync.Mutex    // guards done
	done chan struct{} // nil: no call yet
	err  error         // set before done is closed
}

// Do calls f if it is the first call, and returns its error. Further calls wait
// until f has returned, and return the same error, or until ctx ends.
func (o *Once) Do(ctx context.Context, f func() error) error {
	o.mu.Lock()
	done, first := o.done, o.done == nil
	if first {
		done = make(chan struct{})
		o.done = done
	}
	o.mu.Unlock()
	if first {
		defer close(done)
		o.err = f()
		return o.err
	}
	select {
	case <-done:
		return o.err
	default:
	}
	select {
	case <-done:
		return o.err
	case <-ctx.Done():
		return fmt.Errorf("an earlier call has not returned yet: %w", context.Cause(ctx))
	}
}

// OnceValue is like [sync.OnceValue] for a function that does I/O. Other callers wait on a channel, because a wait for
// a mutex would stop the virtual time of a test.
func OnceValue[T any](f func() T) func() T {
	get := OnceValues(func() (T, error) { return f(), nil })
	return func() T {
		value, _ := get()
		return value
	}
}

// OnceValues is [OnceValue] for a function that can fail.
func OnceValues[T any](f func() (T, error)) func() (T, error) {
	var once Once
	var value T
	return func() (T, error) {
		err := once.Do(context.Background(), func() (err error) {
			value, err = f()
			return err
		})
		return value, err
	}
}
