package consumer

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/filter"
	"github.com/gorocketmq/rocketmq/internal/sdk/consume"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
)

// setting implements SubscribeOption, TuneOption and CacheOption.
type setting func(s *consume.Settings)

func (f setting) applySubscribe(s *consume.Settings) { f(s) }
func (f setting) applyLitePull(c *config)            { f(&c.cache) }
func (setting) tunable()                             {}

func defaultSettings() consume.Settings {
	return consume.Settings{
		Concurrency: defaultConcurrency, Batch: defaultBatch,
		CacheMessages: defaultCacheMessages, CacheBytes: defaultCacheBytes, Span: defaultSpan,
	}
}

func applySettings[O SubscribeOption](s *consume.Settings, opts []O) {
	for _, o := range opts {
		if any(o) != nil {
			o.applySubscribe(s)
		}
	}
}

// subscription is a topic with its handler.
type subscription struct {
	topic   string
	expr    selector.Expr
	handler Handler
	set     consume.Settings
}

// inner converts the subscription for package consume.
func (s *subscription) inner() consume.Subscription {
	return consume.Subscription{Topic: s.topic, Expr: s.expr, Handle: s.handler.Handle, Settings: s.set}
}

// topicFilter is a topic of a consumer without handlers.
type topicFilter struct {
	topic string
	expr  selector.Expr
}

// Subscribe passes the messages of a topic that e selects to h. A consumer can have one
// subscription for each topic. While it has none it is no member of its group; see
// [Push.Subscribe].
//
// The members of a group should have the same subscriptions, except during a deployment. A member does not skip a message that
// another member's filter selects. If it pulls, its queue waits at that message until the queue moves or the other member
// has left. If it pops, it receives nothing while its filter does not cover the others'. Both count as [rocketmq.StuckFilter].
// With access control, this needs the permission Get for the group. It does not work at a port that only has gRPC.
//
// All members need the same [WithStrategy]. Members compare themselves when the group or a route changes, at most once a minute. They log
// a warning for differences, for queues that nobody owns, and for clients with the same id. Behind a proxy they cannot
// see all of these, and over gRPC none.
//
// The topic can be %DLQ%group, the dead letters of a group. It does not exist before the
// first one, unless it is created with package admin. Its messages have their original
// Topic, except that those of a [Simple] may name a retry topic. Their Attempt is the broker's count, not the number
// of calls. If h fails, they are retried
// in this process, regardless of [WithMaxAttempts], and hold the offset of their queue
// until h returns nil or skips them with [DeadLetter]. A [Push] waits 1 s, 5 s, 10 s, 30 s
// and then a minute each time, or exactly as long as [RetryAfter] says.
func Subscribe(topic string, e selector.Expr, h Handler, opts ...SubscribeOption) HandlerOption {
	return option(func(c *config) {
		if mistake, ok := h.(consume.InvalidHandler); ok {
			c.fault("Subscribe", "%w", mistake.Err)
			return
		}
		s := subscription{topic, e, h, defaultSettings()}
		applySettings(&s.set, opts)
		c.checkTopic("Subscribe", topic, e, slices.ContainsFunc(c.subs, func(o subscription) bool { return o.topic == topic }))
		if h == nil {
			c.fault("Subscribe", "topic %q: the handler is nil", topic)
		} else if f, ok := h.(HandlerFunc); ok && f == nil {
			c.fault("Subscribe", "topic %q: the handler function is nil", topic)
		}
		c.checkSettings(topic, s.set)
		if s.set.BatchWait > 0 && s.set.Batch == 1 {
			c.fault("BatchWait", "topic %q: a call has one message, so there is nothing to wait for; add Batch", topic)
		}
		c.subs = append(c.subs, s)
	})
}

