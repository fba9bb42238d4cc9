package consumer_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// A consumer whose cache is full, or that is paused, makes no pull that could tell it about a deleted topic.
func TestTopicIsCreatedAgainBetweenPulls(t *testing.T) {
	send := func(t *testing.T, b *testbroker.Cluster, body string, tags ...string) {
		var batch []*rocketmq.Message
		for _, tag := range tags {
			batch = append(batch, &rocketmq.Message{Topic: "T", Tag: tag, Body: []byte(body)})
		}
		_, err := newProducer(t, b.Client(t)).SendBatch(t.Context(), batch)
		require.NoError(t, err)
		time.Sleep(100 * time.Millisecond)
		synctest.Wait()
	}
	recreate := func(t *testing.T, b *testbroker.Cluster) {
		require.NoError(t, admin.New(b.Client(t)).DeleteTopic(t.Context(), "T"))
		time.Sleep(time.Second)
		b.CreateTopic("T", 1)
		send(t, b, "new", "wanted", "wanted", "wanted")
	}
	open := func(t *testing.T, b *testbroker.Cluster) *consumer.LitePull {
		c, err := consumer.NewLitePull(b.Client(t), "G", consumer.FromTopic("T", selector.Tags("wanted")), consumer.CacheMessages(1))
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, c.Close(context.Background())) })
		require.NoError(t, c.Ready(t.Context()))
		return c
	}
	firstNewOffset := func(t *testing.T, c *consumer.LitePull) int64 {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for m, err := range c.Messages(ctx) {
			require.NoError(t, err)
			if string(m.Body) == "new" {
				return m.Offset
			}
		}
		return -1
	}
	queue := rocketmq.Queue{Topic: "T", Broker: "broker-a"}

	simulate(t, "a seek into the old topic", func(t *testing.T, b *testbroker.Cluster) {
		send(t, b, "old", "wanted", "wanted", "wanted")
		c := open(t, b)
		time.Sleep(100 * time.Millisecond)
		recreate(t, b)
		require.NoError(t, c.Seek(t.Context(), queue, rocketmq.AtOffset(1)))
		require.Zero(t, firstNewOffset(t, c))
	})
	simulate(t, "the filter has left out the last message", func(t *testing.T, b *testbroker.Cluster) {
		send(t, b, "old", "wanted", "other")
		c := open(t, b)
		time.Sleep(100 * time.Millisecond)
		recreate(t, b)
		require.Zero(t, firstNewOffset(t, c))
	})
	type pausable interface {
		Run(context.Context) error
		Ready(context.Context) error
		Pause(topic string) error
		Resume(topic string) error
	}
	kinds := map[string]func(*testing.T, *rocketmq.Client, consumer.HandlerOption) pausable{
		"Push": func(t *testing.T, cl *rocketmq.Client, subscription consumer.HandlerOption) pausable {
			return newPush(t, cl, subscription)
		},
		"Ordered": func(t *testing.T, cl *rocketmq.Client, subscription consumer.HandlerOption) pausable {
			c, err := consumer.NewOrdered(cl, "G", subscription)
			require.NoError(t, err)
			return c
		},
	}
	for name, newConsumer := range kinds {
		simulate(t, "the filter has left out all messages of "+name, func(t *testing.T, b *testbroker.Cluster) {
			send(t, b, "old", "other", "other")
			pulls := b.On(testbroker.PullMessage).Topic("T").Hold()
			offsets := make(chan int64, 3)
			handle := consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
				offsets <- m.Offset
				return nil
			})
			c := newConsumer(t, b.Client(t), consumer.Subscribe("T", selector.Tags("wanted"), handle, consumer.Concurrency(1)))
			b.Run(t, c)
			time.Sleep(100 * time.Millisecond)
			require.NoError(t, c.Pause("T"))
			pulls.Release()
			time.Sleep(100 * time.Millisecond)
			recreate(t, b)
			require.NoError(t, c.Resume("T"))
			require.Zero(t, <-offsets)
		})
	}
}
