package admin_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// withGroup calls f with an elected group that has an ordinary slave. The server broker-a leads.
func withGroup(t *testing.T, f func(*testing.T, *testbroker.Cluster, *admin.Client, []admin.Member)) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Elected(3), testbroker.Replicas(1))
		a := admin.New(cluster.Client(t))
		require.NoError(t, cluster.WaitReplicated(t.Context()))
		s, err := a.ElectionStatus(t.Context(), "broker-a")
		require.NoError(t, err)
		require.NoError(t, s.Problem)
		addr, err := a.Handover(t.Context(), "broker-a", s.Members[0].Name)
		require.NoError(t, err)
		require.Equal(t, cluster.Addr("broker-a"), addr)
		f(t, cluster, a, s.Members)
	})
}

func TestPromoteInElectedGroup(t *testing.T) {
	withGroup(t, func(t *testing.T, cluster *testbroker.Cluster, a *admin.Client, members []admin.Member) {
		addr, err := a.Promote(t.Context(), "broker-a", members[2].ID)
		require.NoError(t, err)
		require.Equal(t, members[2].Addr, addr)
		addr, err = a.Promote(t.Context(), "broker-a", 0)
		require.NoError(t, err)
		require.NotEqual(t, members[2].Addr, addr)
		require.Equal(t, cluster.Addr(cluster.Leader("broker-a")), addr)

		all, err := a.Replicas(t.Context(), "broker-a")
		require.NoError(t, err)
		slave := all[len(all)-1]
		require.Empty(t, slave.Member)
		_, err = a.Promote(t.Context(), "broker-a", slave.ID)
		require.ErrorIs(t, err, rocketmq.ErrNotFound)
	})
}

func TestRemoveMember(t *testing.T) {
	for name, fault := range map[string]func(*testbroker.Cluster){
		"leader":        func(*testbroker.Cluster) {},
		"killed leader": func(c *testbroker.Cluster) { c.Kill("broker-a") },
		"frozen leader": func(c *testbroker.Cluster) { c.Freeze("broker-a") },
	} {
		t.Run(name, func(t *testing.T) {
			withGroup(t, func(t *testing.T, cluster *testbroker.Cluster, a *admin.Client, members []admin.Member) {
				fault(cluster)
				require.NoError(t, a.RemoveMember(t.Context(), members[2].Addr, members[0].Name))
				s, err := a.ElectionStatus(t.Context(), "broker-a")
				require.NoError(t, err)
				require.ErrorContains(t, s.Problem, "needs three members")
				require.ErrorContains(t, a.RemoveMember(t.Context(), "broker-a", "x"), "has no member x")
			})
		})
	}
}

func TestGroupWithoutMajority(t *testing.T) {
	withGroup(t, func(t *testing.T, cluster *testbroker.Cluster, a *admin.Client, _ []admin.Member) {
		cluster.Kill("broker-a")
		cluster.Freeze("broker-a-1")
		time.Sleep(2 * time.Second)
		s, err := a.ElectionStatus(t.Context(), "broker-a")
		require.NoError(t, err)
		require.Empty(t, s.Leader)
		require.ErrorContains(t, s.Problem, "no majority")
		require.Error(t, s.Members[1].Problem)
		require.NoError(t, s.Members[2].Problem)
		_, err = a.Promote(t.Context(), "broker-a", 0)
		require.ErrorIs(t, err, rocketmq.ErrUnavailable)
		require.ErrorContains(t, err, "no majority")
	})
}

func TestElectionStatusOfSingleBroker(t *testing.T) {
	_, err := admin.New(testbroker.New(t).Client(t)).ElectionStatus(t.Context(), "broker-a")
	require.ErrorContains(t, err, "not a member of an elected group")
}

func TestRefusalOfLeaderIsPlain(t *testing.T) {
	withGroup(t, func(t *testing.T, _ *testbroker.Cluster, a *admin.Client, _ []admin.Member) {
		err := a.RemoveMember(t.Context(), "broker-a", "x")
		require.EqualError(t, err, "broker broker-a: the group has no member x")
		require.ErrorAs(t, err, new(*rocketmq.BrokerError))
	})
}
