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

// A LastCall is the [Origin] of a page with one such message.
type LastCall interface {
	// Delay returns how long to wait before asking for the turn.
	Delay() time.Duration
	// BeforeCall records that the call begins. It returns an error if an earlier one has never ended, which
	// then is the result in place of the call. It may block.
	BeforeCall(ctx context.Context) error
	// AfterCall removes the record. It may block.
	AfterCall()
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

// enter waits until an ordinary call may begin. If it returns true, leave must follow.
func (s *isolation) enter(ctx context.Context) bool {
	for {
		s.mu.Lock()
		open := s.open
		if open == nil {
			s.running++
		}
		s.mu.Unlock()
		if open == nil {
			return true
		}
		select {
		case <-open:
		case <-ctx.Done():
			return false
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

// enterAlone waits until a last call may begin. If it returns a function, that must be called. A call
// that is abandoned after timeout loses its turn; 0 means never.
func (s *isolation) enterAlone(ctx context.Context, timeout time.Duration) (leave func()) {
	if s.turn.TakeContext(ctx) != nil {
		return nil
	}
	open := make(chan struct{})
	s.mu.Lock()
	s.open = open
	s.mu.Unlock()
	s.awaitQuiet(ctx)
	reopen := sync.OnceFunc(func() {
		s.mu.Lock()
		s.open = nil
		s.mu.Unlock()
		close(open)
	})
	end := sync.OnceFunc(func() {
		reopen()
		s.turn.Release()
	})
	timers := []*time.Timer{time.AfterFunc(aloneLimit, reopen)}
	if timeout > 0 {
		timers = append(timers, time.AfterFunc(timeout+overdueGrace, end))
	}
	return func() {
		for _, timer := range timers {
			timer.Stop()
		}
		end()
	}
}

func (s *isolation) awaitQuiet(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, aloneLimit)
	defer cancel()
	for ctx.Err() == nil {
		s.mu.Lock()
		running := s.running
		s.mu.Unlock()
		if running == 0 {
			return
		}
		select {
		case <-s.quiet:
		case <-ctx.Done():
		}
	}
}

// admit waits until a call for popped messages may begin. If ok is false, they are not tried. Otherwise the worker must
// call [worker.leaveIsolation]. A failure replaces the result of the call.
func (h *Handler) admit(ctx context.Context, me *worker) (ok bool, failure error) {
	s, w := h.d.isolation, me.work
	last, isLast := w.origin.(LastCall)
	if !isLast {
		if !s.enter(ctx) {
			return false, nil
		}
		me.leave = s.leaveFunc
		return true, nil
	}
	clock.Sleep(ctx, clock.Real(), last.Delay())
	leave := s.enterAlone(ctx, h.d.cfg.Timeout)
	if leave == nil {
		return false, nil
	}
	if w.feed.Cache.Stopped() || ctx.Err() != nil {
		leave()
		return false, nil
	}
	me.leave = func() {
		last.AfterCall()
		leave()
	}
	return true, last.BeforeCall(ctx)
}

// leaveIsolation ends what [Handler.admit] has begun, if anything.
func (w *worker) leaveIsolation() {
	if leave := w.leave; leave != nil {
		w.leave = nil
		leave()
	}
}