// FromTopic makes a [LitePull] or [Simple] consumer receive the messages of a topic
// that e selects. It can be given once for each topic. All members of a group should
// have the same topics with the same expressions; see [Subscribe].
func FromTopic(topic string, e selector.Expr) interface {
	LitePullOption
	SimpleOption
} {
	return option(func(c *config) {
		c.checkTopic("FromTopic", topic, e, slices.ContainsFunc(c.topics, func(o topicFilter) bool { return o.topic == topic }))
		c.topics = append(c.topics, topicFilter{topic, e})
	})
}

// FromQueues makes a [LitePull] consumer read exactly these queues, no matter who else
// reads them. The consumer does not join its group; it only commits offsets in the
// group's name. [LitePull.Assign] changes the queues later, so the list may be empty at
// first. FromQueues cannot be combined with [FromTopic].
func FromQueues(queues ...rocketmq.Queue) LitePullOption {
	return option(func(c *config) {
		for _, q := range queues {
			if err := checkQueue(q); err != nil {
				c.fault("FromQueues", "%w", err)
			}
		}
		c.fromQueues = true
		c.queues = append(c.queues, queues...)
	})
}

// Concurrency is how many calls of the subscription's handler run at once, over all
// queues. The default is 20, and the limit 65,536. An [Ordered] consumer makes one call at a time
// for each queue, or with [ByKey] for each key.
//
// If the member has several queues of the topic, or the group's retry queue, a single
// queue gets at most three quarters of the calls. So a queue whose handlers hang does not
// stop the others. That does not apply with [BatchWait], whose calls mix the queues, or to the keys of [PerKey].
func Concurrency(n int) TuneOption {
	return setting(func(s *consume.Settings) { s.Concurrency = n })
}

// Batch is how many messages are passed to a handler in one call at most. The default is 1, and the limit 1024.
// Without [BatchWait], a call never waits for messages, and only gets messages that one pull of one
// queue has returned: 32 at Apache's brokers by default, and otherwise up to 256.
func Batch(n int) TuneOption { return setting(func(s *consume.Settings) { s.Batch = n }) }

// BatchWait lets a [Batch] fill with the messages of all queues, and with retries. A call begins when its batch is full, or when
// its oldest message has waited for d. The default, 0, does not wait. It needs Batch, and is refused with an order or [PerKey].
//
// A call also begins when a cache is too full to get more, so leave [CacheMessages] at least as large as the batch.
// A [Pop] has one cache for the topic, so it needs a multiple for several full calls at once.
//
// A call that fails as a whole costs all of its messages an attempt; return a [BatchError] if you know which are at fault. At the last
// attempt of a message, such a call is repeated in halves, so that only a message that also fails alone becomes a dead letter.
//
// A member that stops or gives a queue away does not wait. Messages that have not begun go to the next member. With POP and
// gRPC that can raise their Attempt, as [Pop] describes. Over gRPC, a message does not wait at the last delivery that its group allows.
// A slow call holds up the handover of all queues that it has messages of. If a queue is taken from it, which ends its
// context, the messages of other queues lose no attempt.
func BatchWait(d time.Duration) TuneOption {
	return setting(func(s *consume.Settings) { s.BatchWait = d })
}

// checkBatchWait reports a wait that is invalid, or that the consumer cannot use.
func (c *config) checkBatchWait(topic string, s consume.Settings, ordered bool) {
	if s.BatchWait == 0 {
		return
	}
	c.duration("BatchWait", s.BatchWait)
	if ordered {
		c.fault("BatchWait", "topic %q: a consumer that keeps an order cannot fill a batch across queues", topic)
	} else if s.PerKey != nil {
		c.fault("BatchWait", "topic %q: with PerKey a call has one key, so it cannot fill across keys", topic)
	}
}

// CacheMessages is how many messages of each queue are kept in memory: those that were
// pulled and are not done, or, with a [LitePull], not returned yet. The queue is not
// pulled while it has more. The default is 1000; one pull may exceed it. Pulls that are sent ahead
// count, too, so this is also the most that a queue delivers in one round trip to its broker. Raise it
// if your brokers are far away. With a filter, such pulls transfer some messages twice, but none is handled twice.
//
// With [ByKey] or [PerKey], a value below [Span] has no effect, so that one key does not stop the others earlier.
func CacheMessages(n int) CacheOption {
	return setting(func(s *consume.Settings) { s.CacheMessages = n })
}

