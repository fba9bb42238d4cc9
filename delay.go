package rocketmq

import (
	"fmt"
	"math"
	"strconv"
	"time"
)

// Delay says when a message is delivered. The zero value means immediately. Create
// others with [DelayFor], [DeliverAt] and [DelayLevel].
type Delay struct {
	kind  DelayKind
	value int64 // level, milliseconds, or milliseconds since 1970
}

// DelayKind is the kind of a [Delay].
type DelayKind uint8

// The kinds of delay.
const (
	DelayNone DelayKind = iota
	DelayByLevel
	DelayByDuration
	DelayUntil
)

// DelayLevel delivers the message after one of the broker's fixed delays. Unless the
// broker is configured otherwise, levels 1 to 18 are 1s 5s 10s 30s 1m 2m 3m 4m 5m 6m 7m
// 8m 9m 10m 20m 30m 1h 2h. Brokers treat higher levels as the highest one. Level 0
// means no delay.
func DelayLevel(n int) Delay {
	if n == 0 {
		return Delay{}
	}
	return Delay{DelayByLevel, int64(n)}
}

// DelayFor delivers the message d after the broker has stored it, rounded up to
// milliseconds. With 0 the message has no delay, so Apache's proxy refuses it for a topic of the type DELAY.
// For a delay of any length at any release, see the timers of package sqlmq.
//
// It requires a 5.x broker with timer messages. Producers pass over older brokers, which would
// deliver at once, and over brokers that report no version. If the message cannot go to another
// one, the send fails with [ErrUnsupported].
// A delay beyond the broker's maximum (timerMaxDelaySec, 3 days by default) is an
// [ErrInvalidMessage]. So is a message whose compressed body, topic and properties come within
// about 500 bytes of the limit for bodies ([ErrTooLarge]): Apache's broker would accept it and
// never deliver it.
//
// Messages that are due in the same second arrive in any order, even with one sharding key. The producer warns of that
// once for each topic. Over remoting, messages with the same [DelayLevel] keep their order.
//
// Behind the remoting port of Apache's proxy, the message also gets the property TIMER_DELIVER_MS, by which
// proxies before 5.3 recognize a delay.
func DelayFor(d time.Duration) Delay {
	if d == 0 {
		return Delay{}
	}
	ms := d.Milliseconds()
	const longest = math.MaxInt64 / int64(time.Millisecond) // One more would overflow in Duration.
	if time.Duration(ms)*time.Millisecond < d && ms < longest {
		ms++
	}
	return Delay{DelayByDuration, ms}
}

// DeliverAt delivers the message at time t, or immediately if t has passed. It requires
// synchronized clocks, and has the requirements and limits of [DelayFor].
func DeliverAt(t time.Time) Delay {
	const farthest = 1 << 52 // In seconds. The milliseconds of a later time could overflow, and so lie in the past.
	if seconds := t.Unix(); seconds > farthest || seconds < -farthest {
		t = time.Unix(min(max(seconds, -farthest), farthest), 0)
	}
	return Delay{DelayUntil, t.UnixMilli()}
}

// IsZero reports whether the message is delivered immediately.
func (d Delay) IsZero() bool { return d.kind == DelayNone }

// Kind returns the kind of the delay.
func (d Delay) Kind() DelayKind { return d.kind }

// Level returns the level given to [DelayLevel], or 0 for other kinds.
func (d Delay) Level() int {
	if d.kind != DelayByLevel {
		return 0
	}
	return int(d.value)
}

// Duration returns the duration given to [DelayFor], or 0 for other kinds.
func (d Delay) Duration() time.Duration {
	if d.kind != DelayByDuration {
		return 0
	}
	return time.Duration(d.value) * time.Millisecond
}

// Time returns the time given to [DeliverAt], or the zero time for other kinds.
func (d Delay) Time() time.Time {
	if d.kind != DelayUntil {
		return time.Time{}
	}
	return time.UnixMilli(d.value)
}

// String describes the delay.
func (d Delay) String() string {
	switch d.kind {
	case DelayByLevel:
		return "level " + strconv.Itoa(d.Level())
	case DelayByDuration:
		return "for " + d.Duration().String()
	case DelayUntil:
		return "until " + d.Time().UTC().Format(time.RFC3339Nano)
	}
	return "none"
}

func (d Delay) validate() error {
	switch d.kind {
	case DelayByLevel:
		if d.value < 1 {
			return fmt.Errorf("delay level %d: levels start at 1", d.value)
		}
		if d.value > 1<<20 {
			return fmt.Errorf("delay level %d is too high; for a duration, use DelayFor", d.value)
		}
	case DelayByDuration:
		if d.value < 0 {
			return fmt.Errorf("delay of %s is negative", d.Duration())
		}
	case DelayUntil:
		if d.value < 0 {
			return fmt.Errorf("delivery time %s is before 1970", d.Time().UTC().Format(time.RFC3339))
		}
	}
	return nil
}
