package rocketmq

import (
	"context"
	"fmt"
	"strings"
	"time"
)

// HookConsume is called with the outcome of every message that a consumer
// has passed to its handler, after the handler has returned and before a retry or dead letter
// is stored. It is also called for unreadable messages, which no handler receives. ctx belongs to the
// queue and may have ended. It has neither the handler's timeout nor values that middleware has added.
type HookConsume interface {
	OnConsume(ctx context.Context, c ConsumeInfo)
}

// ConsumeInfo describes how a message was handled.
type ConsumeInfo struct {
	Group   string
	Message *MessageView
	Outcome ConsumeOutcome
	Err     error         // nil with ConsumeDone; with ConsumeUntried, nil unless the message was postponed
	Delay   time.Duration // before the next call, if the handler has set one
	Took    time.Duration // duration of the handler call, for the whole batch
	Batch   int           // number of messages in the handler call
	Lag     int64         // number of later messages in the queue, as of the last pull
}

// ConsumeOutcome says what happens to a message after its handler has returned.
type ConsumeOutcome uint8

// The outcomes of a handler call. Without consumer.WithMaxAttempts, a consumer that keeps no order has the group's limit of attempts.
// If it may not read that limit, or pulls through a proxy, it reports ConsumeDeadLetter for the 17th attempt, the default.
const (
	ConsumeDone       ConsumeOutcome = iota // handled
	ConsumeRetry                            // failed, will be redelivered
	ConsumeDeadLetter                       // failed too often, goes to the dead-letter topic
	ConsumeDropped                          // failed, and is not retried: the consumer gives up on a broadcast or a dead letter, or the record is damaged
	ConsumeUntried                          // postponed or not processed by the handler, will be redelivered without counting an attempt
	ConsumeRevoked                          // failed, but another member of the group handles it now
)

// String returns a word for logs and for labels of metrics.
func (o ConsumeOutcome) String() string {
	names := [...]string{"done", "retry", "dead-letter", "dropped", "untried", "revoked"}
	if int(o) < len(names) {
		return names[o]
	}
	return fmt.Sprintf("outcome-%d", uint8(o))
}

// HookRebalance is called when a rebalance has changed the queues of this member of a
// group, or has failed. At that time new queues are not pulled yet, and lost ones may
// still be in use. To act when queues are acquired or released, use
// consumer.OnRebalance.
type HookRebalance interface {
	OnRebalance(r RebalanceInfo)
}

// RebalanceInfo describes a rebalance of a topic. The slices are sorted.
type RebalanceInfo struct {
	Group, Topic string
	Assigned     []Queue // all queues of this member
	Gained, Lost []Queue // the changes
	Err          error   // why the rebalance failed; the member then keeps its queues
}

// HookSkip is called when a member passes over messages that it has not handled. It is not called for messages
// that a subscription filters out, for a Seek, or for what happens while the group is stopped and leaves no trace,
// such as a reset. Consumers that pop or use gRPC only learn of [SkipByOperator].
type HookSkip interface {
	OnSkip(s SkipInfo)
}

// SkipCause is why messages are passed over.
type SkipCause string

// The causes.
const (
	SkipExpired    SkipCause = "expired"      // the broker has removed them before they were read
	SkipOutOfRange SkipCause = "out of range" // the broker has refused the offset, and has named a later one
	SkipReset      SkipCause = "reset"        // an operator has moved the group's offset forward
	SkipByOperator SkipCause = "operator"     // an operator has made a dead letter of a message that held up its queue
	SkipDamaged    SkipCause = "damaged"      // the broker cannot read the message
)

// SkipInfo describes messages that a member has passed over.
type SkipInfo struct {
	Group string
	Queue Queue
	// From is the offset of the first message, and To the offset after the last. The range includes messages that
	// the subscription would have filtered out, and after a reset those that were finished out of order.
	From, To int64
	Cause    SkipCause
}

// HookStuck is called when a queue has made no progress for some time although it has, or
// may have, messages (see consumer.WithStuckAfter). It is called again only after the
// queue has made progress. It must return soon, because the consumer checks no queue while it runs.
type HookStuck interface {
	OnStuck(s StuckInfo)
}

// StuckReason is why a queue makes no progress.
type StuckReason string

// The reasons. If several apply, the first one in this order is reported. The first three
// only concern ordered consumers, except that broadcasts, readers of dead letters and others that retry in their process can be suspended.
const (
	StuckLock           StuckReason = "lock held elsewhere" // another member has locked the queue
	StuckEarlierHandler StuckReason = "earlier handler"     // a handler from before the lock was lost or the offset was moved has not returned
	StuckSuspended      StuckReason = "suspended"           // the same message fails repeatedly
	StuckPostponed      StuckReason = "postponed"           // handlers postpone its messages, or those that occupy them; see consumer.Postpone
	StuckHandler        StuckReason = "handler busy"        // handlers of messages from the queue do not return
	StuckRetry          StuckReason = "retry not stored"    // no broker accepts the retries of failed messages
	StuckRate           StuckReason = "waiting for rate"    // the rate limit of the subscription is reached
	StuckNoFreeHandler  StuckReason = "no free handler"     // messages of other queues occupy all handlers
	StuckFilter         StuckReason = "other filter"        // the next messages may be for a member with another filter, see Err
	StuckBroker         StuckReason = "broker unreachable"  // pulls or requests for the queue's lock fail, see Err
	StuckPulling        StuckReason = "pulling"             // the broker has messages, but pulls return none
)

// StuckInfo describes a queue that makes no progress.
type StuckInfo struct {
	Group     string
	Queue     Queue
	Reason    StuckReason
	CacheFull bool      // pulling is paused because the cache is full, or consumer.Span is reached
	Since     time.Time // when the last message was finished
	BusySince time.Time // start of the oldest running handler call; zero if there is none
	Committed int64     // offset of the first unfinished message
	Lag       int64     // number of messages from Committed on, as of the last pull
	Cached    int       // how many of them are in memory
	InFlight  int       // how many of them are being handled or wait for a retry
	Err       error     // with StuckSuspended or StuckPostponed the error of the handler, otherwise why the last pull or lock request did; may be nil
	Key       string    // of the first unfinished message, with consumer.ByKey or consumer.PerKey
}

// String describes the queue on one line.
func (s StuckInfo) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %s, nothing done since %s, lag %d from offset %d, cached %d, in flight %d",
		s.Queue, s.Reason, s.Since.Format(time.RFC3339), s.Lag, s.Committed, s.Cached, s.InFlight)
	if s.Key != "" {
		fmt.Fprintf(&b, ", key %q", s.Key)
	}
	if s.CacheFull {
		b.WriteString(", cache full or span reached")
	}
	if !s.BusySince.IsZero() {
		fmt.Fprintf(&b, ", handler busy since %s", s.BusySince.Format(time.RFC3339Nano))
	}
	if s.Err != nil {
		fmt.Fprintf(&b, ", last error: %v", s.Err)
	}
	return b.String()
}
