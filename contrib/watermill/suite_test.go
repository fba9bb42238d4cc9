package watermillrmq

import (
	"crypto/rand"
	"log/slog"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/tests"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func pubSub(t *testing.T, c *testbroker.Cluster, group string) (*Publisher, *Subscriber) {
	client := append(c.ClientOptions(), rocketmq.WithRequestTimeout(30*time.Second), rocketmq.WithLogger(slog.New(slog.DiscardHandler)))
	pub, err := NewPublisher(PublisherConfig{
		Client:   client,
		Producer: []producer.Option{producer.WithTimeout(30 * time.Second)},
		// The suite expects order among messages with the same payload.
		ShardingKey: func(_ string, m *message.Message) string { return string(m.Payload) },
	})
	require.NoError(t, err)
	sub, err := NewSubscriber(SubscriberConfig{Client: client, ConsumerGroup: group, NackDelay: time.Millisecond, Queues: 4})
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, pub.Close())
		require.NoError(t, sub.Close())
	})
	return pub, sub
}

func TestSuite(t *testing.T) {
	c := testbroker.New(t)
	features := tests.Features{
		ConsumerGroups:    true,
		GuaranteedOrder:   true,
		Persistent:        true,
		GenerateTopicFunc: func(ctx tests.TestContext) string { return "events." + string(ctx.TestID) },
	}
	// No RestartServiceCommand: TestReconnect fails whenever the last message arrives before
	// the test has noted it as published. TestRestart stands in for it.
	tests.TestPubSub(t, features,
		func(t *testing.T) (message.Publisher, message.Subscriber) { return pubSub(t, c, "suite") },
		func(t *testing.T, group string) (message.Publisher, message.Subscriber) { return pubSub(t, c, group) })
}

// This test of the suite needs a group for each subscriber; the others need a shared one.
func TestNewGroupReceivesOldMessages(t *testing.T) {
	c := testbroker.New(t)
	tests.TestNewSubscriberReceivesOldMessages(t,
		tests.TestContext{TestID: tests.NewTestID(), Features: tests.Features{NewSubscriberReceivesOldMessages: true}},
		func(t *testing.T) (message.Publisher, message.Subscriber) { return pubSub(t, c, rand.Text()) })
}
