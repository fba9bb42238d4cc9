package consume

import (
	"context"
	"errors"
	"sync"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/offset"
	"github.com/gorocketmq/rocketmq/internal/sdk/pop"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// NewBroadcast makes a consumer that handles all messages of its topics, as every other member does. A message
// that fails is retried in the process. It does no I/O and starts nothing.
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
	age := offset.New
	if len(stored) > 0 && !e.store.damaged {
		age = offset.Earlier // All queues are saved together at first, so a missing one was added while the member was away.
	}
	t.start.AssumeAge(age)
	var mu sync.Mutex // guards fresh
	var fresh []*queue
	err = forEach(ctx, gained, func(ctx context.Context, key rocketmq.Queue) error {
		off, ok := stored[key]
		if !ok {
			var err error
			if off, err = t.start.Resolve(ctx, key, e.startOf(t, key)); err != nil {
				return err
			}
		}
		q := e.c.newQueue(t, key)
		q.isNew = !ok
		q.open(q.currentAttempt(), offset.Start{Offset: off})
		mu.Lock()
		defer mu.Unlock()
		fresh = append(fresh, q)
		return nil
	})
	// Start positions are saved at once: after a crash a later one would be computed, and the
	// messages in between skipped. If that fails the queues are consumed all the same.
	e.store.commit(ctx, fresh)
	e.c.startAll(ctx, fresh)
	return err
}

// startOf returns where to start with a queue that the store does not have.
func (e *everyQueue) startOf(t *topic, q rocketmq.Queue) rocketmq.Position {
	if _, late := t.start.FirstRoute(); late || t.division.rounds > 0 { // it was added, or its broker could not be asked before
		return t.start.StartOf(q, offset.Late)
	}
	return t.start.StartOf(q, offset.OnTime)
}

// OffsetStore keeps the offsets of a broadcasting consumer. It is the interface of the same name in
// package consumer.
type OffsetStore interface {
	Load(ctx context.Context, group string, queues []rocketmq.Queue) (map[rocketmq.Queue]int64, error)
	Save(ctx context.Context, group string, offsets map[rocketmq.Queue]int64) error
}

// ErrOffsetsDamaged is returned by a store together with the offsets that it could restore.
var ErrOffsetsDamaged = errors.New("stored offsets are damaged")
