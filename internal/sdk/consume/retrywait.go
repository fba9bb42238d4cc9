package consume

import (
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/retrypolicy"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// This file writes and reads the due times of retries; see retrypolicy/levels.go.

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

// screenEarly is the [dispatch.FeedConfig.Screen] for retries that come before their time.
func (r *retrier) screenEarly(v *rocketmq.MessageView) (Outcome, bool) {
	left := r.waitLeft(v)
	return Outcome{Cause: retrypolicy.Early, Delay: left}, left > 0
}

// waitLeft returns how long a retry still has to wait. It is not positive if the message is due.
func (r *retrier) waitLeft(v *rocketmq.MessageView) time.Duration {
	wait, ok := retryWaitOf(v)
	if !ok || isDeadLetter(v) { // A broker may have made a dead letter of the copy.
		return 0
	}
	arrival := retrypolicy.Arrival{RetryWait: wait, StoredAt: v.StoredAt, Now: r.now()}
	if wait.Level == 0 {
		return arrival.Left(nil)
	}
	r.measure(v.Queue.Broker, arrival)
	return arrival.Left(r.knownRules(r.topic, v.Queue.Broker).told)
}
