package consumer

import (
	"github.com/gorocketmq/rocketmq/internal/sdk/consume"
	"github.com/gorocketmq/rocketmq/selector"
)

// Subscribe adds a subscription, with the same arguments as the option [Subscribe]. It can be
// called at any time, also before Run, and does not block. The other members of the group must
// subscribe to the topic, too.
//
// Before Run it has the same effect as the option, so Run fails if the topic does not exist. A
// running consumer logs that, and waits for the topic. Call Ready to wait until it has started
// with the topic. If the group is new to the topic, the latest position ([StartFrom]) is the time
// of this call, which brokers compare with the times at which they stored the messages.
//
// If the topic is already subscribed or an argument is invalid, the error is
// [rocketmq.ErrInvalidOption]; after Close it is [rocketmq.ErrClosed].
func (m *member) Subscribe(topic string, e selector.Expr, h Handler, opts ...SubscribeOption) error {
	c := &config{wrapping: m.wrap, relaxed: m.handle.Relaxed}
	Subscribe(topic, e, h, opts...).applyPush(c)
	c.checkOrder(m.kind, m.Info().Ordered, m.Info().Broadcast)
	if c.faults == nil {
		c.attachHandlers(m)
		c.wrapHandlers()
	}
	if err := c.err(); err != nil {
		return err
	}
	defer m.noteTopics()
	return m.c.Subscribe(c.subs[0].inner())
}

// Unsubscribe removes a subscription. Running handlers can finish within the drain timeout
// ([WithDrainTimeout]); after that their context ends. The offsets are committed, so
// that the group continues there when it subscribes to the topic again. It does not block. If
// the topic is not subscribed, the error is [rocketmq.ErrInvalidOption]. After its last subscription the
// consumer leaves the group, so that the other members get its queues, until it subscribes again.
func (m *member) Unsubscribe(topic string) error {
	defer m.noteTopics()
	return m.c.Unsubscribe(topic)
}

// Tune changes options of a subscription: [Concurrency], [Rate], [Batch], [BatchWait],
// [CacheMessages], [CacheBytes] and [Span]. Other options stay as they are. It can be
// called at any time, also before Run, and does not block; running calls are not
// interrupted. If the topic is not subscribed or a value is invalid, the error is
// [rocketmq.ErrInvalidOption] and nothing changes.
func (m *member) Tune(topic string, opts ...TuneOption) error {
	return m.c.Tune(topic, func(s *consume.Settings) error {
		var c config
		applySettings(s, opts)
		c.checkSettings(topic, *s)
		c.checkBatchWait(topic, *s, m.Info().Ordered)
		return c.err()
	})
}

// Pause stops the delivery of a topic's messages until Resume is called. Running
// handlers finish, and the member keeps its queues. It can be called at any time, also
// before Run, and does not block. If the topic is not subscribed, the error is
// [rocketmq.ErrInvalidOption].
//
// Retries of the topic wait, too. They share a queue with those of other topics, which
// can be delayed if many retries wait.
//
// Other members of the group are not paused.
func (m *member) Pause(topic string) error { return m.c.Pause(topic) }

// Resume continues a topic that was paused. Its errors are those of Pause.
func (m *member) Resume(topic string) error { return m.c.Resume(topic) }
