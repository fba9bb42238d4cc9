//go:build interop

package interop

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
)

// priorities checks that a priority selects the queue, also in SendBatch, and that a POP consumer gets
// the highest first.
func priorities(t *testing.T, c *cluster) {
	const topic = "Priorities"
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	cl := c.clientAs(t, "", "")
	require.NoError(t, admin.New(cl).CreateTopic(ctx, admin.TopicConfig{Name: topic, Queues: queues, Attributes: map[string]string{"message.type": "PRIORITY"}}))
	c.waitTopic(t, topic)

	p, err := producer.New(cl, producer.WithTimeout(patience), producer.WithAttemptTimeout(patience))
	require.NoError(t, err)
	levels := []int{3, 0, 100, 5, 1, 6}
	var batch []*rocketmq.Message
	for _, level := range levels {
		batch = append(batch, &rocketmq.Message{Topic: topic, Body: fmt.Append(nil, level), Priority: rocketmq.PriorityLevel(level)})
	}
	results, err := p.SendBatch(ctx, batch)
	require.NoError(t, err)
	for i, r := range results {
		require.Equal(t, min(levels[i], queues-1), r.Queue.ID)
	}
	require.Eventually(t, func() bool { // messages reach their queues shortly after the answer
		stats, err := admin.New(cl).TopicStats(ctx, topic)
		return err == nil && stats.Messages() == int64(len(levels))
	}, patience, 20*time.Millisecond)

	s, err := consumer.NewSimple(cl, "priorities", consumer.FromTopic(topic, selector.All()), consumer.StartFrom(rocketmq.Earliest()))
	require.NoError(t, err)
	var got []string
	for range levels {
		ms, err := s.Receive(ctx, 1, time.Minute)
		require.NoError(t, err)
		require.Equal(t, string(ms[0].Body), ms[0].Priority().String())
		require.NoError(t, ms[0].Ack(ctx))
		got = append(got, string(ms[0].Body))
	}
	require.Equal(t, []string{"100", "6", "5", "3", "1", "0"}, got)
	pairing("our producer, priorities", c.name+" -> our simple consumer", "messages %d in order of priority", len(got))

	const backlog = 2000
	for i := range backlog {
		p.SendAsync(ctx, &rocketmq.Message{Topic: topic, Body: []byte("x"), Priority: rocketmq.PriorityLevel(i % queues)}, nil)
	}
	require.NoError(t, p.Flush(ctx))
	require.Eventually(t, func() bool {
		stats, err := admin.New(cl).TopicStats(ctx, topic)
		return err == nil && stats.Messages() == int64(len(levels)+backlog)
	}, patience, 20*time.Millisecond)
	running, stop := context.WithCancel(ctx)
	defer stop()
	var order []int
	var tap popTap
	tapped, err := rocketmq.NewClient(rocketmq.WithNameServers(c.namesrv), rocketmq.WithRequestTimeout(patience), rocketmq.WithDialer(tap.dial))
	require.NoError(t, err)
	defer tapped.Close(ctx)
	pop, err := consumer.NewPop(tapped, "priorities-pop", consumer.StartFrom(rocketmq.Earliest()),
		consumer.Subscribe(topic, selector.All(), consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
			if order = append(order, m.Queue.ID); len(order) == len(levels)+backlog {
				stop()
			}
			return nil
		}), consumer.Concurrency(1)))
	require.NoError(t, err)
	require.NoError(t, pop.Run(running))
	require.Len(t, order, len(levels)+backlog)
	require.NoError(t, tapped.Close(ctx))
	// Apache's broker responds to about one in 700 sequential requests with a lower level, so the consumer is held to
	// the broker's order. TestPopKeepsPrioritiesDuringABacklog has the order of the levels.
	require.Equal(t, tap.queues, order, "a fast handler gets a backlog in the broker's order")
	require.Zero(t, tap.overlaps, "concurrent requests make the broker skip queues")
}

// popTap reads the POP requests and responses of a client.
type popTap struct {
	mu       sync.Mutex
	inFlight int
	overlaps int   // responses with messages while another request was in flight
	queues   []int // of the messages in the responses
}

func (p *popTap) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return &popConn{Conn: conn, tap: p, pops: map[int32]bool{}}, nil
}

type popConn struct {
	net.Conn
	tap           *popTap
	pops          map[int32]bool // by opaque
	written, read bytes.Buffer   // incomplete frames
}

func (c *popConn) Write(b []byte) (int, error) {
	if err := c.observe(&c.written, b); err != nil {
		return 0, err
	}
	return c.Conn.Write(b)
}

func (c *popConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	return n, cmp.Or(err, c.observe(&c.read, b[:n]))
}

func (c *popConn) observe(stream *bytes.Buffer, b []byte) error {
	c.tap.mu.Lock()
	defer c.tap.mu.Unlock()
	stream.Write(b)
	for stream.Len() >= 8 {
		size, err := wire.FrameSize(stream.Bytes(), 16<<20)
		if err != nil || size > stream.Len() {
			return err
		}
		var f wire.Frame
		if err := f.Decode(stream.Next(size)); err != nil {
			return err
		}
		switch {
		case f.Code == wire.ReqPopMessage:
			c.pops[f.Opaque] = true
			c.tap.inFlight++
		case stream == &c.read && f.IsResponse() && c.pops[f.Opaque]:
			if err := c.tap.recordResponse(f.Body); err != nil {
				return err
			}
		}
	}
	return nil
}

func (p *popTap) recordResponse(body []byte) error {
	p.inFlight--
	if len(body) > 0 && p.inFlight > 0 {
		p.overlaps++
	}
	for len(body) > 0 {
		var r wire.Record
		size, err := wire.DecodeRecord(body, &r)
		if err != nil {
			return err
		}
		p.queues = append(p.queues, int(r.QueueID))
		body = body[size:]
	}
	return nil
}
