package client

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// probed is a client that has the routes of topics T and U from the first of three name servers.
// Broker b has the master old:1 and the replica next:1.
type probed struct {
	*Runtime
	ns        [3]*server
	old, next *server
}

func newProbed(t *testing.T) *probed {
	c := newCluster(t)
	s := &probed{old: c.broker("old:1"), next: c.broker("next:1")}
	addrs := []string{"ns:1", "ns:2", "ns:3"}
	for i, addr := range addrs {
		s.ns[i] = c.nameServer(addr)
		s.list(i, "b=old:1,next:1", "other=other:1")
	}
	s.Runtime = c.runtime(Config{NameServers: addrs})
	for _, topic := range []string{"T", "U"} {
		_, err := s.Route(t.Context(), topic)
		require.NoError(t, err)
	}
	return s
}

func (s *probed) list(ns int, brokers ...string) {
	s.ns[ns].know("T", routeOf(1, brokers...))
	s.ns[ns].know("U", routeOf(1, brokers...))
}

func (s *probed) requireMaster(t *testing.T, want string) {
	t.Helper()
	for _, topic := range []string{"T", "U"} {
		rt, _ := s.CachedRoute(topic)
		require.Equal(t, want, rt.MasterOf("b"), topic)
	}
}

func neverAnswer(q *remoting.Request) { q.Drop() }

func answerCode(code int32) remoting.Handler {
	return func(q *remoting.Request) { q.Reply(code, "", nil, nil) }
}

func TestMasterIsFoundAtAnyNameServer(t *testing.T) {
	for name, spoil := range map[string]func(s *probed, ns int){
		"silent":    func(s *probed, ns int) { s.ns[ns].on(wire.ReqGetRouteInfoByTopic, neverAnswer) },
		"no master": func(s *probed, ns int) { s.list(ns, "b=,next:1", "other=other:1") },
		"stale":     func(*probed, int) {},
		"no routes": func(s *probed, ns int) {
			s.ns[ns].on(wire.ReqGetRouteInfoByTopic, answerCode(wire.RespTopicNotExist))
			s.server("ns:3").note(ErrConnection) // it was restarted a little earlier
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newProbed(t)
				spoil(s, 0)
				spoil(s, 1)
				s.old.on(wire.ReqLockBatchMQ, neverAnswer)
				s.NotServing("old:1")
				time.Sleep(200 * time.Millisecond)
				s.list(2, "b=next:1,old:1", "other=other:1")
				time.Sleep(3 * seekGap)
				s.requireMaster(t, "next:1")

				others := func() int {
					return s.ns[0].count(wire.ReqGetRouteInfoByTopic) + s.ns[1].count(wire.ReqGetRouteInfoByTopic)
				}
				before := others()
				time.Sleep(5 * time.Minute)
				s.requireMaster(t, "next:1")
				require.Equal(t, before, others(), "one name server is enough again")
			})
		})
	}
}

func TestWorseRouteOfAnotherNameServerIsIgnored(t *testing.T) {
	for name, spoil := range map[string]func(s *probed){
		"its master refuses": func(s *probed) { s.next.on(wire.ReqLockBatchMQ, answerCode(wire.RespServiceNotAvailable)) },
		"its master hangs":   func(s *probed) { s.next.on(wire.ReqLockBatchMQ, neverAnswer) },
		"it lacks a broker":  func(s *probed) { s.list(2, "b=next:1,old:1") },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newProbed(t)
				s.list(2, "b=next:1,old:1", "other=other:1")
				spoil(s)
				s.OnRouteChange(func(_ string, _, rt *Route) { t.Errorf("the route has changed to %v", rt.Brokers) })
				s.NotServing("old:1")
				time.Sleep(time.Minute)
			})
		})
	}
}

func TestLongOutageSparesOtherNameServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newProbed(t)
		for i := range s.ns {
			s.list(i, "b=,next:1")
		}
		s.NotServing("old:1")
		time.Sleep(10 * time.Minute)
		require.Less(t, s.ns[2].count(wire.ReqGetRouteInfoByTopic), 150)
	})
}
