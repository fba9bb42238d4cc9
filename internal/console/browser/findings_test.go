package browser

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// The overview and the list of groups show a stuck group, a failing one, and a broker that has died. Long
// names cut off no column.
func TestFindings(t *testing.T) {
	const topic, failing = "fulfilment-warehouse-order-events", "fulfilment-warehouse-label-printing"
	b, c := open(t, testbroker.Brokers(2), testbroker.Topic(topic, 2))
	p, err := producer.New(c.Client(t))
	require.NoError(t, err)
	for i := range 12 {
		_, err := p.Send(t.Context(), event(topic, 1000+i))
		require.NoError(t, err)
	}
	subscribe := func(handle func(*rocketmq.MessageView) error) consumer.HandlerOption {
		return consumer.Subscribe(topic, selector.All(), consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error { return handle(m) }))
	}
	earliest := consumer.StartFrom(rocketmq.Earliest())
	stuck, err := consumer.NewOrdered(c.Client(t), "billing", earliest, subscribe(func(m *rocketmq.MessageView) error {
		if m.Keys[0] == "order-1004" {
			return errors.New("charge declined: \x1b[31mno such account\x07")
		}
		return nil
	}))
	require.NoError(t, err)
	broken, err := consumer.NewPush(c.Client(t), failing, earliest, subscribe(func(*rocketmq.MessageView) error { return errors.New("printer: HTTP 503") }))
	require.NoError(t, err)
	healthy, err := consumer.NewPush(c.Client(t), "audit", earliest, subscribe(func(*rocketmq.MessageView) error { return nil }))
	require.NoError(t, err)
	for _, member := range []testbroker.Runner{stuck, broken, healthy} {
		c.Run(t, member)
	}

	b.visit("/")
	b.sees(`\x1b[31mno such account\a`)
	b.sees("printer: HTTP 503")
	b.inspect("overview-findings")
	b.visit("/groups")
	b.sees("stuck-queue")
	b.inspect("groups-findings")
	b.visit("/groups/" + failing)
	b.sees("Findings")
	b.inspect("group-failing")

	c.Kill("broker-b")
	defer c.Restart("broker-b") // for the consumers to close
	b.visit("/")
	b.sees("missing-broker")
	b.sees("1 of 2")
	b.inspectAny("overview-missing")
	b.visit("/groups")
	b.sees("A broker is missing")
	b.inspectAny("groups-missing")
}
