package event

import "github.com/gorocketmq/rocketmq/topology"

// Needs returns the topic that these events need, for [topology.Plan.Covers] or as an entry of a plan. Its type is
// [topology.Delay] if they have a Delay, otherwise [topology.FIFO] if they have a ShardingKey, and otherwise [topology.Normal].
func (e Type[T]) Needs() topology.Topic {
	topic := topology.Topic{Name: e.Topic, Type: topology.Normal}
	switch {
	case !e.Delay.IsZero():
		topic.Type = topology.Delay
	case e.ShardingKey != nil:
		topic.Type = topology.FIFO
	}
	return topic
}
