package client

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

func TestNameServersDisagree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		first, second := c.nameServer("ns:1"), c.nameServer("ns:2")
		c.broker("a:1")
		c.broker("b:1")
		first.know("t", routeOf(2, "a=a:1"))
		second.know("t", routeOf(2, "a=a:1", "b=b:1"))
		var logs logtest.Log
		r := c.runtime(Config{NameServers: []string{"ns:1", "ns:2"}, Logger: logs.Logger(slog.LevelInfo)})
		require.NoError(t, r.RegisterConsumer(&fakeConsumer{group: "g", topics: []string{"t"}}))
		_, err := r.Route(t.Context(), "t")
		require.NoError(t, err)
		after := func(d time.Duration) *Route {
			synctest.Sleep(d)
			rt, _ := r.CachedRoute("t")
			return rt
		}

		rt := after(5 * time.Second)
		require.Len(t, rt.Readable, 4)
		require.Len(t, rt.Publish, 2, "consumers that know only one name server would miss the messages")
		require.Equal(t, "b:1", rt.MasterOf("b"))
		require.Contains(t, logs.String(), "name servers disagree")

		second.know("t", routeOf(2, "a=a:1"))
		require.Len(t, after(10*time.Minute).Readable, 2)
		logs.Take()
		after(time.Minute)
		require.Empty(t, logs.String())
	})
}

func TestRoutesOfProducersAreNotCompared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		first, second := c.nameServer("ns:1"), c.nameServer("ns:2")
		first.know("t", routeOf(2, "a=a:1"))
		_, err := c.runtime(Config{NameServers: []string{"ns:1", "ns:2"}}).Route(t.Context(), "t")
		require.NoError(t, err)
		time.Sleep(time.Minute)
		require.Zero(t, second.count(wire.ReqGetRouteInfoByTopic))
	})
}
