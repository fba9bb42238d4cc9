package wire

// ConsumeQueueRequest is the header of QUERY_CONSUME_QUEUE (321).
type ConsumeQueueRequest struct {
	Topic   string `ext:"topic"`
	QueueID int32  `ext:"queueId"`
	Offset  int64  `ext:"index"` // of the first unit
	Count   int32  `ext:"count"`
	Group   string `ext:"consumerGroup,optional"` // whose subscription is wanted too; "": none
}

// DecodeExt reads the fields.
func (h *ConsumeQueueRequest) DecodeExt(f *Frame) error { return decodeExt(f, h) }

// ConsumeQueueUnit says where a message of a queue is in the commit log.
type ConsumeQueueUnit struct {
	Position int64 `body:"physicOffset"`
	Size     int32 `body:"physicSize"`
	TagsCode int64 `body:"tagsCode"`
}

// ConsumeQueueUnits is the body of QUERY_CONSUME_QUEUE (321).
type ConsumeQueueUnits struct {
	MinOffset    int64              `body:"minQueueIndex"`
	MaxOffset    int64              `body:"maxQueueIndex"`
	Units        []ConsumeQueueUnit `body:"queueData"`
	Subscription *Subscription      `body:"subscriptionData,omitzero"` // nil: none
}

// AppendJSON appends the body.
func (d *ConsumeQueueUnits) AppendJSON(dst []byte) []byte { return appendBody(dst, d) }
