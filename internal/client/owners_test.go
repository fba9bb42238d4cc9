package client

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// named starts a broker that tells its name, or refuses to.
func (c *cluster) named(addr, name string, tells bool) *server {
	s := c.broker(addr)
	s.on(wire.ReqGetMaxOffset, func(q *remoting.Request) { q.Reply(wire.RespSuccess, name, nil, nil) })
	s.on(wire.ReqGetTopicStatsInfo, func(q *remoting.Request) {
		if !tells {
			q.Reply(wire.RespNoPermission, "User:app has no permission", nil, nil)
			return
		}
		stats := wire.TopicStats{Offsets: map[wire.MessageQueue]wire.TopicOffset{{Topic: wire.TopicSelfTest, Broker: name}: {}}}
		q.Reply(wire.RespSuccess, "", nil, stats.AppendJSON(nil))
	})
	return s
}

// register makes a name server list these brokers, with the topic "t".
func (s *server) register(brokers ...string) {
	route, info := routeOf(1, brokers...), wire.ClusterInfo{Brokers: map[string]wire.BrokerData{}}
	for _, b := range route.Brokers {
		info.Brokers[b.BrokerName] = b
	}
	s.know("t", route)
	s.on(wire.ReqGetBrokerClusterInfo, func(q *remoting.Request) { q.Reply(wire.RespSuccess, "", nil, info.AppendJSON(nil)) })
}

// reached returns the name of the broker that answers a request for the named one, "" if none does.
func reached(t *testing.T, r *Runtime, broker string) string {
	rt, _ := r.CachedRoute("t")
	if addr := rt.MasterOf(broker); addr != "" {
		if f, err := r.Call(t.Context(), addr, &wire.Command{Code: wire.ReqGetMaxOffset}); err == nil {
			return string(f.Remark)
		}
	}
	return ""
}

func TestBrokersSwapAddresses(t *testing.T) {
	for name, c := range map[string]struct {
		tell      bool
		meanwhile []string // what the name server lists until the brokers have registered
	}{
		"name server is behind":            {true, []string{"a=x:1", "b=x:2"}},
		"name server knows":                {true, []string{"a=x:2", "b=x:1"}},
		"least rights, name server knows":  {false, []string{"a=x:2", "b=x:1"}},
		"least rights, not yet registered": {false, []string{"c=x:3"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				net := newCluster(t)
				ns, a, b := net.nameServer("ns:1"), net.named("x:1", "a", c.tell), net.named("x:2", "b", c.tell)
				ns.register("a=x:1", "b=x:2")
				r := net.runtime(Config{NameServers: []string{"ns:1"}})
				_, err := r.Route(t.Context(), "t")
				require.NoError(t, err)
				require.Equal(t, "ab", reached(t, r, "a")+reached(t, r, "b"))
				require.Zero(t, a.count(wire.ReqGetTopicStatsInfo), "a new route is trusted")

				time.Sleep(2 * time.Second)
				a.stop()
				b.stop()
				net.named("x:1", "b", c.tell)
				net.named("x:2", "a", c.tell)
				ns.register(c.meanwhile...)
				for i := range 100 {
					if i == 50 {
						ns.register("a=x:2", "b=x:1")
					}
					require.NotEqual(t, "b", reached(t, r, "a"))
					require.NotEqual(t, "a", reached(t, r, "b"))
					r.RefreshRoute("t")
					time.Sleep(200 * time.Millisecond)
				}
				require.Equal(t, "ab", reached(t, r, "a")+reached(t, r, "b"))
			})
		})
	}
}

func TestBrokerThatCannotBeIdentifiedIsUsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		ns := c.nameServer("ns:1")
		ns.register("a=x:1")
		c.named("x:1", "a", false)
		r := c.runtime(Config{NameServers: []string{"ns:1"}})
		_, err := r.Route(t.Context(), "t")
		require.NoError(t, err)
		ns.stop()
		time.Sleep(2 * time.Second)
		require.Equal(t, "a", reached(t, r, "a"))
	})
}
