//go:build interop

package interop

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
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
	pop, err := consumer.NewPop(cl, "priorities-pop", consumer.StartFrom(rocketmq.Earliest()),
		consumer.Subscribe(topic, selector.All(), consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
			if order = append(order, -m.Queue.ID); len(order) == len(levels)+backlog {
				stop()
			}
			return nil
		}), consumer.Concurrency(1)))
	require.NoError(t, err)
	require.NoError(t, pop.Run(running))
	require.Len(t, order, len(levels)+backlog)
	require.IsNonDecreasing(t, order, "a fast handler gets a backlog in order of priority")
}
