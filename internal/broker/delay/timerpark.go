package delay

import (
	"math"
	"strconv"

	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Time is what a message's properties say about when it is to be delivered. The zero value
// asks for nothing.
type Time struct {
	Recall bool // the message recalls another one (TIMER_DEL_UNIQKEY)

	sec, ms, at []byte // TIMER_DELAY_SEC, TIMER_DELAY_MS, TIMER_DELIVER_MS; nil if missing
}

// Set notes one of the three timer properties. If there are several, TIMER_DELAY_SEC
// counts before TIMER_DELAY_MS, and that before TIMER_DELIVER_MS.
func (t *Time) Set(name string, value []byte) {
	if value == nil {
		value = []byte{}
	}
	switch name {
	case wire.PropTimerDelaySec:
		t.sec = value
	case wire.PropTimerDelayMs:
		t.ms = value
	case wire.PropTimerDeliverMs:
		t.at = value
	}
}

// IsSet reports whether the message has one of the properties.
func (t *Time) IsSet() bool { return t.sec != nil || t.ms != nil || t.at != nil }

// due returns the time in ms; false if it is not a number.
func (t *Time) due(now int64) (int64, bool) {
	text, unit := t.at, int64(0)
	switch {
	case t.sec != nil:
		text, unit = t.sec, 1000
	case t.ms != nil:
		text, unit = t.ms, 1
	}
	n, ok := wire.ParseInt(text)
	if !ok {
		return 0, false
	}
	if unit == 0 {
		return n, true
	}
	const most = math.MaxInt64 / 2000 // above all limits, and no sum overflows
	return now + min(max(n, -most), most)*unit, true
}

// addedProperties is how many bytes the service may add to a message's properties before
// it is delivered.
//
// A message without room for them is refused. Apache accepts it, and loses it when it is due.
const addedProperties = 120

// Check returns when a message is due, and the current time, both in ms. A code other than
// 0 refuses the message, and remark says why.
func (t *Timers) Check(at *Time) (due, now int64, code int32, remark string) {
	if t.files == nil {
		return 0, 0, wire.RespSystemError, "timer messages are not enabled, timerWheelEnable is false"
	}
	now = t.cfg.Clock.Now().UnixMilli()
	due, ok := at.due(now)
	most := t.timer.MaxDelay.Milliseconds()
	switch {
	case !ok:
		remark = "the delivery time is not a number"
	case due-now > most:
		remark = "the delivery time is more than " + strconv.FormatInt(most, 10) + " ms from now"
	case due <= now && at.Recall:
		remark = "the message to be recalled has been delivered"
	default:
		return due, now, 0, ""
	}
	return 0, 0, wire.RespMessageIllegal, "timer message illegal, " + remark
}

// Park changes a message into the one that is stored until it is due. The new properties
// are appended to dst, which is returned. slot is the time of its slot in ms. It is 0, and
// the message unchanged, if the message is due already. A code other than 0 refuses the
// message, and remark says why.
func (t *Timers) Park(dst []byte, m *store.Message, at *Time) (props []byte, slot int64, code int32, remark string) {
	due, now, code, remark := t.Check(at)
	if code != 0 || due <= now {
		return dst, 0, code, remark
	}
	slot = t.files.SlotOf(due)
	dst = wire.Properties(m.Properties).Without(dst, wire.PropRealTopic, wire.PropRealQueueID)
	dst = wire.AppendProperty(dst, wire.PropTimerOutMs, strconv.FormatInt(slot, 10))
	dst = wire.AppendProperty(dst, wire.PropRealTopic, m.Topic)
	dst = wire.AppendProperty(dst, wire.PropRealQueueID, strconv.Itoa(int(m.QueueID)))
	if len(dst)+addedProperties > math.MaxInt16 {
		return dst, 0, wire.RespMessageIllegal, "the properties of a timer message may have " + strconv.Itoa(math.MaxInt16-addedProperties) + " bytes"
	}
	m.Topic, m.QueueID, m.Properties = []byte(wire.TopicTimer), 0, dst
	return dst, slot, 0, ""
}

// parkedTimer is what the record of a timer message says. Its slices are the record's.
type parkedTimer struct {
	topic   []byte // the destination
	id      []byte // UNIQ_KEY
	recalls []byte // the message that this one recalls; nil: this one is to be delivered
	due     int64  // ms
	problem string // why it cannot be delivered
}

// maxPrecision is the width of the widest slot in ms.
const maxPrecision = 1000

// readParked reads a record of the timer topic.
func readParked(rec *wire.Record) (p parkedTimer) {
	var out []byte
	var at Time
	rec.Properties.Each(func(k, v []byte) bool {
		switch string(k) {
		case wire.PropTimerOutMs:
			out = v
		case wire.PropTimerDelaySec, wire.PropTimerDelayMs, wire.PropTimerDeliverMs:
			at.Set(string(k), v)
		case wire.PropTimerDelUniqKey:
			p.recalls = v
			if v == nil {
				p.recalls = []byte{}
			}
		case wire.PropRealTopic:
			p.topic = v
		case wire.PropUniqKey:
			p.id = v
		}
		return true
	})
	slot, ok := wire.ParseInt(out)
	if !ok || slot < 0 || slot > math.MaxInt64/4 {
		p.problem = "it does not say when it is due"
		return p
	}
	// The slot was computed from the time asked for. A delay counts from the broker's
	// time when the message came, just before it was stored. A message that was parked
	// again was stored much later; it is due at the end of its slot.
	due, ok := at.due(rec.StoreTime)
	if !ok {
		due = slot + maxPrecision
	}
	p.due = min(max(due, slot+1), slot+maxPrecision)
	return p
}
