package client

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

func TestStaticRoute(t *testing.T) {
	d := routeOf(4, "a=a:1", "b=b:1")
	d.Static = []wire.QueueMapping{
		{BrokerName: "b", Scope: "__global__", Total: 4, Epoch: 2, QueueIDs: []int32{1, 2}},
		{BrokerName: "a", Scope: "__global__", Total: 4, Epoch: 1, QueueIDs: []int32{0, 2}},
	}
	rt := makeRoute("t", &d)
	require.True(t, rt.Static())
	require.Nil(t, rt.Listed)
	require.Equal(t, rt.Readable, rt.Publish)
	var hosts []string
	for i, q := range rt.Readable {
		require.Equal(t, Queue{"t", "__syslo__global__", int32(i)}, q)
		hosts = append(hosts, rt.MasterOf(rt.Host(q.Broker, q.ID)))
	}
	require.Equal(t, []string{"a:1", "b:1", "b:1", ""}, hosts)
}

func TestActingMasterIsNoMaster(t *testing.T) {
	for _, c := range []struct {
		addrs      string
		masterless []string
	}{{"a=replica:1", []string{"a"}}, {"a=master:1,replica:1", nil}} {
		d := routeOf(2, c.addrs)
		d.Brokers[0].EnableActingMaster, d.Queues[0].Perm = true, wire.PermRead
		rt := makeRoute("t", &d)
		require.Equal(t, c.masterless, rt.Masterless)
		require.Empty(t, rt.Publish)
		require.Len(t, rt.Readable, 2)
	}
}

func TestRouteKeepsListedOrder(t *testing.T) {
	route := func(brokers ...string) *Route {
		d := routeOf(2, brokers...)
		return makeRoute("t", &d)
	}
	before := route("b=b:1", "c=c:1", "a=a:1")
	require.Equal(t, []string{"b", "c", "a"}, before.Listed)
	require.True(t, route("a=a:1", "b=b:1", "c=c:1").equal(before), "another order alone is no change")

	for _, left := range [][]string{{"b=b:1", "c=c:1"}, {"b=b:1", "a=a:1"}, {"c=c:1", "a=a:1"}, {"a=a:1"}, {"c=c:1"}} {
		rt := route(left...)
		rt.keepAway(before, time.Now(), time.Minute, func(string) bool { return true })
		require.Equal(t, before.Listed, rt.Listed, "brokers that are away keep their places")
	}
}
