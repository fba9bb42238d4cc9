package offset

import (
	"context"
	"hash/fnv"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A member that pops records a call that may end its process: it commits a hash of the message's id in a queue that the
// topic does not have; see [wire.LastCallQueue]. Two messages that share that queue overwrite each other, which only
// costs another call. Members of different releases read each other's records, so the hash must not change.

// lastCall returns the queue and the value of a message's record.
func (q Queue) lastCall(id string) (Queue, int64) {
	h := fnv.New64a()
	_, _ = h.Write([]byte(id))
	sum := h.Sum64()
	q.at.ID = wire.LastCallQueue(uint8(sum))
	return q, int64(sum>>1 | 1)
}

// BeginLastCall records a call for a message. unfinished says that an earlier call for it is still recorded.
func (q Queue) BeginLastCall(ctx context.Context, id string) (unfinished bool, err error) {
	at, value := q.lastCall(id)
	stored, err := at.Committed(ctx)
	if err != nil || stored.Offset == value {
		return err == nil, err
	}
	return false, at.Commit(ctx, value)
}

// EndLastCall removes the record.
func (q Queue) EndLastCall(ctx context.Context, id string) error {
	at, _ := q.lastCall(id)
	return at.Commit(ctx, 0)
}
