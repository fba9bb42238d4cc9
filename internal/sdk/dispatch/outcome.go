package dispatch

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
)

var (
	// ErrHandlerTimeout ends a handler's context after Config.Timeout.
	ErrHandlerTimeout = fmt.Errorf("handler timeout: %w", context.DeadlineExceeded)

	// errEnded stands for a handler that has called runtime.Goexit.
	errEnded      = error(&rocketmq.PanicError{Value: "the handler ended its goroutine"})
	errUnreadable = errors.New("message cannot be read")
	errUnclaimed  = errors.New("the topic of the message is not subscribed")
)

// Kind is what a handler's result means for one message.
type Kind uint8

// The kinds.
const (
	Failed    Kind = iota // to be retried
	Done                  // finished
	Untried               // not looked at: to be handled again, without counting an attempt
	Unclaimed             // for no subscription: to be left to others, without counting an attempt
)

// Postponed is the error of a handler that cannot look at a message now, for a reason that is not the
// message's. The message is [Untried], and is offered again after a pause.
type Postponed struct {
	Err error
	For time.Duration // 0: briefly
}

// Error implements error.
func (e *Postponed) Error() string { return e.Err.Error() }

// Unwrap returns the reason.
func (e *Postponed) Unwrap() error { return e.Err }

// Outcome is the result for one message.
type Outcome struct {
	Kind       Kind
	Err        error         // why it failed, or was postponed
	DelayLevel int32         // until the broker delivers it again; 0: by attempt, below 0: the dead-letter topic
	Delay      time.Duration // the same for a retry in this process; 0: the default

	DecodeFailure string // is stored with the dead letter
}

// Pause returns the time until the attempt after v: that of the handler, else that of the backoff if there is one.
func (o Outcome) Pause(v *rocketmq.MessageView, backoff retry.Policy, byDefault time.Duration) time.Duration {
	switch {
	case o.Delay != 0:
		return o.Delay
	case backoff.Min != 0:
		return backoff.Delay(v.Attempt - 1)
	}
	return byDefault
}

// Unreadable returns the outcome of a message that no handler can get.
func Unreadable(why error) Outcome {
	return Outcome{Err: fmt.Errorf("%w: %w", errUnreadable, why), DelayLevel: -1}
}

// LogFailed reports a message that is not done, and what happens to it next.
func LogFailed(log *slog.Logger, v *rocketmq.MessageView, err error, next string, args ...any) {
	args = append([]any{"message", v, "err", err}, args...)
	if errors.Is(err, errUnreadable) {
		log.Error("message cannot be read, "+next, args...)
		return
	}
	log.Warn("message failed, "+next, args...)
}

// logPostponed reports a pause that a handler has chosen. An inbox, which chooses none, logs its outages itself.
func logPostponed(log *slog.Logger, v *rocketmq.MessageView, err error, pause time.Duration) {
	if pause > 0 {
		log.Warn("message is postponed", "message", v, "for", pause, "err", err)
	}
}

// LogNotStored reports a message whose copy no broker takes.
func LogNotStored(log *slog.Logger, v *rocketmq.MessageView, err error) {
	log.Warn("no broker stores the copy of a message, trying again", "message", v, "retry_in", StoreAgain, "err", err)
}

// Stats count the calls for the messages of one topic. Calls that succeed are counted by the run.
type Stats struct {
	Calls, CallTime atomic.Int64 // ns
	OK, Failed      atomic.Int64 // messages
}

func (s *Stats) handled(calls int, took time.Duration, ok int) {
	s.Calls.Add(int64(calls))
	s.CallTime.Add(int64(took))
	s.OK.Add(int64(ok))
}

// A report tells the statistics and the hooks what became of the messages of one call. Its methods take
// indexes of the work.
type report struct {
	w    *work
	from int
	msgs []*rocketmq.MessageView // as the handler has had them
	took time.Duration
	end  int64 // of the queue
}

func (w *work) report(from int, msgs []*rocketmq.MessageView, began time.Time) report {
	r := report{w: w, from: from, msgs: msgs}
	if len(w.feed.d.cfg.Hooks) > 0 {
		r.took, r.end = time.Since(began), w.origin.QueueEnd(msgs[len(msgs)-1])
	}
	return r
}

// count reports a message of a call that did not return nil. after is what happens to it if it has failed.
func (r *report) count(i int, o Outcome, after rocketmq.ConsumeOutcome) {
	f := r.w.feed
	if o.Kind == Failed {
		f.Stats.Failed.Add(1)
	}
	switch {
	case o.Kind == Done:
		f.Stats.OK.Add(1)
		r.tell(i, rocketmq.ConsumeDone, Outcome{})
	case f.Cache.Interrupted():
		r.tell(i, rocketmq.ConsumeRevoked, Outcome{Err: o.Err})
	case o.Kind == Untried:
		r.tell(i, rocketmq.ConsumeUntried, Outcome{})
	case after == rocketmq.ConsumeRetry:
		r.tell(i, after, o)
	default:
		r.tell(i, after, Outcome{Err: o.Err})
	}
}

func (r *report) tell(i int, out rocketmq.ConsumeOutcome, o Outcome) {
	f := r.w.feed
	cfg := &f.d.cfg
	if len(cfg.Hooks) == 0 {
		return
	}
	v := r.msgs[i-r.from]
	info := rocketmq.ConsumeInfo{
		Group: cfg.Group, Message: v, Outcome: out, Err: o.Err, Delay: o.Delay, Took: r.took, Batch: len(r.msgs), Lag: max(r.end-v.Offset-1, 0),
	}
	bridge.CallHooks(f.d.log, cfg.Hooks, func(h rocketmq.HookConsume) { h.OnConsume(f.Cache.Context(), info) })
}
