package consumer

import (
	"slices"
	"strings"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/rebalance"

	"github.com/apache/rocketmq-client-go/v2/internal/engine"
	"github.com/apache/rocketmq-client-go/v2/primitive"
)

// AllocateStrategy gets the group, the id of this member, the sorted queues of a topic and the sorted
// ids of all members. It returns the queues of this member.
type AllocateStrategy func(string, string, []*primitive.MessageQueue, []string) []*primitive.MessageQueue

func strategyOf(s rebalance.Strategy) AllocateStrategy {
	return func(group, self string, all []*primitive.MessageQueue, members []string) (mine []*primitive.MessageQueue) {
		in := rebalance.Input{Group: group, Self: self, Members: members}
		given := make(map[rocketmq.Queue]*primitive.MessageQueue, len(all))
		for _, mq := range all {
			q := engine.Namespace("").Own(mq)
			in.Queues, given[q] = append(in.Queues, q), mq
		}
		queues, _ := s.Allocate(in) // a member that is not listed has none
		for _, q := range queues {
			mine = append(mine, given[q])
		}
		return mine
	}
}

// AllocateByAveragely gives each member a range of queues. It is the default.
func AllocateByAveragely(consumerGroup, currentCID string, mqAll []*primitive.MessageQueue, cidAll []string) []*primitive.MessageQueue {
	return strategyOf(rebalance.Averagely())(consumerGroup, currentCID, mqAll, cidAll)
}

// AllocateByAveragelyCircle assigns the queues in turn.
func AllocateByAveragelyCircle(consumerGroup, currentCID string, mqAll []*primitive.MessageQueue, cidAll []string) []*primitive.MessageQueue {
	return strategyOf(rebalance.AveragelyByCircle())(consumerGroup, currentCID, mqAll, cidAll)
}

// AllocateByMachineNearby is [AllocateByAveragely], as in the official client.
func AllocateByMachineNearby(consumerGroup, currentCID string, mqAll []*primitive.MessageQueue, cidAll []string) []*primitive.MessageQueue {
	return AllocateByAveragely(consumerGroup, currentCID, mqAll, cidAll)
}

// AllocateByConfig always assigns the given queues. The retry topic is divided averagely.
func AllocateByConfig(list []*primitive.MessageQueue) AllocateStrategy {
	return func(string, string, []*primitive.MessageQueue, []string) []*primitive.MessageQueue { return list }
}

// AllocateByMachineRoom divides the queues of the brokers named "room@broker" with one of these rooms.
func AllocateByMachineRoom(consumeridcs []string) AllocateStrategy {
	return strategyOf(rebalance.MachineRoom(consumeridcs...))
}

// AllocateByConsistentHash assigns queues with the hash ring of the official client.
func AllocateByConsistentHash(virtualNodeCnt int) AllocateStrategy {
	return strategyOf(rebalance.GoClientConsistentHash(virtualNodeCnt))
}

// custom is a strategy of the application for the engine.
type custom struct {
	allocate AllocateStrategy
	ns       engine.Namespace
}

// Name is empty, because the engine warns of members whose strategies have other names.
func (custom) Name() string { return "" }

func (c custom) Allocate(in rebalance.Input) (mine []rocketmq.Queue, _ error) {
	all, foreign := c.ns.Queues(in.Queues), false
	place := make(map[primitive.MessageQueue]int, len(all))
	for i, q := range all {
		if strings.HasPrefix(in.Topic, "%") {
			q.Topic = in.BrokerTopic
		}
		place[*q] = i
	}
	taken := make([]bool, len(all))
	for _, q := range c.allocate(c.ns.Wrap(in.Group), in.Self, all, slices.Clone(in.Members)) {
		if i, ok := place[primitive.MessageQueue{Topic: c.ns.Wrap(q.Topic), BrokerName: q.BrokerName, QueueId: q.QueueId}]; ok {
			if !taken[i] {
				mine = append(mine, in.Queues[i])
			}
			taken[i] = true
		} else {
			foreign = true
		}
	}
	if foreign && len(mine) == 0 && strings.HasPrefix(in.Topic, "%RETRY%") { // a fixed list; nobody would get the retries
		return rebalance.Averagely().Allocate(in)
	}
	return mine, nil
}
