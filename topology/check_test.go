package topology_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/grpcmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/topology"
)

var plan = topology.Plan{
	Topics: []topology.Topic{{Name: "orders", Type: topology.FIFO, Queues: 4}, {Name: "a|b"}},
	Groups: []topology.Group{{Name: "ledger", Ordered: true, MaxRetries: new(3)}, {Name: "billing"}},
}

func TestCreateAndDeclareSatisfyCheck(t *testing.T) {
	for _, version := range []string{"4.5.2", "4.9.7", "5.3.2"} {
		created := testbroker.New(t, testbroker.Apache(version), testbroker.Brokers(2)).Client(t)
		_, err := plan.Create(t.Context(), created)
		require.NoError(t, err, version)
		declared := testbroker.New(t, testbroker.Apache(version), testbroker.Declare(plan)).Client(t)
		for _, client := range []*rocketmq.Client{created, declared} {
			report, err := plan.Check(t.Context(), client)
			require.NoError(t, err, version)
			require.Zero(t, report)
		}
	}
}

func TestAllDifferencesComeTogether(t *testing.T) {
	client := testbroker.New(t, testbroker.Topic("orders", 2), testbroker.Declare(topology.Plan{Groups: []topology.Group{{Name: "ledger", MaxRetries: new(5)}}})).Client(t)
	_, err := plan.Check(t.Context(), client)
	require.EqualError(t, err, `topology: the cluster differs from the plan:
topic orders has the type NORMAL at broker-a, not FIFO
    rmq topic update orders --type fifo
topic orders has 2 queues at broker-a, not 4
    rmq topic create orders --queues 4
topic a|b does not exist
    rmq topic create 'a|b' --type normal
group ledger has Ordered false and MaxRetries 5 at broker-a
    rmq group update ledger --ordered=true --max-retries 3
group billing does not exist
    rmq group create billing`)

	report, err := plan.Create(t.Context(), client)
	require.Error(t, err)
	require.Len(t, report.Differences, 3, "what exists is not changed")
}

func TestExclusiveGroup(t *testing.T) {
	planWith := func(exclusive bool) topology.Plan {
		return topology.Plan{
			Topics: []topology.Topic{{Name: "chats", Type: topology.Lite}},
			Groups: []topology.Group{{Name: "gateways", LiteParent: "chats", Exclusive: exclusive}},
		}
	}
	shared, exclusive := planWith(false), planWith(true)

	_, err := exclusive.Check(t.Context(), testbroker.New(t, testbroker.Declare(shared)).Client(t))
	require.ErrorContains(t, err, "group gateways has Exclusive false at broker-a\n    rmq group update gateways --exclusive")

	created := testbroker.New(t).Client(t)
	_, err = exclusive.Create(t.Context(), created)
	require.NoError(t, err)
	declared := testbroker.New(t, testbroker.Declare(exclusive)).Client(t)
	for _, client := range []*rocketmq.Client{created, declared} {
		for _, p := range []topology.Plan{exclusive, shared} {
			_, err := p.Check(t.Context(), client)
			require.NoError(t, err)
		}
	}
}

func TestBehindAProxy(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Proxy(), testbroker.Topic("orders", 1))
	for _, addr := range []string{cluster.NameServers()[0], cluster.Endpoints()} {
		client, err := rocketmq.NewClient(rocketmq.WithNameServers(addr), grpcmq.Enable())
		require.NoError(t, err)
		defer client.Close(t.Context())
		report, err := plan.Check(t.Context(), client)
		require.ErrorContains(t, err, "topic a|b does not exist")
		require.Len(t, report.Differences, 1)
		require.Len(t, report.NotChecked, 3)
		require.Contains(t, report.NotChecked, "the settings of group ledger: a proxy does not show them")
	}
}

func TestSilenceIsNoDifference(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Declare(plan))
		cluster.On(testbroker.QueryRoute).Drop()
		for _, compare := range []func(context.Context, *rocketmq.Client) (topology.Report, error){plan.Check, plan.Create} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			began := time.Now()
			report, err := compare(ctx, cluster.Client(t))
			require.Error(t, err)
			require.Equal(t, time.Second, time.Since(began))
			require.Empty(t, report.Differences)
			require.Len(t, report.NotChecked, 4)
		}
	})
}

