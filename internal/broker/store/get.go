package store

import (
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// GetRequest selects records of one queue.
type GetRequest struct {
	Topic   []byte
	QueueID int32
	Offset  int64 // queue offset of the first record
	MaxMsgs int32 // at most this many records, but at least one
	// MaxBytes, if positive, limits the size of the records, unless there is just one. It also asks
	// for a large page: see [Config.MemoryTransferBytes].
	MaxBytes int
	Filter   Filter
	// DamageAlone makes a damaged record a result of its own, with a Count of 0, so that a client
	// can be told its offset.
	DamageAlone bool
	// Verify checks the checksums of all bodies, even of those that have never left the memory.
	Verify bool
}

// Filter selects records. A nil Filter matches all. Both methods are called from
// the goroutine that called Get.
type Filter interface {
	// MatchCode checks the tags code of the consume queue unit before the record is
	// read.
	MatchCode(tagsCode int64) bool
	// MatchRecord checks the record. r is only valid during the call.
	MatchRecord(r *wire.Record) bool
}

// GetStatus is the outcome of a Get (Apache's GetMessageStatus).
type GetStatus uint8

// The statuses.
const (
	Found GetStatus = iota
	NoMatchedMessage
	MessageWasRemoving
	OffsetFoundNull
	OffsetOverflowBadly
	OffsetOverflowOne
	OffsetTooSmall
	NoMatchedLogicQueue
	NoMessageInQueue
	Unavailable // the store is closed (Apache returns null)
)

// String returns Apache's name of the status.
func (s GetStatus) String() string {
	switch s {
	case Found:
		return "FOUND"
	case NoMatchedMessage:
		return "NO_MATCHED_MESSAGE"
	case MessageWasRemoving:
		return "MESSAGE_WAS_REMOVING"
	case OffsetFoundNull:
		return "OFFSET_FOUND_NULL"
	case OffsetOverflowBadly:
		return "OFFSET_OVERFLOW_BADLY"
	case OffsetOverflowOne:
		return "OFFSET_OVERFLOW_ONE"
	case OffsetTooSmall:
		return "OFFSET_TOO_SMALL"
	case NoMatchedLogicQueue:
		return "NO_MATCHED_LOGIC_QUEUE"
	case NoMessageInQueue:
		return "NO_MESSAGE_IN_QUEUE"
	default:
		return "UNAVAILABLE"
	}
}

// GetResult describes the result of a Get.
type GetResult struct {
	Status     GetStatus
	NextOffset int64 // offset for the next Get
	MinOffset  int64 // of the queue
	MaxOffset  int64 // of the queue: the offset after the last readable record
	Count      int32 // number of records returned
	// Damaged is the number of records before NextOffset that were left out because they or their
	// units are damaged. If no record is returned, the status is that of removed records.
	Damaged int32
	// SuggestSlave is true if the records are so old that a replica should serve them.
	SuggestSlave bool
}
