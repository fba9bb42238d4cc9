package admin_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestBrokerThatLacksAGroupGetsItsSettings(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		e.Kill("broker-a")
		time.Sleep(time.Second)
		a := admin.New(e.client())
		for _, name := range []string{"copied", "changed"} {
			require.NoError(t, a.SetGroup(e.ctx, admin.GroupConfig{Name: name, MaxRetries: new(2), LiteParent: new("orders"), Exclusive: new(true)}))
		}
		want := must(a.Group(e.ctx, "copied"))
		want.Brokers = []string{"broker-a", "broker-b"}
		e.Restart("broker-a")

		require.NoError(t, a.SetGroup(e.ctx, admin.GroupConfig{Name: "copied"}))
		require.Equal(t, want, must(a.Group(e.ctx, "copied")))
		require.Len(t, must(a.Topic(e.ctx, "%DLQ%copied")).Brokers, 2)

		require.NoError(t, a.SetGroup(e.ctx, admin.GroupConfig{Name: "changed", Exclusive: new(false)}))
		got := must(a.Group(e.ctx, "changed"))
		require.Empty(t, got.Variants)
		require.Equal(t, []any{2, "orders", false}, []any{got.MaxRetries, got.LiteParent, got.Exclusive})

		e.On(testbroker.Op(wire.ReqUpdateAndCreateSubscriptiongroup)).Reply(rocketmq.CodeSystemError, "written again")
		require.NoError(t, a.SetGroup(e.ctx, admin.GroupConfig{Name: "copied"}), "without a setting nothing is written")
		require.ErrorContains(t, a.SetGroup(e.ctx, admin.GroupConfig{Name: "copied", MaxRetries: new(1)}), "written again")
	})
}

func TestSetGroupInACluster(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		require.ErrorIs(t, e.a.SetGroup(e.ctx, admin.GroupConfig{Name: "g", Cluster: "other"}), rocketmq.ErrUnavailable)
		require.ErrorIs(t, errOf(e.a.Group(e.ctx, "g")), rocketmq.ErrNotFound)
		require.NoError(t, e.a.SetGroup(e.ctx, admin.GroupConfig{Name: "g", Cluster: "DefaultCluster"}))
		require.Len(t, must(e.a.Group(e.ctx, "g")).Brokers, 2)
	})
}
