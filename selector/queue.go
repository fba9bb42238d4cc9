package selector

import (
	"hash/fnv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/chance"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// QueueSelector chooses the queue for a message. It is called once for each attempt to
// send a message, and by many goroutines at once.
type QueueSelector interface {
	// Select returns an index into queues. The list is not empty, and is sorted by
	// broker and id, or in the order that the topic's configuration defines, or as
	// [InRouteOrder] arranges it; it must not be changed or kept. It also has the queues
	// of brokers that are down. avoid is the broker of the previous attempt, which failed; on the
	// first attempt it is one that is down, or "". Selectors that keep
	// messages together ignore it. If Select returns an error, the send fails. It must not call runtime.Goexit, as t.Fatal does.
	Select(m *rocketmq.Message, queues []rocketmq.Queue, avoid string) (int, error)
}

// QueueFunc is a function that implements [QueueSelector].
type QueueFunc func(m *rocketmq.Message, queues []rocketmq.Queue, avoid string) (int, error)

// Select implements [QueueSelector].
func (f QueueFunc) Select(m *rocketmq.Message, queues []rocketmq.Queue, avoid string) (int, error) {
	return f(m, queues, avoid)
}

// RoundRobin is the same as [Hash]: messages without a sharding key use the queues of each topic
// in turn, starting at a random one. It skips the broker to avoid if there are others.
func RoundRobin() QueueSelector { return Hash() }

// Random chooses a random queue. It skips the broker to avoid if there are others.
// A sharding key decides as with [Hash].
func Random() QueueSelector {
	random := chance.New()
	return &hash{index: wire.HashIndex, turn: func(string) int { return random.N(1 << 30) }}
}

// Hash sends messages with the same sharding key to the same queue, as long as the
// number of queues does not change. Messages without a key use the queues in turn. It
// is the default of producers, and chooses the same queue as Java's
// SelectMessageQueueByHash.
//
// The official Go client (rocketmq-client-go) chooses other queues: see [HashFNV].
func Hash() QueueSelector { return &hash{index: wire.HashIndex, turn: new(turns).next} }

// HashFNV is like [Hash], but has the hash function of NewHashQueueSelector of the
// official Go client on 64-bit machines. It chooses the same queue as the master branch of
// that client, which sorts brokers by name. Its releases up to 2.1.2 do not: on a topic
// with several brokers, they need [InRouteOrder] or [InReverseRouteOrder] around HashFNV.
// Messages are in order only if all producers of a topic choose the same queue.
//
// To change from one selector to the other, stop all producers of the topic, wait until
// the consumers have caught up, and start the producers with the new selector.
func HashFNV() QueueSelector { return &hash{index: fnvIndex, turn: new(turns).next} }

// hash is all built-in selectors. They only differ in how they hash a key, and in what they do without one.
type hash struct {
	index func(key string, n int) int
	turn  func(topic string) int
	rooms map[string]bool // preferred for messages without a key; never changed
}

func (s *hash) Select(m *rocketmq.Message, queues []rocketmq.Queue, avoid string) (int, error) {
	if len(queues) == 0 {
		return 0, rocketmq.ErrNoQueue
	}
	if m.ShardingKey != "" {
		return s.index(m.ShardingKey, len(queues)), nil
	}
	turn := s.turn(m.Topic)
	if len(s.rooms) > 0 {
		if i, ok := pick(turn, queues, func(broker string) bool { return broker != avoid && s.near(broker) }); ok {
			return i, nil
		}
	}
	if avoid != "" {
		if i, ok := pick(turn, queues, func(broker string) bool { return broker != avoid }); ok {
			return i, nil
		}
	}
	return turn % len(queues), nil
}

// fnvIndex returns the index that [HashFNV] chooses. On 32-bit machines the official
// client treats the hash as signed and chooses other queues; this function does not.
func fnvIndex(key string, n int) int {
	h := fnv.New32a()
	h.Write([]byte(key))
	return int(uint64(h.Sum32()) % uint64(n))
}

// MachineRoom uses the queues of the brokers in the given rooms in turn, and other
// queues only if no such broker is available. As for Java's
// AllocateMessageQueueByMachineRoom, the name of a broker is "room@broker". A sharding key
// decides as with [Hash], among the queues of all rooms, because producers in other rooms must agree.
func MachineRoom(rooms ...string) QueueSelector {
	s := &hash{index: wire.HashIndex, turn: new(turns).next, rooms: make(map[string]bool, len(rooms))}
	for _, r := range rooms {
		s.rooms[r] = true
	}
	return s
}

func (s *hash) near(broker string) bool {
	room, _, ok := strings.Cut(broker, "@")
	return ok && s.rooms[room]
}

// pick returns the queue whose turn it is among those of the wanted brokers, false if there is none.
func pick(turn int, queues []rocketmq.Queue, wanted func(broker string) bool) (int, bool) {
	n := 0
	for i := range queues {
		if wanted(queues[i].Broker) {
			n++
		}
	}
	if n == 0 {
		return 0, false
	}
	skip := turn % n
	for i := range queues {
		if wanted(queues[i].Broker) {
			if skip == 0 {
				return i, true
			}
			skip--
		}
	}
	return 0, false
}

// turns counts separately for each topic. With one counter for all, a sender that
// alternates between two topics would use only every other queue of each.
type turns struct {
	m sync.Map // *atomic.Uint32 by topic
}

func (t *turns) next(topic string) int {
	c, ok := t.m.Load(topic)
	if !ok {
		first := new(atomic.Uint32)
		first.Store(chance.New().Uint32N(1 << 20))
		c, _ = t.m.LoadOrStore(topic, first)
	}
	return int((c.(*atomic.Uint32).Add(1) - 1) & (1<<30 - 1))
}
