package broker

import (
	"strings"

	"github.com/gorocketmq/rocketmq/internal/broker/topics"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Retries that clients send as ordinary messages to %RETRY%group. Ordered consumers do that when
// a message has had all its attempts, and others when they could not send a message back (36,
// handle_sendback.go).
//
// Such a message is delayed as its properties say, or it is a dead letter and goes to %DLQ%group
// at once. It is a dead letter if its reconsumeTimes exceed the limit, which is the request's
// maxReconsumeTimes or the group's retryMaxTimes, or if a member of the group has locked a queue:
// ordered consumers only send messages that they have given up.
//
// Unless the broker imitates Apache 5.x, locks do not matter for messages with reconsumeTimes 0 and a maximum: those are
// dead letters that an administrator sends again.

// retry continues check for messages to a retry topic.
func (op *sendOp) retry(t *topics.Topic) bool {
	b := op.b
	group, _, _ := strings.Cut(wire.GroupOfRetryTopic(t.Name), "+") // see wire.PopRetryTopicV2
	again := op.req.ReconsumeTimes == 0 && op.req.MaxReconsumeTimes > 0
	if again { // it may go to a retry topic of POP, %RETRY%group_topic
		origin := op.req.Properties.Text(wire.PropRetryTopic)
		if owner, ok := strings.CutSuffix(group, "_"+origin); ok && b.groups.Lookup(owner) != nil {
			group = owner
		}
	}
	g, created := b.groups.Get([]byte(group))
	if created {
		b.groupCreated(group)
	}
	if g == nil {
		return op.fail(wire.RespSubscriptionGroupNotExist, "group "+group+" does not exist")
	}
	limit := g.RetryMaxTimes
	if op.req.MaxReconsumeTimes > 0 {
		limit = op.req.MaxReconsumeTimes
	}
	if !b.cfg.Has(release.RetryAtLimit) {
		limit--
	}
	if op.req.ReconsumeTimes > limit || b.locks.Locked(group) && !(again && b.cfg.Has(release.ResendsPassLocks)) {
		letters := b.deadLetters(group)
		op.msg.Topic, op.msg.QueueID = []byte(letters.Name), 0
		op.dead, op.early = true, op.early || letters.Unlisted
	}
	op.failure = failure{}
	switch {
	case wire.IsRetryStep(op.req.Properties, op.req.ReconsumeTimes):
		b.retrySteps.Add(1)
	case !again:
		op.failure = b.failureOf(op.req.Properties, group, op.dead)
	}
	return true
}

// RetrySteps returns how many copies the broker has been sent that only continue the wait for a retry.
func (b *Broker) RetrySteps() int64 { return b.retrySteps.Load() }

// deadLetters returns the topic of a group's dead letters. It creates the topic if it does not
// exist, with one queue, as Apache does.
func (b *core) deadLetters(group string) *topics.Topic {
	if !b.cfg.Has(release.ReadableDeadLetters) {
		return b.createTopic(wire.DLQTopic(group), 1, wire.PermWrite, 0)
	}
	return b.createTopic(wire.DLQTopic(group), 1, wire.PermRead|wire.PermWrite, 0)
}

// appendDead appends the properties of a dead letter that a client has sent.
func appendDead(dst []byte, p wire.Properties) []byte {
	return wire.AppendProperty(p.Without(dst, wire.PropDelay), wire.PropDelay, "-1")
}
