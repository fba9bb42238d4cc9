package offset

import (
	"context"
	"time"

	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A broker that loses its last messages, as in a power failure or a failover, gives their offsets to new ones. It
// objects to a reader's offset only while its queue is shorter. So a reader remembers the last message that it has passed,
// and compares that with the queue whenever the broker may have restarted. For the next owner, it commits this
// mark as the group's offset in a queue that the topic does not have; see [wire.MarkQueue].

// A Mark identifies a message. The zero value marks none. Members of different releases read each other's marks,
// so the encoding must not change: the store time in ms, followed by the low bits of the offset after the message.
type Mark int64

const (
	markBits = 21
	markMask = 1<<markBits - 1
)

// MarkOf returns the mark of the message at an offset.
func MarkOf(offset int64, storedAt time.Time) Mark {
	millis := storedAt.UnixMilli()
	if millis <= 0 || millis >= 1<<(63-markBits) {
		return 0
	}
	return Mark(millis<<markBits | (offset+1)&markMask)
}

func (m Mark) storeTime() int64 { return int64(m) >> markBits }

// After returns the time from which on messages are newer than the marked one.
func (m Mark) After() time.Time { return time.UnixMilli(m.storeTime() + 1) }

// next returns the offset after the marked message, provided that it is within a million of near.
func (m Mark) next(near int64) int64 {
	const shift = 64 - markBits
	return near + (int64(m)-near)<<shift>>shift
}

// Reaches reports whether no message lies between the marked one and an offset.
func (m Mark) Reaches(next int64) bool { return m != 0 && m.next(next) >= next }

// Mark returns the mark that the group has committed for the queue.
func (q Queue) Mark(ctx context.Context) (Mark, error) {
	q.at.ID = wire.MarkQueue(q.at.ID)
	committed, err := q.Committed(ctx)
	return Mark(max(committed.Offset, 0)), err
}

// MarkBefore returns the mark of the message before an offset, or 0 if the queue has none there.
func (q Queue) MarkBefore(ctx context.Context, next int64) (Mark, error) {
	if next <= 0 {
		return 0, nil
	}
	_, body, err := q.rt.Peek(ctx, q.at.Unfiltered(), next-1)
	var rec wire.Record
	if _, unreadable := wire.DecodeRecord(body, &rec); err != nil || unreadable != nil || rec.QueueOffset >= next {
		return 0, err
	}
	return MarkOf(next-1, time.UnixMilli(rec.StoreTime)), nil
}

// CommitMark sets the group's mark for the queue.
func (q Queue) CommitMark(ctx context.Context, m Mark) error {
	q.at.ID = wire.MarkQueue(q.at.ID)
	return q.Commit(ctx, int64(m))
}

// Replaced returns the first offset that stands for another message than before, or None if the broker still has the
// marked message or it has expired. near is where the reader is. Only a master can tell, because a replica may be behind.
func (q Queue) Replaced(ctx context.Context, m Mark, near int64) (int64, error) {
	if m == 0 {
		return None, nil
	}
	offset := max(m.next(near)-1, 0)
	h, body, err := q.rt.Peek(ctx, q.at.Unfiltered(), offset)
	if err != nil {
		return None, err
	}
	var rec wire.Record
	_, unreadable := wire.DecodeRecord(body, &rec)
	isOther := unreadable == nil && rec.StoreTime != m.storeTime()
	if !isOther && offset < h.MaxOffset {
		return None, nil
	}
	// That proves nothing yet. Members that commit no marks may have moved the group far from this one.
	newer, err := q.Search(ctx, m.After())
	if err != nil {
		return None, err
	}
	mayHaveExpired := newer > 0 && newer <= h.MinOffset
	if newer > 0 && (mayHaveExpired || m.next(newer) <= newer) {
		return None, nil
	}
	return newer, nil
}

// Recreated is [Queue.Replaced] for a topic that may have been deleted and created again. All its messages are newer than the
// mark then. A search shows that without transferring a message, so the check is cheap enough to repeat.
func (t *Topic) Recreated(ctx context.Context, at client.Place, m Mark, near int64) (int64, error) {
	q := At(t.rt, at)
	if !t.searchDenied.Load() {
		newer, err := q.Estimate(ctx, m.After(), false)
		if lacksPermission(err) {
			t.searchDenied.Store(true)
		} else if err != nil || newer > 0 {
			return None, err
		}
	}
	return q.Replaced(ctx, m, near)
}
