package pairs

// LitePull and Simple call no handlers, so routes and inboxes do not apply to them. Their options
// are paired with each other: the constructor accepts the pair, and the consumer returns a message.

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/rebalance"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// A polledFeature is an option of LitePull or Simple.
type polledFeature struct {
	name   string
	option option
}

var (
	fromTopic  = polledFeature{"consumer.FromTopic", optionOf(consumer.FromTopic(topic, selector.All()))}
	fromQueues = polledFeature{"consumer.FromQueues", optionOf(consumer.FromQueues(rocketmq.Queue{Topic: topic, Broker: "broker-a"}))}

	polledFeatures = []polledFeature{
		fromTopic,
		fromQueues,
		{"consumer.WithManualCommit", optionOf(consumer.WithManualCommit())},
		{"consumer.WithPollSize", optionOf(consumer.WithPollSize(1))},
		{"consumer.CacheMessages", optionOf(consumer.CacheMessages(1))},
		{"consumer.CacheBytes", optionOf(consumer.CacheBytes(1))},
		{"consumer.StartFrom", optionOf(consumer.StartFrom(rocketmq.Earliest()))},
		{"consumer.WithStrategy", optionOf(consumer.WithStrategy(rebalance.AveragelyByCircle()))},
		{"consumer.OnRebalance", optionOf(consumer.OnRebalance(func(context.Context, consumer.Rebalance) {}))},
		{"consumer.WithDrainTimeout", optionOf(consumer.WithDrainTimeout(time.Second))},
		{"consumer.WithMaxAttempts", optionOf(consumer.WithMaxAttempts(1))},
	}
)

// litePullRefusals has the pairs that NewLitePull refuses.
var litePullRefusals = [][2]string{
	{"consumer.FromQueues", "consumer.FromTopic"},
	{"consumer.FromQueues", "consumer.WithStrategy"},
}

// simpleOptions has the options that the compiler lets NewSimple take.
var simpleOptions = []string{"consumer.FromTopic", "consumer.StartFrom", "consumer.WithDrainTimeout", "consumer.WithMaxAttempts"}

func TestLitePullPairs(t *testing.T) {
	forPolledPairs(t, func(t *testing.T, client *rocketmq.Client, a, b string, opts []option) {
		c, err := construct(consumer.NewLitePull, client, opts)
		if a == "consumer.WithMaxAttempts" || b == "consumer.WithMaxAttempts" {
			require.ErrorIs(t, err, errDoesNotCompile)
			return
		}
		if listed(litePullRefusals, a, b) {
			require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
			return
		}
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		require.NoError(t, c.Ready(ctx))
		id := sendOne(t, client)
		msgs, err := c.Poll(ctx)
		require.NoError(t, err)
		assert.Equal(t, id, msgs[0].ID)
		assert.NoError(t, c.Commit(ctx))
		assert.NoError(t, c.Close(ctx))
	})
}

func TestSimplePairs(t *testing.T) {
	forPolledPairs(t, func(t *testing.T, client *rocketmq.Client, a, b string, opts []option) {
		c, err := construct(consumer.NewSimple, client, opts)
		if !slices.Contains(simpleOptions, a) || !slices.Contains(simpleOptions, b) {
			require.ErrorIs(t, err, errDoesNotCompile)
			return
		}
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		id := sendOne(t, client)
		msgs, err := c.Receive(ctx, 1, time.Minute)
		require.NoError(t, err)
		assert.Equal(t, id, msgs[0].ID)
		assert.NoError(t, msgs[0].Ack(ctx))
		assert.NoError(t, c.Close(ctx))
	})
}

// forPolledPairs calls test for each pair, with a cluster of its own. It adds FromTopic if the pair does not say what to read.
func forPolledPairs(t *testing.T, test func(t *testing.T, client *rocketmq.Client, a, b string, opts []option)) {
	for a, b := range pairsOf(polledFeatures) {
		opts := []option{a.option, b.option}
		if names := []string{a.name, b.name}; !slices.Contains(names, fromTopic.name) && !slices.Contains(names, fromQueues.name) {
			opts = append(opts, fromTopic.option)
		}
		t.Run(a.name+"+"+b.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Topic(topic, 1))
				test(t, cluster.Client(t), a.name, b.name, opts)
			})
		})
	}
}

func sendOne(t *testing.T, client *rocketmq.Client) (id string) {
	p, err := producer.New(client)
	require.NoError(t, err)
	sent, err := p.Send(t.Context(), &rocketmq.Message{Topic: topic, Body: []byte("payment")})
	require.NoError(t, err)
	return sent.MessageID
}
