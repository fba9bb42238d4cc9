package consume

import (
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/retrypolicy"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// This file writes and reads the due times of retries; see retrypolicy/levels.go.
//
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

// now returns the time by which retries are due.
func (r *retrier) now() time.Time {
	if now, inTest := r.c.cfg.Runtime.TestTime(); inTest {
		return now
	}
	return time.Now()
}

func retryWaitOf(v *rocketmq.MessageView) (wire.RetryWait, bool) {
	return wire.ParseRetryWait(v.Properties.Get(wire.PropRetryWait), int32(v.Attempt-1))
}

// waitOf returns the wait for a copy that is sent now.
func (r *retrier) waitOf(f *failed, level, reconsumeTimes int32) wire.RetryWait {
	w := wire.RetryWait{Due: f.due.UnixMilli(), Sent: r.now().UnixMilli(), Level: level, ReconsumeTimes: reconsumeTimes}
	if f.due.After(time.UnixMilli(w.Due)) {
		w.Due++ // It must not be early.
	}
	if previous, ok := retryWaitOf(f.View); ok && f.out.Next.Kind == retrypolicy.Step {
		w.Step = previous.Step + 1
	}
	return w
}

// waitLeft returns how long a message of the retry topic still has to wait. It is not positive if the message is due.
func (r *retrier) waitLeft(v *rocketmq.MessageView) time.Duration {
	wait, ok := retryWaitOf(v)
	if !ok {
		return 0
	}
	arrival := retrypolicy.Arrival{RetryWait: wait, StoredAt: v.StoredAt, Now: r.now()}
	r.measure(v.Queue.Broker, arrival)
	return arrival.Left(r.knownRules(r.topic, v.Queue.Broker).levels)
}

// measure notes how long a level has taken at a broker that does not tell its levels.
func (r *retrier) measure(broker string, a retrypolicy.Arrival) {
	if a.Level == 0 || int(a.Level) > len(wire.DelayLevels) {
		return
	}
	took := a.Overrun()
	b, _ := r.askIfDue(r.topic, broker)
	r.book.mu.Lock()
	o := &b.overruns[a.Level-1]
	isNews := b.levels == nil && took > 0 && time.Now().After(o.expires)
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
