package producer

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/selector"

	"github.com/apache/rocketmq-client-go/v2/internal/engine"
	"github.com/apache/rocketmq-client-go/v2/primitive"
)

// NewRoundRobinQueueSelector uses the queues of each topic in turn. A sharding key decides as with NewHashQueueSelector.
func NewRoundRobinQueueSelector() QueueSelector { return NewHashQueueSelector() }

// NewRandomQueueSelector chooses a random queue. A sharding key decides as with NewHashQueueSelector.
func NewRandomQueueSelector() QueueSelector {
	return &builtin{byKey: selector.HashFNV(), others: selector.Random()}
}

// NewHashQueueSelector sends messages with the same sharding key to the same queue, and others to any.
func NewHashQueueSelector() QueueSelector {
	hash := selector.HashFNV()
	return &builtin{byKey: hash, others: hash}
}

// NewManualQueueSelector chooses the Queue of the message.
func NewManualQueueSelector() QueueSelector { return manual{} }

type manual struct{}

// builtin is a selector of the engine.
type builtin struct {
	byKey, others selector.QueueSelector
}

func (s *builtin) pick(msg *primitive.Message, mqs []*primitive.MessageQueue, lastBrokerName string) *primitive.MessageQueue {
	queues := make([]rocketmq.Queue, len(mqs))
	for i, q := range mqs {
		queues[i] = engine.Namespace("").Own(q)
	}
	i, err := s.index(msg, queues, lastBrokerName)
	if err != nil {
		return nil
	}
	return mqs[i]
}

func (s *builtin) index(msg *primitive.Message, queues []rocketmq.Queue, avoid string) (int, error) {
	m := &rocketmq.Message{Topic: msg.Topic, ShardingKey: msg.GetShardingKey()}
	if m.ShardingKey != "" {
		return s.byKey.Select(m, queues, avoid)
	}
	return s.others.Select(m, queues, avoid)
}

// anyQueue reports whether the engine may choose the queue. It then avoids brokers that have failed.
func (p *defaultProducer) anyQueue(msg *primitive.Message) bool {
	_, ok := p.opts.selector.(*builtin)
	return ok && msg.GetShardingKey() == ""
}

// choose returns the index of the queue that the producer's selector chooses.
func (p *defaultProducer) choose(msg *primitive.Message, queues []rocketmq.Queue, avoid string) (int, error) {
	if s, ok := p.opts.selector.(*builtin); ok {
		return s.index(msg, queues, avoid)
	}
	q := ask(p.opts.selector, msg, p.user.NS.Queues(queues), avoid)
	i := slices.IndexFunc(queues, func(o rocketmq.Queue) bool { return q != nil && o.Broker == q.BrokerName && o.ID == q.QueueId })
	if i < 0 {
		return 0, fmt.Errorf("%w: the selector chose %s, which is not in the route of topic %s", rocketmq.ErrNoQueue, q, msg.Topic)
	}
	return i, nil
}

// orderOf returns the order of the queues of a topic. It never changes.
func (p *defaultProducer) orderOf(topic string) engine.Order {
	o, known := p.orders.Load(topic)
	if !known {
		if o, known = p.orders.LoadOrStore(topic, cmp.Or(p.order, p.user.QueueOrder(topic))); !known {
			engine.Log.Info("order of the brokers for the queue selector; ROCKETMQ_GO_QUEUE_ORDER overrides it", "topic", topic, "order", o)
		}
	}
	return o.(engine.Order)
}

// via returns a selector of the engine that asks the producer's in each attempt.
func (p *defaultProducer) via(m *primitive.Message) selector.QueueSelector {
	return inOrder(p.orderOf(m.Topic), selector.QueueFunc(func(_ *rocketmq.Message, queues []rocketmq.Queue, avoid string) (int, error) {
		return p.choose(m, queues, avoid)
	}))
}

// queueOf asks the producer's selector once, for a send that must know its queue beforehand.
func (p *defaultProducer) queueOf(ctx context.Context, m *primitive.Message) (q rocketmq.Queue, err error) {
	e, err := p.engine(variant{order: p.orderOf(m.Topic)})
	if err != nil {
		return q, err
	}
	queues, err := e.Queues(ctx, m.Topic)
	if err != nil {
		return q, engine.Err(err)
	}
	i, err := p.choose(m, queues, "")
	return queues[i], err
}

// inOrder returns a selector that gives s the queues in an order.
func inOrder(o engine.Order, s selector.QueueSelector) selector.QueueSelector {
	switch o {
	case engine.Route:
		return selector.InRouteOrder(s)
	case engine.Reverse:
		return selector.InReverseRouteOrder(s)
	}
	return s
}
