package wire

// PeekRequest is the header of PEEK_MESSAGE (200052).
type PeekRequest struct {
	Group   string `ext:"consumerGroup"`
	Topic   string `ext:"topic"`
	QueueID int32  `ext:"queueId"` // -1: any
	MaxMsgs int32  `ext:"maxMsgNums"`
}

// EncodeExt writes the fields.
func (h *PeekRequest) EncodeExt(e *Encoder) { encodeExt(e, h) }

// DecodeExt reads the fields.
func (h *PeekRequest) DecodeExt(f *Frame) error { return decodeExt(f, h) }

// PollingInfoRequest is the header of POLLING_INFO (200055).
type PollingInfoRequest struct {
	Group   string `ext:"consumerGroup"`
	Topic   string `ext:"topic"`
	QueueID int32  `ext:"queueId"`
}

// EncodeExt writes the fields.
func (h *PollingInfoRequest) EncodeExt(e *Encoder) { encodeExt(e, h) }

// DecodeExt reads the fields.
func (h *PollingInfoRequest) DecodeExt(f *Frame) error { return decodeExt(f, h) }

// PollingInfoResponse answers 200055 with the number of waiting requests.
type PollingInfoResponse struct {
	Polling int32 `ext:"pollingNum"`
}

// EncodeExt writes the field.
func (h *PollingInfoResponse) EncodeExt(e *Encoder) { encodeExt(e, h) }

// DecodeExt reads the field.
func (h *PollingInfoResponse) DecodeExt(f *Frame) error { return decodeExt(f, h) }
