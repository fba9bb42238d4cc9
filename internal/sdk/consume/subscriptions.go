package consume

import (
	"context"
	"fmt"
	"slices"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
)

// Subscriptions can be added, removed, changed and paused at any time, also before Run.

// subscribed returns a topic with a handler, which may be named with the namespace or without.
func (c *HandlerConsumer) subscribed(topic string) (*topic, error) {
	name := c.cfg.Runtime.Wrap(topic)
	for _, t := range c.topics.all() {
		if t.wireName == name && !t.retry && !t.isOverflow() {
			return t, nil
		}
	}
	return nil, fmt.Errorf("%w: the consumer of group %q has no subscription of topic %q", rocketmq.ErrInvalidOption, c.cfg.Group, topic)
}

// addSubscription adds a topic and its handler. Calls must not overlap.
func (c *HandlerConsumer) addSubscription(s Subscription) error {
	t, err := c.newTopic(s.Topic, s.Expr, s.Settings)
	if err != nil {
		return err
	}
	if err := c.topics.checkNew(t); err != nil {
		return err
	}
	// The handler comes first: a topic can be pulled as soon as it is in the list.
	sub := dispatch.Subscription{Topic: t.name, Handle: s.Handle, Budget: t.limits.Budget, ByKey: s.ByKey, Key: s.Key}
	if s.PerKey != nil {
		sub.PerKey, t.perKey = *s.PerKey, true
	}
	if s.Overflow != nil {
		if t.overflow, err = c.newOverflow(t, s.Settings); err != nil {
			return err
		}
		sub.Mover = t.overflow
	}
	t.byKey, t.handler, c.settings[t] = s.ByKey, c.dispatcher.Add(sub, s.ofHandler()), s.Settings
	if err := c.topics.add(t); err != nil || t.overflow == nil {
		return err
	}
	t.overflow.topic.handler = t.handler
	return c.topics.add(t.overflow.topic)
}

func (s Settings) ofHandler() dispatch.Settings {
	return dispatch.Settings{Concurrency: s.Concurrency, Batch: s.Batch, BatchWait: s.BatchWait, Rate: s.Rate}
}

// SubscribedTopics returns the topics that have a handler, in the order in which they were added. That includes overflow topics.
func (c *HandlerConsumer) SubscribedTopics() (names []string) {
	for _, t := range c.topics.all() {
		if !t.retry {
			names = append(names, t.name)
		}
	}
	return names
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
	c.limitRetries()
	c.updatePause()
	c.rebalancer.noteAdded()
	return nil
}

// Unsubscribe removes a subscription. Its queues are revoked: running
// handlers finish, and the offsets are committed. Retried messages of the topic are left to
// other members.
func (c *HandlerConsumer) Unsubscribe(topic string) error {
	removed, err := c.removeSubscription(topic)
	for _, t := range removed {
		c.apply(t, nil) // without the lock, because it calls hooks
	}
	return err
}

// removeSubscription removes a subscription and returns its topics, which still have queues.
func (c *HandlerConsumer) removeSubscription(name string) ([]*topic, error) {
	c.tuning.Lock()
	defer c.tuning.Unlock()
	t, err := c.subscribed(name)
	if err != nil {
		return nil, err
	}
	delete(c.settings, t)
	removed := append(c.dependentsOf(t), t)
	for _, t := range removed {
		c.removeTopic(t)
	}
	c.dispatcher.Remove(t.handler)
	for _, q := range c.queues() {
		// Ordered retries may wait in a lane of that handler. When their queue comes back, they go to those that are left.
		if q.topic.retry && q.ordered() {
			c.revoke(q)
		}
	}
	c.limitRetries()
	c.updatePause()
	if c.topics.idle() {
		c.rebalanceSoon()
	} else {
		c.heartbeatSoon()
	}
	return removed, nil
}

// dependentsOf returns the other topics that are read for a subscription: its overflow topic, and retry topics of POP.
func (c *core) dependentsOf(origin *topic) []*topic {
	return slices.DeleteFunc(slices.Clone(c.topics.all()), func(t *topic) bool { return t.origin != origin })
}

// limitRetries gives the retry topic the cache limits of the first subscription. The caller holds tuning.
func (c *HandlerConsumer) limitRetries() {
	if retries := c.retries.topic; retries != nil && !c.topics.idle() {
		retries.setLimits(c.settings[c.topics.all()[0]])
	}
}

// Tune changes the settings of a subscription at once, unless change returns an error.
func (c *HandlerConsumer) Tune(topic string, change func(s *Settings) error) error {
	c.tuning.Lock()
	defer c.tuning.Unlock()
	t, err := c.subscribed(topic)
	if err != nil {
		return err
	}
	s := c.settings[t]
	if err := change(&s); err != nil {
		return err
	}
	c.settings[t] = s
	for _, t := range append(c.dependentsOf(t), t) {
		t.setLimits(s)
	}
	c.limitRetries()
	t.handler.Tune(s.ofHandler())
	c.wakeQueues()
	return nil
}

// Pause stops pulling a topic's queues and handling its messages until Resume is called.
// Running calls finish, and the queues stay assigned.
func (c *HandlerConsumer) Pause(topic string) error { return c.setPaused(topic, true) }

// Resume ends a pause.
func (c *HandlerConsumer) Resume(topic string) error { return c.setPaused(topic, false) }

func (c *HandlerConsumer) setPaused(topic string, paused bool) error {
	c.tuning.Lock()
	defer c.tuning.Unlock()
	t, err := c.subscribed(topic)
	if err != nil || t.paused.Swap(paused) == paused {
		return err
	}
	c.log.Info("pause of a topic changed", "topic", topic, "paused", paused)
	t.handler.SetPaused(paused)
	for _, dependent := range c.dependentsOf(t) {
		dependent.paused.Store(paused)
	}
	c.updatePause()
	return nil
}

// updatePause pauses the retry topic while all others are paused: it has retried messages of
// all topics. The caller holds tuning.
func (c *HandlerConsumer) updatePause() {
	if retries := c.retries.topic; retries != nil {
		retries.paused.Store(!slices.ContainsFunc(c.topics.all(), func(t *topic) bool { return !t.retry && !t.paused.Load() }))
	}
	c.wakeQueues()
}

// wakeQueues makes those that wait look at their limits and their pause again.
func (c *core) wakeQueues() {
	for _, q := range c.queues() {
		run.Kick(q.wake)
	}
}

// InvalidHandler is a handler with which consumer.Subscribe fails. So a package that builds handlers
// can report its mistake together with the consumer's other options.
type InvalidHandler struct{ Err error }

// Handle returns the mistake.
func (h InvalidHandler) Handle(context.Context, []*rocketmq.MessageView) error { return h.Err }
