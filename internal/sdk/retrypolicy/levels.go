package retrypolicy

import (
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// firstRetryLevel is the delay level of the first retry. Each later one has the next level.
const firstRetryLevel = 3

// Levels are the delays that a broker offers, from level 1 on. They need not be sorted. nil stands for the default ones.
type Levels []time.Duration

func (l Levels) orDefault() Levels {
	if l == nil {
		return wire.DelayLevels[:]
	}
	return l
}

// Delay returns the delay of a level. Brokers take a level that they lack for their last one.
func (l Levels) Delay(level int32) time.Duration {
	l = l.orDefault()
	return l[min(max(int(level), 1), len(l))-1]
}

// AtLeast returns the level with the shortest delay that is not shorter than d, or else the longest.
func (l Levels) AtLeast(d time.Duration) int32 {
	l = l.orDefault()
	best := slices.Max(l)
	for _, delay := range l {
		if delay >= d {
			best = min(best, delay)
		}
	}
	return int32(slices.Index(l, best)) + 1
}
