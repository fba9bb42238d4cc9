package pop

import (
	"strconv"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Priorities has the settings for topics of the type PRIORITY, in which each queue holds the
// messages of one priority. The zero value has Apache's defaults.
type Priorities struct {
	// ZeroFirst makes 0 the highest priority instead of the lowest (priorityOrderAsc=false).
	ZeroFirst bool
	// RetriesFirst is the percentage of requests that read retries before new messages
	// (popFromRetryProbabilityForPriority).
	RetriesFirst int
	// RetryQueues gives each new retry topic as many queues as its topic, so that retries keep
	// their priorities among each other (useSeparateRetryQueue).
	//
	// Unlike in Apache, existing retry topics are not resized.
	RetryQueues bool
}

// goesByPriority reports whether the request reads the queues in the order of their
// priorities. random is from 0 to 99.
func (op *popOp) goesByPriority(random uint32) bool {
	if !op.topic.Priority || op.req.Order {
		return false
	}
	factor, ok := op.group.Attributes[wire.AttrPriorityFactor]
	if !ok {
		return true
	}
	percent, err := strconv.Atoi(factor)
	return err != nil || int(random) < percent
}

// queueAt returns which of n queues the request reads in step i.
func (op *popOp) queueAt(i, n, random uint32) int32 {
	switch {
	case !op.byPriority:
		return int32((random + i) % n)
	case op.s.cfg.Priorities.ZeroFirst:
		return int32(i)
	}
	return int32(n - 1 - i)
}
