package topology_test

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/grpcmq"
	"github.com/gorocketmq/rocketmq/internal/broker"
	"github.com/gorocketmq/rocketmq/internal/broker/config"
	"github.com/gorocketmq/rocketmq/internal/server/mfile"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/topology"
)

// addBroker starts a further broker at the name servers of a test cluster, whose own brokers are in DefaultCluster.
func addBroker(t *testing.T, c *testbroker.Cluster, cluster, name string, topics ...wire.TopicConfig) *broker.Broker {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	cfg := config.Default()
	cfg.Name, cfg.Cluster, cfg.Listener, cfg.NameServers = name, cluster, l, c.NameServers()
	cfg.Store.FS, cfg.Store.Dir, cfg.Store.CommitLogFileSize = mfile.NewMemory(), name, 8<<20
	cfg.Store.DiskUsage = func(string) (float64, error) { return 0, nil }
	b, err := broker.Start(t.Context(), cfg)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, b.Close(context.Background())) })
	require.NoError(t, b.PutTopics(t.Context(), append(topics, wire.NewTopicConfig("registered"))...)) // waits for the name servers
	return b
}

func topicWith(name string, read, write, perm int32) wire.TopicConfig {
	c := wire.NewTopicConfig(name)
	c.ReadQueues, c.WriteQueues, c.Perm = read, write, perm
	return c
}

const readWrite = wire.PermRead | wire.PermWrite

var billing = topology.Plan{Topics: []topology.Topic{{Name: "orders"}}, Groups: []topology.Group{{Name: "billing"}}}

func differences(t *testing.T, p topology.Plan, client *rocketmq.Client) string {
	t.Helper()
	report, err := p.Check(t.Context(), client)
	require.Error(t, err)
	return report.String()
}

func requireNoDifference(t *testing.T, compare func(context.Context, *rocketmq.Client) (topology.Report, error), client *rocketmq.Client) {
	t.Helper()
	report, err := compare(t.Context(), client)
	require.NoError(t, err)
	require.Zero(t, report)
}

// An added broker gets the group as an operator has set it up, although the plan names none of these settings.
func TestAddedBrokerLacksAGroup(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Declare(billing))
	client := cluster.Client(t)
	a := admin.New(client)
	require.NoError(t, a.SetGroup(t.Context(), admin.GroupConfig{Name: "billing", MaxRetries: new(2), Broadcasting: new(false)}))
	addBroker(t, cluster, "DefaultCluster", "idle")
	requireNoDifference(t, billing.Check, client)

	addBroker(t, cluster, "DefaultCluster", "added", topicWith("orders", 8, 8, readWrite))
	require.Equal(t, "group billing at added does not exist\n    rmq group create billing", differences(t, billing, client))
	requireNoDifference(t, billing.Create, client)
	requireNoDifference(t, billing.Check, client)
	got, err := a.Group(t.Context(), "billing")
	require.NoError(t, err)
	require.Equal(t, admin.Group{Name: "billing", Brokers: []string{"added", "broker-a", "idle"}, Enabled: true, MaxRetries: 2}, got)
}

func TestBrokersOfANewTopicGetTheGroups(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Declare(topology.Plan{Groups: billing.Groups}))
	addBroker(t, cluster, "DefaultCluster", "added")
	client := cluster.Client(t)
	requireNoDifference(t, billing.Create, client)
	requireNoDifference(t, billing.Check, client)
}

func TestGroupIsCopiedWhileAnotherBrokerHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Brokers(3), testbroker.Topic("orders", 1))
		cluster.Kill("broker-b")
		time.Sleep(time.Second)
		requireNoDifference(t, billing.Create, cluster.Client(t))
		cluster.Restart("broker-b")
		cluster.Freeze("broker-c")
		client := cluster.Client(t)
		require.Contains(t, differences(t, billing, client), "group billing at broker-b does not exist")
		_, err := billing.Create(t.Context(), client)
		require.NoError(t, err)
		_, err = billing.Check(t.Context(), client)
		require.NoError(t, err)
	})
}

func TestQueuesThatNobodyReads(t *testing.T) {
	for name, c := range map[string]struct {
		topic wire.TopicConfig
		want  string
	}{
		"unread queues": {topicWith("orders", 4, 8, readWrite),
			"topic orders has 8 write queues but 4 read queues at added, so some messages are never read\n    rmq topic create orders --queues 8"},
		"write-only": {topicWith("orders", 8, 8, wire.PermWrite),
			"topic orders is write-only at added, so its messages there are never read\n    rmq topic update orders --access read-write"},
		"shrinking": {topicWith("orders", 8, 4, readWrite), ""},
		"draining":  {topicWith("orders", 8, 8, wire.PermRead), ""},
	} {
		t.Run(name, func(t *testing.T) {
			p := topology.Plan{Topics: billing.Topics}
			cluster := testbroker.New(t, testbroker.Declare(p))
			addBroker(t, cluster, "DefaultCluster", "added", c.topic)
			client := cluster.Client(t)
			if c.want == "" {
				requireNoDifference(t, p.Check, client)
				return
			}
			_, err := p.Create(t.Context(), client)
			require.Error(t, err)
			require.Equal(t, c.want, differences(t, p, client))
		})
	}
}

