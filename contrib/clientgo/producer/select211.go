//go:build rocketmq211 || rocketmq_v2.0.0 || rocketmq_v2.1.0 || rocketmq_v2.1.1

package producer

import "github.com/apache/rocketmq-client-go/v2/primitive"

// QueueSelector chooses one of mqs for a message; with nil the send fails. This is its form before release 2.1.2.
type QueueSelector interface {
	Select(msg *primitive.Message, mqs []*primitive.MessageQueue) *primitive.MessageQueue
}

func ask(s QueueSelector, msg *primitive.Message, mqs []*primitive.MessageQueue, _ string) *primitive.MessageQueue {
	return s.Select(msg, mqs)
}

func (s *builtin) Select(msg *primitive.Message, mqs []*primitive.MessageQueue) *primitive.MessageQueue {
	return s.pick(msg, mqs, "")
}

func (manual) Select(msg *primitive.Message, _ []*primitive.MessageQueue) *primitive.MessageQueue {
	return msg.Queue
}
