package consume

import (
	"context"
	"errors"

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

// acquire starts queues where the store says, and others at the start position. All topics share the calls of the store.
func (e *everyQueue) acquire(ctx context.Context, all []gained) error {
	stored, err := e.store.load(ctx, all)
	if err != nil {
		return err
	}
	var queues []*queue
	for _, g := range all {
		age := offset.New
		for _, key := range g.queues {
			queues = append(queues, e.c.newQueue(g.t, key))
			if _, ok := stored[key]; ok && !e.store.damaged && !g.t.division.damaged {
				age = offset.Earlier // All queues are saved together at first, so a missing one was added while the member was away.
			}
		}
		g.t.start.AssumeAge(age)
	}
	names, by := byBroker(queues, (*queue).host)
	err = forEach(ctx, names, func(ctx context.Context, name string) error {
		return forEach(ctx, by[name], func(ctx context.Context, q *queue) error { return q.topic.wrap(e.open(ctx, q, stored)) })
	})
	// Start positions are saved at once: after a crash a later one would be computed, and the
	// messages in between skipped. If that fails the queues are consumed all the same.
	e.store.commit(ctx, queues)
	opened := make(map[*topic][]*queue)
	for _, q := range queues {
		if q.current() == nil {
			q.discard()
			continue
		}
		opened[q.topic] = append(opened[q.topic], q)
	}
	for _, g := range all {
		e.c.startAll(ctx, opened[g.t])
	}
	return err
}

func (e *everyQueue) open(ctx context.Context, q *queue, stored map[rocketmq.Queue]int64) (err error) {
	next, ok := stored[q.key]
	if !ok {
		if next, err = q.topic.start.Resolve(ctx, q.key, e.startOf(q.topic, q.key)); err != nil {
			return err
		}
	}
	q.isNew = !ok
	q.open(q.currentAttempt(), offset.Start{Offset: next})
	return nil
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
