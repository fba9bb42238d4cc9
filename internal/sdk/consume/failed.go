package consume

import (
	"cmp"
	"strconv"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// This file decides what becomes of a message that has failed; retrier.go stores it.
//
// Messages that were read from a dead-letter topic are never sent back. Brokers would keep
// their original topic and their attempts, so that the copy would reach the handler of that
// topic, or be a dead letter again at once. They are retried here instead, without a limit.
//
// The group's retry topic has the failed messages of all members. During a rolling deployment
// some of them subscribe to a topic that others do not know. A member that gets a retry of
// such a topic returns the message to the retry topic, with the delays of retries but without
// counting an attempt. Each time the copy goes to the next broker, since the retry queue there
// may belong to another member. After maxReturns times it becomes a dead letter.
const (
	// maxDeadLetterLevel limits the delay of retries of dead letters to a minute, since the message holds
	// the committed offset meanwhile.
	maxDeadLetterLevel = 5
	// maxReturns takes almost five hours.
	maxReturns = 16
)

// isDeadLetter reports whether v was read from a dead-letter topic.
func isDeadLetter(v *rocketmq.MessageView) bool {
	return wire.IsDLQTopic(v.Queue.Topic) || wire.IsDLQTopic(v.Topic) // given back after a POP
}

// decide returns what happens to a message of t that has failed.
func (r *retrier) decide(t *topic, v *rocketmq.MessageView, o Outcome) rocketmq.ConsumeOutcome {
	switch {
	case r.topic == nil, isDeadLetter(v) && o.GiveUp:
		return rocketmq.ConsumeDropped
	case isDeadLetter(v):
		return rocketmq.ConsumeRetry
	case o.GiveUp || r.maxAttempts > 0 && v.Attempt >= r.maxAttempts:
		return rocketmq.ConsumeDeadLetter
	case r.maxAttempts == 0 && !r.c.role.orderly && r.knownRules(t, t.host(v.Queue)).isLast(v):
		return rocketmq.ConsumeDeadLetter
	}
	return rocketmq.ConsumeRetry
}

// fail does that with an unordered message. Until a broker has confirmed its copy, the message is unfinished
// and holds the committed offset.
func (r *retrier) fail(e *entry, c *cache.Cache, from dispatch.Origin, m dispatch.Message, o Outcome) {
	v, log := m.View, r.c.log
	// Without an original topic no member can have a handler, and brokers take no retries of ordered consumers.
	if o.Kind == dispatch.Unclaimed && (v.Topic == e.key.Topic || r.c.role.orderly || unclaimedTimes(v) >= maxReturns) {
		o.Kind, o.GiveUp, o.Next = dispatch.Failed, true, rocketmq.ConsumeDeadLetter
	}
	after := o.Next
	switch {
	case o.Kind == dispatch.Unclaimed:
	case after == rocketmq.ConsumeDropped:
		next := dispatch.SkipDeadLetter
		if r.topic == nil {
			next = "dropping it because broadcasting retries nothing"
		}
		dispatch.LogFailed(log, v, o.Err, next)
		from.Finish(m.Page, m.Index)
		return
	case after == rocketmq.ConsumeDeadLetter:
		dispatch.LogFailed(log, v, o.Err, "sending it to the dead letters")
		// The group's limit is left to the broker, which knows whether it has changed.
		o.GiveUp = o.GiveUp || r.maxAttempts > 0 || e.isPopped()
	case isDeadLetter(v):
		retries := v.Attempt - m.Page.Message(m.Index).View.Attempt
		wait := cmp.Or(max(o.Delay, 0), wire.DelayLevels[min(max(retries, 0), maxDeadLetterLevel-1)])
		e.watched.noteDeadLetter(o.Err)
		dispatch.LogFailed(log, v, o.Err, "retrying it here because it is a dead letter", "retry_in", wait)
		m.RetryAfter(wait)
		return
	default:
		dispatch.LogFailed(log, v, o.Err, "retrying it", "retry_in", r.knownRules(e.topic, e.topic.host(v.Queue)).delay(v, o))
	}

	// If no broker takes it, a message that has attempts left is handled once more here. For the others
	// only the copy is tried again.
	f := r.newFailed(e, c, m.Message, o)
	f.done = func(err error) {
		switch {
		case err == nil:
			from.Finish(m.Page, m.Index)
		case c.Revoked():
		case after == rocketmq.ConsumeDeadLetter || o.Kind == dispatch.Unclaimed:
			dispatch.LogNotStored(log, v, err)
			m.After(dispatch.StoreAgain, func() { r.add(f) })
		default:
			wait := cmp.Or(max(o.Delay, 0), dispatch.StoreAgain)
			log.Warn("no broker takes a failed message back, retrying it here", "message", v, "retry_in", wait, "err", err)
			m.RetryAfter(wait)
		}
	}
	r.add(f)
}

// giveUp stores a dead letter that somebody waits for.
func (r *retrier) giveUp(e *entry, c *cache.Cache, m cache.Message, o Outcome, done func(error)) {
	o.GiveUp, o.Next = true, rocketmq.ConsumeDeadLetter
	f := r.newFailed(e, c, m, o)
	f.awaited, f.done = true, done
	r.add(f)
}

// unclaimedTimes returns how often a message was returned.
func unclaimedTimes(v *rocketmq.MessageView) int {
	n, err := strconv.Atoi(v.Properties.Get(wire.PropUnclaimedTimes))
	if err != nil {
		return 0
	}
	return n
}
