package wire

// BrokerConsumeStatsRequest is the header of GET_BROKER_CONSUME_STATS (317).
type BrokerConsumeStatsRequest struct {
	Ordered bool // only topics with TopicConfig.Order
}

// EncodeExt writes the field.
func (h *BrokerConsumeStatsRequest) EncodeExt(e *Encoder) { e.Bool("isOrder", h.Ordered) }

// DecodeExt reads the field.
func (h *BrokerConsumeStatsRequest) DecodeExt(f *Frame) error {
	h.Ordered = f.Bool("isOrder")
	return nil
}

// BrokerConsumeStats is the body of GET_BROKER_CONSUME_STATS (317). Apache leaves PullOffset 0
// in it, so its TotalInflight means nothing.
type BrokerConsumeStats struct {
	// Groups has every group of the broker, with one element for each topic that it consumes.
	Groups        map[string][]ConsumeStats
	BrokerAddr    string
	TotalLag      int64 // messages that are not committed
	TotalInflight int64 // those of them that were pulled; 5.x
}

// AppendJSON appends the body.
func (d *BrokerConsumeStats) AppendJSON(dst []byte) []byte {
	w := jsonWriter{b: dst}
	w.open('{')
	w.optText("brokerAddr", d.BrokerAddr)
	w.key("consumeStatsList")
	w.open('[')
	for _, group := range sortedKeys(d.Groups) {
		w.item('{')
		w.textKey(group)
		w.open('[')
		for _, stats := range d.Groups[group] {
			w.sep()
			w.b = stats.AppendJSON(w.b)
		}
		w.close(']')
		w.close('}')
	}
	w.close(']')
	w.int("totalDiff", d.TotalLag)
	w.int("totalInflightDiff", d.TotalInflight)
	w.close('}')
	return w.b
}

// DecodeBrokerConsumeStats reads the body.
func DecodeBrokerConsumeStats(b []byte) (BrokerConsumeStats, error) {
	r := jsonReader{b: b}
	d := BrokerConsumeStats{Groups: map[string][]ConsumeStats{}}
	group := func(k jsonKey) {
		name := string(k.text)
		var list []ConsumeStats
		r.array(func() { list = append(list, r.consumeStats()) })
		d.Groups[name] = list
	}
	r.object(func(k jsonKey) {
		switch string(k.text) {
		case "brokerAddr":
			d.BrokerAddr = r.text()
		case "consumeStatsList":
			r.array(func() { r.object(group) })
		case "totalDiff":
			d.TotalLag = r.int64()
		case "totalInflightDiff":
			d.TotalInflight = r.int64()
		}
	})
	return d, r.finish("consume stats of a broker")
}

// QueueTimeSpan is the progress of a group in a queue, in time. Store times are in ms since 1970,
// and -1 if there is no such message.
type QueueTimeSpan struct {
	Queue       MessageQueue
	First, Last int64 // store times of the oldest and the newest message
	Consumed    int64 // store time of the last consumed message, or First if there is none
	Delay       int64 // ms since the next message to consume was stored; 0: there is none
}

// ConsumeTimeSpans is the body of QUERY_CONSUME_TIME_SPAN (303).
type ConsumeTimeSpans struct{ Spans []QueueTimeSpan }

// AppendJSON appends the body.
func (d *ConsumeTimeSpans) AppendJSON(dst []byte) []byte {
	w := jsonWriter{b: dst}
	w.open('{')
	w.key("consumeTimeSpanSet")
	w.open('[')
	for _, s := range d.Spans {
		w.item('{')
		w.int("consumeTimeStamp", s.Consumed)
		w.int("delayTime", s.Delay)
		w.int("maxTimeStamp", s.Last)
		w.key("messageQueue")
		w.queue(s.Queue)
		w.int("minTimeStamp", s.First)
		w.close('}')
	}
	w.close(']')
	w.close('}')
	return w.b
}

// CloneOffsetsRequest is the header of CLONE_GROUP_OFFSET (314).
type CloneOffsetsRequest struct {
	From, To string // groups
	Topic    string // "": all in which From has offsets
	Offline  bool   // also topics that the members of From no longer subscribe to
}

// DecodeExt reads the fields.
func (h *CloneOffsetsRequest) DecodeExt(f *Frame) error {
	r := fieldReader{f: f}
	*h = CloneOffsetsRequest{From: r.text("srcGroup"), To: r.text("destGroup"), Topic: f.Text("topic"), Offline: f.Bool("offline")}
	return r.err
}

// DecodeConsumeTimeSpans reads the body.
func DecodeConsumeTimeSpans(b []byte) (ConsumeTimeSpans, error) {
	r := jsonReader{b: b}
	var d ConsumeTimeSpans
	r.object(func(k jsonKey) {
		if string(k.text) == "consumeTimeSpanSet" {
			r.array(func() { d.Spans = append(d.Spans, r.timeSpan()) })
		}
	})
	return d, r.finish("consume time spans")
}

func (r *jsonReader) timeSpan() (s QueueTimeSpan) {
	r.object(func(k jsonKey) {
		switch string(k.text) {
		case "messageQueue":
			s.Queue = r.queue()
		case "minTimeStamp":
			s.First = r.int64()
		case "maxTimeStamp":
			s.Last = r.int64()
		case "consumeTimeStamp":
			s.Consumed = r.int64()
		case "delayTime":
			s.Delay = r.int64()
		}
	})
	return s
}
