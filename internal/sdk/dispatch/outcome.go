package dispatch

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/guard"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
	"github.com/gorocketmq/rocketmq/internal/sdk/retrypolicy"
)

var (
	// ErrHandlerTimeout ends a handler's context after Config.Timeout.
	ErrHandlerTimeout = fmt.Errorf("handler timeout: %w", context.DeadlineExceeded)

	// errEnded stands for a handler that has called runtime.Goexit.
	errEnded      = error(&rocketmq.PanicError{Value: guard.Exited})
	errUnreadable = errors.New("message cannot be read")
	errNotTried   = errors.New("the handler has not tried the message")
	errUnclaimed  = errors.New("the topic of the message is not subscribed")
)

// Kind is what a handler's result means for one message.
type Kind uint8

// The kinds.
const (
	Failed  Kind = iota // its origin decides what follows
	Done                // finished
	Untried             // not looked at: to be handled again, without counting an attempt
)

// Outcome is the result for one message. The handler's error decides all but Next.
type Outcome struct {
	Kind  Kind
	Err   error             // why it failed, or was postponed
	Cause retrypolicy.Cause // of a failure
	Delay time.Duration     // until its next call; 0: the default

	split bool // it is untried because its batch has failed as a whole, so its next call must be smaller

	DecodeFailure string // is stored with the dead letter

	Next retrypolicy.Action // what becomes of a message that has failed, as its [Origin] has decided
}

// Postponed reports whether the handler has returned [Postponed] for the message.
func (o Outcome) Postponed() bool { return o.Kind == Untried && o.Err != nil }

// Unreadable returns the outcome of a message that no handler can get.
func Unreadable(why error) Outcome {
	cause := retrypolicy.Unreadable
	if errors.Is(why, cache.ErrDamaged) {
		cause = retrypolicy.Damaged
	}
	return Outcome{Err: fmt.Errorf("%w: %w", errUnreadable, why), Cause: cause}
}

// Unclaimed returns the outcome of a message that no subscription is for.
func Unclaimed() Outcome { return Outcome{Cause: retrypolicy.Unclaimed, Err: errUnclaimed} }

// LogFailed reports a message that is not done, and what happens to it next.
func LogFailed(log *slog.Logger, v *rocketmq.MessageView, err error, next string, args ...any) {
	args = append([]any{"message", v, "err", err}, args...)
	if errors.Is(err, errUnreadable) {
		log.Error("message cannot be read, "+next, args...)
		return
	}
	log.Warn("message failed, "+next, args...)
}

// NotStored reports a message whose copy no broker has taken, and returns what follows. left is what remains of its pause.
func NotStored(log *slog.Logger, v *rocketmq.MessageView, a retrypolicy.Action, left time.Duration, err error) retrypolicy.Action {
	next := retrypolicy.NotStored(a, left, IsFinalRefusal(err))
	switch next.Kind {
	case retrypolicy.StoreAgain:
		log.Warn("no broker stores the copy of a message, trying again", "message", v, "retry_in", next.Pause, "err", err)
	case retrypolicy.Hold:
		log.Error("no broker can store the copy of a message, so it holds up its queue; remove the cause and restart this member, "+
			"or reset the group past the message", "message", v, "err", err)
	default:
		log.Warn("no broker takes a failed message back, retrying it here", "message", v, "retry_in", next.Pause, "err", err)
	}
	return next
}

