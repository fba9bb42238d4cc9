package topology_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/event"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/topology"
)

func TestCoversComparesEventsWithTheirTopics(t *testing.T) {
	key := func(s *string) string { return *s }
	all := []topology.TopicType{"", topology.Normal, topology.FIFO, topology.Delay, topology.Transaction, topology.Priority, topology.Lite, topology.Mixed}
	for _, c := range []struct {
		event     event.Type[string]
		needs     topology.TopicType
		refusedBy []topology.TopicType
	}{
		{event.Type[string]{}, topology.Normal, []topology.TopicType{topology.FIFO}},
		{event.Type[string]{ShardingKey: key}, topology.FIFO, []topology.TopicType{"", topology.Normal, topology.Priority, topology.Lite}},
		{event.Type[string]{ShardingKey: key, Delay: rocketmq.DelayLevel(1)}, topology.Delay, []topology.TopicType{"", topology.Normal, topology.FIFO, topology.Priority, topology.Lite}},
	} {
		c.event.Topic = "T"
		require.Equal(t, topology.Topic{Name: "T", Type: c.needs}, c.event.Needs())
		for _, declared := range all {
			err := topology.Plan{Topics: []topology.Topic{{Name: "T", Type: declared}}}.Covers(nil, c.event)
			if slices.Contains(c.refusedBy, declared) {
				require.ErrorIs(t, err, rocketmq.ErrInvalidOption, "%s in %s", c.needs, declared)
			} else {
				require.NoError(t, err, "%s in %s", c.needs, declared)
			}
		}
	}
}

func subscribe(topic string) consumer.HandlerOption {
	return consumer.Subscribe(topic, selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error { return nil }))
}

func TestCoversAcceptsWhatCanBeRight(t *testing.T) {
	client := testbroker.New(t).Client(t)
	p := topology.Plan{Topics: plan.Topics, Groups: append(slices.Clone(plan.Groups), topology.Group{Name: "gateways", LiteParent: "orders"})}
	service := consumer.Combine()
	service.Add(consumer.NewOrdered(client, "ledger", subscribe("orders")))
	service.Add(consumer.NewPush(testbroker.New(t).Client(t), "ledger", subscribe("orders"), consumer.Broadcast(consumer.MemoryOffsets())))
	service.Add(consumer.NewPush(client, "billing", subscribe("orders"), subscribe("%DLQ%ledger")))
	service.Add(consumer.NewStreams(client, "gateways", subscribe("orders")))
	require.NoError(t, service.Err())
	require.NoError(t, p.Covers(service))
}

func TestCoversReportsAllMismatches(t *testing.T) {
	client := testbroker.New(t).Client(t)
	inner := consumer.Combine()
	inner.Add(consumer.NewPush(client, "mails", subscribe("users")))
	service := consumer.Combine()
	service.Add(inner, nil)
	service.Add(consumer.NewPush(client, "ledger", subscribe("orders")))
	service.Add(consumer.NewOrdered(client, "billing", subscribe("orders")))
	service.Add(consumer.NewStreams(testbroker.New(t).Client(t), "billing", subscribe("orders")))
	require.NoError(t, service.Err())

	err := plan.Covers(service, event.Type[int]{Topic: "seats"}, event.Type[string]{Topic: "seats"}, event.Type[int]{Topic: "orders"}, nil)
	require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
	require.Equal(t, `an event has the topic "seats", which is not in the plan
topic "orders" has the type FIFO, but an event of it has no ShardingKey, so Apache's proxy refuses the event
event 3 is nil
group "mails" subscribes to the topic "users", which is not in the plan
group "mails" has a consumer, but is not in the plan
group "ledger" is Ordered in the plan, but has a consumer that keeps no order
group "billing" has an ordered consumer, but is not Ordered in the plan
group "billing" has a consumer of lite topics, but no LiteParent in the plan`,
		strings.ReplaceAll(err.Error(), rocketmq.ErrInvalidOption.Error()+": topology: ", ""))

	require.ErrorContains(t, topology.Plan{Groups: []topology.Group{{Name: "a.b"}}}.Covers(nil), `group "a.b"`)
}

func TestCoversKnowsOverflowTopics(t *testing.T) {
	service := consumer.Combine()
	handler := consumer.Each(func(context.Context, *rocketmq.MessageView) error { return nil })
	service.Add(consumer.NewPush(testbroker.New(t).Client(t), "senders",
		consumer.Subscribe("hooks", selector.All(), handler, consumer.PerKey(1), consumer.Overflow("slow-hooks"))))
	require.NoError(t, service.Err())
	p := topology.Plan{Topics: []topology.Topic{{Name: "hooks", Type: topology.FIFO}}, Groups: []topology.Group{{Name: "senders"}}}
	require.ErrorContains(t, p.Covers(service), `"slow-hooks", which is not in the plan`)
	p.Topics = append(p.Topics, topology.Topic{Name: "slow-hooks", Type: topology.FIFO})
	require.ErrorContains(t, p.Covers(service), `overflow topic "slow-hooks" with the type FIFO`)
	p.Topics[1].Type = ""
	require.NoError(t, p.Covers(service))
}
