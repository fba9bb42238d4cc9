package admin

import (
	"context"
	"fmt"

	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// markBeyondEnd finds the queues that end before the group's offset.
func (s *diagnosing) markBeyondEnd(ctx context.Context, e *examination) {
	for i := range e.Queues {
		q := &e.Queues[i]
		master := s.brokers[q.Queue.Broker][client.MasterID]
		if q.Offset <= q.End || master == "" { // a slave may just lack the messages; see GroupLag.Stale
			continue
		}
		switch end, beyond, err := s.beyondEnd(ctx, master, q.QueueLag); {
		case err != nil:
			*q = QueueDiagnosis{QueueLag: q.QueueLag, Owner: q.Owner, Reason: StuckUnknown}
			q.Error = fmt.Sprintf("the offset of the group may be beyond the end: %v", err)
		case beyond:
			q.End = end
			*q = QueueDiagnosis{QueueLag: q.QueueLag, Owner: q.Owner, Reason: StuckBeyondEnd, Stuck: true}
		}
	}
}

// beyondEnd asks for the end again. Brokers read it before the offset, so a quick group can seem to be ahead.
func (s *diagnosing) beyondEnd(ctx context.Context, master string, q QueueLag) (end int64, beyond bool, err error) {
	if err, ok := s.silent.Load(master); ok {
		return 0, false, err.(error)
	}
	if static, err := staticRoute(ctx, s.rt, q.Queue.Topic); static != nil || err != nil { // its offsets skip ahead
		return 0, false, err
	}
	end, err = queueEnd(ctx, s.rt, master, s.rt.Wrap(q.Queue.Topic), int32(q.Queue.ID), wire.ReqGetMaxOffset)
	s.noteTimeout(master, err)
	return end, q.Offset > end, err
}
