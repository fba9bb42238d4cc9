package offset

import (
	"context"
	"errors"
	"hash/crc32"
	"slices"

	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A committed offset cannot pass an unfinished message, although later messages may be finished. So a member that gives up
// a queue also commits a list of these messages, and the next owner leaves them out. Brokers store nothing but offsets
// for a group, so the list is cut into numbers, which are committed in queues that the topic does not have; see
// [wire.FinishedQueue]. Other clients ignore the list, and repeat the messages.

// Finished lists messages after a group's committed offset that need no handling. The zero value lists none.
type Finished struct {
	from   int64   // the first unfinished offset
	bounds []int64 // ascending: for each range, its first offset and the offset after its last
	mark   Mark    // of a message that is not before any range
	filter uint32  // see Filtered; 0: all listed messages were handled
	upper  bool    // it is stored in the upper half of the words
}

// NewFinished lists the offsets from the first unfinished one up to end, except those in unfinished, which must be
// ascending. From end on, it keeps the ranges of the earlier list.
//
// mark identifies the last message that was pulled. Ranges after the marked message are left out, because
// nothing could show that a broker still has their messages.
func NewFinished(unfinished []int64, end int64, mark Mark, earlier Finished) Finished {
	f := Finished{from: end, mark: mark}
	if len(unfinished) > 0 {
		f.from = min(unfinished[0], end)
	}
	if mark == 0 || earlier.mark != 0 && earlier.mark.next(end) > mark.next(end) {
		f.mark = earlier.mark
	}
	if f.mark == 0 {
		return Finished{}
	}
	limit, start := f.mark.next(end), f.from
	for _, gap := range unfinished {
		f.add(start, min(gap, end, limit))
		start = gap + 1
	}
	f.add(start, min(end, limit))
	for r := range slices.Chunk(earlier.bounds, 2) {
		f.add(max(r[0], end), min(r[1], limit))
	}
	if f.IsEmpty() {
		return Finished{}
	}
	return f
}

// add appends a range, which may be empty.
func (f *Finished) add(start, end int64) {
	switch {
	case start >= end:
	case !f.IsEmpty() && f.End() == start:
		f.bounds[len(f.bounds)-1] = end
	default:
		f.bounds = append(f.bounds, start, end)
	}
}

// With returns the list with the message at offset added. committed is the group's offset, and mark identifies the added message.
func (f Finished) With(committed, offset int64, mark Mark) Finished {
	more := Finished{from: committed, mark: f.mark, filter: f.filter}
	if offset >= f.End() {
		more.mark = mark
	}
	for r := range slices.Chunk(f.bounds, 2) {
		more.add(max(r[0], committed), min(r[1], offset))
	}
	more.add(offset, offset+1)
	for r := range slices.Chunk(f.bounds, 2) {
		more.add(max(r[0], offset+1), r[1])
	}
	return more
}

// IsEmpty reports whether no message is listed.
func (f Finished) IsEmpty() bool { return len(f.bounds) == 0 }

// Has reports whether an offset is listed.
func (f Finished) Has(offset int64) bool {
	before, _ := slices.BinarySearch(f.bounds, offset+1)
	return before%2 == 1
}

// End returns the offset after the last listed message, or 0.
func (f Finished) End() int64 {
	if f.IsEmpty() {
		return 0
	}
	return f.bounds[len(f.bounds)-1]
}

// Filtered returns the list of a member with a filter. The list has the messages that the filter has left out, too.
func (f Finished) Filtered(expr string) Finished {
	f.filter = crc32.ChecksumIEEE([]byte(expr)) | 1
	return f
}

// Suits reports whether a member with a filter may use the list. With another filter it may want more of the messages.
func (f Finished) Suits(expr string) bool {
	return f.filter == 0 || f.filter == f.Filtered(expr).filter
}

// Equal reports whether two lists have the same offsets, after the same unfinished one.
func (f Finished) Equal(other Finished) bool {
	return f.from == other.from && slices.Equal(f.bounds, other.bounds)
}

// wordsAtOnce limits the requests in flight for one list.
const wordsAtOnce = 32

// Finished returns the list that applies from the group's committed offset on. stored says that the broker has a list. The result is empty
// all the same if that list is incomplete, or is for another part of the queue. The caller must check it with [Queue.StillHas].
func (q Queue) Finished(ctx context.Context, committed int64) (f Finished, stored bool, err error) {
	header, err := q.word(0).Committed(ctx)
	if err != nil || header.Offset <= 0 {
		return Finished{}, false, err
	}
	words := make([]int64, wordCount(header.Offset))
	err = q.eachWord(ctx, header.Offset, func(ctx context.Context, at Queue, i int) error {
		word, err := at.Committed(ctx)
		words[i] = word.Offset
		return err
	})
	if err != nil {
		return Finished{}, true, err
	}
	f, ok := decodeFinished(header.Offset, words)
	if !ok || committed < f.from || committed >= f.End() {
		return Finished{}, true, nil
	}
	return f, true, nil
}

// StillHas reports whether the offsets of a list stand for the same messages as when it was made. A broker only
// loses the end of its log, so the marked message proves that for all. It is false for an empty list.
func (q Queue) StillHas(ctx context.Context, f Finished) (bool, error) {
	if f.IsEmpty() {
		return false, nil
	}
	_, body, err := q.rt.Peek(ctx, q.at.Unfiltered(), max(f.mark.next(f.End())-1, 0))
	if err != nil {
		return false, err
	}
	var rec wire.Record
	_, unreadable := wire.DecodeRecord(body, &rec)
	return unreadable == nil && rec.StoreTime == f.mark.storeTime(), nil
}

// ErrTooManyRanges says that only the beginning of a list was committed.
var ErrTooManyRanges = errors.New("finished and unfinished messages alternate too often to list all of them")

// CommitFinished replaces the group's list. An empty list removes it.
func (q Queue) CommitFinished(ctx context.Context, f Finished) error {
	header, words, whole := f.encode()
	err := q.commitWords(ctx, header, words)
	if err == nil && !whole {
		return ErrTooManyRanges
	}
	return err
}

// SwitchFinished is like CommitFinished, but leaves the words of the stored list alone. So a member that dies meanwhile leaves
// one of the two lists. f must be a result of [Finished.Halved]. It returns f as it is stored.
func (q Queue) SwitchFinished(ctx context.Context, stored, f Finished) (Finished, error) {
	f.upper = !stored.upper
	header, words, _ := f.encode()
	return f, q.commitWords(ctx, header, words)
}

func (q Queue) commitWords(ctx context.Context, header int64, words []int64) error {
	if err := q.eachWord(ctx, header, func(ctx context.Context, at Queue, i int) error { return at.Commit(ctx, words[i]) }); err != nil {
		return err
	}
	return q.word(0).Commit(ctx, header)
}

// RemoveFinished removes the group's list, if it has one.
func (q Queue) RemoveFinished(ctx context.Context) error {
	header, err := q.word(0).Committed(ctx)
	if err != nil || header.Offset <= 0 {
		return err
	}
	return q.CommitFinished(ctx, Finished{})
}

// word returns the queue that stores a number of the list. The first has its header.
func (q Queue) word(i int) Queue {
	q.at.ID = wire.FinishedQueue(q.at.ID, i)
	return q
}

// eachWord calls f for the numbers that belong to a header, and returns the first error.
func (q Queue) eachWord(ctx context.Context, header int64, f func(ctx context.Context, at Queue, i int) error) error {
	indexes := make([]int, wordCount(header))
	for i := range indexes {
		indexes[i] = i
	}
	for _, err := range run.EachLimited(ctx, wordsAtOnce, indexes, func(ctx context.Context, i int) error { return f(ctx, q.word(firstWord(header)+i), i) }) {
		if err != nil {
			return err
		}
	}
	return nil
}
