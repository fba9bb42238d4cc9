package consume

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
	"github.com/gorocketmq/rocketmq/internal/sdk/send"
	"github.com/gorocketmq/rocketmq/internal/sdk/view"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
)

// Package dispatch decides which messages are moved, and package view what their copies look like. This file sends
// the copies. The overflow topic is then read like any other, for the handler of its subscription.

// Limits of the copies that are on their way, and of their attempts.
const (
	copiesAtOnce    = 16384
	copyBytesAtOnce = 32 << 20
	copyRetries     = 2
	// copyTimeouts is how many request timeouts a copy may take. Many wait for each other, and one that times out may be stored all the same.
	copyTimeouts = 4
)

// overflow is the [dispatch.Mover] of a subscription.
type overflow struct {
	consumer *HandlerConsumer
	topic    *topic
	moved    atomic.Int64
}

// newOverflow makes the overflow of a subscription. The caller adds its topic.
func (c *HandlerConsumer) newOverflow(of *topic, s Settings) (*overflow, error) {
	t, err := c.makeTopic(*s.Overflow, selector.All(), s, overflowTopic)
	if err != nil {
		return nil, err
	}
	if t.wireName == of.wireName || c.topics.checkNew(t) != nil {
		return nil, fmt.Errorf("the overflow of %q needs a topic of its own, and the consumer already reads %q", of.name, t.name)
	}
	t.origin, t.perKey = of, true
	return &overflow{consumer: c, topic: t}, nil
}

// openCopies returns the pipeline for the sends to overflow topics, or nil once the consumer has abandoned its messages.
func (c *HandlerConsumer) openCopies() *send.Pipeline {
	c.tuning.Lock()
	defer c.tuning.Unlock()
	if c.copies == nil && c.handlers.Err() == nil {
		h := *c.hc.Handle
		h.Hooks = nil // They are for messages of the application.
		timeout := copyTimeouts * c.requestTimeout()
		c.copies = send.New(send.Config{
			Handle: &h, Group: wire.GroupGoProducer, Total: timeout, Attempt: timeout, Extendable: true, Retries: copyRetries,
			WeakAck: true, AutoBatch: true, Messages: copiesAtOnce, MostMessages: copiesAtOnce, Bytes: copyBytesAtOnce,
		})
	}
	return c.copies
}

// closeCopies ends the sends to overflow topics.
func (c *HandlerConsumer) closeCopies(ctx context.Context) error {
	c.tuning.Lock()
	copies := c.copies
	c.tuning.Unlock()
	if copies == nil {
		return nil
	}
	return copies.Close(ctx)
}

func (t *topic) isOverflow() bool { return t.origin != nil && !t.retry }

// Ready implements [dispatch.Mover]. Over gRPC a group starts at the end of a topic, so it must have started before the first copy.
func (o *overflow) Ready() bool {
	t := o.topic
	if _, pops := t.ownership().(*popped); !pops {
		return t.firstRoute() != nil
	}
	s, ok := t.c.table.find(rocketmq.Queue{Topic: t.name, ID: int(wire.AnyQueue)}, assigned).(*poppedTopic)
	return ok && s.started.Load() && s.src.OffsetsInitialized()
}

// Movable implements [dispatch.Mover].
func (o *overflow) Movable(m cache.Message) bool {
	return !m.Meta().Undecoded && m.View.Topic == o.topic.origin.name
}

// Move implements [dispatch.Mover].
func (o *overflow) Move(ctx context.Context, key dispatch.MovedKey, msgs []cache.Message, done func(i int, err error)) {
	t, c := o.topic, o.consumer
	var bySelector selector.QueueSelector
	if t.sendersChooseQueues() {
		bySelector = queueOfKey(key)
	}
	// If the group or the pipeline has ended, nothing waits for the messages any more.
	c.group.Go(func(context.Context) {
		copies := c.openCopies()
		if copies == nil {
			return
		}
		for i, m := range msgs {
			options := send.Options{Selector: bySelector, SysFlag: view.CompressionOf(m.Meta().SysFlag)}
			copies.SendAsync(ctx, view.Moved(m.View, t.origin.wireName, c.Group(), t.written), options, func(_ rocketmq.SendResult, err error) {
				if err == nil {
					o.moved.Add(1)
				}
				done(i, err)
			})
		}
	})
}

// queueOfKey keeps the copies of a key in one queue, so that keys in other queues do not wait for them. The even
// queues are for keys with slow calls, and the odd ones for bursts of quick calls.
func queueOfKey(key dispatch.MovedKey) selector.QueueFunc {
	return func(_ *rocketmq.Message, queues []rocketmq.Queue, avoid string) (int, error) {
		home := 2 * wire.JumpIndex(key.Name, (len(queues)+1)/2)
		if key.Quick && len(queues) > 1 {
			home = 2*wire.JumpIndex(key.Name, len(queues)/2) + 1
		}
		for i := range queues {
			if at := (home + 2*i) % len(queues); queues[at].Broker != avoid {
				return at, nil
			}
		}
		return home, nil
	}
}

// screenOverflow is the [dispatch.FeedConfig.Screen] of an overflow topic.
func (t *topic) screenOverflow(v *rocketmq.MessageView) (Outcome, bool) {
	switch by := v.Properties.Get(wire.PropMovedBy); {
	case by != "" && by != t.c.Group(): // It stays in the topic for that group.
		return Outcome{Kind: dispatch.Done}, true
	case by == "" || v.Topic != t.origin.name:
		t.c.log.Warn("an overflow topic has a message that its subscription has not moved there", "message", v, "subscription", t.origin.name)
		return dispatch.Unclaimed(), true
	}
	return t.c.retries.screenEarly(v)
}

// Inside is embedded in the consumers of package consumer. It lets [OverflowTopics] reach them without a public name.
type Inside struct{ consumer *HandlerConsumer }

// Hide returns the Inside of a consumer.
func Hide(c *HandlerConsumer) Inside { return Inside{c} }

func (in Inside) handlerConsumer() *HandlerConsumer { return in.consumer }

// OverflowTopics returns their names for a consumer of any type.
func OverflowTopics(consumer any) (names []string) {
	in, ok := consumer.(interface{ handlerConsumer() *HandlerConsumer })
	if !ok {
		return nil
	}
	for _, t := range in.handlerConsumer().topics.all() {
		if t.isOverflow() {
			names = append(names, t.name)
		}
	}
	return names
}

// SlowKeys returns by key how many messages wait for the limit of their key, and by topic how many have been moved.
func (c *HandlerConsumer) SlowKeys() (heldBack map[string]int, moved map[string]int64) {
	heldBack, moved = make(map[string]int), make(map[string]int64)
	for _, h := range c.dispatcher.Handlers() {
		h.HeldBack(heldBack)
	}
	for _, t := range c.topics.all() {
		if t.overflow != nil {
			moved[t.name] = t.overflow.moved.Load()
		}
	}
	return heldBack, moved
}
