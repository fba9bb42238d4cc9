package consumer

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/consume"
	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
	"github.com/gorocketmq/rocketmq/internal/sdk/retrypolicy"
)

// RetryAfter returns an error with which a [Handler] asks for a retry after d, however long that is. A nil err is still a failure.
//
// For a [Push] the message waits at the broker, so the time holds across restarts. The retry is not early by the members' clocks, and
// at most a tenth of d or a second late. If the broker has no delay level of that length, the message waits in several steps, each of
// which stores a copy: with the default levels, twelve for a day. A step calls no handler and is no attempt. Other clients in the group,
// such as Java's, handle the message after any step. A member behind a proxy, or one that may not read the broker's configuration,
// assumes the default levels. If one is longer, the retries that reveal this to the member are late. If a broker is slow when a
// new group first starts, the proxy can also hide that broker's retries for up to a minute.
//
// A [Pop], and a Push over gRPC, hide the message for d, and Apache's brokers add up to about 10 s. Beyond [MaxInvisible], a Pop
// uses steps, too. At a port that only has gRPC, the member instead hides the message again while it runs; if it stops,
// the message comes within MaxInvisible. Before Apache RocketMQ 5.5, a popped message that a stopping member gives back uses up an
// attempt without a call, so a schedule that goes by Attempt can leave out a pause.
//
// An ordered consumer and a [Broadcast] wait in their process, so the retry comes at once after a restart or when the queue moves.
func RetryAfter(d time.Duration, err error) error {
	return &retryAfter{d, err}
}

type retryAfter struct {
	d   time.Duration
	err error
}

func (e *retryAfter) Error() string { return withCause("retry after "+e.d.String(), ": ", e.err) }
func (e *retryAfter) Unwrap() error { return e.err }

// withCause appends sep and the cause to text, if there is a cause.
func withCause(text, sep string, cause error) string {
	if cause == nil {
		return text
	}
	return fmt.Sprintf("%s%s%v", text, sep, cause)
}

// Postpone returns an error with which a [Handler] gets the message again after d, without using up an attempt. Use it
// while something that all such messages need is down, such as a payment provider. err says why, and may be nil.
//
// The message waits in this process, and [QueueHealth.Postponed] counts it. Without order it occupies one of the calls
// of [Concurrency], so the subscription slows down and then stands still. With order it holds its queue or key. For a
// problem of a single message, use [RetryAfter].
//
// The message can come sooner if its queue moves or its topic is paused and resumed, and once if others of its batch were done.
// A member that stops gives a message that came by POP or gRPC back to the broker, which can count that as an attempt.
func Postpone(d time.Duration, err error) error {
	if err == nil {
		err = errors.New("postponed")
	}
	return &dispatch.Postponed{Err: err, For: max(d, time.Millisecond)}
}

// OutcomeOf returns what a handler asks for with err, for the first message of its call. It is for tests and middleware:
//
//	nil                              rocketmq.ConsumeDone
//	DeadLetter, Undecodable          rocketmq.ConsumeDeadLetter
//	Postpone                         rocketmq.ConsumeUntried
//	RetryAfter and all other errors  rocketmq.ConsumeRetry, even if no attempt is left
//
// delay is 0 unless the handler has chosen one.
func OutcomeOf(err error) (outcome rocketmq.ConsumeOutcome, delay time.Duration) {
	switch o := classify(err, 0); {
	case o.Kind == dispatch.Done:
		return rocketmq.ConsumeDone, 0
	case o.Kind == dispatch.Untried:
		return rocketmq.ConsumeUntried, o.Delay
	case o.Cause != retrypolicy.Failed:
		return rocketmq.ConsumeDeadLetter, 0
	default:
		return rocketmq.ConsumeRetry, o.Delay
	}
}

