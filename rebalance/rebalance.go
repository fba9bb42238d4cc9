// Package rebalance has the strategies that divide the queues of a topic among the
// members of a consumer group:
//
//	consumer.WithStrategy(rebalance.ConsistentHash(0))
//
// There is no coordinator. Every member calculates the whole assignment from the same
// data and takes its own part. So all members of a group must use the same strategy,
// and a custom strategy must return the same result for the same input in every
// process.
//
// The strategies return the same assignments as Apache's Java classes, so Java, C++ and
// Go members can share a group.
//
// [Averagely] is the default, and suits most groups. [ConsistentHash] moves fewer queues when members
// come and go. docs/CONSUMING.md compares them.
package rebalance

import (
	"fmt"
	"slices"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/alloc"
)

// Input is what a member knows about a topic and its group.
type Input struct {
	Group, Topic string
	Self         string           // client id of this member
	Members      []string         // client ids of all members, in Java's sort order
	Queues       []rocketmq.Queue // readable queues of the topic, sorted by broker name and id
	// BrokerTopic is Topic as brokers know it, with the namespace. Other clients hash that name.
	// If it is empty, it is the same as Topic.
	BrokerTopic string
}

// Strategy divides the queues of a topic among the members of a group. Implementations
// must be deterministic and safe for concurrent use, and must not change or keep the
// slices of the input.
type Strategy interface {
	// Name identifies the strategy in logs.
	Name() string
	// Allocate returns the queues that belong to in.Self. If it returns an error,
	// panics, or returns a queue twice or one that is not in in.Queues, the member
	// keeps its current queues until the next rebalance. The error is logged and shown
	// by the consumer's Health.
	Allocate(in Input) ([]rocketmq.Queue, error)
}

type strategy struct {
	name     string
	allocate func(Input) ([]rocketmq.Queue, error)
}

func (s strategy) Name() string { return s.name }

func (s strategy) Allocate(in Input) ([]rocketmq.Queue, error) {
	if err := alloc.Check(in.Self, in.Members, in.Queues); err != nil {
		return nil, fmt.Errorf("strategy %s, topic %q, group %q: %w", s.name, in.Topic, in.Group, err)
	}
	out, err := s.allocate(in)
	if err != nil {
		return nil, fmt.Errorf("strategy %s, topic %q, group %q: %w", s.name, in.Topic, in.Group, err)
	}
	return out, nil
}

// Averagely gives each member a contiguous range of queues. The ranges differ in length
// by at most one. It is the default, and corresponds to Java's
// AllocateMessageQueueAveragely.
func Averagely() Strategy {
	return strategy{"AVG", func(in Input) ([]rocketmq.Queue, error) {
		return alloc.Averagely(in.Self, in.Members, in.Queues), nil
	}}
}

// AveragelyByCircle assigns the queues in turn, so that the queues of each broker are
// spread over all members. It corresponds to Java's
// AllocateMessageQueueAveragelyByCircle.
func AveragelyByCircle() Strategy {
	return strategy{"AVG_BY_CIRCLE", func(in Input) ([]rocketmq.Queue, error) {
		return alloc.ByCircle(in.Self, in.Members, in.Queues), nil
	}}
}

// ConsistentHash assigns queues with a hash ring, on which each member has the given
// number of virtual nodes; 0 means 10. When a member joins or leaves, few queues move
// between the other members, but members can have quite different numbers of queues. It
// corresponds to Java's AllocateMessageQueueConsistentHash. The official Go client has another
// ring: see [GoClientConsistentHash].
func ConsistentHash(virtual int) Strategy {
	return strategy{"CONSISTENT_HASH", func(in Input) ([]rocketmq.Queue, error) {
		return alloc.OnRing(alloc.JavaRing, in.Self, in.Members, in.Queues, in.BrokerTopic, virtual), nil
	}}
}

// GoClientConsistentHash is like [ConsistentHash], with the ring of AllocateByConsistentHash of the official Go
// client (rocketmq-client-go). Use it in a group with members on that client, with their number of
// virtual nodes. Members with different rings leave some queues without an owner.
func GoClientConsistentHash(virtual int) Strategy {
	return strategy{"GO_CLIENT_CONSISTENT_HASH", func(in Input) ([]rocketmq.Queue, error) {
		return alloc.OnRing(alloc.GoClientRing, in.Self, in.Members, in.Queues, in.BrokerTopic, virtual), nil
	}}
}

// Config always assigns the given queues to this member, regardless of the other members.
// The queues can belong to several topics. It corresponds to Java's
// AllocateMessageQueueByConfig, which ignores the topic.
func Config(queues ...rocketmq.Queue) Strategy {
	fixed := slices.Clone(queues)
	return fixedQueues{fixed}
}

// fixedQueues needs no check of its input: it answers also for a topic whose
// queues are not known yet.
type fixedQueues struct{ queues []rocketmq.Queue }

func (fixedQueues) Name() string { return "CONFIG" }

func (f fixedQueues) Allocate(in Input) ([]rocketmq.Queue, error) {
	var out []rocketmq.Queue
	for _, q := range f.queues {
		if q.Topic == in.Topic {
			out = append(out, q)
		}
	}
	return out, nil
}

// MachineRoom divides the queues of the brokers in the given rooms among all members.
// The name of a broker must be "room@broker". Queues of other brokers are not consumed.
// It corresponds to Java's AllocateMessageQueueByMachineRoom.
func MachineRoom(rooms ...string) Strategy {
	rooms = slices.Clone(rooms)
	return strategy{"MACHINE_ROOM", func(in Input) ([]rocketmq.Queue, error) {
		return alloc.MachineRoom(in.Self, in.Members, in.Queues, rooms), nil
	}}
}

// Nearby assigns the queues of each machine room to members in the same room, divided
// by the strategy inner. Queues in rooms without members are divided among all members.
// The function room returns the room of a broker name or of a client id; an empty
// result is an error. It corresponds to Java's AllocateMachineRoomNearby.
func Nearby(room func(name string) string, inner Strategy) Strategy {
	return strategy{"MACHINE_ROOM_NEARBY-" + inner.Name(), func(in Input) ([]rocketmq.Queue, error) {
		return alloc.Nearby(in.Self, in.Members, in.Queues, room,
			func(self string, members []string, queues []rocketmq.Queue) ([]rocketmq.Queue, error) {
				part := in
				part.Self, part.Members, part.Queues = self, members, queues
				return inner.Allocate(part)
			})
	}}
}
