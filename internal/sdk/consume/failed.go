package consume

import (
	"errors"
	"strconv"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
	"github.com/gorocketmq/rocketmq/internal/sdk/retrypolicy"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// This file collects the facts about a message that has failed, and carries out what package retrypolicy
// makes of them. retrier.go stores the copies, and pop_receipt.go hides popped messages.

var errNotDue = errors.New("a retry waits for its time, which is shorter than the delay levels of its broker")

// decide returns what happens to a message of the source that has failed.
func (e *entry) decide(m cache.Message, o Outcome) retrypolicy.Action {
	arrived := m.Page.Message(m.Index).View
	f := e.factsOf(m.View, o.Cause)
	f.Delay = o.Delay
	f.EmptyBody = len(arrived.Body) == 0
	f.RetriesHere = m.View.Attempt - arrived.Attempt
	return retrypolicy.Decide(f)
}

// factsOf blocks for a moment if it needs the rules of a broker that has not been asked yet.
func (e *entry) factsOf(v *rocketmq.MessageView, cause retrypolicy.Cause) retrypolicy.Facts {
	f := retrypolicy.Facts{
		Consumer:     e.c.retries.policy,
		Cause:        cause,
		Attempt:      v.Attempt,
		Returns:      unclaimedTimes(v),
		HasOrigin:    v.Topic != e.key.Topic,
		DeadLetter:   isDeadLetter(v),
		Popped:       e.isPopped(),
		NoRetryQueue: !e.c.retries.hasRetryQueue(),
	}
	switch {
	case f.Popped:
		f.GroupAttempts, f.LostDeliveries = e.src.Limits(v.Queue.Broker)
	case f.NeedsRules():
		rules := e.c.retries.knownRules(e.topic, e.topic.host(v.Queue))
		f.GroupAttempts, f.Levels = rules.attempts, rules.levels
	}
	return f
}

// isDeadLetter reports whether v was read from a dead-letter topic.
func isDeadLetter(v *rocketmq.MessageView) bool {
	return wire.IsDLQTopic(v.Queue.Topic) || wire.IsDLQTopic(v.Topic) // given back after a POP
}

// unclaimedTimes returns how often a message was returned.
func unclaimedTimes(v *rocketmq.MessageView) int {
	n, err := strconv.Atoi(v.Properties.Get(wire.PropUnclaimedTimes))
	if err != nil {
		return 0
	}
	return n
}

// fail carries out the action for an unordered message. Until a broker has confirmed its copy, the message is unfinished
// and holds the committed offset.
func (r *retrier) fail(e *entry, c *cache.Cache, from dispatch.Origin, m dispatch.Message, o Outcome) {
	v, log := m.View, r.c.log
	switch o.Next.Kind {
	case retrypolicy.Drop:
		dispatch.LogFailed(log, v, o.Err, "skipping it because "+o.Next.Why)
		from.Finish(m.Page, m.Index)
		return
	case retrypolicy.RetryHere:
		e.watched.noteWaiting(o.Err, o.Next.Pause)
		dispatch.LogFailed(log, v, o.Err, "retrying it here because "+o.Next.Why, "retry_in", o.Next.Pause)
		m.RetryAfter(o.Next.Pause)
		return
	case retrypolicy.WaitHere:
		e.watched.noteWaiting(errNotDue, o.Next.Pause)
		m.DeliverAfter(o.Next.Pause)
		return
	case retrypolicy.DeadLetter:
		dispatch.LogFailed(log, v, o.Err, "sending it to the dead letters")
	case retrypolicy.Copy:
		dispatch.LogFailed(log, v, o.Err, "retrying it", "retry_in", o.Next.Pause)
	}

	f := r.newFailed(e, c, m.Message, o)
	f.done = func(err error) {
		if err == nil {
			from.Finish(m.Page, m.Index)
		} else if !c.Revoked() {
			r.notStored(f, m, err)
		}
	}
	r.add(f)
}

// notStored deals with an unordered message whose copy no broker has taken.
func (r *retrier) notStored(f *failed, m dispatch.Message, err error) {
	switch next := dispatch.NotStored(r.c.log, m.View, f.out.Next, f.due.Sub(r.now()), err); next.Kind {
	case retrypolicy.StoreAgain:
		m.After(next.Pause, func() { r.add(f) })
	case retrypolicy.RetryHere:
		m.RetryAfter(next.Pause)
	case retrypolicy.WaitHere:
		m.DeliverAfter(next.Pause)
	}
}

// giveUp stores a dead letter that somebody waits for.
func (r *retrier) giveUp(e *entry, c *cache.Cache, m cache.Message, o Outcome, done func(error)) {
	f := r.newFailed(e, c, m, o)
	f.awaited, f.done = true, done
	r.add(f)
}