// ErrorOf returns the result of message i of a call whose handler has returned err. It resolves [Acked] and [BatchError], and
// returns Acked(0, nil) for a message that was not tried. The result can be an entry of another BatchError, so a handler can
// divide its batch among other handlers.
func ErrorOf(err error, i int) error {
	if !errors.As(err, new(batchResult)) {
		return err
	}
	outcome := classify(err, i)
	_, hasNoEntry := outcome.Err.(BatchError)
	switch {
	case hasNoEntry:
		return fmt.Errorf("the handler has no result for message %d: %v", i, outcome.Err)
	case outcome.Kind == dispatch.Untried && outcome.Err == nil:
		return errUntried
	case errors.As(outcome.Err, new(batchResult)):
		return Acked(0, outcome.Err) // The inner result must not decide about the message.
	}
	return outcome.Err
}

// errUntried is the result of a message that its handler has not tried.
var errUntried = Acked(0, nil)

// DeadLetter returns an error with which a [Handler] sends the message to the group's
// dead-letter topic, %DLQ%group, without further retries. A nil err is still a failure.
// A message that was read from a dead-letter topic stays there and is skipped, and a [Broadcast] drops the message.
//
// At a port that only has gRPC, Apache's servers drop the dead letters of a group with retryQueueNums=0, and report success.
func DeadLetter(err error) error { return &deadLetter{err: err} }

// Undecodable returns an error for a message that the handler cannot decode. A retry would not help, so the message becomes a
// dead letter at once, unless the consumer has [RetryUndecodable]. [rocketmq.MessageView.DecodeFailure] returns the first 256 characters of err there.
//
// In an ordered consumer it is a failure like any other, because the next message of its key must not pass. The consumer waits
// until you deploy a handler that can decode the message, or skip it with "rmq msg skip". A [Broadcast] retries it, too.
func Undecodable(err error) error {
	if err == nil {
		err = errors.New("cannot decode the message")
	}
	return &deadLetter{err: err, decodeFailure: cmp.Or(err.Error(), "cannot decode the message")}
}

// RetryUndecodable makes a consumer without order retry a message that cannot be decoded like any other, instead of making it a
// dead letter at once. That covers [Undecodable], [Typed] and typed events. Use it if a member with a newer version may be able to
// decode the message. Ordered consumers and a [Broadcast] always retry, so it changes nothing for them.
//
// Middleware sees the error of the handler, for which [OutcomeOf] reports a dead letter.
func RetryUndecodable() HandlerOption {
	return option(func(c *config) { c.retryUndecodable = true })
}

type deadLetter struct {
	err           error
	decodeFailure string
}

func (e *deadLetter) Error() string {
	if e.decodeFailure != "" { // It depends on the consumer whether that is a dead letter.
		return e.err.Error()
	}
	return withCause("dead letter", ": ", e.err)
}

func (e *deadLetter) Unwrap() error { return e.err }

// Acked returns an error with which a [Handler] reports that the first n messages of a
// call are done and that message n failed with err. The messages after it are delivered
// again at once, and this does not count as an attempt. (Java's ackIndex counts them as
// failed.)
//
// If err is nil, message n was not attempted either. Then, if n is 0, an [Ordered]
// consumer pauses the queue for a second.
func Acked(n int, err error) error { return &acked{n, err} }

type acked struct {
	n   int
	err error
}

func (e *acked) Error() string {
	switch {
	case e.n == 0 && e.err == nil:
		return "the message was not tried"
	case e.n == 0:
		return fmt.Sprint(e.err)
	}
	return withCause(fmt.Sprintf("first %d messages done", e.n), ", then: ", e.err)
}

func (e *acked) Unwrap() error { return e.err }

func (e *acked) result(i int) consume.Outcome {
	switch {
	case i < e.n:
		return consume.Outcome{Kind: dispatch.Done}
	case i > e.n || e.err == nil:
		return consume.Outcome{Kind: dispatch.Untried}
	}
	return classifyOne(e.err)
}

// BatchError is an error with a result for each message of a call, in order. A nil
// entry means that the message is done; other entries are what a [Handler] may return
// for a single message, such as Acked(0, nil) for one that was not tried. Messages without an entry have failed.
//
// An [Ordered] consumer delivers the first message that is not done again, and all
// messages after it, except dead letters.
type BatchError []error

