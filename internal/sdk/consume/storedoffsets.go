package consume

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/guard"
	"github.com/gorocketmq/rocketmq/internal/base/run"
)

// storedOffsets is the [offsets] of a consumer that keeps them in an [OffsetStore].
type storedOffsets struct {
	c       *core
	store   OffsetStore
	damaged bool // the store has lost offsets, so a missing one means nothing; only the rebalance loop uses it

	// With turn, offsets are read from the queues and saved by one goroutine at a
	// time, so that the store has the latest ones. It guards what is below.
	turn    run.Turn
	saved   map[rocketmq.Queue]int64 // what the store has
	failing bool                     // the last save failed
}

func newStoredOffsets(c *core, store OffsetStore) *storedOffsets {
	return &storedOffsets{c: c, store: store, turn: run.NewTurn(), saved: make(map[rocketmq.Queue]int64)}
}

func (s *storedOffsets) lock(ctx context.Context) error {
	if err := s.turn.TakeContext(ctx); err != nil {
		return fmt.Errorf("the offset store does not return from a call: %w", err)
	}
	return nil
}

// storeKey returns a queue as the store knows it. Stores have the topic as the application has
// written it, which may be with the namespace.
func (t *topic) storeKey(q rocketmq.Queue) rocketmq.Queue {
	q.Topic = t.written
	return q
}

// load asks the store for queues. Those that are missing in the result have no offset. If the
// store cannot be asked that is an error, and never a position.
func (s *storedOffsets) load(ctx context.Context, topics []gained) (map[rocketmq.Queue]int64, error) {
	ctx, cancel := context.WithTimeout(ctx, s.c.requestTimeout())
	defer cancel()
	if err := s.lock(ctx); err != nil {
		return nil, err
	}
	defer s.turn.Release()
	start := s.c.cfg.Start.String()
	var queues, keys []rocketmq.Queue
	var of []*topic
	for _, g := range topics {
		for _, q := range g.queues {
			queues = append(queues, q)
			keys = append(keys, g.t.storeKey(q))
			of = append(of, g.t)
		}
	}
	var all map[rocketmq.Queue]int64
	err := guard.Call[rocketmq.PanicError](func() (err error) {
		all, err = s.store.Load(ctx, s.c.Group(), slices.Clone(keys))
		return err
	})
	switch {
	case errors.Is(err, ErrOffsetsDamaged):
		s.damaged = true
		s.c.log.Error("stored offsets are damaged; queues that are left continue, others start at the start position",
			"left", len(all), "start", start, "err", err)
	case err != nil:
		return nil, fmt.Errorf("stored offsets: %w", err)
	}
	known := make(map[rocketmq.Queue]int64, len(queues))
	for i, q := range queues {
		key := keys[i]
		off, ok := all[key]
		if ok && off < 0 {
			s.c.log.Error("the stored offset is negative, starting at the start position", "queue", q, "offset", off, "start", start)
			ok, of[i].division.damaged = false, true
		}
		if ok {
			known[q], s.saved[key] = off, off
		} else {
			delete(s.saved, key)
		}
	}
	return known, nil
}

func (s *storedOffsets) commit(ctx context.Context, qs []*queue) {
	_ = s.commitNow(ctx, qs, false) // it has logged the error
}

// commitNow saves the offsets that the store does not have yet.
func (s *storedOffsets) commitNow(ctx context.Context, qs []*queue, _ bool) error {
	ctx, cancel := s.c.cfg.Runtime.Limited(ctx)
	defer cancel()
	if err := s.lock(ctx); err != nil {
		return err
	}
	defer s.turn.Release()
	changed := make(map[rocketmq.Queue]int64)
	for _, q := range qs {
		cur := q.current()
		if cur == nil || cur.commits.Voided() {
			continue // the consumer closed while the queue was opened, or its offset was moved while it was released
		}
		key, off := q.topic.storeKey(q.key), cur.Lowest()
		if had, ok := s.saved[key]; !ok || had != off {
			changed[key] = off
		}
	}
	if len(changed) == 0 {
		return nil
	}
	if err := guard.Call[rocketmq.PanicError](func() error { return s.store.Save(ctx, s.c.Group(), changed) }); err != nil {
		err = fmt.Errorf("offsets of %d queues not saved: %w", len(changed), err)
		if s.failing {
			s.c.log.Debug("offsets still not saved, trying again", "err", err)
		} else {
			s.c.log.Warn("offsets not saved, trying again; messages are still handled", "err", err)
		}
		s.failing = true
		return err
	}
	maps.Copy(s.saved, changed)
	if s.failing {
		s.c.log.Info("offsets are saved again", "queues", len(changed))
	}
	s.failing = false
	return nil
}

func (s *storedOffsets) commitLast(ctx context.Context, q *queue) error {
	return s.commitNow(ctx, []*queue{q}, false)
}

func (s *storedOffsets) atBrokers() bool { return false }

func (s *storedOffsets) withPulls() bool { return false }

// cacheEmpty does nothing: a file is not written that often.
func (s *storedOffsets) cacheEmpty() {}
