package consumer

import (
	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/consume"
)

// ByKey makes an [Ordered] consumer keep the order of each sharding key instead of each queue.
// Messages with one key are handled one after the other, in the order in which they were stored.
// Different keys are handled at once, up to [Concurrency], and take turns after each call. A call gets
// messages of one key.
//
// A message without a key may belong to any, because Java's producers can choose a queue by a key that they do not store.
// So it keeps its place in its queue: it waits for all earlier messages, and all later ones wait for it.
//
// A message with a key that fails or hangs holds back only its key. The other keys of its queue go on until
// they are [Span] offsets ahead of it, or the queue has reached [CacheBytes]. Health
// then shows [StateWaitingForKey]. The committed offset stays at the first unfinished message, so
// after a crash the messages that were ahead are handled again, in the order of their keys. To keep a queue
// going while a key is retried, set Span above the number of messages that the queue gets in that time.
//
// Keys finish out of order, but a queue has one offset. So before the consumer closes or gives a queue away, it
// finishes the messages that others have overtaken, and the next owner repeats nothing. It starts such calls for three quarters of
// the drain timeout ([WithDrainTimeout]), or of the time that Close was given. It does not wait for
// a paused topic, for a message that fails again at its fifth attempt or later, or through a pause
// of more than a tenth of that time. It then tells the next owner which later messages are finished. Other
// clients repeat them, and so does POP.
//
// After a dead letter, its key goes on with the next message. If that must not happen, as in a ledger, set no limit
// of attempts, or let the handler mark the key as frozen in your database and store its later messages there.
//
// Members with and without ByKey can share a group. It cannot be changed with Tune.
func ByKey() SubscribeOption {
	return setting(func(s *consume.Settings) { s.ByKey, s.Key = true, nil })
}

// ByKeyFunc is like [ByKey] for producers that set no sharding key: key derives it from a message,
// and may read the body. Order exists only within a queue, so the producers must still send all
// messages of a key to one queue. key is called concurrently for different queues, and must return
// soon. If it returns "" or panics, the message has no key, and so holds back its queue.
// A nil key is the same as ByKey.
func ByKeyFunc(key func(m *rocketmq.MessageView) string) SubscribeOption {
	return setting(func(s *consume.Settings) { s.ByKey, s.Key = true, key })
}

// checkOrder reports subscriptions that do not fit the order of the consumer.
func (c *config) checkOrder(k kind, ordered, broadcast bool) {
	for _, s := range c.subs {
		c.checkPerKey(s, ordered, broadcast)
		c.checkBatchWait(s.topic, s.set, ordered)
		if s.set.ByKey && k != kindOrdered {
			c.fault("ByKey", "topic %q: only a consumer of NewOrdered keeps the order of keys", s.topic)
		}
	}
}
