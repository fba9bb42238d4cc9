package consume

import (
	"fmt"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
)

// Subscriptions can be added, removed, changed and paused at any time, also before Run.

// subscribed returns the dispatcher of a topic, which may be named with the namespace or without.
func (c *HandlerConsumer) subscribed(topic string) (*dispatcher, error) {
	name := c.cfg.Runtime.Wrap(topic)
	for _, d := range c.dispatchers() {
		if d.topic.wireName == name {
			return d, nil
		}
	}
	return nil, fmt.Errorf("%w: the consumer of group %q has no subscription of topic %q", rocketmq.ErrInvalidOption, c.cfg.Group, topic)
}

// Subscribe adds a subscription. It does no I/O: while the consumer runs, a rebalance follows
// at once, which tells the brokers and looks up the topic. If that fails it is logged, and tried
// again.
func (c *HandlerConsumer) Subscribe(s Subscription) error {
	c.tuning.Lock()
	defer c.tuning.Unlock()
	if c.closed() {
		return fmt.Errorf("consumer of group %q: %w", c.cfg.Group, rocketmq.ErrClosed)
	}
	if err := c.addSubscription(s); err != nil {
		return fmt.Errorf("%w: %w", rocketmq.ErrInvalidOption, err)
	}
	c.resizePool()
	c.updatePause()
	c.noteAdded()
	return nil
}

// Unsubscribe removes a subscription, but not the last one. Its queues are revoked: running
// handlers finish, and the offsets are committed. Retried messages of the topic are left to
// other members.
func (c *HandlerConsumer) Unsubscribe(topic string) error {
	t, err := c.removeSubscription(topic)
	if err == nil {
		c.apply(t, nil) // without the lock, because it calls hooks
	}
	return err
}

// removeSubscription removes a subscription and returns its topic, which still has queues.
func (c *HandlerConsumer) removeSubscription(name string) (*topic, error) {
	c.tuning.Lock()
	defer c.tuning.Unlock()
	d, err := c.subscribed(name)
	if err != nil {
		return nil, err
	}
	all := slices.DeleteFunc(slices.Clone(c.dispatchers()), func(o *dispatcher) bool { return o == d })
	if len(all) == 0 {
		return nil, fmt.Errorf("%w: topic %q is the last subscription of group %q; close the consumer instead", rocketmq.ErrInvalidOption, name, c.cfg.Group)
	}
	c.subs.Store(&all)
	c.removeTopic(d.topic)
	c.processing.unsubscribed(d)
	c.resizePool()
	c.updatePause()
	c.heartbeatSoon()
	return d.topic, nil
}

// Tune changes the settings of a subscription at once, unless change returns an error. The
// retry topic has the cache limits of the first subscription.
func (c *HandlerConsumer) Tune(topic string, change func(s *Settings) error) error {
	c.tuning.Lock()
	defer c.tuning.Unlock()
	d, err := c.subscribed(topic)
	if err != nil {
		return err
	}
	s := d.settings
	if err := change(&s); err != nil {
		return err
	}
	d.settings = s
	c.setLimits(d.topic, s)
	if t := c.retries.topic; t != nil && d == c.dispatchers()[0] {
		c.setLimits(t, s)
	}
	d.tune(s)
	c.resizePool()
	for _, q := range c.queues() {
		if q.full.Load() {
			q.pullIfRoom()
		}
	}
	return nil
}

// setLimits sets the cache limits and the span limit of a topic.
func (c *HandlerConsumer) setLimits(t *topic, s Settings) {
	t.limits.setCache(s)
	t.limits.span.Store(int64(c.processing.spanLimit(s)))
}

// resizePool gives the pool a place for each worker of all dispatchers. The caller holds
// tuning.
func (c *HandlerConsumer) resizePool() {
	size := c.workers()
	c.runMu.Lock()
	p := c.pool
	c.runMu.Unlock()
	if p != nil {
		p.Resize(size)
	}
}

// workers returns how many handlers can run at a time.
func (c *HandlerConsumer) workers() int {
	n := 0
	for _, d := range c.dispatchers() {
		d.mu.Lock()
		n += d.limit
		d.mu.Unlock()
	}
	return n
}

// Pause stops pulling a topic's queues and handling its messages until Resume is called.
// Running calls finish, and the queues stay assigned.
func (c *HandlerConsumer) Pause(topic string) error { return c.setPaused(topic, true) }

// Resume ends a pause.
func (c *HandlerConsumer) Resume(topic string) error { return c.setPaused(topic, false) }

func (c *HandlerConsumer) setPaused(topic string, paused bool) error {
	c.tuning.Lock()
	defer c.tuning.Unlock()
	d, err := c.subscribed(topic)
	if err != nil {
		return err
	}
	if d.topic.paused.Swap(paused) == paused {
		return nil
	}
	c.log.Info("pause of a topic changed", "topic", topic, "paused", paused)
	d.paused.Store(paused)
	c.updatePause()
	return nil
}

// updatePause pauses the retry topic while all others are paused: it has retried messages of
// all topics. Then it wakes what is not paused any more. The caller holds tuning.
func (c *HandlerConsumer) updatePause() {
	paused := true
	for _, d := range c.dispatchers() {
		paused = paused && d.paused.Load()
	}
	if t := c.retries.topic; t != nil {
		t.paused.Store(paused)
	}
	for _, d := range c.dispatchers() {
		d.wakeWorkers()
	}
	for _, q := range c.queues() {
		if !q.topic.paused.Load() {
			q.resumePull()
		}
	}
}

// tune changes what a dispatcher works with.
func (d *dispatcher) tune(s Settings) {
	d.batch.Store(int32(s.Batch))
	if old := d.rate.Load(); old == nil || s.Rate == 0 || newLimiter(s.Rate).share != old.share {
		d.rate.Store(newLimiter(s.Rate))
	}
	d.mu.Lock()
	d.limit = s.Concurrency
	d.surplus.Store(d.active > d.limit)
	for _, l := range d.lanes {
		d.offerLocked(l) // one lane may have more workers now
	}
	d.mu.Unlock()
	d.endWait()
}

// blockedLocked reports whether no worker may take anything.
func (d *dispatcher) blockedLocked() bool { return d.waiting || d.paused.Load() }

// endWait ends the wait for the rate and wakes the workers.
func (d *dispatcher) endWait() {
	d.mu.Lock()
	d.waiting = false
	d.mu.Unlock()
	d.wakeWorkers()
}

// wakeWorkers starts a worker if there is work that it may take. That worker starts more
// as needed.
func (d *dispatcher) wakeWorkers() {
	kick(d.topic.wake)
	d.mu.Lock()
	wake := d.ready.Len() > 0 && !d.blockedLocked() && d.addWorkerLocked()
	d.mu.Unlock()
	if wake {
		d.startWorker()
	}
}

// waitForRate keeps workers from taking anything for a while.
func (d *dispatcher) waitForRate(wait time.Duration) {
	d.mu.Lock()
	first := !d.waiting
	d.waiting = true
	d.mu.Unlock()
	if first {
		d.c.timers.after(wait, d.unblock)
	}
}

// reserve charges the rate with up to n messages. It returns the limiter that it has charged,
// nil if there is none, or how long to wait until the rate allows any.
func (d *dispatcher) reserve(n int) (r *limiter, wait time.Duration) {
	if r = d.rate.Load(); r == nil || n <= 0 {
		return nil, 0
	}
	return r, max(r.reserve(n, time.Now()), 0)
}
