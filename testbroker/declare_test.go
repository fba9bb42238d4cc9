package testbroker_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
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
