package explore

import (
	"errors"
	"fmt"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/inject"
)

// A kind is something that can go wrong at a step.
type kind struct {
	name   string // the last element of a subtest's name
	effect string // what the service sees
	cause  string // what can cause it in production
}

// The faults of a call of a handler.
var (
	repeated        = &kind{"repeated", "is delivered again after its handler has succeeded", "the process dies before it commits the offset"}
	repeatedLater   = &kind{"repeated-later", "is delivered again after the messages that follow it", "its acknowledgement is lost, or a producer repeats a send"}
	repeatedInBatch = &kind{"repeated-in-batch", "comes twice in one batch", "a producer repeats a send"}
	twiceAtOnce     = &kind{"twice-at-once", "is handled twice at the same time", "its queue moves to another member, or its invisible time runs out"}
	overtaken       = &kind{"overtaken", "is handled after the messages that follow it", "its first attempt fails before the handler, or its queue has a backlog"}
	late            = &kind{"late", "is handled after the next timer", "its group has a backlog, or is down for a while"}
	overlapping     = &kind{"overlaps", "is handled at the same time as the next message of a subscription", "handlers run concurrently, and one of them is a little late"}
	cancelled       = &kind{"cancelled", "is handled with a context that has ended", "the consumer shuts down or loses its queue"}
	cancelledAt     = &kind{"cancelled-at", "has its context end", "the consumer shuts down, or the handler times out"}
	cancelledEnd    = &kind{"cancelled-after", "has its context end during a call that still succeeds", "the consumer shuts down, or the handler times out"}
	operationFails  = &kind{"fails-at", "has one operation fail", "a query or a remote call times out"}
	takenOver       = &kind{"taken-over-at", "is taken over by another member, and the first call is cancelled", "a member is cut off from the brokers"}
)

// The faults of a send.
var (
	sendFails       = &kind{"fails", "cannot be sent", "no broker can be reached"}
	sendUnconfirmed = &kind{"stored-but-fails", "is stored, but the send fails", "the broker's response is lost"}
	sendReturnsLate = &kind{"returns-late", "is handled before the send returns", "the broker's response is slow"}
	decisionLost    = &kind{"decision-lost", "is neither committed nor rolled back until the broker checks it", "the process dies after its local transaction"}
	checkedEarly    = &kind{"checked-early", "is checked before its local transaction has ended", "the local transaction is slow, and the broker asks another instance"}
)

// The faults of a database transaction.
var (
	beginsLate        = &kind{"begins-late", "begins late", "the pool has no free connection"}
	commitConflicts   = &kind{"commit-conflicts", "is rolled back, and its function is called again", "a deadlock or a serialization failure"}
	commitFails       = &kind{"commit-fails", "is rolled back at its commit", "the database refuses the commit, or the connection is lost"}
	commitUnconfirmed = &kind{"commit-unconfirmed", "commits, but returns an error", "the connection is lost during the commit"}
)

// returnsError reports whether the caller of the step gets an error.
func (k *kind) returnsError() bool {
	switch k {
	case sendFails, sendUnconfirmed, checkedEarly, commitFails, commitUnconfirmed:
		return true
	}
	return false
}

// A fault is a kind at one step.
type fault struct {
	*kind
	subtest string // the name of its run
	subject string // the step, in words
	key     string // of the step
	rank    int    // the number in the step's name; lower ranks are explored first

	point   point         // where a call is cancelled or taken over
	delay   time.Duration // how long a message is held back; 0 if the kind holds none
	partner string        // the key of the call that an overlapping call meets
	calls   int           // how many handlers get the message of a send that returns late
}

func (f *fault) isAt(key string) bool { return key == f.key || key == f.partner }

func (f *fault) String() string {
	if f.point == (point{}) {
		return f.subject + " " + f.effect
	}
	return f.subject + " " + f.effect + ", " + f.point.String()
}

// A point is a moment in a call of a handler: an operation, or else a time after its beginning.
type point struct {
	operation operationID
	after     time.Duration
}

func (p point) String() string {
	if p.after > 0 {
		return "after " + p.after.String()
	}
	return "at " + p.operation.location
}

// The errors that faults cause.
var (
	errHeld      = errors.New("held back " + inject.Mark)
	errCancelled = fmt.Errorf("%w "+inject.Mark, rocketmq.ErrRevoked)
	errNoBroker  = fmt.Errorf("%w "+inject.Mark, rocketmq.ErrUnavailable)
	errNoReply   = fmt.Errorf("%w "+inject.Mark, rocketmq.ErrTimeout)
	errLost      = fmt.Errorf("%w "+inject.Mark, rocketmq.ErrConnection)
)
