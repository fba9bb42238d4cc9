package selector

import (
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
	// [InRouteOrder] arranges it; it must not be changed or kept. avoid is the broker of
	// the previous attempt, which failed, or "" on the first attempt. Selectors that keep
	// messages together ignore it. If Select returns an error, the send fails. It must not call runtime.Goexit, as t.Fatal does.
	Select(m *rocketmq.Message, queues []rocketmq.Queue, avoid string) (int, error)
}

// QueueFunc is a function that implements [QueueSelector].
type QueueFunc func(m *rocketmq.Message, queues []rocketmq.Queue, avoid string) (int, error)

// Select implements [QueueSelector].
func (f QueueFunc) Select(m *rocketmq.Message, queues []rocketmq.Queue, avoid string) (int, error) {
	return f(m, queues, avoid)
}

// RoundRobin uses the queues of each topic in turn, starting at a random one. It skips
// the broker to avoid if there are others.
func RoundRobin() QueueSelector { return &roundRobin{} }

type roundRobin struct{ turns turns }

func (s *roundRobin) Select(m *rocketmq.Message, queues []rocketmq.Queue, avoid string) (int, error) {
	return pick(int(s.turns.next(m.Topic)), queues, func(q *rocketmq.Queue) bool { return q.Broker != avoid })
}

// Random chooses a random queue. It skips the broker to avoid if there are others.
func Random() QueueSelector {
	var random chance.Sequence
	return QueueFunc(func(_ *rocketmq.Message, queues []rocketmq.Queue, avoid string) (int, error) {
		return pick(random.N(1<<30), queues, func(q *rocketmq.Queue) bool { return q.Broker != avoid })
	})
}

// Hash sends messages with the same sharding key to the same queue, as long as the
// number of queues does not change. Messages without a key use the queues in turn. It
// is the default of producers, and chooses the same queue as Java's
// SelectMessageQueueByHash.
//
// The official Go client (rocketmq-client-go) chooses other queues: see [HashFNV].
func Hash() QueueSelector { return &hash{index: HashIndex} }

// HashFNV is like [Hash], but has the hash function of NewHashQueueSelector of the
// official Go client on 64-bit machines. It chooses the same queue as the master branch of
// that client, which sorts brokers by name. Its releases up to 2.1.2 do not: on a topic
// with several brokers, they need [InRouteOrder] or [InReverseRouteOrder] around HashFNV.
// Messages are in order only if all producers of a topic choose the same queue.
//
// To change from one selector to the other, stop all producers of the topic, wait until
// the consumers have caught up, and start the producers with the new selector.
func HashFNV() QueueSelector { return &hash{index: fnvIndex} }

type hash struct {
	index func(key string, n int) int
	turns turns
}

func (s *hash) Select(m *rocketmq.Message, queues []rocketmq.Queue, avoid string) (int, error) {
	if m.ShardingKey != "" && len(queues) > 0 {
		return s.index(m.ShardingKey, len(queues)), nil
	}
	return pick(int(s.turns.next(m.Topic)), queues, func(q *rocketmq.Queue) bool { return q.Broker != avoid })
}

// HashIndex returns the index from 0 to n-1 that [Hash] chooses for a key. n must be
// positive.
func HashIndex(key string, n int) int {
	i := int(wire.JavaHash(key)) % n
	if i < 0 {
		return -i
	}
	return i
}

// fnvIndex returns the index that [HashFNV] chooses. On 32-bit machines the official
// client treats the hash as signed and chooses other queues; this function does not.
func fnvIndex(key string, n int) int {
	h := uint32(2166136261)
	for i := range len(key) {
		h = (h ^ uint32(key[i])) * 16777619
	}
	return int(uint64(h) % uint64(n))
}

// MachineRoom uses the queues of the brokers in the given rooms in turn, and other
// queues only if no such broker is available. As for Java's
// AllocateMessageQueueByMachineRoom, the name of a broker is "room@broker".
func MachineRoom(rooms ...string) QueueSelector {
	m := &machineRoom{rooms: make(map[string]bool, len(rooms))}
	for _, r := range rooms {
		m.rooms[r] = true
	}
	return m
}

type machineRoom struct {
	rooms map[string]bool // never changed
	turns turns
}

func (s *machineRoom) Select(m *rocketmq.Message, queues []rocketmq.Queue, avoid string) (int, error) {
	return pick(int(s.turns.next(m.Topic)), queues,
		func(q *rocketmq.Queue) bool { return q.Broker != avoid && s.near(q) },
		func(q *rocketmq.Queue) bool { return q.Broker != avoid })
}

func (s *machineRoom) near(q *rocketmq.Queue) bool {
	room, _, ok := strings.Cut(q.Broker, "@")
	return ok && s.rooms[room]
}

// pick returns the first queue at or after start that meets the first condition which
// any queue meets. If no condition is met by any queue, it returns the one at start.
func pick(start int, queues []rocketmq.Queue, conditions ...func(q *rocketmq.Queue) bool) (int, error) {
	n := len(queues)
	if n == 0 {
		return 0, rocketmq.ErrNoQueue
	}
	for _, ok := range conditions {
		for i := range n {
			if j := (start + i) % n; ok(&queues[j]) {
				return j, nil
			}
		}
	}
	return start % n, nil
}

// turns counts separately for each topic. With one counter for all, a sender that
// alternates between two topics would use only every other queue of each.
type turns struct {
	m sync.Map // *atomic.Uint32 by topic
}

func (t *turns) next(topic string) uint32 {
	c, ok := t.m.Load(topic)
	if !ok {
		first := new(atomic.Uint32)
		first.Store(chance.N[uint32](1 << 20))
		c, _ = t.m.LoadOrStore(topic, first)
	}
	return (c.(*atomic.Uint32).Add(1) - 1) & (1<<30 - 1)
}
