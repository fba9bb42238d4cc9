package wire

import "maps"

// BrokerConsumeStatsRequest is the header of GET_BROKER_CONSUME_STATS (317).
type BrokerConsumeStatsRequest struct {
	Ordered bool `ext:"isOrder"` // only topics with TopicConfig.Order
}

// EncodeExt writes the field.
func (h *BrokerConsumeStatsRequest) EncodeExt(e *Encoder) { encodeExt(e, h) }

// DecodeExt reads the field.
func (h *BrokerConsumeStatsRequest) DecodeExt(f *Frame) error { return decodeExt(f, h) }

// BrokerConsumeStats is the body of GET_BROKER_CONSUME_STATS (317). Apache leaves PullOffset 0
// in it, so its TotalInflight means nothing.
type BrokerConsumeStats struct {
	// Groups has every group of the broker, with one element for each topic that it consumes.
	Groups        map[string][]ConsumeStats
	BrokerAddr    string
	TotalLag      int64 // messages that are not committed
	TotalInflight int64 // those of them that were pulled; 5.x
}

// consumeStatsList is [BrokerConsumeStats] on the wire, where each group has an object of its own.
type consumeStatsList struct {
	Groups   []map[string][]ConsumeStats `body:"consumeStatsList,append"`
	Addr     string                      `body:"brokerAddr,omitzero"`
	Lag      int64                       `body:"totalDiff"`
	Inflight int64                       `body:"totalInflightDiff"`
}

// AppendJSON appends the body.
func (d *BrokerConsumeStats) AppendJSON(dst []byte) []byte {
	list := consumeStatsList{Addr: d.BrokerAddr, Lag: d.TotalLag, Inflight: d.TotalInflight}
	for _, name := range sortedKeys(d.Groups) {
		list.Groups = append(list.Groups, map[string][]ConsumeStats{name: d.Groups[name]})
	}
	return appendBody(dst, &list)
}

// DecodeBrokerConsumeStats reads the body.
func DecodeBrokerConsumeStats(b []byte) (BrokerConsumeStats, error) {
	list, err := decodeBody[consumeStatsList](b, "consume stats of a broker")
	groups := map[string][]ConsumeStats{}
	for _, group := range list.Groups {
		maps.Copy(groups, group)
	}
	return BrokerConsumeStats{Groups: groups, BrokerAddr: list.Addr, TotalLag: list.Lag, TotalInflight: list.Inflight}, err
}

// QueueTimeSpan is the progress of a group in a queue, in time. Store times are in ms since 1970,
// and -1 if there is no such message.
type QueueTimeSpan struct {
	Queue    MessageQueue `body:"messageQueue"`
	First    int64        `body:"minTimeStamp"`     // store time of the oldest message
	Last     int64        `body:"maxTimeStamp"`     // store time of the newest message
	Consumed int64        `body:"consumeTimeStamp"` // store time of the last consumed message, or First if there is none
	Delay    int64        `body:"delayTime"`        // ms since the next message to consume was stored; 0: there is none
}

// ConsumeTimeSpans is the body of QUERY_CONSUME_TIME_SPAN (303).
type ConsumeTimeSpans struct {
	Spans []QueueTimeSpan `body:"consumeTimeSpanSet,append"`
}

// AppendJSON appends the body.
func (d *ConsumeTimeSpans) AppendJSON(dst []byte) []byte { return appendBody(dst, d) }

// CloneOffsetsRequest is the header of CLONE_GROUP_OFFSET (314).
type CloneOffsetsRequest struct {
	From    string `ext:"srcGroup"`       // groups
	To      string `ext:"destGroup"`      // groups
	Topic   string `ext:"topic,optional"` // "": all in which From has offsets
	Offline bool   `ext:"offline"`        // also topics that the members of From no longer subscribe to
}

// DecodeExt reads the fields.
func (h *CloneOffsetsRequest) DecodeExt(f *Frame) error { return decodeExt(f, h) }

// DecodeConsumeTimeSpans reads the body.
func DecodeConsumeTimeSpans(b []byte) (ConsumeTimeSpans, error) {
	return decodeBody[ConsumeTimeSpans](b, "consume time spans")
}
