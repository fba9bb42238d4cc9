package consume

import (
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// DelayLevel returns the broker's lowest delay level that is not shorter than d, or the
// highest one.
func DelayLevel(d time.Duration) int32 {
	for i, l := range wire.DelayLevels {
		if d <= l {
			return int32(i + 1)
		}
	}
	return int32(len(wire.DelayLevels))
}

// retryLevel returns the delay level of the attempt after v.
func retryLevel(v *rocketmq.MessageView, out Outcome) int32 {
	if out.DelayLevel != 0 {
		return out.DelayLevel
	}
	return firstRetryLevel - 1 + int32(v.Attempt)
}

// retryDelay returns the delay of that level.
func retryDelay(v *rocketmq.MessageView, out Outcome) time.Duration {
	return wire.DelayLevels[min(retryLevel(v, out), int32(len(wire.DelayLevels)))-1]
}
