package client

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

func TestFirstNameServerIsABlackHole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		hole := c.blackHole("hole:9876")
		ns := c.nameServer("ns:9876")
		ns.know("a", routeOf(2, "b1=b1:1"))
		ns.know("b", routeOf(2, "b1=b1:1"))
		r := c.runtime(Config{NameServers: []string{"hole:9876", "ns:9876"}})

		start := time.Now()
		rt, err := r.Route(t.Context(), "a")
		require.NoError(t, err)
		require.Len(t, rt.Publish, 2)
		took := time.Since(start)
		require.GreaterOrEqual(t, took, time.Second, "the black hole was to be asked first")
		require.LessOrEqual(t, took, DefaultAttemptTimeout+100*time.Millisecond)

		start = time.Now()
		_, err = r.Route(t.Context(), "b")
		require.NoError(t, err)
		require.Less(t, time.Since(start), 10*time.Millisecond, "the healthy one is asked first now")

		// The client stays with this name server when it fetches the routes again.
		synctest.Sleep(10 * time.Minute)
		require.Equal(t, 1, hole())
		require.Greater(t, ns.count(wire.ReqGetRouteInfoByTopic), 20)
	})
}

func TestNameServerThatDiesIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		ns1, ns2 := c.nameServer("ns1:1"), c.nameServer("ns2:1")
		for _, ns := range []*server{ns1, ns2} {
			ns.know("a", routeOf(1, "b1=b1:1"))
			ns.know("b", routeOf(1, "b1=b1:1"))
		}
		r := c.runtime(Config{NameServers: []string{"ns1:1", "ns2:1"}})
		_, err := r.Route(t.Context(), "a")
		require.NoError(t, err)
		require.Equal(t, 0, ns2.count(wire.ReqGetRouteInfoByTopic))
		ns1.stop()
		start := time.Now()
		_, err = r.Route(t.Context(), "b")
		require.NoError(t, err)
		require.Less(t, time.Since(start), 100*time.Millisecond)
		require.Equal(t, 1, ns2.count(wire.ReqGetRouteInfoByTopic))
	})
}

// A name server has stopped responding, and its name resolves to a new address. The
// client must give up the old connection and dial again.
func TestSilentNameServerIsDialedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		old := c.nameServer("10.0.0.1:1")
		old.know("a", routeOf(1, "b1=b1:1"))
		var addr atomic.Value // the address in DNS
		addr.Store("10.0.0.1:1")
		r := c.runtime(Config{NameServers: []string{"ns:1"}})
		r.cfg.Dial = func(ctx context.Context, network, _ string) (net.Conn, error) {
			return c.net.Dial(ctx, network, addr.Load().(string))
		}
		_, err := r.Route(t.Context(), "a")
		require.NoError(t, err)
		old.on(wire.ReqGetRouteInfoByTopic, (*remoting.Request).Drop)
		c.nameServer("10.0.0.2:1").know("a", routeOf(1, "b1=b1:2"))
		addr.Store("10.0.0.2:1")
		// The refresh after 30 s fails. It is repeated after about 1, 2 and 4 s. The
		// second or third failure closes the connection.
		time.Sleep(50 * time.Second)
		rt, err := r.Route(t.Context(), "a")
		require.NoError(t, err)
		require.Equal(t, "b1:2", rt.MasterOf("b1"), "before the next refresh")
	})
}

// No request fails because name servers have moved.
func TestNameServersMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		servers := []*server{c.nameServer("ns1:1"), c.nameServer("ns2:1")}
		for _, ns := range servers {
			ns.know("a", routeOf(1, "b1=b1:1"))
			ns.know("b", routeOf(1, "b1=b1:1"))
		}
		var now atomic.Value
		now.Store("ns1:1")
		asked := 0
		r := c.runtime(Config{Resolve: func(context.Context) ([]string, error) {
			asked++
			return []string{now.Load().(string)}, nil
		}})
		_, err := r.Route(t.Context(), "a")
		require.NoError(t, err)
		servers[0].stop()
		now.Store("ns2:1")
		_, err = r.Route(t.Context(), "b")
		require.NoError(t, err)
		require.Equal(t, 2, asked)
		servers[1].stop()
		_, err = r.Route(t.Context(), "c")
		require.ErrorIs(t, err, ErrNameServer)
		require.Equal(t, 3, asked)
	})
}

func TestNoNameServerAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.blackHole("hole:1")
		r := c.runtime(Config{NameServers: []string{"hole:1", "nobody:1"}})
		_, err := r.Route(t.Context(), "a")
		require.ErrorIs(t, err, ErrNameServer)
		require.NotErrorIs(t, err, ErrTopicNotFound)
		require.ErrorIs(t, err, ErrConnection)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		var re *noRouteError
		require.ErrorAs(t, err, &re)
		require.Equal(t, "a", re.Topic)
		require.Len(t, re.Asked, 2)
		assert.Equal(t, "hole:1", re.Asked[0].Addr)
		assert.Equal(t, DefaultRequestTimeout, re.Asked[0].Took.Round(100*time.Millisecond))
		require.Error(t, r.Ping(t.Context()))
		require.ErrorIs(t, r.Ping(t.Context()), ErrNameServer)
	})
}

