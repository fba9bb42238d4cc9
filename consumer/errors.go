package consumer

import (
	"fmt"
	"strings"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
)

// ErrHandlerTimeout is the cause with which the context of a handler ends when the call
// takes longer than [WithHandlerTimeout] allows. It matches context.DeadlineExceeded.
var ErrHandlerTimeout = dispatch.ErrHandlerTimeout

// ErrGroupTaken is returned by a constructor if the client has a consumer of the group that is not closed.
var ErrGroupTaken = client.ErrGroupTaken

// DrainError reports what a consumer could not finish before it closed. The messages
// are not lost: the next owner of the queue handles them again. It matches the cause,
// usually context.DeadlineExceeded.
type DrainError struct {
	Group    string
	Queues   []Unfinished // sorted by queue
	Handlers int          // calls that had not returned; their context has ended
	Cause    error        // why the consumer stopped waiting, and what else failed while closing
}

// Unfinished names messages of a queue whose handlers had not returned.
type Unfinished struct {
	Queue   rocketmq.Queue
	Offsets []int64
}

// Error implements error. It names at most a few queues and offsets.
func (e *DrainError) Error() string {
	var b strings.Builder
	fmt.Fprintf(&b, "consumer of group %q closed before its handlers were done: %d still running", e.Group, e.Handlers)
	for i, u := range e.Queues {
		if i == 4 {
			fmt.Fprintf(&b, "; and %d more queues", len(e.Queues)-i)
			break
		}
		offs := u.Offsets[:min(len(u.Offsets), 8)]
		fmt.Fprintf(&b, "; queue %s offsets %v", u.Queue, offs)
		if n := len(u.Offsets) - len(offs); n > 0 {
			fmt.Fprintf(&b, " and %d more", n)
		}
	}
	fmt.Fprintf(&b, ": %v", e.Cause)
	return b.String()
}

// Unwrap returns the cause.
func (e *DrainError) Unwrap() error { return e.Cause }
