package consume

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gorocketmq/rocketmq"
)

// errEnded stands for a handler that has called runtime.Goexit.
var errEnded = error(&rocketmq.PanicError{Value: "the handler ended its goroutine"})

// errUnreadable is wrapped by the error of a message that no handler can get.
var errUnreadable = errors.New("message cannot be read")

// ErrHandlerTimeout ends a handler's context after HandlerConfig.HandlerTimeout.
var ErrHandlerTimeout = fmt.Errorf("handler timeout: %w", context.DeadlineExceeded)

// Kind is what a handler's result means for one message.
type Kind uint8

// The kinds.
const (
	Failed    Kind = iota // to be retried
	Done                  // finished
	Untried               // not looked at: to be handled again, without counting an attempt
	Unclaimed             // for no subscription: back to the retry topic, without counting an attempt
)

// Outcome is the result for one message.
type Outcome struct {
	Kind       Kind
	Err        error         // why it failed
	DelayLevel int32         // until the broker delivers it again; 0: by attempt, below 0: the dead-letter topic
	Delay      time.Duration // the same for a retry in this process; 0: the default

	DecodeFailure string // is stored with the dead letter
}

// retryOrDeadLetter decides what happens to a message that has failed.
func (c *HandlerConsumer) retryOrDeadLetter(v *rocketmq.MessageView, o Outcome) rocketmq.ConsumeOutcome {
	switch {
	case isDeadLetter(v) && o.DelayLevel < 0:
		return rocketmq.ConsumeDropped
	case isDeadLetter(v):
		return rocketmq.ConsumeRetry
	case o.DelayLevel < 0 || c.hc.MaxAttempts > 0 && v.Attempt >= c.hc.MaxAttempts:
		return rocketmq.ConsumeDeadLetter
	}
	return rocketmq.ConsumeRetry
}

// backoff returns the pause after v has failed, if its handler has not chosen one.
func (c *HandlerConsumer) backoff(v *rocketmq.MessageView, byDefault time.Duration) time.Duration {
	if c.hc.Backoff.Min == 0 {
		return byDefault
	}
	return c.hc.Backoff.Delay(v.Attempt - 1)
}

// logPanic reports a handler that has panicked, once for each call.
func (c *HandlerConsumer) logPanic(w *work, from, to int, err error) {
	var pe *rocketmq.PanicError
	if errors.As(err, &pe) {
		c.log.Error("handler panicked", "queue", w.p.q.key, "offset", w.views[from].Offset, "messages", to-from,
			"panic", fmt.Sprint(pe.Value), "stack", string(pe.Stack))
	}
}

// logFailed reports a message that is not done, and what happens to it next.
func (c *HandlerConsumer) logFailed(v *rocketmq.MessageView, err error, next string, args ...any) {
	args = append([]any{"message", v, "err", err}, args...)
	if errors.Is(err, errUnreadable) {
		c.log.Error("message cannot be read, "+next, args...)
		return
	}
	c.log.Warn("message failed, "+next, args...)
}

// logNotStored reports a message whose copy no broker takes.
func (c *HandlerConsumer) logNotStored(v *rocketmq.MessageView, err error) {
	c.log.Warn("no broker stores the copy of a message, trying again", "message", v, "retry_in", localRetry, "err", err)
}
