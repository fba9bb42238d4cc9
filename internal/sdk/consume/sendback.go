package consume

import (
	"context"
	"errors"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
	"github.com/gorocketmq/rocketmq/internal/sdk/retrypolicy"
	"github.com/gorocketmq/rocketmq/internal/sdk/view"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A send-back (code 36) asks the broker of a message to make the copy itself. That saves sending the body, but the broker
// goes by the group's retryQueueNums: with 0 it confirms the request and stores nothing, and with more than the retry topic has,
// Apache's broker stores some copies where nobody reads them. So a member that does not know that setting sends its own copy (resend.go).

// strandsSendBacks reports whether the group is known to have more retry queues than its retry topic has at a broker.
func (r *retrier) strandsSendBacks(broker string) bool {
	wanted, _ := r.book.limits.RetryQueues(broker)
	readable, _ := r.retryQueuesAt(broker)
	return wanted > max(readable, 1)
}

// trustsSendBacks reports whether a broker has lately told a retryQueueNums with which send-backs come again.
func (r *retrier) trustsSendBacks(ctx context.Context, f *failed, b client.Broker) bool {
	r.currentRules(ctx, f.from.topic, b.Name)
	wanted, _ := r.book.limits.RetryQueues(b.Name)
	return wanted > 0 && !r.strandsSendBacks(b.Name)
}

// canSendBack reports whether a send-back to a broker would do what the action asks for. The record of a static topic may be in
// the log of the broker that had the queue before, and the record of a packed batch has other messages, too.
func (r *retrier) canSendBack(ctx context.Context, f *failed, b client.Broker, level int32) bool {
	if b.Name != f.host() || f.from.topic.static() || view.Unpacked(f.Meta().SysFlag) || !view.BrokerCanCopy(f.arrived()) {
		return false
	}
	next := f.out.Next
	if next.IsTimed() && r.currentRules(ctx, f.from.topic, b.Name).levels.Delay(level) < f.due.Sub(r.now()) {
		return false // The broker's copy has no due time, so one step has to do.
	}
	// A send-back counts an attempt, and may name the wrong topic as the original one.
	return next.Kind == retrypolicy.DeadLetter || next.Kind == retrypolicy.Copy && !f.lacksOrigin()
}

// prefersCopy reports whether a send-back is only the second choice. The broker could not decode the record either,
// has a limit of attempts that does not apply, or would store no due time.
func (f *failed) prefersCopy() bool {
	return f.Meta().Undecoded || f.awaited || f.lacksOrigin() || f.out.Next.IsTimed()
}

// lacksOrigin reports whether the broker may not know the original topic, because the message was popped or moved.
func (f *failed) lacksOrigin() bool { return f.from.isPopped() || f.from.topic.origin != nil }

// sendBackInstead is the last resort if a broker has refused a copy as too large or forbidden. It reports whether the message is stored.
func (r *retrier) sendBackInstead(ctx context.Context, f *failed, b client.Broker, level int32, refusal error) bool {
	if !dispatch.IsFinalRefusal(refusal) && !errors.Is(refusal, rocketmq.ErrNoPermission) {
		return false
	}
	if r.strandsSendBacks(b.Name) || r.book.limits.DropsSendBacks(ctx, r.c.cfg.Runtime, r.c.Group(), b.Name, b.Master()) {
		return false
	}
	return r.call(ctx, f, b, []client.Broker{b}, r.sendBack(ctx, f, b, level)) == nil
}

func (r *retrier) sendBack(ctx context.Context, f *failed, b client.Broker, level int32) *wire.Command {
	h := &wire.SendBackRequest{
		Offset: f.Meta().LogOffset, Group: r.c.Group(), BrokerName: f.host(),
		OriginMsgID: f.View.OffsetID, OriginTopic: f.from.topic.wireName, MaxReconsumeTimes: int32(max(r.policy.MaxAttempts-1, 0)),
	}
	if f.out.Next.Level == 0 { // Otherwise the broker goes by the attempt.
		h.DelayLevel = level
	}
	if r.c.cfg.Runtime.Lacks(b.Master(), release.OptionalRetryLimit) {
		h.HasMax = true
		h.MaxReconsumeTimes = r.attemptsAt(ctx, b) - 1
	}
	return &wire.Command{Code: wire.ReqConsumerSendMsgBack, Ext: h}
}
