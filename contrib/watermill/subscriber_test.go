package watermillrmq

import (
	"context"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// The consumer ends the context of the call in a rebalance, and unlocks the queue when the call returns.
func TestRevokedCallWaitsForTheAck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out, result := make(chan *message.Message), make(chan error, 1)
		call, revoke := context.WithCancel(t.Context())
		go func() { result <- forward(t.Context(), out, time.Second).Handle(call, []*rocketmq.MessageView{{}}) }()
		msg := <-out
		revoke()
		synctest.Wait()
		require.Error(t, msg.Context().Err())
		require.Empty(t, result)
		require.True(t, msg.Ack())
		require.NoError(t, <-result)
	})
}

func TestConsumerOptions(t *testing.T) {
	type key string
	c, group := testbroker.New(t, testbroker.Topic("t", 1)), GroupName("g", "t")
	pub, _ := pubSub(t, c, "g")
	var watched *consumer.Ordered
	sub, err := NewSubscriber(SubscriberConfig{
		Client: c.ClientOptions(), ConsumerGroup: "g",
		Consumer: func(group string) []consumer.OrderedOption {
			return []consumer.OrderedOption{consumer.WithMaxAttempts(1), consumer.WithMiddleware(func(next consumer.Handler) consumer.Handler {
				return consumer.HandlerFunc(func(ctx context.Context, msgs []*rocketmq.MessageView) error {
					return next.Handle(context.WithValue(ctx, key("middleware"), group), msgs)
				})
			})}
		},
		Watch: func(c *consumer.Ordered) func() {
			watched = c
			return func() { watched = nil }
		},
	})
	require.NoError(t, err)
	defer sub.Close()
	msgs, err := sub.Subscribe(context.WithValue(t.Context(), key("caller"), true), "t")
	require.NoError(t, err)
	require.NoError(t, pub.Publish("t", message.NewMessage("nacked", nil), message.NewMessage("interrupted", nil)))

	msg := <-msgs
	require.Equal(t, group, msg.Context().Value(key("middleware")))
	require.Equal(t, true, msg.Context().Value(key("caller")))
	require.Equal(t, group, watched.Health().Group)
	msg.Nack()
	require.Equal(t, "interrupted", (<-msgs).UUID)
	require.NoError(t, sub.Close())
	require.Nil(t, watched)
	require.Len(t, c.DeadLetters(group), 1, "Close does not count as an attempt")
	require.EqualValues(t, 1, c.Lag(group, "t"))
}

func TestConcurrency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("t", 32))
		pub, _ := pubSub(t, c, "g")
		for i := range 300 {
			require.NoError(t, pub.Publish("t", message.NewMessage("id", []byte(strconv.Itoa(i)))))
		}
		sub, err := NewSubscriber(SubscriberConfig{Client: c.ClientOptions(), ConsumerGroup: "g", Concurrency: 25})
		require.NoError(t, err)
		defer sub.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		msgs, err := sub.Subscribe(ctx, "t")
		require.NoError(t, err)
		unacknowledged := 0
		for range msgs {
			unacknowledged++
		}
		require.Equal(t, 25, unacknowledged)
	})
}

// One queue has an unacknowledged message for each key.
func TestByKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("t", 1))
		pub, err := NewPublisher(PublisherConfig{Client: c.ClientOptions(), ShardingKey: func(_ string, m *message.Message) string { return m.UUID }})
		require.NoError(t, err)
		defer pub.Close()
		for i := range 9 {
			require.NoError(t, pub.Publish("t", message.NewMessage(strconv.Itoa(i%3), []byte(strconv.Itoa(i)))))
		}
		sub, err := NewSubscriber(SubscriberConfig{Client: c.ClientOptions(), ConsumerGroup: "g", ByKey: true})
		require.NoError(t, err)
		defer sub.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		msgs, err := sub.Subscribe(ctx, "t")
		require.NoError(t, err)
		var got []string
		for m := range msgs {
			got = append(got, string(m.Payload))
		}
		require.ElementsMatch(t, []string{"0", "1", "2"}, got)
	})
}
