package client

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

func pushOf(id string) *wire.PushReplyRequest {
	h := &wire.PushReplyRequest{Group: "g", Topic: "c_REPLY_TOPIC", DefaultTopic: "TBW102", BornHost: "1.2.3.4:5", StoreHost: "1.2.3.4:6"}
	if id != "" {
		h.Properties = string(wire.AppendProperty(nil, wire.PropCorrelationID, id))
	}
	return h
}

// Replies reach the producer that waits for them. Replies that nobody waits for are
// acknowledged, too.
func TestReplies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.nameServer("ns:1").know("a", routeOf(1, "b1=b1:0"))
		b := c.broker("b1:0")
		r := c.runtime(Config{NameServers: []string{"ns:1"}})
		_, err := r.Route(t.Context(), "a")
		require.NoError(t, err)
		r.RegisterProducer("p1", ProducerHooks{})
		r.RegisterProducer("p2", ProducerHooks{})
		synctest.Wait()
		conn := b.connections()[0]
		push := func(h wire.ExtEncoder, body string) <-chan *wire.Frame {
			answer := make(chan *wire.Frame, 1)
			go func() {
				f, err := conn.Call(t.Context(), &wire.Command{Code: wire.ReqPushReplyMessageToClient, Ext: h, Body: []byte(body)})
				if err == nil {
					answer <- f
				}
				close(answer)
			}()
			synctest.Wait()
			return answer
		}
		one, two, three := r.ExpectReply("one"), r.ExpectReply("two"), r.ExpectReply("three")

		second := push(pushOf("two"), "reply to two")
		first := push(pushOf("one"), "reply to one")
		require.Empty(t, first, "the broker is answered when the reply was read")
		got := <-one.C()
		require.Equal(t, "reply to one", string(got.Body))
		require.Equal(t, *pushOf("one"), got.Head)
		require.Equal(t, time.Now(), got.Arrived)
		got.Answer(nil)
		require.Equal(t, wire.RespSuccess, (<-first).Code)
		require.False(t, one.Cancel(), "too late")

		(<-two.C()).Answer(errors.New("not zlib"))
		f := <-second
		require.Equal(t, wire.RespSystemError, f.Code)
		require.Contains(t, string(f.Remark), "not zlib")

		require.True(t, three.Cancel())
		for _, id := range []string{"one", "three", "never"} {
			require.Equal(t, wire.RespSuccess, (<-push(pushOf(id), "x")).Code)
		}
		require.Empty(t, three.C())
		require.Empty(t, r.replies.waiting)

		f = <-push(pushOf(""), "x")
		require.Equal(t, wire.RespSystemError, f.Code)
		require.Contains(t, string(f.Remark), "CORRELATION_ID")
	})
}

// Before a request, the client introduces itself once to all brokers that may receive
// the reply.
func TestEnsureKnown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		ns := c.nameServer("ns:1")
		ns.know("a", routeOf(1, "b1=b1:0"))
		ns.know("c_REPLY_TOPIC", routeOf(1, "b1=b1:0", "b2=b2:0"))
		b1, b2 := c.broker("b1:0"), c.broker("b2:0")
		gate := make(chan remoting.Replier, 2)
		hold := func(q *remoting.Request) { gate <- q.Replier() }
		b1.on(wire.ReqHeartBeat, hold)
		b2.on(wire.ReqHeartBeat, hold)
		r := c.runtime(Config{NameServers: []string{"ns:1"}, HeartbeatEvery: time.Hour})
		r.EnsureKnown(t.Context(), "a") // the cluster is not known yet
		_, err := r.Route(t.Context(), "a")
		require.NoError(t, err)
		r.RegisterProducer("p", ProducerHooks{})

		introduced := make(chan struct{})
		go func() {
			r.EnsureKnown(t.Context(), "a")
			close(introduced)
		}()
		synctest.Wait()
		require.Len(t, gate, 2)
		(<-gate).Reply(wire.RespSuccess, "", nil, nil)
		synctest.Wait()
		select {
		case <-introduced:
			t.Fatal("a broker does not know yet")
		default:
		}
		(<-gate).Reply(wire.RespSuccess, "", nil, nil)
		<-introduced
		synctest.Wait()
		n, asked := b1.count(wire.ReqHeartBeat)+b2.count(wire.ReqHeartBeat), ns.count(wire.ReqGetRouteInfoByTopic)
		start := time.Now()
		r.EnsureKnown(t.Context(), "a")
		require.Equal(t, n, b1.count(wire.ReqHeartBeat)+b2.count(wire.ReqHeartBeat), "they know")
		require.Equal(t, asked, ns.count(wire.ReqGetRouteInfoByTopic))
		require.Equal(t, start, time.Now())
	})
}

// The client waits for a dead broker once. For a cluster without a reply topic, it
// repeats the lookup only now and then.
func TestEnsureKnownToDeadBroker(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		ns := c.nameServer("ns:1")
		ns.know("a", routeOf(1, "b1=b1:0", "b2=b2:0"))
		b1 := c.broker("b1:0")
		b2 := c.broker("b2:0")
		b2.on(wire.ReqHeartBeat, func(q *remoting.Request) { q.Drop() })
		r := c.runtime(Config{NameServers: []string{"ns:1"}, HeartbeatEvery: time.Hour, RouteRefresh: time.Hour, RequestTimeout: time.Second})
		_, err := r.Route(t.Context(), "a")
		require.NoError(t, err)
		r.RegisterProducer("p", ProducerHooks{})
		r.EnsureKnown(t.Context(), "a")
		require.Equal(t, 1, b1.count(wire.ReqHeartBeat))
		synctest.Wait() // the silence of b2 causes a lookup in the background
		asked := ns.count(wire.ReqGetRouteInfoByTopic)
		start := time.Now()
		for range 10 {
			r.EnsureKnown(t.Context(), "a")
		}
		require.Equal(t, start, time.Now())
		require.Equal(t, asked, ns.count(wire.ReqGetRouteInfoByTopic))

		time.Sleep(time.Hour)
		ns.know("c_REPLY_TOPIC", routeOf(1, "b1=b1:0"))
		r.EnsureKnown(t.Context(), "a")
		_, ok := r.CachedRoute("c_REPLY_TOPIC")
		require.True(t, ok)
	})
}

func TestFailedEnsureKnownSaysWhatIsAffected(t *testing.T) {
	for want, ensureKnown := range map[string]func(*Runtime, context.Context, string){
		"replies through them are lost":         (*Runtime).EnsureKnown,
		"they cannot ask it about transactions": (*Runtime).EnsureKnownToMasters,
	} {
		var log logtest.Log
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t)
			c.nameServer("ns:1").know("a", routeOf(1, "b1=b1:0"))
			c.broker("b1:0").on(wire.ReqHeartBeat, func(q *remoting.Request) { q.Drop() })
			r := c.runtime(Config{NameServers: []string{"ns:1"}, Logger: log.Logger(slog.LevelInfo)})
			_, err := r.Route(t.Context(), "a")
			require.NoError(t, err)
			r.RegisterProducer("p", ProducerHooks{})
			ensureKnown(r, t.Context(), "a")
		})
		require.Contains(t, log.String(), want)
	}
}