// An operator may have disabled the group on purpose, so Create leaves it so.
func TestDisabledGroup(t *testing.T) {
	client := testbroker.New(t, testbroker.Brokers(2), testbroker.Declare(billing)).Client(t)
	require.NoError(t, admin.New(client).SetGroup(t.Context(), admin.GroupConfig{Name: "billing", Enabled: new(false)}))
	_, err := billing.Create(t.Context(), client)
	require.Error(t, err)
	require.Equal(t, "group billing has Enabled false at broker-a\n    rmq group update billing --enabled=true", differences(t, billing, client))
}

func TestPlanForOneCluster(t *testing.T) {
	ctx := t.Context()
	cluster := testbroker.New(t, testbroker.Declare(billing))
	addBroker(t, cluster, "eu", "eu-a")
	client := cluster.Client(t)
	a := admin.New(client)
	require.NoError(t, a.SetGroup(ctx, admin.GroupConfig{Name: "billing", Enabled: new(false), Cluster: "DefaultCluster"}))
	p := topology.Plan{Cluster: "eu", Topics: []topology.Topic{{Name: "orders", Queues: 2}, {Name: "seats"}}, Groups: billing.Groups}
	require.Equal(t, `topic orders does not exist in cluster eu
    rmq topic create orders --type normal --queues 2 --cluster eu
topic seats does not exist in cluster eu
    rmq topic create seats --type normal --cluster eu
group billing does not exist in cluster eu
    rmq group create billing --cluster eu`, differences(t, p, client))

	p.Groups = append([]topology.Group{{Name: "mails"}}, p.Groups...)
	requireNoDifference(t, p.Create, client)
	requireNoDifference(t, p.Check, client)
	topic, err := a.Topic(ctx, "seats")
	require.NoError(t, err)
	require.Len(t, topic.Brokers, 1)
	group, err := a.Group(ctx, "mails")
	require.NoError(t, err)
	require.Equal(t, []string{"eu-a"}, group.Brokers)

	cluster.Kill("broker-a")
	p.Topics = append(p.Topics, topology.Topic{Name: "later"})
	requireNoDifference(t, p.Create, client) // An outage of another cluster does not matter.

	p.Topics[0].Type = topology.FIFO
	p.Groups[0].Ordered = true
	require.Equal(t, `topic orders has the type NORMAL at eu-a, not FIFO
    rmq topic create orders --type fifo --cluster eu
group mails has Ordered false at eu-a
    rmq group update mails --ordered=true --cluster eu`, differences(t, p, client))
}

// A broker that is down may have the topic, so creating it at the others could move sharding keys.
func TestOutageInTheClusterIsNoMissingTopic(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Declare(billing))
	addBroker(t, cluster, "eu", "eu-a")
	owner := addBroker(t, cluster, "eu", "eu-b", topicWith("orders", 8, 8, readWrite))
	client := cluster.Client(t)
	p := topology.Plan{Cluster: "eu", Topics: billing.Topics}
	requireNoDifference(t, p.Check, client)
	require.NoError(t, owner.Close(t.Context()))
	report, err := p.Create(t.Context(), client)
	require.ErrorIs(t, err, admin.ErrBrokerMissing)
	require.Empty(t, report.Differences)
}

func TestUnknownCluster(t *testing.T) {
	client := testbroker.New(t).Client(t)
	p := topology.Plan{Cluster: "eu", Topics: billing.Topics, Groups: billing.Groups}
	report, err := p.Create(t.Context(), client)
	require.ErrorIs(t, err, rocketmq.ErrUnavailable)
	require.ErrorContains(t, err, "cluster eu: none of its brokers is registered with the name servers; the known clusters are DefaultCluster")
	require.Empty(t, report.Differences)
}

func TestClusterBehindAProxy(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Proxy(), testbroker.Declare(billing))
	p := topology.Plan{Cluster: "DefaultCluster", Topics: []topology.Topic{{Name: "orders"}, {Name: "seats"}}}
	for _, addr := range []string{cluster.NameServers()[0], cluster.Endpoints()} {
		client, err := rocketmq.NewClient(rocketmq.WithNameServers(addr), grpcmq.Enable())
		require.NoError(t, err)
		defer client.Close(t.Context())
		report, err := p.Check(t.Context(), client)
		require.ErrorContains(t, err, "topic seats does not exist")
		require.Len(t, report.Differences, 1)
		require.Contains(t, report.NotChecked, "the settings of cluster DefaultCluster: a proxy does not show them")
	}
}
