package rocketmq_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestTopicWrittenWithItsNamespace(t *testing.T) {
	written := rocketmq.Queue{Topic: "ns%T", Broker: "broker-a"}
	plain := rocketmq.Queue{Topic: "T", Broker: "broker-a"}
	simulate(t, "results", func(t *testing.T, b *testbroker.Cluster) {
		cl, ctx := b.Client(t, rocketmq.WithNamespace("ns")), within(t, time.Minute)
		res, err := newProducer(t, cl).Send(ctx, &rocketmq.Message{Topic: "ns%T", Body: []byte("m")}, producer.To(written))
		require.NoError(t, err)
		require.Equal(t, plain, res.Queue)
		check := func(m *rocketmq.MessageView) {
			require.Equal(t, "T", m.Topic)
			require.Equal(t, plain, m.Queue)
		}

		got := make(chan *rocketmq.MessageView, 3)
		push, err := consumer.NewPush(cl, "push", fromEarliest, consumer.Subscribe("ns%T", selector.All(), consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
			got <- m
			return nil
		})))
		require.NoError(t, err)
		b.Run(t, push)
		check(<-got)
		require.Equal(t, plain, push.Health().Queues[len(push.Health().Queues)-1].Queue)
		require.NoError(t, push.Pause("ns%T"))
		require.NoError(t, push.Resume("T"))

		lite, err := consumer.NewLitePull(cl, "lite", consumer.FromQueues(written))
		require.NoError(t, err)
		require.NoError(t, lite.Seek(ctx, written, rocketmq.Earliest()))
		msgs, err := lite.Poll(ctx)
		require.NoError(t, err)
		check(msgs[0])
		require.NoError(t, lite.Commit(ctx, written))

		pull, err := consumer.NewPull(cl, "pull")
		require.NoError(t, err)
		page, err := pull.Pull(ctx, consumer.Request{Queue: written})
		require.NoError(t, err)
		check(page.Messages[0])

		simple, err := consumer.NewSimple(cl, "simple", fromEarliest, consumer.FromTopic("ns%T", selector.All()))
		require.NoError(t, err)
		ds, err := simple.Receive(ctx, 1, time.Minute)
		require.NoError(t, err)
		check(ds[0].MessageView)

		_, err = newProducer(t, cl).SendBatch(ctx, []*rocketmq.Message{{Topic: "T", Body: []byte("m")}, {Topic: "ns%T", Body: []byte("m")}})
		require.NoError(t, err)
		require.NoError(t, lite.Close(ctx))
		moved, err := admin.New(cl).SkipBacklog(ctx, "ns%lite", "ns%T")
		require.NoError(t, err)
		require.Equal(t, plain, moved[0].Queue)
		lag, err := admin.New(cl).Lag(ctx, "ns%lite")
		require.NoError(t, err)
		require.Equal(t, "lite", lag.Group)
	}, testbroker.Topic("ns%T", 1))
}