func TestMistakesInAPlan(t *testing.T) {
	wrong := topology.Plan{Topics: []topology.Topic{{Name: "T", Type: "fifo"}, {Name: "T"}}, Groups: []topology.Group{{Name: "a.b"}, {Name: "G", Exclusive: true}}}
	_, err := testbroker.Start(t.Context(), testbroker.Declare(wrong))
	require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
	for _, want := range []string{`no type "fifo"`, "declared twice", `group "a.b"`, "Exclusive, but has no LiteParent"} {
		require.ErrorContains(t, err, want)
	}
	report, err := wrong.Check(t.Context(), nil)
	require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
	require.Equal(t, "not checked: the plan: it has mistakes", report.String())
}

func TestEachBrokerIsChecked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Brokers(2), testbroker.Declare(topology.Plan{Topics: plan.Topics}))
		without := func(f func(*rocketmq.Client)) {
			cluster.Kill("broker-b")
			time.Sleep(time.Second)
			f(cluster.Client(t))
			cluster.Restart("broker-b")
		}
		without(func(client *rocketmq.Client) {
			_, err := plan.Create(ctx, client)
			require.NoError(t, err)
		})
		_, err := plan.Check(ctx, cluster.Client(t))
		require.ErrorContains(t, err, "group ledger at broker-b does not exist")
		_, err = plan.Create(ctx, cluster.Client(t))
		require.NoError(t, err)

		require.NoError(t, admin.New(cluster.Client(t)).SetGroup(ctx, admin.GroupConfig{Name: "ledger", Ordered: new(false)}))
		without(func(client *rocketmq.Client) {
			require.NoError(t, admin.New(client).SetGroup(ctx, admin.GroupConfig{Name: "ledger", Ordered: new(true)}))
		})
		_, err = plan.Check(ctx, cluster.Client(t))
		require.ErrorContains(t, err, "group ledger has Ordered false at broker-b")

		cluster.Freeze("broker-b")
		report, err := plan.Check(ctx, cluster.Client(t))
		require.NoError(t, err, "a service starts while one broker hangs")
		require.Len(t, report.NotChecked, 4)
		require.Contains(t, report.NotChecked[0], "broker-b")
	})
}

// In its first second, a broker of 4.x cannot report its version.
func TestCreateAtABrokerThatHasJustStarted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Apache("4.9.7"))
		cluster.On(testbroker.Op(wire.ReqGetBrokerRuntimeInfo)).Times(40).Reply(rocketmq.CodeSystemError, "java.util.NoSuchElementException")
		_, err := plan.Create(t.Context(), cluster.Client(t))
		require.NoError(t, err)
	})
}

// The proxy would start a new group at the end of a topic that has left the memory.
func TestCreateStartsAGroupForGRPC(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Proxy(), testbroker.Topic("orders", 2), testbroker.Topic("audit", 1))
		operator, err := rocketmq.NewClient(rocketmq.WithNameServers(cluster.Addr("namesrv-0")), rocketmq.WithDialer(cluster.Dial))
		require.NoError(t, err)
		defer operator.Close(t.Context())
		for range 10 {
			_, err := admin.New(operator).Send(t.Context(), &rocketmq.Message{Topic: "orders", Body: []byte("old")})
			require.NoError(t, err)
		}
		cluster.EvictFromMemory()
		plan := topology.Plan{
			Topics: []topology.Topic{{Name: "orders"}, {Name: "audit"}},
			Groups: []topology.Group{{Name: "billing", Topics: []string{"orders"}}},
		}
		var handled atomic.Int32
		count := consumer.Each(func(context.Context, *rocketmq.MessageView) error {
			handled.Add(1)
			return nil
		})
		for range 2 { // The second time, the group has offsets, which must stay.
			_, err := plan.Create(t.Context(), operator)
			require.NoError(t, err)
			client := cluster.Client(t, rocketmq.WithNameServers(cluster.Endpoints()), grpcmq.Enable())
			c, err := consumer.NewPush(client, "billing", consumer.Subscribe("orders", selector.All(), count))
			require.NoError(t, err)
			cluster.Run(t, c)
			synctest.Sleep(time.Minute)
			require.NoError(t, c.Close(t.Context()))
			require.EqualValues(t, 10, handled.Load())
		}
		_, found := cluster.Offset("billing", rocketmq.Queue{Topic: "audit", Broker: "broker-a"})
		require.False(t, found)
	})
}
