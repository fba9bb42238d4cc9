package consumer

import (
	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/consume"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// PerKey limits how many calls the subscription makes at once for one sharding key in this member, over all queues and including retries. Keys
// that wait take turns after each call, and a call gets messages of one key. Messages without a key have no such
// limit. Set [Concurrency] above calls times the number of keys that may be slow together.
//
// It is for a [Push] or a [Pop], and keeps no order. It cannot be combined with [BatchWait] or [Broadcast], or be changed with Tune.
//
// Messages that wait for their key stay in memory. Other keys of their queue go on until they are [Span] offsets ahead, or
// the queue has reached [CacheBytes]. Add [Overflow] to let them pass any backlog. A message that is postponed occupies
// one of the calls of its key, and so does a handler that has not returned after its timeout.
//
// With POP or gRPC, up to Span messages of the topic wait in memory, and the member keeps them invisible. When it closes or pauses, it gives
// them back, which raises their Attempt before Apache RocketMQ 5.5. Overflow limits that to the messages that it has not
// moved yet, and a few of the overflow topic.
func PerKey(calls int) SubscribeOption { return PerKeyFunc(calls, nil) }

// PerKeyFunc is like [PerKey], but key derives the key from a message, for example from a property. It may read the body. key is
// called concurrently, sometimes more than once for a message, and must return soon. If it returns "" or panics,
// the message has no key. A nil key is the same as PerKey.
func PerKeyFunc(calls int, key func(m *rocketmq.MessageView) string) SubscribeOption {
	return setting(func(s *consume.Settings) { s.PerKey, s.Key = &calls, key })
}

// Overflow lets other keys pass any backlog of a slow key. When messages that wait for the limit of [PerKey] stop their queue, the
// member moves them to this topic. The subscription reads that topic, too, with the same limit for each key. So slow keys only
// wait for each other.
//
// A key is watched for 250 ms before it is moved. It is not moved if, at its pace, it stops the queue for less than 2 s. Nothing
// is moved out of the overflow topic. A retry counts as a new message, and is moved if retries of its key stop the retry queue.
//
// A message is done in its queue when its copy is stored. If the copy fails, the message waits where it is. A copy needs about
// 200 more bytes of properties than its original. Over gRPC, a proxy refuses copies with more than 16 KiB of properties, or
// with a control character in one.
//
// If a member is killed, the next owner gets the originals of its latest moves again. If it handles them in place, they are handled
// twice. If it moves them again, or a response is lost, there are second copies. A member that pulls leaves those out if it has seen the first.
//
// Handlers, retries and dead letters have the original Topic, ID, Properties, BornAt and Attempt. Queue, Offset and StoredAt describe the copy.
//
// The topic must exist, or Run fails. It needs the type NORMAL, and the member needs the rights to send to it and read it. Each subscription
// needs its own. A group reads it from its beginning, whatever [StartFrom] says.
//
// A moved key waits for the keys before it in its queue, so give the topic many queues. Half of them are for keys whose calls take
// less than 200 ms. With POP or gRPC, all moved keys wait for each other, and messages are also moved when they have waited for 10 s.
// Over gRPC, each copy takes a request before Apache RocketMQ 5.5, so moves are much slower.
//
// Members without the option leave the topic to those that have it. Behind a proxy, or without the permission Get for the group, their
// share of its queues waits until they have left. To remove the option, subscribe the same handler to the topic until it has no lag.
//
// A running call does not count for the [Span], except in a static topic: the member tells the broker which later messages are done. A member
// of another client, or one with another filter, repeats these messages if it takes over the queue before the call has ended.
//
// It needs PerKey, and cannot be used for a topic of dead letters.
func Overflow(topic string) SubscribeOption {
	return setting(func(s *consume.Settings) { s.Overflow = &topic })
}

// checkPerKey reports a limit for each key or an overflow topic that is invalid, or that the consumer cannot use.
func (c *config) checkPerKey(s subscription, ordered, broadcast bool) {
	switch calls := s.set.PerKey; {
	case calls == nil:
	case *calls < 1:
		c.fault("PerKey", "topic %q: %d is not positive", s.topic, *calls)
	case ordered:
		c.fault("PerKey", "topic %q: a consumer that keeps an order makes one call for each key; use ByKey with NewOrdered", s.topic)
	case broadcast:
		c.fault("PerKey", "topic %q: with Broadcast, a restart would repeat the messages that have passed a slow key", s.topic)
	}
	if s.set.Overflow == nil {
		return
	}
	overflow := *s.set.Overflow
	switch err := wire.ValidateTopic(overflow); {
	case err != nil:
		c.fault("Overflow", "%w", err)
	case !wire.MaySendTo(overflow), wire.IsRetryTopic(overflow), wire.IsDLQTopic(overflow):
		c.fault("Overflow", "%q is not an ordinary topic", overflow)
	case ordered:
		c.fault("Overflow", "topic %q: a moved message would lose its order; raise Span instead", s.topic)
	case wire.IsDLQTopic(s.topic):
		c.fault("Overflow", "topic %q: dead letters cannot be moved", s.topic)
	case s.set.PerKey == nil:
		c.fault("Overflow", "topic %q: no key waits without a limit; add PerKey", s.topic)
	}
}