func TestTopicThatNoNameServerKnows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.nameServer("ns1:1")
		c.nameServer("ns2:1")
		r := c.runtime(Config{NameServers: []string{"ns1:1", "ns2:1"}})
		_, err := r.Route(t.Context(), "typo")
		require.ErrorIs(t, err, ErrTopicNotFound)
		require.NotErrorIs(t, err, ErrNameServer)
		var re *noRouteError
		require.ErrorAs(t, err, &re)
		require.Len(t, re.Asked, 2, "each one's answer")
		for i, addr := range []string{"ns1:1", "ns2:1"} {
			assert.Equal(t, addr, re.Asked[i].Addr)
			assert.Equal(t, wire.RespTopicNotExist, re.Asked[i].Code)
			assert.Contains(t, re.Asked[i].Remark, "typo")
		}
	})
}

// A restarted name server has no routes until brokers register again.
func TestAnotherNameServerMayKnowBetter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.nameServer("empty:1")
		c.nameServer("ns:1").know("a", routeOf(1, "b1=b1:1"))
		r := c.runtime(Config{NameServers: []string{"empty:1", "ns:1"}})
		_, err := r.Route(t.Context(), "a")
		require.NoError(t, err)
	})
}

// If a name server returns invalid data, the next one is asked, and the error names the
// server.
func TestUnreadableRoute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.serve("odd:1").on(wire.ReqGetRouteInfoByTopic, func(q *remoting.Request) { q.Reply(wire.RespSuccess, "", nil, []byte("{not json")) })
		r := c.runtime(Config{NameServers: []string{"odd:1", "ns:1"}})
		_, err := r.Route(t.Context(), "a")
		require.ErrorIs(t, err, ErrNameServer)
		var re *noRouteError
		require.ErrorAs(t, err, &re)
		require.Equal(t, "odd:1", re.Asked[0].Addr)
		require.ErrorContains(t, re.Asked[0].Err, "the route cannot be read")
		c.nameServer("ns:1").know("a", routeOf(1, "b1=b1:1"))
		_, err = r.Route(t.Context(), "a")
		require.NoError(t, err, "the other one is asked, too")
		h := r.Health()
		require.ErrorContains(t, h[1].LastError, "cannot be read")
	})
}

func TestResolver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.nameServer("old:1").know("a", routeOf(1, "b1=b1:1"))
		var mu sync.Mutex
		found, failure, calls := []string{"old:1"}, error(nil), 0
		r := c.runtime(Config{Resolve: func(context.Context) ([]string, error) {
			mu.Lock()
			defer mu.Unlock()
			calls++
			return found, failure
		}})
		asked := func() int {
			mu.Lock()
			defer mu.Unlock()
			return calls
		}
		resolveTo := func(addrs []string, err error) {
			mu.Lock()
			defer mu.Unlock()
			found, failure = addrs, err
		}
		_, err := r.Route(t.Context(), "a")
		require.NoError(t, err)
		require.Equal(t, 1, asked())
		_, err = r.FetchRoute(t.Context(), "a")
		require.NoError(t, err)
		require.Equal(t, 1, asked(), "not before its time")

		// If the resolver fails, the addresses stay as they are.
		resolveTo(nil, errors.New("no DNS"))
		synctest.Sleep(ResolveEvery + time.Second)
		require.Greater(t, asked(), 1)
		_, err = r.FetchRoute(t.Context(), "a")
		require.NoError(t, err)

		// The servers have moved. When all of them have failed, the resolver is asked
		// at once.
		resolveTo([]string{"new:1"}, nil)
		synctest.Sleep(ResolveEvery + time.Second)
		c.nameServer("new:1").know("a", routeOf(1, "b1=b1:2"))
		rt, err := r.FetchRoute(t.Context(), "a")
		require.NoError(t, err)
		require.Equal(t, "b1:2", rt.MasterOf("b1"))
	})
}

func TestSlowNameServerGetsTimeFromTheRequestTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.serve("ns:1").on(wire.ReqGetRouteInfoByTopic, func(q *remoting.Request) {
			reply := q.Replier()
			time.AfterFunc(2*time.Second, func() { reply.Reply(wire.RespTopicNotExist, "", nil, nil) })
		})
		require.NoError(t, c.runtime(Config{NameServers: []string{"ns:1"}, RequestTimeout: 9 * time.Second}).Ping(t.Context()))
	})
}