// CacheBytes is like [CacheMessages], for the size of the messages. The default is
// 100 MiB for each queue. rocketmq.WithCacheLimit limits all queues together, by default to 256 MiB.
//
// The cache has bodies as they were sent, and they are decompressed for each call of a
// handler or each poll. A batch ends when the bodies that were decompressed for it reach this size.
func CacheBytes(n int) CacheOption {
	return setting(func(s *consume.Settings) { s.CacheBytes = n })
}

// Span is how far handlers may get ahead of a queue's first message that is not done, in
// offsets; one pull may exceed it. After a crash all of it may be handled again. The default is 2000, like
// consumeConcurrentlyMaxSpan of Java's client. It has no effect on an [Ordered]
// consumer without [ByKey], and none on a [Pop] without [PerKey].
func Span(offsets int) TuneOption {
	return setting(func(s *consume.Settings) { s.Span = offsets })
}

// Rate limits how many messages the subscription's handler gets each second, over all
// queues and including retries. It may be a fraction. The default, 0, means no limit.
// Calls are spread evenly: after a pause the handler catches up a tenth of a second at
// most. The limit is for each member, so three members handle three times as many.
func Rate(perSecond float64) TuneOption {
	return setting(func(s *consume.Settings) { s.Rate = perSecond })
}

// checkTopic reports an invalid topic or expression.
func (c *config) checkTopic(option, topic string, e selector.Expr, twice bool) {
	if err := wire.ValidateTopic(topic); err != nil {
		c.fault(option, "%w", err)
	}
	if err := validateExpr(e, c.relaxed); err != nil {
		c.fault(option, "topic %q: %w", topic, err)
	}
	if twice {
		c.fault(option, "topic %q is subscribed twice; one subscription can name several tags", topic)
	}
}

// validateExpr is like Expr.Validate. With relaxed validation a tag may be a star or contain single bars:
// they are usually mistakes, but Apache's clients and brokers take them for ordinary characters.
func validateExpr(e selector.Expr, relaxed bool) error {
	err := e.Validate()
	if err == nil || !relaxed || e.Type() != filter.TypeTag {
		return err
	}
	tags := strings.Split(e.String(), " || ")
	mask := strings.NewReplacer("|", "_", "*", "_")
	for i, tag := range tags {
		tags[i] = mask.Replace(tag)
	}
	if selector.Tags(tags...).Validate() != nil {
		return err
	}
	return nil
}

// checkSettings reports invalid options of a subscription.
func (c *config) checkSettings(topic string, s consume.Settings) {
	if n := s.Concurrency; n < 1 || n > maxConcurrency {
		c.fault("Concurrency", "topic %q: %d is outside of 1 to %d", topic, n, maxConcurrency)
	}
	if n := s.Batch; n < 1 || n > maxBatch {
		c.fault("Batch", "topic %q: %d is outside of 1 to %d", topic, n, maxBatch)
	}
	if s.Span < 1 {
		c.fault("Span", "topic %q: %d is not positive", topic, s.Span)
	}
	if r := s.Rate; math.IsNaN(r) || math.IsInf(r, 0) || r < 0 {
		c.fault("Rate", "topic %q: %v must be 0, which is no limit, or a positive number of messages a second", topic, r)
	}
	c.checkCache("topic \""+topic+"\": ", s)
}

func (c *config) checkCache(where string, s consume.Settings) {
	if s.CacheMessages < 1 {
		c.fault("CacheMessages", "%s%d is not positive", where, s.CacheMessages)
	}
	if s.CacheBytes < 1 {
		c.fault("CacheBytes", "%s%d is not positive", where, s.CacheBytes)
	}
}
