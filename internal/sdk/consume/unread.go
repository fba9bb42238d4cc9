package consume

import (
	"slices"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Warnings about messages that the group does not get, which a consumer cannot prevent. Those about
// its members are in package groupcheck.

// warnExpired warns if the answer to a pull says that messages from the offset asked on are gone. It
// reports whether they are.
func (q *queue) warnExpired(asked int64, h *wire.PullResponse) bool {
	gone := min(h.MinOffset, h.NextOffset) - asked
	if gone > 0 {
		q.c.log.Warn("messages have expired at the broker before they were read", "queue", q.key, "count", gone, "asked", asked, "next", h.NextOffset)
	}
	return gone > 0
}

// warnUnreadable warns once of queues that producers send to, but that cannot be read.
func (t *topic) warnUnreadable() {
	route := t.route.Load()
	if route == nil || route == t.division.checked {
		return
	}
	readable := make(map[client.Queue]bool, len(route.Readable))
	for _, q := range route.Readable {
		readable[q] = true
	}
	var hidden []rocketmq.Queue
	for _, q := range route.Publish {
		if !readable[q] {
			hidden = append(hidden, rocketmq.Queue{Topic: t.name, Broker: q.Broker, ID: int(q.ID)})
		}
	}
	if len(hidden) > 0 && !slices.Equal(hidden, t.division.hidden) {
		t.c.log.Warn("queues are written to, but the settings of the topic forbid reading them", "queues", listQueues(hidden))
	}
	t.division.checked, t.division.hidden = route, hidden
}

// warnRemoved warns if a revoked queue has unread messages, and its broker no longer offers it.
func (q *queue) warnRemoved() {
	route := q.topic.route.Load()
	if route == nil {
		return
	}
	if _, listed := route.Brokers[q.key.Broker]; !listed ||
		slices.Contains(route.Readable, client.Queue{Topic: q.topic.wireName, Broker: q.key.Broker, ID: int32(q.key.ID)}) {
		return
	}
	q.mu.Lock()
	unread := q.cursor.status.max - q.cursor.resumeOffsetLocked()
	q.mu.Unlock()
	if unread > 0 {
		q.c.log.Warn("a queue with unread messages can no longer be read", "queue", q.key, "at_least", unread)
	}
}
