package dispatch

import (
	"context"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
)

// A message that kills the process never fails, and neither do the others that the process had. So a popped message
// that is past its attempts gets a last call in which it runs alone. Its origin records that call outside of the process.

// aloneLimit bounds the wait for running calls before a last call, and how long that keeps others from beginning.
// Otherwise one long job would stop the whole consumer. Last calls never overlap each other.
const aloneLimit = 30 * time.Second

// A LastCall is the [Origin] of a page with one such message. Its methods may block, except Pending.
type LastCall interface {
	// Pending reports whether End has not been called yet. Afterwards, calls for the message are ordinary ones.
	Pending() bool
	// Prepare looks for the record of an earlier last call that has never ended. If that ran alone, Prepare returns an
	// error, which is the result in place of the call. If it did not, this one must, however long that takes.
	Prepare(ctx context.Context) (mustBeAlone bool, err error)
	// Record records that the call runs, and whether it is alone.
	Record(ctx context.Context, alone bool)
	// End removes the record.
	End()
}

// isolation keeps the calls for popped messages from running beside a last call.
type isolation struct {
	turn      run.Turn // of the last calls
	leaveFunc func()   // s.leave, made once

	mu      sync.Mutex    // guards all below
	running int           // other calls
	open    chan struct{} // nil, or closed when other calls may begin again
	quiet   chan struct{} // one slot: running has fallen to zero
}

func newIsolation() *isolation {
	s := &isolation{turn: run.NewTurn(), quiet: make(chan struct{}, 1)}
	s.leaveFunc = s.leave
	return s
}

// enter waits until an ordinary call may begin. If ok is true, leave must follow.
func (s *isolation) enter(ctx context.Context) (ok, waited bool) {
	for ; ; waited = true {
		s.mu.Lock()
		open := s.open
		if open == nil {
			s.running++
		}
		s.mu.Unlock()
		if open == nil {
			return true, waited
		}
		select {
		case <-open:
		case <-ctx.Done():
			return false, true
		}
	}
}

func (s *isolation) leave() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running--; s.running == 0 && s.open != nil {
		run.Kick(s.quiet)
	}
}

// hold keeps ordinary calls from beginning until reopen is called, and waits for the running ones until ctx ends.
// The caller has the turn.
func (s *isolation) hold(ctx context.Context) (reopen func(), quiet bool) {
	open := make(chan struct{})
	reopen = sync.OnceFunc(func() {
		s.mu.Lock()
		s.open = nil
		s.mu.Unlock()
		close(open)
	})
	for {
		s.mu.Lock()
		s.open, quiet = open, s.running == 0
		s.mu.Unlock()
		if quiet || ctx.Err() != nil {
			return reopen, quiet
		}
		select {
		case <-s.quiet:
		case <-ctx.Done():
		}
	}
}

// admit waits until a call for popped messages may begin. If ok is false, they are not tried. A failure replaces the
// result of the call. In any case the worker must call [worker.leaveIsolation].
func (h *Handler) admit(ctx context.Context, me *worker, w *work, from int) (ok bool, failure error) {
	stillWanted := func() bool {
		return ctx.Err() == nil && !h.paused.Load() && !w.withdrawn(from)
	}
	if last, ok := w.origin.(LastCall); ok && last.Pending() {
		return h.admitLastCall(ctx, me, last, stillWanted)
	}
	entered, waited := h.d.isolation.enter(ctx)
	if entered {
		me.leave.Store(&h.d.isolation.leaveFunc)
	}
	return entered && (!waited || stillWanted()), nil
}

func (h *Handler) admitLastCall(ctx context.Context, me *worker, last LastCall, stillWanted func() bool) (ok bool, failure error) {
	s := h.d.isolation
	mustBeAlone, failure := last.Prepare(ctx)
	if failure != nil {
		last.End()
		return true, failure
	}
	if s.turn.TakeContext(ctx) != nil {
		return false, nil
	}
	patience, cancel := context.WithTimeout(ctx, aloneLimit)
	defer cancel()
	if mustBeAlone {
		patience = ctx
	}
	if !stillWanted() {
		s.turn.Release()
		return false, nil
	}
	reopen, quiet := s.hold(patience)
	if !stillWanted() {
		reopen()
		s.turn.Release()
		return false, nil
	}
	last.Record(ctx, quiet)
	limit := run.NewGroup(ctx)
	if !quiet {
		reopen()
	} else if !mustBeAlone {
		limit.Go(func(running context.Context) {
			if clock.Sleep(running, clock.Real(), aloneLimit) {
				last.Record(ctx, false)
				reopen()
			}
		})
	}
	me.leave.Store(new(func() {
		limit.Stop()
		last.End()
		reopen()
		s.turn.Release()
	}))
	return true, nil
}

// leaveIsolation ends what [Handler.admit] has begun, if anything. It is also called for a call that is abandoned.
func (w *worker) leaveIsolation() {
	if w.leave.Load() == nil {
		return
	}
	if leave := w.leave.Swap(nil); leave != nil {
		(*leave)()
	}
}
