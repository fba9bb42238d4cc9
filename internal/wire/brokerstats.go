package wire

// Names of statistics, for [StatsRequest].
const (
	StatsTopicPutNums  = "TOPIC_PUT_NUMS"  // messages sent; the key is a topic
	StatsTopicPutSize  = "TOPIC_PUT_SIZE"  // their bytes
	StatsGroupGetNums  = "GROUP_GET_NUMS"  // messages delivered; the key is topic@group
	StatsGroupGetSize  = "GROUP_GET_SIZE"  // their bytes
	StatsSendBackNums  = "SNDBCK_PUT_NUMS" // messages that a group sent back; the key is topic@group
	StatsBrokerPutNums = "BROKER_PUT_NUMS" // messages stored; the key is the name of the cluster
	StatsBrokerGetNums = "BROKER_GET_NUMS" // messages delivered; the key is the name of the cluster
)

// StatsRequest is the header of VIEW_BROKER_STATS_DATA (315). A broker answers with code 1 if
// it has counted nothing for the key.
type StatsRequest struct {
	Name string `ext:"statsName"`
	Key  string `ext:"statsKey"`
}

// EncodeExt writes the fields.
func (h *StatsRequest) EncodeExt(e *Encoder) { encodeExt(e, h) }

// DecodeExt reads the fields.
func (h *StatsRequest) DecodeExt(f *Frame) error { return decodeExt(f, h) }

// StatsItem is the growth of a counter in a period.
type StatsItem struct {
	Sum   int64   `body:"sum"`
	TPS   float64 `body:"tps"`   // per second
	AvgPT float64 `body:"avgpt"` // per request
}

// BrokerStats is the body of VIEW_BROKER_STATS_DATA (315): the last minute, hour and day.
type BrokerStats struct {
	Minute StatsItem `body:"statsMinute"`
	Hour   StatsItem `body:"statsHour"`
	Day    StatsItem `body:"statsDay"`
}

// AppendJSON appends the body.
func (d *BrokerStats) AppendJSON(dst []byte) []byte { return appendBody(dst, d) }

// DecodeBrokerStats reads the body.
func DecodeBrokerStats(b []byte) (BrokerStats, error) {
	return decodeBody[BrokerStats](b, "broker stats")
}