// IsFinalRefusal reports whether a copy was refused for what it is, such as too large.
func IsFinalRefusal(err error) bool {
	refusal, ok := errors.AsType[*rocketmq.BrokerError](err)
	return ok && refusal.Code == rocketmq.CodeMessageIllegal || errors.Is(err, rocketmq.ErrUnsupported)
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

// A report is the one way from the result of a call to its record: it lets the origin decide what becomes of each
// message, and tells the statistics and the hooks. Its methods take indexes of the work.
type report struct {
	w    *work
	from int
	msgs []*rocketmq.MessageView // as the handler has had them
	took time.Duration
	end  int64 // of the queue

	timedOut bool // the call has taken longer than Config.Timeout
}

func (w *work) report(from int, msgs []*rocketmq.MessageView, began time.Time) report {
	r := report{w: w, from: from, msgs: msgs}
	if limit := w.feed.d.cfg.Timeout; limit > 0 {
		r.timedOut = time.Since(began) >= limit
	}
	if len(w.feed.d.cfg.Hooks) > 0 {
		r.took, r.end = time.Since(began), w.origin.QueueEnd(msgs[len(msgs)-1])
	}
	return r
}

// classify returns what an error means for each message of the call. Failures that cannot be blamed on one
// message do not count, and smaller calls find the message.
func (r *report) classify(err error) []Outcome {
	d := r.w.feed.d
	outcomes := make([]Outcome, len(r.msgs))
	for i := range outcomes {
		outcomes[i] = d.cfg.Classify(err, i)
	}
	if len(outcomes) == 1 {
		return outcomes
	}
	all := r.timedOut || r.givesUpTogether(outcomes)
	split := false
	for i, o := range outcomes {
		if o.mayBeBlameless() && (all || errors.Is(o.Err, ErrHandlerTimeout)) {
			outcomes[i], split = Outcome{Kind: Untried, split: true}, true
		}
	}
	if split {
		d.log.Warn("a batch has failed, handling its messages in smaller calls", "message", r.msgs[0], "messages", len(r.msgs), "err", err)
	}
	return outcomes
}

// mayBeBlameless reports whether a message has failed, and might not have in a smaller call.
func (o Outcome) mayBeBlameless() bool { return o.Kind == Failed && o.Cause != retrypolicy.GivenUp }

// givesUpTogether reports whether a call with a batch wait has failed as a whole at the last attempt of a message. Such
// batches gather retries, so one bad message would take the same others with it to the dead letters.
func (r *report) givesUpTogether(outcomes []Outcome) bool {
	if r.w.mixed == nil || slices.ContainsFunc(outcomes, func(o Outcome) bool { return !o.mayBeBlameless() }) {
		return false
	}
	for i, o := range outcomes {
		w, at := r.w.resolve(i)
		if w.origin.Decide(w.message(at), o).Kind == retrypolicy.DeadLetter {
			return true
		}
	}
	return false
}

// settled records the outcome of a message whose call did not return nil, and returns it with Next.
func (r *report) settled(i int, o Outcome) Outcome {
	w, at := r.w.resolve(i)
	f, v := w.feed, w.views[at]
	interrupted := f.Cache.Interrupted()
	if o.Kind == Failed && !interrupted && r.w.mixed.interrupted() {
		o = Outcome{Kind: Untried} // The context of its call has ended because of another queue.
	}
	if o.Kind == Failed {
		f.Stats.Failed.Add(1)
	}
	if o.Kind == Failed && !interrupted {
		o.Next = w.origin.Decide(w.message(at), o)
		f.OnFailure(v, o)
	}
	info := rocketmq.ConsumeInfo{Outcome: o.Next.Outcome(), Err: o.Err}
	switch {
	case o.Kind == Done:
		f.Stats.OK.Add(1)
		info = rocketmq.ConsumeInfo{Outcome: rocketmq.ConsumeDone}
	case interrupted:
		info.Outcome = rocketmq.ConsumeRevoked
	case o.Kind == Untried:
		info.Outcome, info.Delay = rocketmq.ConsumeUntried, o.Delay
	case info.Outcome == rocketmq.ConsumeRetry:
		info.Delay = o.Delay
	}
	if hooks := f.d.cfg.Hooks; len(hooks) > 0 {
		r.complete(i, &info)
		bridge.CallHooks(f.d.log, hooks, func(h rocketmq.HookConsume) { h.OnConsume(f.Cache.Context(), info) })
	}
	return o
}

// succeeded tells the hooks of a call that has returned nil. Its messages are finished already.
func (r *report) succeeded() {
	f := r.w.feed
	for i := range r.msgs {
		info := rocketmq.ConsumeInfo{Outcome: rocketmq.ConsumeDone}
		r.complete(r.from+i, &info)
		bridge.CallHooksInline(f.d.log, f.d.cfg.Hooks, func(h rocketmq.HookConsume) { h.OnConsume(f.Cache.Context(), info) })
	}
}

func (r *report) complete(i int, info *rocketmq.ConsumeInfo) {
	v := r.msgs[i-r.from]
	if r.w.mixed != nil {
		piece, _ := r.w.resolve(i)
		r.end = piece.origin.QueueEnd(v)
	}
	info.Group, info.Message = r.w.feed.d.cfg.Group, v
	info.Took, info.Batch, info.Lag = r.took, len(r.msgs), max(r.end-v.Offset-1, 0)
}
