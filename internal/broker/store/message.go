package store

import "net/netip"

// Message is a message to be stored. The store copies what it keeps, so all slices
// may be reused when Put returns.
type Message struct {
	Topic          []byte
	QueueID        int32
	Flag           int32 // user-defined
	SysFlag        int32 // wire.Sys... bits; the store sets those for IPv6 hosts
	ReconsumeTimes int32
	BornTime       int64 // ms
	PreparedOffset int64 // prepared transaction offset
	BornHost       netip.AddrPort
	Body           []byte // for PutBatch: the batch as encoded by the client
	Properties     []byte // encoded; for PutBatch: appended to the properties of each message
	NoWait         bool   // do not wait for flushing or replicas (property WAIT=false); elected groups always wait
}

// Status is the outcome of storing a message (Apache's PutMessageStatus).
type Status uint8

// The statuses. The message is in the log only with the first four.
const (
	PutOK Status = iota
	FlushDiskTimeout
	FlushSlaveTimeout
	SlaveNotAvailable
	ServiceNotAvailable     // the store is closed or not writable
	CreateMappedFileFailed  // no file could be created; see PutResult.Err
	MessageIllegal          // too large or invalid; see PutResult.Err
	PropertiesSizeExceeded  // more than 32,767 bytes
	OSPageCacheBusy         // appending takes too long
	InSyncReplicasNotEnough // too few replicas
	UnknownError            // see PutResult.Err
)

// String returns Apache's name of the status.
func (s Status) String() string {
	switch s {
	case PutOK:
		return "PUT_OK"
	case FlushDiskTimeout:
		return "FLUSH_DISK_TIMEOUT"
	case FlushSlaveTimeout:
		return "FLUSH_SLAVE_TIMEOUT"
	case SlaveNotAvailable:
		return "SLAVE_NOT_AVAILABLE"
	case ServiceNotAvailable:
		return "SERVICE_NOT_AVAILABLE"
	case CreateMappedFileFailed:
		return "CREATE_MAPPED_FILE_FAILED"
	case MessageIllegal:
		return "MESSAGE_ILLEGAL"
	case PropertiesSizeExceeded:
		return "PROPERTIES_SIZE_EXCEEDED"
	case OSPageCacheBusy:
		return "OS_PAGE_CACHE_BUSY"
	case InSyncReplicasNotEnough:
		return "IN_SYNC_REPLICAS_NOT_ENOUGH"
	default:
		return "UNKNOWN_ERROR"
	}
}

// Stored reports whether the message is in the log.
func (s Status) Stored() bool { return s <= SlaveNotAvailable }

// PutResult describes where a message was stored.
type PutResult struct {
	Status      Status
	PhyOffset   int64 // log position of the record, or of the first one of a batch
	QueueOffset int64 // of the same record
	StoreTime   int64 // ms
	End         int64 // log position after the last byte written
	// PhyOffsets holds the log positions of all records of a batch, appended to the
	// slice passed to PutBatch. It is nil for a single message.
	PhyOffsets []int64
	// Err is why the message was not stored; nil if Status.Stored().
	Err error
}

// Waiter receives a result that comes later: when the record is on disk or on
// enough replicas, or when the wait timed out. Stored is called exactly once, from
// any goroutine, and must not block.
type Waiter interface{ Stored(PutResult) }

// WaiterFunc is a function that is a [Waiter].
type WaiterFunc func(PutResult)

// Stored calls f.
func (f WaiterFunc) Stored(r PutResult) { f(r) }
