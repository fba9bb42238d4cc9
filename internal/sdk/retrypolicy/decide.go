// Package retrypolicy decides what becomes of a message that has failed. It does no I/O: consumers collect the
// [Facts], and carry out the [Action] as it is.
package retrypolicy

import (
	"cmp"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	// MaxInvisible is the longest time for which one request hides a popped message.
	MaxInvisible = 12 * time.Hour
	// Suspension is the default pause of an ordered consumer, as in Java's client.
	Suspension = time.Second

	// storeAgainAfter is the pause after no broker has taken a copy, as in Java's client.
	storeAgainAfter = 5 * time.Second
	// longestLevelHere limits the default pause in the process to a minute, since the message holds the committed offset meanwhile.
	longestLevelHere = 5
	// maxReturns takes almost five hours.
	maxReturns = 16
)

// Cause is why a message needs a decision.
type Cause uint8

// The causes.
const (
	Failed      Cause = iota // its handler has returned an error
	GivenUp                  // its handler or an operator wants a dead letter
	Undecodable              // its handler cannot decode it
	Unreadable               // its record cannot be decoded, or its body not decompressed
	Damaged                  // the broker has left its record out
	Unclaimed                // it is a retry of a topic that this member does not subscribe to
	Redelivered              // it was popped again, and has had no call here yet
)

// Consumer has the facts that are the same for all messages of a consumer.
type Consumer struct {
	Ordered   bool
	Broadcast bool // its group has neither retries nor dead letters
	Polled    bool // it has no handlers, and so never learns that an attempt has failed

	MaxAttempts      int          // 0: not set
	Backoff          retry.Policy // zero: not set
	RetryUndecodable bool
}

// Facts are all that a decision depends on.
type Facts struct {
	Consumer
	Cause Cause
	Delay time.Duration // that the handler has asked for; 0: none

	Attempt     int  // of the message, from 1
	RetriesHere int  // how many of these attempts were retries in this process
	Returns     int  // how often members have returned it as [Unclaimed]
	HasOrigin   bool // as a retry, it names its original topic
	DeadLetter  bool // it was read from a dead-letter topic
	Popped      bool

	GroupAttempts int // the group's limit at the broker; 0: unknown
	// LostDeliveries is how many deliveries of a popped message may have been lost in oversized responses. They are no attempts.
	LostDeliveries int
	Levels         Levels
}

// NeedsRules reports whether GroupAttempts and Levels may matter for a pulled message, so that it is worth asking its broker.
func (f Facts) NeedsRules() bool {
	mayBeRetried := f.Cause == Failed || f.Cause == Undecodable && f.RetryUndecodable
	return mayBeRetried && !f.Ordered && !f.Broadcast && !f.DeadLetter
}

// Kind is a kind of action.
type Kind uint8

// The kinds.
const (
	Deliver    Kind = iota // nothing keeps the message from being delivered, here or to the next owner of its queue
	LastCall               // it gets one more call, alone
	RetryHere              // it waits in this process for its next attempt
	Hide                   // the broker keeps it invisible until its next attempt
	Copy                   // a copy waits in the retry topic for its next attempt
	Return                 // a copy waits in the retry topic for another member, and no attempt is counted
	DeadLetter             // a copy goes to the dead letters
	Drop                   // it is finished without a copy
	StoreAgain             // the copy that no broker has taken is tried again
)

// An Action is what happens to a message.
type Action struct {
	Kind Kind
	// Pause is the time until the next attempt or request.
	Pause time.Duration
	// Level is the delay level of a copy that follows the broker's schedule. It is 0 if the application has chosen the pause.
	Level int32
	// LeftToBroker marks a dead letter that is stored as a retry at the group's limit. The broker knows whether that limit
	// has changed, and may give the message another attempt after the pause.
	LeftToBroker bool
}

// Outcome returns what hooks are told about the action.
func (a Action) Outcome() rocketmq.ConsumeOutcome {
	switch a.Kind {
	case Deliver:
		return rocketmq.ConsumeRevoked
	case DeadLetter:
		return rocketmq.ConsumeDeadLetter
	case Drop:
		return rocketmq.ConsumeDropped
	}
	return rocketmq.ConsumeRetry
}

// Decide returns what happens to a message.
func Decide(f Facts) Action {
	switch f.Cause {
	case Damaged:
		return Action{Kind: Drop} // There is nothing to store.
	case Redelivered:
		return f.redelivered()
	case Unclaimed:
		return f.unclaimed()
	}
	if f.Broadcast || f.isHopeless() {
		return f.giveUp()
	}
	if f.DeadLetter {
		// Brokers would keep its original topic and its attempts, so a copy would reach the handler of that
		// topic, or be a dead letter again at once.
		return f.retryHere()
	}
	if limit := f.ownLimit(); limit > 0 && f.attempts() >= limit {
		return f.giveUp()
	}
	if f.Ordered {
		return f.retryHere() // A copy would lose its position.
	}
	return f.retryAtBroker()
}

