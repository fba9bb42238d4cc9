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
	Early                    // it is a retry whose due time has not come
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
	Delay time.Duration // that the handler has asked for, or that an [Early] message has left; 0: none

	Attempt     int  // of the message, from 1
	RetriesHere int  // how many of these attempts were retries in this process
	Returns     int  // how often members have returned it as [Unclaimed]
	HasOrigin   bool // as a retry, it names its original topic
	DeadLetter  bool // it was read from a dead-letter topic
	Popped      bool
	EmptyBody   bool // as it is stored

	// NoRetryQueue says that the consumer cannot read its group's retry topic: it only has gRPC, or the topic has no queue, as
	// Apache's brokers create it with retryQueueNums=0.
	NoRetryQueue bool

	GroupAttempts int // the group's limit at the broker; 0: unknown
	// LostDeliveries is how many deliveries of a popped message may have been lost in oversized responses. They are no attempts.
	LostDeliveries int
	Levels         Levels
}

// NeedsRules reports whether GroupAttempts and Levels may matter for a pulled message, so that it is worth asking its broker.
func (f Facts) NeedsRules() bool {
	mayBeRetried := f.Cause == Failed || f.Cause == Undecodable && f.RetryUndecodable
	return (mayBeRetried || f.Cause == Early) && !f.Ordered && !f.Broadcast && !f.DeadLetter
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
	Step                   // a further copy waits in the retry topic for the same attempt
	WaitHere               // the rest of the wait for the same attempt passes in this process
	Return                 // a copy waits in the retry topic for another member, and no attempt is counted
	DeadLetter             // a copy goes to the dead letters
	Drop                   // it is finished without a copy
	StoreAgain             // the copy that no broker has taken is tried again
	Hold                   // no broker can take its copy, so it stays unfinished until its queue has another owner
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
	// MayBeLast marks a retry of which the broker may make a dead letter at any time, so its copy needs the error, too.
	MayBeLast bool
	// Why tells the log why a message is dropped, or waits in the process although it keeps no order.
	Why string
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

// IsTimed reports whether the copy for the action needs a due time.
func (a Action) IsTimed() bool {
	return a.Level == 0 && (a.Kind == Copy || a.Kind == Step || a.LeftToBroker)
}

// Decide returns what happens to a message.
func Decide(f Facts) Action {
	switch f.Cause {
	case Damaged:
		return Action{Kind: Drop, Why: "there is nothing to store"}
	case Redelivered:
		return f.redelivered()
	case Unclaimed:
		return f.unclaimed()
	case Early:
		return f.early()
	}
	if f.isHopeless() {
		return f.giveUp()
	}
	if f.DeadLetter {
		// Brokers would keep its original topic and its attempts, so a copy would reach the handler of that
		// topic, or be a dead letter again at once.
		return f.retryHere("it is a dead letter")
	}
	if limit := f.ownLimit(); limit > 0 && f.attempts() >= limit {
		return f.giveUp()
	}
	if f.Ordered || f.Broadcast {
		return f.retryHere("the group broadcasts") // A copy would lose its position, or reach all members.
	}
	return f.retryAtBroker()
}

// NotStored returns what follows if no broker has taken the copy for an action. left is what remains of its pause, and
// final says that the same copy would always be refused.
func NotStored(a Action, left time.Duration, final bool) Action {
	waitsHere := final || left <= storeAgainAfter
	switch {
	case a.Kind == Copy && waitsHere:
		return Action{Kind: RetryHere, Pause: max(left, 0)}
	case a.Kind == Step && waitsHere:
		return Action{Kind: WaitHere, Pause: max(left, 0)}
	case final:
		return Action{Kind: Hold}
	}
	return Action{Kind: StoreAgain, Pause: storeAgainAfter}
}

// isHopeless reports whether the cause rules out another attempt. A message that cannot be decoded is only set aside where
// that neither breaks an order nor loses it.
func (f Facts) isHopeless() bool {
	switch {
	case f.Cause == GivenUp:
		return true
	case f.Ordered, f.Broadcast:
		return false
	case f.Cause == Undecodable:
		return !f.RetryUndecodable
	}
	return f.Cause == Unreadable
}

// attempts returns how many attempts count, including the current one.
func (f Facts) attempts() int {
	if f.Ordered {
		return f.Attempt
	}
	return f.Attempt - f.LostDeliveries
}

// ownLimit returns the limit of attempts that the consumer has to apply by itself, or 0. Brokers apply the
// group's limit only to copies.
func (f Facts) ownLimit() int {
	switch {
	case f.Polled: // A dead letter must not rest on a guess, because the message gets no last call.
		return cmp.Or(f.MaxAttempts, f.GroupAttempts)
	case f.Ordered, f.Broadcast:
	case f.Popped, f.NoRetryQueue:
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
	switch {
	case f.Broadcast:
		return Action{Kind: Drop, Why: "a broadcast has no dead letters"}
	case f.DeadLetter:
		return Action{Kind: Drop, Why: "it is a dead letter already"}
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

func (f Facts) retryHere(why string) Action {
	if f.Ordered {
		return Action{Kind: RetryHere, Pause: cmp.Or(f.chosenPause(), Suspension)}
	}
	byDefault := wire.DelayLevels[min(f.RetriesHere, longestLevelHere-1)]
	return Action{Kind: RetryHere, Pause: cmp.Or(f.chosenPause(), byDefault), Why: why}
}

func (f Facts) retryAtBroker() Action {
	a := Action{Kind: Copy, Pause: f.chosenPause()}
	if a.Pause == 0 {
		a.Level = firstRetryLevel + int32(f.Attempt-1)
		a.Pause = f.Levels.Delay(a.Level)
	}
	// Apache's brokers cannot redeliver a popped message without a body. A pause that outlasts one request for
	// hiding is only kept while this member runs, so a copy is better.
	canHide := f.Popped && !f.EmptyBody
	switch {
	case canHide && a.Pause <= MaxInvisible, canHide && f.NoRetryQueue:
		return Action{Kind: Hide, Pause: a.Pause}
	case f.Popped && f.NoRetryQueue:
		return Action{Kind: RetryHere, Pause: a.Pause, Why: "brokers cannot redeliver an empty body"}
	case f.NoRetryQueue:
		return Action{Kind: RetryHere, Pause: a.Pause, Why: "the retry topic has no queue; see the group's retryQueueNums"}
	}
	a.Pause = max(a.Pause, shortestLevel)
	if f.isAtGroupLimit() {
		a.Kind, a.LeftToBroker = DeadLetter, true
	}
	a.MayBeLast = f.ownLimit() == 0 && f.GroupAttempts == 0 && f.Attempt > client.DefaultAttempts
	return a
}

func (f Facts) early() Action {
	switch {
	case f.Popped:
		return Action{Kind: Hide, Pause: f.Delay}
	case f.Levels.Step(f.Delay) == 0:
		return Action{Kind: WaitHere, Pause: f.Delay}
	}
	return Action{Kind: Step, Pause: f.Delay}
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
