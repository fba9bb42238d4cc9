package wire

import (
	"fmt"
	"strings"
)

// QueryOffsetRequest is the header of QUERY_CONSUMER_OFFSET (14).
type QueryOffsetRequest struct {
	Group      string
	Topic      string
	QueueID    int32
	SetZero    bool // setZeroIfNotFound, if HasSetZero; absent means true to a broker
	HasSetZero bool
	BrokerName string
}

// EncodeExt writes the fields.
func (h *QueryOffsetRequest) EncodeExt(e *Encoder) {
	e.Text("consumerGroup", h.Group)
	e.Text("topic", h.Topic)
	e.Int("queueId", int64(h.QueueID))
	if h.HasSetZero {
		e.Bool("setZeroIfNotFound", h.SetZero)
	}
	optText(e, "bname", h.BrokerName)
}

// DecodeExt reads the fields.
func (h *QueryOffsetRequest) DecodeExt(f *Frame) error {
	r := fieldReader{f: f}
	*h = QueryOffsetRequest{
		Group: r.text("consumerGroup"), Topic: r.text("topic"), QueueID: r.int32("queueId"),
		SetZero: f.Bool("setZeroIfNotFound"), HasSetZero: r.has("setZeroIfNotFound"), BrokerName: f.Text("bname"),
	}
	return r.err
}

// UpdateOffsetRequest is the header of UPDATE_CONSUMER_OFFSET (15).
type UpdateOffsetRequest struct {
	Group      string
	Topic      string
	QueueID    int32
	Offset     int64 // the next one to consume
	BrokerName string
	// OnlyForward keeps an offset that is higher. Replicas of ours ask for that, and members that
	// start at 0 or commit late; brokers of Apache do not know it.
	OnlyForward bool
}

// EncodeExt writes the fields.
func (h *UpdateOffsetRequest) EncodeExt(e *Encoder) {
	e.Text("consumerGroup", h.Group)
	e.Text("topic", h.Topic)
	e.Int("queueId", int64(h.QueueID))
	e.Int("commitOffset", h.Offset)
	optText(e, "bname", h.BrokerName)
	if h.OnlyForward {
		e.Bool("onlyForward", true)
	}
}

// DecodeExt reads the fields.
func (h *UpdateOffsetRequest) DecodeExt(f *Frame) error {
	r := fieldReader{f: f}
	*h = UpdateOffsetRequest{
		Group: r.text("consumerGroup"), Topic: r.text("topic"), QueueID: r.int32("queueId"),
		Offset: r.int64("commitOffset"), BrokerName: f.Text("bname"), OnlyForward: f.Bool("onlyForward"),
	}
	return r.err
}

// BoundaryUpper is the value of SearchOffsetRequest.Boundary that selects the last message
// with the given time, or the last one before it. The default is the first message with the
// given time, or the first one after it.
const BoundaryUpper = "upper"

// SearchOffsetRequest is the header of SEARCH_OFFSET_BY_TIMESTAMP (29).
type SearchOffsetRequest struct {
	Topic      string `ext:"topic"`
	QueueID    int32  `ext:"queueId"`
	Timestamp  int64  `ext:"timestamp"`             // ms since 1970
	Boundary   string `ext:"boundaryType,omitzero"` // Boundary..., "" for lower; 5.x
	BrokerName string `ext:"bname,omitzero"`
}

// EncodeExt writes the fields.
func (h *SearchOffsetRequest) EncodeExt(e *Encoder) { encodeExt(e, h) }

// DecodeExt reads the fields.
func (h *SearchOffsetRequest) DecodeExt(f *Frame) error { return decodeExt(f, h) }

// QueueRequest is the header of GET_MAX_OFFSET (30), GET_MIN_OFFSET (31) and
// GET_EARLIEST_MSG_STORETIME (32).
type QueueRequest struct {
	Topic      string
	QueueID    int32
	BrokerName string
}

// EncodeExt writes the fields.
func (h *QueueRequest) EncodeExt(e *Encoder) {
	e.Text("topic", h.Topic)
	e.Int("queueId", int64(h.QueueID))
	optText(e, "bname", h.BrokerName)
}

// DecodeExt reads the fields.
func (h *QueueRequest) DecodeExt(f *Frame) error {
	r := fieldReader{f: f}
	*h = QueueRequest{Topic: r.text("topic"), QueueID: r.int32("queueId"), BrokerName: f.Text("bname")}
	return r.err
}

// OffsetResponse answers codes 14, 29, 30 and 31.
type OffsetResponse struct{ Offset int64 }

