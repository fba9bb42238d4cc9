package consume

import (
	"context"
	"log/slog"
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
	"github.com/gorocketmq/rocketmq/internal/sdk/lease"
	"github.com/gorocketmq/rocketmq/internal/sdk/offset"
	"github.com/gorocketmq/rocketmq/selector"
)

var testQueue = rocketmq.Queue{Topic: "T", Broker: "b", ID: 3}

// noDelivery leaves messages in the cache.
type noDelivery struct{ delivery }

func (noDelivery) open(*cursor) {}

func (noDelivery) stop(cur *cursor) { cur.Stop() }

func (noDelivery) drain(_ context.Context, q *queue) bool {
	<-q.serving().Idle()
	return false
}

// heldLocks has exclusive leases that are always held.
type heldLocks struct{ lease.Keeper }

func (heldLocks) Exclusive() bool { return true }
func (heldLocks) HandsOver() bool { return true }

// newTestConsumer returns a core without a network. Its queue is at offset 3, which is committed, and has no goroutine.
func newTestConsumer(t *testing.T) (*core, *topic, *queue) {
	rt, err := client.New(client.Config{
		NameServers: []string{"ns:1"},
		Dial:        func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed },
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, rt.Close(context.Background())) })
	c := newCore(Config{Runtime: rt, Logger: slog.New(slog.DiscardHandler)}, role{})
	c.group, c.delivery, c.offsets = run.NewGroup(t.Context()), noDelivery{}, brokerOffsets{c, commitAgain}
	c.handlers, c.cancelHandlers = context.WithCancelCause(t.Context())
	tp, err := c.newTopic("T", selector.All(), Settings{CacheMessages: 1000, CacheBytes: 1 << 20})
	require.NoError(t, err)
	tp.route.Store(&client.Route{Brokers: map[string]client.Broker{testQueue.Broker: {Addrs: map[int64]string{0: "master:1", 1: "replica:1"}}}})
	return c, tp, addQueue(c, tp, testQueue, 3)
}

func addQueue(c *core, t *topic, key rocketmq.Queue, next int64) *queue {
	q := c.newQueue(t, key)
	q.open(q.attempt, offset.Start{Offset: next})
	q.served = q.cursor
	c.table.add(q)
	q.stage = assigned
	return q
}

// fill puts pages of one message each into the cache.
func fill(q *queue, pages int) (out []*cache.Page) {
	for range pages {
		next := q.cursor.Next()
		p := cache.NewPage([]rocketmq.MessageView{{Offset: next}}, []cache.Meta{{}})
		q.cursor.Add(p, 0, next+1)
		out = append(out, p)
	}
	return out
}

func finishAll(cur *cursor, ps ...*cache.Page) {
	for _, p := range ps {
		cur.Finish(p, 0)
	}
}

// newTestPuller returns one that has chosen its server.
func newTestPuller(q *queue, suggested int64) *puller {
	p := q.cursor.newPuller()
	p.suggested = suggested
	p.status.asked, p.status.replica = p.server()
	p.status.connAddr = p.status.asked
	return p
}
