package producer

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"

	"github.com/apache/rocketmq-client-go/v2/internal/engine"
	"github.com/apache/rocketmq-client-go/v2/primitive"
)

// keepFor is how long the queues of a broker that is down stay in the list for selectors, so that keys keep
// their queues over a restart. The engine notices an outage at once, the official client within this time.
const keepFor = 30 * time.Second

// topicQueues is the list from which the selector chooses for a topic.
type topicQueues struct {
	order engine.Order // from the first send on

	mu    sync.Mutex // guards all below
	list  []rocketmq.Queue
	since time.Time // when a broker of list went down; zero if none is
}

func (p *defaultProducer) queuesOf(topic string) *topicQueues {
	v, known := p.topics.Load(topic)
	if !known {
		t := &topicQueues{order: cmp.Or(p.order, p.user.QueueOrder(topic))}
		if v, known = p.topics.LoadOrStore(topic, t); !known {
			engine.Log.Info("order of the brokers for the queue selector; ROCKETMQ_GO_QUEUE_ORDER overrides it", "topic", topic, "order", t.order)
		}
	}
	return v.(*topicQueues)
}

// queueOf returns the queue that the producer's selector chooses.
func (p *defaultProducer) queueOf(ctx context.Context, m *primitive.Message) (q rocketmq.Queue, err error) {
	t := p.queuesOf(m.Topic)
	e, err := p.engine(variant{order: t.order})
	if err != nil {
		return q, err
	}
	now, err := e.Queues(ctx, m.Topic)
	if err != nil {
		return q, engine.Err(err)
	}
	list := t.update(ctx, p.user.Client, now)
	for range min(max(p.opts.retries, 0), 16) + 1 {
		i, err := p.choose(m, list, q.Broker)
		if err != nil {
			return q, err
		}
		if q = list[i]; slices.Contains(now, q) {
			return q, nil
		}
	}
	return q, fmt.Errorf("%w: the broker of queue %s is down; keys keep their queues for %s", rocketmq.ErrUnavailable, q, keepFor)
}

// update takes the queues that the route has now, and returns the list.
func (t *topicQueues) update(ctx context.Context, c *rocketmq.Client, now []rocketmq.Queue) []rocketmq.Queue {
	t.mu.Lock()
	list, since := t.list, t.since
	t.mu.Unlock()
	same := slices.Equal(list, now)
	switch {
	case same && since.IsZero():
		return list
	case same || list == nil:
		list, since = now, time.Time{}
	case since.IsZero() && lacksDeadBroker(ctx, c, list, now):
		since = time.Now()
	case time.Since(since) < keepFor:
		return list
	default:
		engine.Log.Warn("the queues of a topic have changed, so keys move and may be handled out of order", "topic", now[0].Topic, "before", len(list), "now", len(now))
		list, since = now, time.Time{}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.list, t.since = list, since
	return list
}

// lacksDeadBroker reports whether a broker of before is missing in now because it is down. One that is up has
// been made read-only, or was only in the route of TBW102, which a topic has until it is created.
func lacksDeadBroker(ctx context.Context, c *rocketmq.Client, before, now []rocketmq.Queue) bool {
	missing := map[string]bool{}
	for _, q := range before {
		missing[q.Broker] = true
	}
	for _, q := range now {
		delete(missing, q.Broker)
	}
	for _, topic := range []string{now[0].Topic, "TBW102"} {
		if len(missing) > 0 {
			route, _ := admin.New(c).Route(ctx, topic) // without an answer, they count as down
			for _, b := range route.Brokers {
				if b.Addrs[0] != "" {
					delete(missing, b.Name)
				}
			}
		}
	}
	return len(missing) > 0
}