func (e BatchError) result(i int) consume.Outcome {
	if i >= len(e) {
		return consume.Outcome{Err: e}
	}
	if entry, ok := e[i].(*acked); ok && entry.n == 0 {
		return entry.result(0)
	}
	return classifyOne(e[i])
}

// Error implements error.
func (e BatchError) Error() string {
	var b strings.Builder
	failed := 0
	for _, err := range e {
		if err != nil {
			failed++
		}
	}
	fmt.Fprintf(&b, "%d of %d messages failed", failed, len(e))
	for i, err := range e {
		if err != nil {
			fmt.Fprintf(&b, "; message %d: %v", i, err)
			if b.Len() > 512 {
				b.WriteString("; ...")
				break
			}
		}
	}
	return b.String()
}

// Unwrap returns the errors that are not nil.
func (e BatchError) Unwrap() []error {
	var errs []error
	for _, err := range e {
		if err != nil {
			errs = append(errs, err)
		}
	}
	return errs
}

// batchResult is an error with a result for each message: a [BatchError], or what
// [Acked] returns.
type batchResult interface {
	Error() string // if error were embedded, go doc would not list the constructors under their types
	result(i int) consume.Outcome
}

// classify returns the outcome of message i for a handler's error. It looks for the types
// of this file with errors.As.
func classify(err error, i int) consume.Outcome {
	var batch batchResult
	if !errors.As(err, &batch) {
		return classifyOne(err)
	}
	outcome := batch.result(i)
	if _, hasNoEntry := outcome.Err.(BatchError); hasNoEntry || outcome.Err == nil {
		return outcome
	}
	return classifyOne(replaceBatch(err, outcome.Err))
}

// replaceBatch returns err with the error of one message in place of its batchResult. That keeps what
// middleware has wrapped around the result: text, or a decision such as [DeadLetter].
func replaceBatch(err, one error) error {
	switch e := err.(type) {
	case batchResult:
		return one
	case *deadLetter:
		return &deadLetter{err: replaceBatch(e.err, one), decodeFailure: e.decodeFailure}
	case *retryAfter:
		return RetryAfter(e.d, replaceBatch(e.err, one))
	case *dispatch.Postponed:
		return &dispatch.Postponed{Err: replaceBatch(e.Err, one), For: e.For}
	case interface{ Unwrap() []error }:
		// The other joined errors may be about other messages.
		for _, joined := range e.Unwrap() {
			if errors.As(joined, new(batchResult)) {
				return replaceBatch(joined, one)
			}
		}
	}
	inner := errors.Unwrap(err)
	if inner == nil {
		return one
	}
	before, after, found := strings.Cut(err.Error(), inner.Error())
	if !found {
		return replaceBatch(inner, one) // its text may be about other messages
	}
	return fmt.Errorf("%s%w%s", before, replaceBatch(inner, one), after)
}

// classifyOne returns the outcome of a single message.
func classifyOne(err error) consume.Outcome {
	if err == nil {
		return consume.Outcome{Kind: dispatch.Done}
	}
	dead, isDead := errors.AsType[*deadLetter](err)
	if postponed, ok := errors.AsType[*dispatch.Postponed](err); ok {
		// Middleware may give up on a handler's Postpone, but not on an inbox that waits for its database.
		givenUp := isDead && postponed.For > 0 && errors.Is(dead, postponed)
		if !givenUp {
			return consume.Outcome{Kind: dispatch.Untried, Err: err, Delay: postponed.For}
		}
	}
	if isDead && dead.decodeFailure != "" {
		return consume.Outcome{Err: err, Cause: retrypolicy.Undecodable, DecodeFailure: dead.decodeFailure}
	}
	if isDead {
		return consume.Outcome{Err: err, Cause: retrypolicy.GivenUp}
	}
	if after, ok := errors.AsType[*retryAfter](err); ok {
		return consume.Outcome{Err: err, Delay: max(after.d, time.Millisecond)}
	}
	return consume.Outcome{Err: err}
}
