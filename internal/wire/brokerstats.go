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
type StatsRequest struct{ Name, Key string }

// EncodeExt writes the fields.
func (h *StatsRequest) EncodeExt(e *Encoder) {
	e.Text("statsName", h.Name)
	e.Text("statsKey", h.Key)
}

// DecodeExt reads the fields.
func (h *StatsRequest) DecodeExt(f *Frame) error {
	r := fieldReader{f: f}
	*h = StatsRequest{Name: r.text("statsName"), Key: r.text("statsKey")}
	return r.err
}

// StatsItem is the growth of a counter in a period.
type StatsItem struct {
	Sum   int64
	TPS   float64 // per second
	AvgPT float64 // per request
}

// BrokerStats is the body of VIEW_BROKER_STATS_DATA (315): the last minute, hour and day.
type BrokerStats struct{ Minute, Hour, Day StatsItem }

// AppendJSON appends the body.
func (d *BrokerStats) AppendJSON(dst []byte) []byte {
	w := jsonWriter{b: dst}
	w.open('{')
	w.statsItem("statsDay", d.Day)
	w.statsItem("statsHour", d.Hour)
	w.statsItem("statsMinute", d.Minute)
	w.close('}')
	return w.b
}

func (w *jsonWriter) statsItem(key string, s StatsItem) {
	w.key(key)
	w.open('{')
	w.float("avgpt", s.AvgPT)
	w.int("sum", s.Sum)
	w.float("tps", s.TPS)
	w.close('}')
}

// DecodeBrokerStats reads the body.
func DecodeBrokerStats(b []byte) (BrokerStats, error) {
	r := jsonReader{b: b}
	var d BrokerStats
	r.object(func(k jsonKey) {
		switch string(k.text) {
		case "statsMinute":
			d.Minute = r.statsItem()
		case "statsHour":
			d.Hour = r.statsItem()
		case "statsDay":
			d.Day = r.statsItem()
		}
	})
	return d, r.finish("broker stats")
}

func (r *jsonReader) statsItem() (s StatsItem) {
	r.object(func(k jsonKey) {
		switch string(k.text) {
		case "sum":
			s.Sum = r.int64()
		case "tps":
			s.TPS = r.float()
		case "avgpt":
			s.AvgPT = r.float()
		}
	})
	return s
}
