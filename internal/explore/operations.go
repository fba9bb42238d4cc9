package explore

import (
	"context"
	"fmt"
	"path"
	"strings"
	"sync"
)

// An operation is a place where a handler gives its context to something that blocks, such as a query, a remote call or a select.
// A query takes no virtual time and little real time, so timers cannot interrupt a handler between two queries. But each
// operation calls Done or Err, and the stack of that call tells which operation it is.
type operation struct {
	operationID
	derives       bool // it only makes another context, whose uses cannot be seen
	inTransaction bool // of package sqlmq
}

// An operationID identifies an operation in every run.
type operationID struct {
	site     string // the user's frames
	location string // the file and line of the innermost of those frames
	nth      int    // from 1, in a loop
}

// A use is one call of Done or Err.
type use struct {
	operationID
	isErr   bool
	derives bool
	begins  bool // it is the first use of its operation
	pauses  bool // it is the first use of its operation that may block the handler
}

// A view is how the context looks to one use.
type view int

const (
	asItIs view = iota
	neverEnding
	timedOut
)

// observedContext reports the uses of a handler's context.
type observedContext struct {
	context.Context
	observe func(use) view // is called without a lock

	mu    sync.Mutex // guards sites
	sites map[string]*siteState
}

// siteState tells the operations of one site apart.
type siteState struct {
	// firstStack is the whole stack of the site's first use. An operation may use the context several times, but
	// with other frames of its library. So the same stack again means another round of a loop.
	firstStack string
	nth        int
	paused     bool
}

func observeContext(ctx context.Context, observe func(use) view) context.Context {
	return &observedContext{Context: ctx, observe: observe, sites: map[string]*siteState{}}
}

// Done implements [context.Context].
func (c *observedContext) Done() <-chan struct{} {
	switch c.used(false) {
	case neverEnding:
		return nil
	case timedOut:
		done := make(chan struct{})
		close(done)
		return done
	}
	return c.Context.Done()
}

// Err implements [context.Context].
func (c *observedContext) Err() error {
	switch c.used(true) {
	case neverEnding:
		return nil
	case timedOut:
		return context.DeadlineExceeded
	}
	return c.Context.Err()
}

func (c *observedContext) used(isErr bool) view {
	u := use{isErr: isErr}
	var stack, site strings.Builder
	mayBlock := true
	for _, frame := range callers() {
		fmt.Fprintf(&stack, "%x ", frame.PC)
		switch {
		case isUsers(frame):
			location := fmt.Sprintf("%s:%d", path.Base(frame.File), frame.Line)
			site.WriteString(location + " ")
			if u.location == "" {
				u.location = location
			}
		case u.location != "":
			// A library between two functions of the user's, such as Transact.
		case frame.Function == "context.removeChild":
			return asItIs // The handler releases a context that it has derived.
		case frame.Function == "database/sql.(*DB).conn":
			mayBlock = false // It holds the lock of the pool.
		default:
			u.derives = strings.HasPrefix(frame.Function, "context.With")
		}
	}
	if u.location == "" {
		return asItIs // The SDK, or a goroutine of a library.
	}
	u.site = site.String()
	c.count(&u, stack.String(), mayBlock)
	return c.observe(u)
}

// count finds the operation of a use.
func (c *observedContext) count(u *use, stack string, mayBlock bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	state := c.sites[u.site]
	if state == nil {
		state = &siteState{firstStack: stack}
		c.sites[u.site] = state
	}
	u.begins = stack == state.firstStack
	if u.begins {
		state.nth++
		state.paused = false
	}
	u.nth = state.nth
	u.pauses = mayBlock && !state.paused
	state.paused = state.paused || u.pauses
}