// NotStored returns what follows if no broker has taken the copy for an action. A message that has attempts left is
// handled once more here.
func NotStored(a Action) Action {
	switch {
	case a.Kind != Copy:
		return Action{Kind: StoreAgain, Pause: storeAgainAfter}
	case a.Level != 0:
		return Action{Kind: RetryHere, Pause: storeAgainAfter}
	}
	return Action{Kind: RetryHere, Pause: a.Pause}
}

// isHopeless reports whether the cause rules out another attempt.
func (f Facts) isHopeless() bool {
	switch f.Cause {
	case Undecodable:
		return !f.RetryUndecodable
	case Unreadable:
		return !f.RetryUndecodable || !f.Ordered
	}
	return f.Cause == GivenUp
}

// attempts returns how many attempts count, including the current one.
func (f Facts) attempts() int {
	if f.Ordered {
		return f.Attempt
	}
	return f.Attempt - f.LostDeliveries
}

// ownLimit returns the limit of attempts that the consumer has to apply by itself, or 0. Brokers apply the
// group's limit to copies, but not to popped messages.
func (f Facts) ownLimit() int {
	switch {
	case f.Polled: // A dead letter must not rest on a guess, because the message gets no last call.
		return cmp.Or(f.MaxAttempts, f.GroupAttempts)
	case f.Popped && !f.Ordered:
		return cmp.Or(f.MaxAttempts, f.GroupAttempts, client.DefaultAttempts)
	}
	return f.MaxAttempts
}

// isAtGroupLimit reports whether the broker is expected to make a dead letter of a copy. If the group's limit is unknown,
// a message that has passed the default shows that it is higher.
func (f Facts) isAtGroupLimit() bool {
	switch {
	case f.ownLimit() > 0:
		return false
	case f.GroupAttempts == 0:
		return f.Attempt == client.DefaultAttempts
	}
	return f.Attempt >= f.GroupAttempts
}

func (f Facts) giveUp() Action {
	if f.Broadcast || f.DeadLetter {
		return Action{Kind: Drop}
	}
	return Action{Kind: DeadLetter}
}

// chosenPause returns the pause that the application wants, or 0.
func (f Facts) chosenPause() time.Duration {
	if f.Delay == 0 && f.Backoff.Min != 0 {
		return f.Backoff.Delay(f.Attempt - 1)
	}
	return f.Delay
}

func (f Facts) retryHere() Action {
	if f.Ordered {
		return Action{Kind: RetryHere, Pause: cmp.Or(f.chosenPause(), Suspension)}
	}
	return Action{Kind: RetryHere, Pause: cmp.Or(f.Delay, wire.DelayLevels[min(f.RetriesHere, longestLevelHere-1)])}
}

func (f Facts) retryAtBroker() Action {
	a := Action{Kind: Copy, Pause: f.chosenPause()}
	if a.Pause == 0 {
		a.Level = firstRetryLevel + int32(f.Attempt-1)
		a.Pause = f.Levels.Delay(a.Level)
	} else if !f.Popped {
		a.Pause = f.Levels.Delay(f.Levels.AtLeast(a.Pause))
	}
	if f.Popped {
		return Action{Kind: Hide, Pause: min(a.Pause, MaxInvisible)}
	}
	if f.isAtGroupLimit() {
		a.Kind, a.LeftToBroker = DeadLetter, true
	}
	return a
}

// redelivered decides about a popped message that may be past its attempts without having failed: members have given it
// back, or have died while they had it. The attempts of a dead letter were made by the group that gave it up.
func (f Facts) redelivered() Action {
	limit := f.ownLimit()
	switch {
	case f.Ordered, f.DeadLetter, limit == 0, f.attempts() <= limit:
		return Action{Kind: Deliver}
	case f.Polled:
		return Action{Kind: DeadLetter}
	}
	return Action{Kind: LastCall}
}

// unclaimed decides about a retry that another member may have a handler for, as during a rolling deployment. Without an
// original topic no member can have one, and brokers take no retries of ordered consumers.
func (f Facts) unclaimed() Action {
	if !f.HasOrigin || f.Ordered || f.Returns >= maxReturns {
		return Action{Kind: DeadLetter}
	}
	level := firstRetryLevel + int32(f.Returns)
	return Action{Kind: Return, Level: level, Pause: f.Levels.Delay(level)}
}
