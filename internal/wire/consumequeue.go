package wire

// ConsumeQueueRequest is the header of QUERY_CONSUME_QUEUE (321).
type ConsumeQueueRequest struct {
	Topic   string
	QueueID int32
	Offset  int64 // of the first unit
	Count   int32
	Group   string // whose subscription is wanted too; "": none
}

// DecodeExt reads the fields.
func (h *ConsumeQueueRequest) DecodeExt(f *Frame) error {
	r := fieldReader{f: f}
	*h = ConsumeQueueRequest{
		Topic: r.text("topic"), QueueID: r.int32("queueId"), Offset: r.int64("index"), Count: r.int32("count"),
		Group: f.Text("consumerGroup"),
	}
	return r.err
}

// ConsumeQueueUnit says where a message of a queue is in the commit log.
type ConsumeQueueUnit struct {
	Position int64
	Size     int32
	TagsCode int64
}

// ConsumeQueueUnits is the body of QUERY_CONSUME_QUEUE (321).
type ConsumeQueueUnits struct {
	MinOffset, MaxOffset int64
	Units                []ConsumeQueueUnit
	Subscription         *Subscription // nil: none
}

// AppendJSON appends the body.
func (d *ConsumeQueueUnits) AppendJSON(dst []byte) []byte {
	w := jsonWriter{b: dst}
	w.open('{')
	w.int("maxQueueIndex", d.MaxOffset)
	w.int("minQueueIndex", d.MinOffset)
	w.key("queueData")
	w.open('[')
	for _, u := range d.Units {
		w.item('{')
		w.int("physicOffset", u.Position)
		w.int("physicSize", int64(u.Size))
		w.int("tagsCode", u.TagsCode)
		w.close('}')
	}
	w.close(']')
	w.optSubscription(d.Subscription)
	w.close('}')
	return w.b
}
