package browser

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// runShop fills a cluster. The group billing gives up on order-1042, and analytics is offline.
func runShop(t *testing.T, c *testbroker.Cluster) {
	a := admin.New(c.Client(t))
	topics := map[string]int{"orders": 240, "payments": 187, "shipments": 96, "stock-changes": 1310, "refunds": 0}
	for topic := range topics {
		c.CreateTopic(topic, 2)
	}
	for group, topic := range map[string]string{"analytics": "orders", "search-index": "stock-changes", "ledger": "payments"} {
		_, err := a.ResetOffset(t.Context(), group, topic, rocketmq.Earliest())
		require.NoError(t, err)
	}
	consume(t, c, "shipping", func(context.Context, *rocketmq.MessageView) error { return nil })
	consume(t, c, "billing", charge)
	for topic, n := range topics {
		for i := range n {
			_, err := a.Send(t.Context(), event(topic, 1000+i))
			require.NoError(t, err)
		}
	}
}

func event(topic string, n int) *rocketmq.Message {
	return &rocketmq.Message{
		Topic: topic, Tag: []string{"changed", "placed", "placed"}[n%3], Keys: []string{fmt.Sprint("order-", n)},
		Properties: map[string]string{"region": "eu-west"},
		Body: fmt.Appendf(nil, `{"order":%d,"customer":%q,"total":{"amount":%d.90,"currency":"EUR"},"express":%t}`,
			n, []string{"Li Wei", "Omar Haddad", "Ana Souza", "Jon Berg"}[n%4], 9+n*37%200, n%2 == 0),
	}
}

func charge(_ context.Context, m *rocketmq.MessageView) error {
	switch {
	case m.Keys[0] != "order-1042":
		return nil
	case m.Attempt == 1:
		return consumer.RetryAfter(time.Second, errors.New("the payment gateway returned 503"))
	}
	return consumer.DeadLetter(errors.New("charge declined: the card has expired"))
}

func consume(t *testing.T, c *testbroker.Cluster, group string, f func(context.Context, *rocketmq.MessageView) error) {
	p, err := consumer.NewPush(c.Client(t, rocketmq.WithInstanceName(group+"-1"), rocketmq.WithTrace("")), group,
		consumer.Subscribe("orders", selector.All(), consumer.Each(f)))
	require.NoError(t, err)
	c.Run(t, p)
}