// EncodeExt writes the field.
func (h *OffsetResponse) EncodeExt(e *Encoder) { e.Int("offset", h.Offset) }

// DecodeExt reads the field.
func (h *OffsetResponse) DecodeExt(f *Frame) error {
	r := fieldReader{f: f}
	h.Offset = r.int64("offset")
	return r.err
}

// TimestampResponse answers code 32.
type TimestampResponse struct {
	Timestamp int64 `ext:"timestamp"` // ms since 1970, -1 for an empty queue
}

// EncodeExt writes the field.
func (h *TimestampResponse) EncodeExt(e *Encoder) { encodeExt(e, h) }

// DecodeExt reads the field.
func (h *TimestampResponse) DecodeExt(f *Frame) error { return decodeExt(f, h) }

// ViewMessageRequest is the header of VIEW_MESSAGE_BY_ID (33).
type ViewMessageRequest struct {
	Offset int64  `ext:"offset"`         // in the commit log
	Topic  string `ext:"topic,omitzero"` // 5.x
}

// EncodeExt writes the fields.
func (h *ViewMessageRequest) EncodeExt(e *Encoder) { encodeExt(e, h) }

// DecodeExt reads the fields.
func (h *ViewMessageRequest) DecodeExt(f *Frame) error { return decodeExt(f, h) }

// QueryMessageRequest is the header of QUERY_MESSAGE (12).
type QueryMessageRequest struct {
	Topic     string
	Key       string
	MaxNum    int32
	Begin     int64 // ms since 1970
	End       int64
	UniqueKey bool // Key is a message id, not a business key

	// For the RocksDB index of 5.5; other indexes ignore them.
	IndexType string // IndexByID, or "" for keys
	LastKey   string // the entry after which to continue, see IndexEntry
}

// IndexByID is the [QueryMessageRequest.IndexType] of a search by message id.
const IndexByID = "U"

// IndexEntry returns the name of a record's entry for a key in the RocksDB index. Within an hour,
// entries are sorted by id and position. It returns false if brokers could not parse the name.
func IndexEntry(r *Record, key string) (string, bool) {
	const hour = 3_600_000
	name := fmt.Sprintf("%d@%s@K@%s@%s@%d", r.StoreTime-r.StoreTime%hour, r.Topic, key, r.Properties.Text(PropUniqKey), r.PhyOffset)
	return name, strings.Count(name, "@") == 5
}

// uniqueKeyQuery is only sent if it is true, because versions disagree on whether it is signed.
const uniqueKeyQuery = "_UNIQUE_KEY_QUERY"

// EncodeExt writes the fields.
func (h *QueryMessageRequest) EncodeExt(e *Encoder) {
	e.Text("topic", h.Topic)
	e.Text("key", h.Key)
	e.Int("maxNum", int64(h.MaxNum))
	e.Int("beginTimestamp", h.Begin)
	e.Int("endTimestamp", h.End)
	if h.UniqueKey {
		e.Bool(uniqueKeyQuery, true)
	}
	if h.IndexType != "" {
		e.Text("indexType", h.IndexType)
	}
	if h.LastKey != "" {
		e.Text("lastKey", h.LastKey)
	}
}

// DecodeExt reads the fields.
func (h *QueryMessageRequest) DecodeExt(f *Frame) error {
	r := fieldReader{f: f}
	*h = QueryMessageRequest{
		Topic: r.text("topic"), Key: r.text("key"), MaxNum: r.int32("maxNum"),
		Begin: r.int64("beginTimestamp"), End: r.int64("endTimestamp"), UniqueKey: f.Bool(uniqueKeyQuery),
		IndexType: f.Text("indexType"), LastKey: f.Text("lastKey"),
	}
	return r.err
}

// QueryMessageResponse answers code 12.
type QueryMessageResponse struct {
	IndexTime   int64 `ext:"indexLastUpdateTimestamp"` // ms since 1970, of the newest indexed message
	IndexOffset int64 `ext:"indexLastUpdatePhyoffset"` // in the commit log
}

// EncodeExt writes the fields.
func (h *QueryMessageResponse) EncodeExt(e *Encoder) { encodeExt(e, h) }

// DecodeExt reads the fields.
func (h *QueryMessageResponse) DecodeExt(f *Frame) error { return decodeExt(f, h) }

// RemarkAllNotified is the remark with which our broker answers a reset that it has sent to all members
// of a broadcasting group.
const RemarkAllNotified = "all members are notified"
