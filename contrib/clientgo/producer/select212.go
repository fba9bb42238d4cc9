//go:build !rocketmq211 && !rocketmq_v2.0.0 && !rocketmq_v2.1.0 && !rocketmq_v2.1.1

package producer

import "github.com/apache/rocketmq-client-go/v2/primitive"

// QueueSelector chooses one of mqs for a message; with nil the send fails. lastBrokerName is the broker of
// an attempt that has failed, or "". Before release 2.1.2 there was no such parameter: the build tags
// in README.md remove it.
//
// The brokers in mqs have the order that they have in the version of the official client that the program
// requires, so keys keep their queues. The environment variable ROCKETMQ_GO_QUEUE_ORDER overrides that;
// "rmq topic selector" tells its value for a topic.
type QueueSelector interface {
	Select(msg *primitive.Message, mqs []*primitive.MessageQueue, lastBrokerName string) *primitive.MessageQueue
}

func ask(s QueueSelector, msg *primitive.Message, mqs []*primitive.MessageQueue, failed string) *primitive.MessageQueue {
	return s.Select(msg, mqs, failed)
}

func (s *builtin) Select(msg *primitive.Message, mqs []*primitive.MessageQueue, failed string) *primitive.MessageQueue {
	return s.pick(msg, mqs, failed)
}

func (manual) Select(msg *primitive.Message, _ []*primitive.MessageQueue, _ string) *primitive.MessageQueue {
	return msg.Queue
}
