package trans

import (
	"context"
	"sync/atomic"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// AskOnce asks the first producer that accept allows about the transaction at a half offset, and reports
// whether it did. The question changes neither the time of the next one nor their count. It is for
// the faults of test clusters.
func (s *Service) AskOnce(ctx context.Context, offset int64, accept func(producer any) bool) bool {
	var asked atomic.Bool
	s.inRound(ctx, func() {
		s.mu.Lock()
		e := s.byOffset[offset]
		if e == nil || !s.acquire(e) {
			s.mu.Unlock()
			return
		}
		n := e.checks + 1
		s.mu.Unlock()
		s.record(e, func(h *half) {
			for _, p := range s.cfg.Producers(e.group.name, h.topic) {
				if accept(p) && s.cfg.Ask(p, h.question(n)) {
					asked.Store(true)
					return
				}
			}
		})
		s.mu.Lock()
		s.release(e)
		s.mu.Unlock()
	})
	return asked.Load()
}

// EndLate is like [Service.End] for a request without a connection. It may be called while the service
// is stopped.
func (s *Service) EndLate(ctx context.Context, req *wire.EndTransactionRequest) {
	s.inRound(ctx, func() { s.End(req, func(int32, string) {}) })
}

// inRound calls f on the service's goroutine, where the store is open, and waits for that unless the
// service is stopped. f is not called after ctx has ended.
func (s *Service) inRound(ctx context.Context, f func()) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s.mu.Lock()
	s.extra = append(s.extra, func() {
		if ctx.Err() == nil {
			f()
		}
	})
	s.mu.Unlock()
	_ = s.Settle(ctx) // the caller sees whether f has had an effect
}

// IsUndecided reports whether the transaction at a half offset is known and has no outcome.
func (s *Service) IsUndecided(offset int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byOffset[offset] != nil
}
