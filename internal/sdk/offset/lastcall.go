package offset

import (
	"context"
	"hash/fnv"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A member that pops records a call that may end its process: it commits a hash of the message's id in a queue that the
// topic does not have; see [wire.LastCallQueue]. Two messages that share that queue overwrite each other, which only
// costs another call. Members of different releases read each other's records, so the hash must not change.

// A LastCall is the state of a message's record.
type LastCall int64

// The states. They are the lowest bit of the record.
const (
	NoCall     LastCall = -1
	CallShared LastCall = 0 // other calls have run beside it
	CallAlone  LastCall = 1
)

// lastCall returns the queue of a message's record, and its value without the state.
func (q Queue) lastCall(id string) (Queue, int64) {
	h := fnv.New64a()
	_, _ = h.Write([]byte(id))
	sum := h.Sum64()
	q.at.ID = wire.LastCallQueue(uint8(sum))
	return q, int64(sum>>1|2) &^ 1
}

// LastCall returns the record of a message.
func (q Queue) LastCall(ctx context.Context, id string) (LastCall, error) {
	at, value := q.lastCall(id)
	stored, err := at.Committed(ctx)
	if err != nil || stored.Offset&^1 != value {
		return NoCall, err
	}
	return LastCall(stored.Offset & 1), nil
}

// CommitLastCall sets or removes the record of a message.
func (q Queue) CommitLastCall(ctx context.Context, id string, state LastCall) error {
	at, value := q.lastCall(id)
	if state == NoCall {
		return at.Commit(ctx, 0)
	}
	return at.Commit(ctx, value|int64(state))
}
