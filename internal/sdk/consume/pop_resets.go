package consume

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
)

// A member retries the messages of an ordered page by itself, and brokers do not tell it of a reset.
// It learns of one when the group's offset has moved, or when another page of that queue arrives.

func (s *poppedTopic) needsProbe() bool {
	return s.c.role.orderly && s.cache.Count() > 0 && s.src.Traits().ReportsOffsets
}

// probe drops the ordered pages whose offset somebody else has moved, and finds those that hold back other messages.
func (s *poppedTopic) probe(ctx context.Context) {
	due := slices.DeleteFunc(s.receipts(), func(r *receipt) bool {
		return s.cache.Stopped() || r.ctx.Err() != nil || time.Since(r.arrived) < probeAfter
	})
	_ = forEach(ctx, due, func(ctx context.Context, r *receipt) error {
		offset, err := s.src.Committed(ctx, r.last)
		if err != nil {
			s.c.log.Debug("broker not asked for a reset", "queue", r.last.Queue, "err", err)
			return nil
		}
		p := r.page
		next := p.Lowest() // after the answer, so that it includes what has moved the offset
		if next < len(p.Views) && (offset > p.Message(next).View.Offset || 0 <= offset && offset < r.committed) {
			s.c.log.Warn("the broker moved the offset", "queue", r.last.Queue, "next", offset)
			r.drop(errOffsetMoved)
			s.src.AskAgain(r.last.Queue.Broker) // Apache's brokers announce no messages of a queue that looks taken
		}
		r.committed = offset
		if !r.holdsBack.Load() {
			end, err := s.src.End(ctx, r.last)
			if err != nil {
				s.c.log.Debug("broker not asked for the end of a queue", "queue", r.last.Queue, "err", err)
			}
			// A pull would tell without the permission Get, but it would also take away a pending reset.
			_, denied := errors.AsType[*rocketmq.AccessError](err)
			r.holdsBack.Store(denied || end > r.last.Offset+1)
		}
		return nil
	})
}
