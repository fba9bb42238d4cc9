package retrypolicy

import (
	"time"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A broker delays a retry only by one of its levels. So a pause that the application has chosen is made of steps: each copy
// has the due time in a property, and the member that gets it too early stores the next copy.
//
// Timer messages would need fewer copies, but 4.x has none, and Apache's brokers can lose them in a crash.

const (
	// firstRetryLevel is the delay level of the first retry. Each later one has the next level.
	firstRetryLevel = 3
	// shortestLevel is the unit in which levels are configured.
	shortestLevel = time.Second

	// A last step may end later than the due time, by a twentieth of its length or by leastSlack. That is half of what
	// is promised, and leaves the rest to the broker.
	slackShare = 20
	leastSlack = 500 * time.Millisecond

	// clockTolerance is how far the clocks of a broker and of the members may differ, and still count as the same.
	clockTolerance = 2 * time.Second
)

// Levels are the delays that a broker offers, from level 1 on. They need not be sorted. nil stands for the default ones.
type Levels []time.Duration

// OrDefault returns the default levels for nil. The caller must not change the result.
func (l Levels) OrDefault() Levels {
	if l == nil {
		return wire.DelayLevels[:]
	}
	return l
}

// Delay returns the delay of a level, and 0 for level 0. Brokers take a level that they lack for their last one.
func (l Levels) Delay(level int32) time.Duration {
	if level <= 0 {
		return 0
	}
	l = l.OrDefault()
	return l[min(int(level), len(l))-1]
}

// Step returns the level of the next step of a wait. That is the shortest level that ends the wait in time, or else the
// longest that leaves some of it. It is 0 if all levels are too long, and the rest has to pass in the process.
func (l Levels) Step(left time.Duration) int32 {
	slack := max(left/slackShare, leastSlack)
	var last, partial int32
	for i, delay := range l.OrDefault() {
		switch level := int32(i + 1); {
		case delay >= left && delay-left <= slack:
			if last == 0 || delay < l.Delay(last) {
				last = level
			}
		case delay < left && delay > l.Delay(partial):
			partial = level
		}
	}
	if last != 0 {
		return last
	}
	return partial
}

// An Arrival is a copy with a due time, as a member has got it from the retry topic.
type Arrival struct {
	wire.RetryWait
	StoredAt time.Time // when its step has ended, by the broker's clock
	Now      time.Time
}

// Left returns how much of the wait remains. It is not positive if the message is due. told are the levels
// that the broker has told, or nil.
func (a Arrival) Left(told Levels) time.Duration {
	sent := time.UnixMilli(a.Sent)
	passed := a.Now.Sub(sent)
	// If a clock is wrong, or a test moves the broker's, counting the levels keeps the wait from lasting for ever. A level
	// that is only assumed may be shorter, so it counts only if the member's clock has stood still.
	if !a.clocksAgree() && (told != nil || passed < shortestLevel) {
		passed = max(passed, told.Delay(a.Level))
	}
	if a.Level > 0 {
		passed = max(passed, shortestLevel)
	}
	return time.UnixMilli(a.Due).Sub(sent) - max(passed, 0)
}

// Overrun returns how long the step has taken, if that is clearly longer than its level would by default. Otherwise it returns 0.
func (a Arrival) Overrun() time.Duration {
	usual := Levels(nil).Delay(a.Level)
	took := a.StoredAt.Sub(time.UnixMilli(a.Sent))
	if a.Level == 0 || !a.clocksAgree() || took <= usual+max(usual/10, clockTolerance) {
		return 0
	}
	return took
}

// clocksAgree reports whether the broker says that it has stored the copy between its sending and its arrival.
func (a Arrival) clocksAgree() bool {
	return time.UnixMilli(a.Sent).Sub(a.StoredAt) <= clockTolerance && a.StoredAt.Sub(a.Now) <= clockTolerance
}
