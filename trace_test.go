package rocketmq_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/sdk/msgtrace"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

// All roles record traces. Trace messages cause no further records.
func TestClientTrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 1), testbroker.Topic("all", 1))
		cl := c.Client(t, rocketmq.WithTrace("all"))
		from := func(topic string) consumer.HandlerOption {
			return consumer.Subscribe(topic, selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error { return nil }))
		}
		c.Run(t, consumer.Combine(
			must(consumer.NewPush(cl, "push", from("T"))),
			must(consumer.NewOrdered(cl, "ordered", from("T"))),
			must(consumer.NewPush(cl, "reader", from("all"))),
		))
		m := &rocketmq.Message{Topic: "T", Body: []byte("x")}
		must(must(producer.New(cl)).Send(t.Context(), m))
		tp := must(txn.NewProducer(cl, "txn", func(context.Context, *rocketmq.MessageView) (txn.State, error) { return txn.Commit, nil }))
		require.NoError(t, must(tp.Begin(t.Context(), m)).Commit(t.Context()))
		time.Sleep(20 * time.Second)

		kinds := func(topic string) map[string]int {
			n := map[string]int{}
			for _, m := range c.Messages(topic) {
				for r := range msgtrace.Records(string(m.Body)) {
					kind, _, _ := strings.Cut(r, "\x01")
					n[kind]++
				}
			}
			return n
		}
		require.Equal(t, map[string]int{"Pub": 2, "EndTransaction": 1, "SubBefore": 4, "SubAfter": 4}, kinds("all"))
	})
}

func TestInvalidTraceTopic(t *testing.T) {
	for _, topic := range []string{"a b", wire.TopicHalf} {
		_, err := rocketmq.NewClient(rocketmq.WithNameServers("127.0.0.1:1"), rocketmq.WithTrace(topic))
		require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
		require.ErrorContains(t, err, "WithTrace")
	}
}

func TestCloudTraceTopicGetsTheRegion(t *testing.T) {
	simulate(t, "send and consume", func(t *testing.T, b *testbroker.Cluster) {
		// Only a cloud has such a topic, so the client gets no further than asking for its route.
		b.On().Topic("rmq_sys_TRACE_DATA_DefaultRegion").Observe(func(*testbroker.Call) {})
		without := b.On().Topic("rmq_sys_TRACE_DATA_").Optional().Observe(func(*testbroker.Call) {})
		cl := b.Client(t, rocketmq.WithTrace("rmq_sys_TRACE_DATA_"))
		c, err := consumer.NewPush(cl, "G", fromEarliest, consumer.Subscribe("T", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error { return nil })))
		require.NoError(t, err)
		b.Run(t, c)
		_, err = newProducer(t, cl).Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("m")})
		require.NoError(t, err)
		time.Sleep(time.Minute)
		require.Zero(t, without.Hits())
	})
}
