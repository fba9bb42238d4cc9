package rocketmq

import (
	"strconv"
	"time"
)

// Position is a position in a queue, for example where a consumer starts. The zero
// value is unset; the function it is passed to then uses its default.
type Position struct {
	kind  PositionKind
	value int64
}

// PositionKind is the kind of a [Position].
type PositionKind uint8

// The kinds of positions.
const (
	PositionUnset PositionKind = iota
	PositionEarliest
	PositionLatest
	PositionStrictLatest
	PositionTime
	PositionOffset
)

// Earliest is the oldest message that the broker still has.
func Earliest() Position { return Position{kind: PositionEarliest} }

// Latest is the end of the queue as the broker reports it to a new group. As long as a
// broker has the first message of a queue in memory, it reports the beginning instead,
// so a new topic is consumed from its start
// (ConsumerManageProcessor.queryConsumerOffset). Use [StrictLatest] to avoid that.
// For a consumer that broadcasts, the two are the same.
//
// In an older queue, a new group of consumer.Pop or consumer.Simple, or one that uses gRPC,
// usually gets the last old message, too. These consumers do not take StrictLatest.
func Latest() Position { return Position{kind: PositionLatest} }

// StrictLatest is the end of the queue at the moment it is looked up. Only messages
// sent after that are consumed, even from a new topic.
func StrictLatest() Position { return Position{kind: PositionStrictLatest} }

// AtTime is the first message that was stored at t or later, with a precision of one
// millisecond.
func AtTime(t time.Time) Position { return Position{PositionTime, t.UnixMilli()} }

// AtOffset is the given queue offset. A group that starts outside the range of the queue
// starts at the nearer end of it.
func AtOffset(off int64) Position { return Position{PositionOffset, off} }

// Kind returns the kind of the position.
func (p Position) Kind() PositionKind { return p.kind }

// Time returns the time given to [AtTime], or the zero time for other kinds.
func (p Position) Time() time.Time {
	if p.kind != PositionTime {
		return time.Time{}
	}
	return time.UnixMilli(p.value)
}

// Offset returns the offset given to [AtOffset], or 0 for other kinds.
func (p Position) Offset() int64 {
	if p.kind != PositionOffset {
		return 0
	}
	return p.value
}

// String describes the position.
func (p Position) String() string {
	switch p.kind {
	case PositionEarliest:
		return "earliest"
	case PositionLatest:
		return "latest"
	case PositionStrictLatest:
		return "strict latest"
	case PositionTime:
		return "time " + p.Time().UTC().Format(time.RFC3339Nano)
	case PositionOffset:
		return "offset " + strconv.FormatInt(p.value, 10)
	}
	return "unset"
}
