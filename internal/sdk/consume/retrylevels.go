package consume

import (
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq/internal/sdk/retrypolicy"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A proxy or access control can keep a member from learning a broker's delay levels. It then assumes the default ones. The due
// time corrects a level that is shorter. One that is longer makes a retry late, so the member notes its length for the next ones.

// overrunKept is how long a member goes by the measured length of a level, beyond that length. An outage of the broker
// looks the same as a long level, so the measurement must not last.
const overrunKept = time.Hour

// An overrun is the measured length of a level that has taken longer than by default.
type overrun struct {
	took    time.Duration
	expires time.Time
}

// measure notes how long a level has taken at a broker that does not tell its levels.
func (r *retrier) measure(broker string, a retrypolicy.Arrival) {
	if int(a.Level) > len(wire.DelayLevels) {
		return
	}
	took := a.Overrun()
	b, _ := r.askIfDue(r.topic, broker)
	r.book.mu.Lock()
	o := &b.overruns[a.Level-1]
	isNews := b.told == nil && took > 0 && time.Now().After(o.expires)
	*o = overrun{}
	if took > 0 {
		*o = overrun{took: took, expires: time.Now().Add(took + overrunKept)}
	}
	r.book.mu.Unlock()
	if isNews {
		r.c.log.Warn("a retry has come late, so the broker was down or has its own messageDelayLevel, which this member may not read; "+
			"further retries allow for that", "broker", broker, "level", a.Level, "took", took.Round(time.Second))
	}
}

// measuredLevels returns the default levels with their overruns, or nil if there are none. The caller holds rulebook.mu.
func (b *brokerRules) measuredLevels() (levels retrypolicy.Levels) {
	now := time.Now()
	for i, o := range b.overruns {
		if now.Before(o.expires) {
			levels = slices.Clone(levels.OrDefault())
			levels[i] = o.took
		}
	}
	return levels
}
