package testbroker_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/topology"
)

func TestDeclareNamesTheCluster(t *testing.T) {
	plan := topology.Plan{Cluster: "eu", Topics: []topology.Topic{{Name: "orders"}}, Groups: []topology.Group{{Name: "billing"}}}
	cluster := testbroker.New(t, testbroker.Brokers(2), testbroker.Declare(plan), testbroker.Declare(topology.Plan{}))
	report, err := plan.Check(t.Context(), cluster.Client(t))
	require.NoError(t, err)
	require.Zero(t, report)

	_, err = testbroker.Start(t.Context(), testbroker.Declare(plan), testbroker.Declare(topology.Plan{Cluster: "us"}))
	require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
}

func TestDeclareStartsGroupsInTheirTopics(t *testing.T) {
	plan := topology.Plan{Topics: []topology.Topic{{Name: "orders"}}, Groups: []topology.Group{{Name: "billing", Topics: []string{"orders"}}}}
	cluster := testbroker.New(t, testbroker.Brokers(2), testbroker.Declare(plan))
	client := cluster.Client(t)
	p, err := producer.New(client)
	require.NoError(t, err)
	_, err = p.Send(t.Context(), &rocketmq.Message{Topic: "orders", Body: []byte("early")})
	require.NoError(t, err)

	c, err := consumer.NewLitePull(client, "billing", consumer.FromTopic("orders", selector.All()), consumer.StartFrom(rocketmq.StrictLatest()))
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	got, err := c.Poll(ctx)
	require.NoError(t, err)
	require.Len(t, got, 1, "the offsets of the plan count, as in production")
}
