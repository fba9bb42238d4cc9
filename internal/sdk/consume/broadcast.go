package consume

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/pop"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// NewBroadcast makes a consumer that handles all messages of its topics, as every other member does. A message
// that fails is dropped. It does no I/O and starts nothing.
func NewBroadcast(cfg HandlerConfig, offsets OffsetStore) (*HandlerConsumer, error) {
	c := newHandlerConsumer(cfg, role{consumeType: wire.ConsumePassively, model: wire.Broadcasting})
	store := newStoredOffsets(c.core, offsets)
	c.offsets = store
	c.assemble = func(pop.Protocol) error {
		c.ownership = &everyQueue{c.core, store}
		c.joins = true
		return nil
	}
	return c, c.subscribeAll()
}

// everyQueue is the [ownership] of all queues of a topic, without regard to other members.
type everyQueue struct {
	c     *core
	store *storedOffsets
}

func (e *everyQueue) assign(ctx context.Context, t *topic) (*assignment, error) {
	route, err := t.updateRoute(ctx)
	if err != nil {
		return nil, err
	}
	return &assignment{queues: t.readable(route)}, nil
}

// acquire starts queues where the store says, and others at the start position.
func (e *everyQueue) acquire(ctx context.Context, t *topic, gained []rocketmq.Queue, _ bool) error {
	stored, err := e.store.load(ctx, t, gained)
	if err != nil {
		return err
	}
	start := groupStartNow
	if len(stored) > 0 && !e.store.damaged {
		start = groupStartEarlier
	}
	t.start.group.CompareAndSwap(groupStartUnknown, start)
	var mu sync.Mutex // guards fresh
	var fresh []*queue
	err = forEach(ctx, gained, func(ctx context.Context, key rocketmq.Queue) error {
		off, ok := stored[key]
		if !ok {
			from := e.startOf(t)
			var err error
			if off, err = e.c.position(ctx, t, key, from); err != nil {
				return fmt.Errorf("start of queue %s at %s: %w", key, from, err)
			}
		}
		mu.Lock()
		defer mu.Unlock()
		fresh = append(fresh, e.c.newQueue(t, key, off))
		return nil
	})
	// Start positions are saved at once: after a crash a later one would be computed, and the
	// messages in between skipped. If that fails the queues are consumed all the same.
	e.store.commit(ctx, fresh)
	e.c.startAll(ctx, fresh)
	return err
}

// startOf returns where to start with a queue that the store does not have.
func (e *everyQueue) startOf(t *topic) rocketmq.Position {
	switch {
	case t.start.group.Load() == groupStartEarlier:
		return rocketmq.Earliest() // all are saved together at first: it was added while the member was away
	case t.division.rounds > 0:
		return e.c.startSince(t) // it was added, or its broker could not be asked before
	}
	return e.c.startOfTopic(t)
}

// OffsetStore keeps the offsets of a broadcasting consumer. It is the interface of the same name in
// package consumer.
type OffsetStore interface {
	Load(ctx context.Context, group string, queues []rocketmq.Queue) (map[rocketmq.Queue]int64, error)
	Save(ctx context.Context, group string, offsets map[rocketmq.Queue]int64) error
}

// ErrOffsetsDamaged is returned by a store together with the offsets that it could restore.
var ErrOffsetsDamaged = errors.New("stored offsets are damaged")
