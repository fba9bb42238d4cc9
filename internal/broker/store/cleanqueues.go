package store

import (
	"context"
	"errors"
	"io/fs"
)

// cleanQueues updates the minimum of every queue and removes the queue files whose
// records are all gone. Then it cleans the other followers. It pauses between
// files. What it cannot finish within one interval is left to the next run.
func (c *cleaning) cleanQueues(ctx context.Context) {
	s, cfg := c.s, &c.s.cfg
	begin, now := s.log.begin(), cfg.Clock.Now()
	grown := begin != c.cleanedTo
	if !grown && now.Sub(c.corrected) < correctMinInterval {
		return
	}
	c.queues = s.queues.all(c.queues[:0])
	defer func() { clear(c.queues) }()
	for _, q := range c.queues {
		q.cq.CorrectMin(begin)
	}
	c.corrected = now
	if !grown {
		return
	}
	var errs error
	removed := 0
	for _, q := range c.queues {
		for q.cq.FirstExpired(begin) {
			if removed > 0 {
				if !c.pause(ctx, cfg.DeleteQueueInterval) || cfg.Clock.Now().Sub(now) >= cfg.CleanInterval {
					return
				}
			}
			removed++
			if err := c.removeUnits(q); err != nil {
				errs = errors.Join(errs, err)
				break
			}
		}
	}
	for _, f := range s.dispatch.followers {
		if f, ok := f.(cleaner); ok {
			errs = errors.Join(errs, f.clean(begin))
		}
	}
	if errs != nil {
		cfg.Logger.Error("cannot clean consume queues or index; trying again", "err", errs)
		return
	}
	c.cleanedTo = begin
	if removed > 0 {
		cfg.Logger.Info("removed consume queue files", "files", removed, "log_begin", begin)
	}
}

// removeUnits removes the first file of a queue while nothing is dispatched:
// consume queues belong to the dispatcher, and if the topic is deleted and created
// again meanwhile, new files have the same names.
func (c *cleaning) removeUnits(q *queue) error {
	var err error
	c.s.dispatch.whileIdle(func() { err = q.cq.RemoveFirst() })
	if err != nil {
		return err
	}
	if err = q.cq.SyncDir(); errors.Is(err, fs.ErrNotExist) {
		return nil // the topic was deleted
	}
	return err
}

// DropEmptyQueues removes the queues that have no records left and for which unused
// returns true (CLEAN_EXPIRED_CONSUMEQUEUE). It returns their number. A removed
// queue starts at offset 0 again when it gets a message. unused is called under
// locks of the store and must not call the store. Members of an elected group keep all queues,
// because they must agree on them.
func (s *Store) DropEmptyQueues(ctx context.Context, unused func(topic string, queueID int32) bool) (int, error) {
	if s.cfg.Elected {
		return 0, nil
	}
	empty := func(q *queue) bool {
		return q.next == q.cq.Max() && q.cq.Min() == q.cq.Max() && unused(q.topic, q.id)
	}
	removed := 0
	var errs error
	for _, topic := range s.queues.topics() {
		n, err := s.dropQueues(ctx, topic, empty, nil)
		removed += n
		errs = errors.Join(errs, err)
		if ctx.Err() != nil {
			break
		}
	}
	return removed, errs
}
