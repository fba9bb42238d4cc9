package consumer

import (
	"context"
	"fmt"
	"maps"
	"sync"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/consume"
)

// Broadcast makes a [Push] receive all messages of its topics, instead of sharing them
// with the other members of its group. All members of a group must do the same.
//
// The member keeps its own offsets in the store; nil is [MemoryOffsets], with which each
// run starts at the end of the queues, or at [StartFrom]. Messages that were handled after the last save, which happens
// every 5 s, are handled again if the member crashes. A reset may not reach a member that is
// stopped, and brokers before 5.0 refuse one.
//
// The broker cannot redeliver a message to one member, so a failed message is retried in the process, without a limit. That
// includes one that cannot be decoded. It holds the stored offset meanwhile, and later messages pass it up to the [Span]. There are
// no dead letters: [DeadLetter] and [WithMaxAttempts] log the message and drop it.
//
// [WithStrategy] is not allowed. A queue that is new to the store is read from its beginning. If the
// member has started at the end with an empty store, one that appears while it runs is read from the first message stored
// since Run was called, by the broker's clock.
func Broadcast(store OffsetStore) PushOption {
	return option(func(c *config) {
		if store == nil {
			store = MemoryOffsets()
		}
		c.store = store
	})
}

// OffsetStore keeps the offsets of consumers that [Broadcast]. An offset is that of the
// first message of a queue that is not done. A consumer makes one call at a time; its
// context ends after [rocketmq.WithRequestTimeout], or at the deadline of a shutdown. A store can be
// shared by consumers of different groups, but each member of a group needs its own;
// [FileOffsets] and [MemoryOffsets] check this. A panic of a method counts as its error.
type OffsetStore interface {
	// Load returns the stored offsets of a group for the given queues. It omits queues
	// without a stored offset; these start at StartFrom. It is called when queues are
	// assigned.
	//
	// After an error none of the queues is consumed, and Load is called again a second
	// later. If the error matches ErrOffsetsDamaged, the returned offsets are used. The
	// group name includes the client's namespace.
	Load(ctx context.Context, group string, queues []rocketmq.Queue) (map[rocketmq.Queue]int64, error)
	// Save stores offsets and keeps those of other queues. It is called with the
	// changed offsets, usually every 5 s, and when the consumer closes. An offset may
	// be lower than before, because it was reset. After an error the consumer continues
	// and saves the offsets with the next call; Run returns the error if the consumer
	// is closing. Save must not change or keep the map.
	Save(ctx context.Context, group string, offsets map[rocketmq.Queue]int64) error
}

// ErrOffsetsDamaged is returned by [OffsetStore.Load] if stored offsets exist but
// cannot be read. The returned offsets are those that could be restored; other queues
// start at [StartFrom]. The consumer logs the error and continues.
var ErrOffsetsDamaged = consume.ErrOffsetsDamaged

// exclusive is a store that one member of a group can use at a time.
type exclusive interface {
	// acquire prepares the offsets of a group, or returns why it cannot.
	acquire(ctx context.Context, group string) (release func(), err error)
}

// claims are the groups whose offsets are in use.
type claims struct {
	mu    sync.Mutex // guards taken
	taken map[string]bool
}

func (c *claims) claim(group string) (release func(), err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.taken[group] {
		return nil, fmt.Errorf("%w: the offset store is already used by a consumer of group %q; every member of a group needs its own store",
			rocketmq.ErrInvalidOption, group)
	}
	if c.taken == nil {
		c.taken = make(map[string]bool)
	}
	c.taken[group] = true
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.taken, group)
	}, nil
}

// MemoryOffsets returns a store that keeps offsets in memory. A consumer that is
// created with the same store continues where the previous one was closed; a new
// process starts at the end of the queues, or at [StartFrom].
func MemoryOffsets() OffsetStore {
	return &memoryOffsets{groups: make(map[string]map[rocketmq.Queue]int64)}
}

type memoryOffsets struct {
	claims claims

	mu     sync.Mutex // guards groups
	groups map[string]map[rocketmq.Queue]int64
}

func (s *memoryOffsets) acquire(_ context.Context, group string) (func(), error) {
	return s.claims.claim(group)
}

// Load implements [OffsetStore].
func (s *memoryOffsets) Load(_ context.Context, group string, queues []rocketmq.Queue) (map[rocketmq.Queue]int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return pick(s.groups[group], queues), nil
}

// Save implements [OffsetStore].
func (s *memoryOffsets) Save(_ context.Context, group string, offsets map[rocketmq.Queue]int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.groups[group] == nil {
		s.groups[group] = make(map[rocketmq.Queue]int64, len(offsets))
	}
	maps.Copy(s.groups[group], offsets)
	return nil
}

// pick returns the offsets of some queues.
func pick(table map[rocketmq.Queue]int64, queues []rocketmq.Queue) map[rocketmq.Queue]int64 {
	out := make(map[rocketmq.Queue]int64, len(queues))
	for _, q := range queues {
		if off, ok := table[q]; ok {
			out[q] = off
		}
	}
	return out
}
