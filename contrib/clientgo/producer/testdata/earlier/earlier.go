// Package earlier implements and calls selectors as programs for release 2.1.1 do.
package earlier

import (
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
)

type own struct{ hash producer.QueueSelector }

func (s own) Select(m *primitive.Message, queues []*primitive.MessageQueue) *primitive.MessageQueue {
	return s.hash.Select(m, queues)
}

var _ = producer.WithQueueSelector(own{producer.NewHashQueueSelector()})
