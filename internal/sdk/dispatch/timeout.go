package dispatch

import (
	"context"
	"sync"
	"time"
)

// timeoutContext is the context of a call with Config.Timeout. It starts its timer when it is first used,
// because a timer costs a fast handler that ignores its context a quarter of the CPU time.
type timeoutContext struct {
	parent   context.Context
	deadline time.Time

	mu     sync.Mutex      // guards all below
	timed  context.Context // nil before the first use
	cancel context.CancelFunc
	ended  bool // the call has returned
}

func (c *timeoutContext) start() context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.timed != nil:
	case c.ended:
		c.timed, c.cancel = context.WithCancel(c.parent)
		c.cancel()
	default:
		c.timed, c.cancel = context.WithDeadlineCause(c.parent, c.deadline, ErrHandlerTimeout)
	}
	return c.timed
}

// end cancels the context, also for goroutines that use it only later.
func (c *timeoutContext) end() {
	c.mu.Lock()
	c.ended = true
	cancel := c.cancel
	c.mu.Unlock()
	if cancel != nil {
		cancel()
	}
}

// Deadline implements [context.Context].
func (c *timeoutContext) Deadline() (time.Time, bool) {
	if outer, ok := c.parent.Deadline(); ok && outer.Before(c.deadline) {
		return outer, true
	}
	return c.deadline, true
}

// Done implements [context.Context].
func (c *timeoutContext) Done() <-chan struct{} { return c.start().Done() }

// Err implements [context.Context].
func (c *timeoutContext) Err() error { return c.start().Err() }

// ContextKey is the type of the keys that the SDK looks up in each call. Such a lookup does not start the timer.
type ContextKey int

// Value implements [context.Context]. It starts the timer, too, because context.Cause works through it.
func (c *timeoutContext) Value(key any) any {
	if _, own := key.(ContextKey); own {
		return c.parent.Value(key)
	}
	return c.start().Value(key)
}

// String keeps a handler that prints its context from reading the fields without the lock.
func (c *timeoutContext) String() string { return "context of a call until " + c.deadline.String() }
