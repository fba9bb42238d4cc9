package consume

import (
	"context"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
)

// A consumer is made of the core, and one implementation of each of the interfaces in this file. The core
// calls them for events of queues and for pages, never for single messages.

// ownership decides which sources a consumer has.
type ownership interface {
	// assign returns the queues of a topic that the consumer is to have. Without an
	// assignment it keeps those that it has. An assignment can come with an error.
	// It is called for several topics at the same time.
	assign(ctx context.Context, t *topic) (*assignment, error)
	// acquire starts those that are new. Those that fail to start are retried at the next
	// rebalance.
	acquire(ctx context.Context, all []gained) error
}

// assignment is what [ownership.assign] decides for one topic.
type assignment struct {
	queues []rocketmq.Queue
	shared bool          // the group has other members, which may have had the queues until now
	again  time.Duration // assign again after this time, 0 for as usual
}

// offsets stores the offsets up to which queues are done.
type offsets interface {
	// commit stores the offsets that have changed. It logs errors and does not wait for
	// a broker's answer: what was not stored is stored with a later call.
	commit(ctx context.Context, qs []*queue)
	// commitNow waits until the offsets are stored. With all set it also stores those
	// that were sent before without an answer.
	commitNow(ctx context.Context, qs []*queue, all bool) error
	// commitLast is commitNow for a queue whose next owner may have begun.
	commitLast(ctx context.Context, q *queue) error
	// atBrokers reports whether the offsets are those of the group at the brokers.
	atBrokers() bool
	// withPulls reports whether pulls carry offsets.
	withPulls() bool
	// cacheEmpty is called when all messages in the cache of a queue are done.
	cacheEmpty()
}

// delivery takes messages from the caches of pulled queues to the application. Only drain may block.
type delivery interface {
	// open prepares a new cursor.
	open(cur *cursor)
	// assigned is called when a queue has been assigned.
	assigned(q *queue)
	// deliver takes a page that has come into the cache.
	deliver(cur *cursor, p *cache.Page)
	// stop stops the cache, and drops what waits for delivery.
	stop(cur *cursor)
	// drain waits until the delivered messages of a revoked queue are done, or their time is up. It
	// reports whether the queue has been taken back instead.
	drain(ctx context.Context, q *queue) (takenBack bool)
}
