package client

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// register is what a broker knows of its clients from heartbeats and unregistrations,
// in the order in which it processes them.
type register struct {
	mu     sync.Mutex // guards all below
	groups []string   // registered groups
	left   []string   // unregistered, one entry a request
	slow   time.Duration
}

// registerOf makes a broker keep a register. It processes and answers a heartbeat after
// slow has passed, as if the request had waited for a thread.
func registerOf(t *testing.T, s *server) *register {
	g := &register{}
	s.on(wire.ReqHeartBeat, func(q *remoting.Request) {
		hb, err := wire.DecodeHeartbeat(q.Frame().Body)
		if err != nil {
			t.Error(err)
		}
		g.mu.Lock()
		slow := g.slow
		g.mu.Unlock()
		reply := q.Replier()
		time.AfterFunc(slow, func() {
			g.mu.Lock()
			for _, c := range hb.Consumers {
				if !slices.Contains(g.groups, c.Group) {
					g.groups = append(g.groups, c.Group)
				}
			}
			for _, p := range hb.Producers {
				if !slices.Contains(g.groups, p) {
					g.groups = append(g.groups, p)
				}
			}
			g.mu.Unlock()
			reply.Reply(wire.RespSuccess, "", nil, nil)
		})
	})
	s.on(wire.ReqUnregisterClient, func(q *remoting.Request) {
		var h wire.UnregisterClientRequest
		if err := h.DecodeExt(q.Frame()); err != nil {
			t.Error(err)
		}
		name := h.ConsumerGroup + h.ProducerGroup
		g.mu.Lock()
		g.groups = slices.DeleteFunc(g.groups, func(x string) bool { return x == name })
		g.left = append(g.left, name)
		g.mu.Unlock()
		q.Reply(wire.RespSuccess, "", nil, nil)
	})
	return g
}

func (g *register) delay(d time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.slow = d
}

func (g *register) here() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Sorted(slices.Values(g.groups))
}

func (g *register) gone() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Clone(g.left)
}

// joined returns a runtime with consumer group "g", which the broker knows.
func joined(t *testing.T, f Consumer) (*Runtime, *register, *server) {
	c := newCluster(t)
	c.nameServer("ns:1").know("a", routeOf(1, "b1=b1:0"))
	b := c.broker("b1:0")
	reg := registerOf(t, b)
	r := c.runtime(Config{NameServers: []string{"ns:1"}})
	_, err := r.Route(t.Context(), "a")
	require.NoError(t, err)
	require.NoError(t, r.RegisterConsumer(f))
	synctest.Wait()
	synctest.Sleep(time.Millisecond)
	require.Equal(t, []string{"g"}, reg.here())
	return r, reg, b
}

// A broker may process a heartbeat after a later request. It must not register a group
// again that has left.
func TestHeartbeatUnderWayDoesNotBringAGroupBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, reg, _ := joined(t, &fakeConsumer{group: "g"})
		reg.delay(200 * time.Millisecond)
		go func() { _ = r.HeartbeatNow(context.Background()) }()
		synctest.Wait()
		require.NoError(t, r.UnregisterConsumer(t.Context(), "g"))
		synctest.Sleep(time.Second)
		require.Empty(t, reg.here())
		require.Equal(t, []string{"g"}, reg.gone())
	})
}

// gated is a consumer whose heartbeat data can be delayed.
type gated struct {
	fakeConsumer
	gate chan struct{}
}

func (g *gated) HeartbeatData() wire.ConsumerData {
	<-g.gate
	return g.fakeConsumer.HeartbeatData()
}

// The same with a heartbeat that has been encoded but not sent.
func TestHeartbeatInTheMakingDoesNotBringAGroupBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &gated{fakeConsumer{group: "g"}, make(chan struct{}, 1)}
		f.gate <- struct{}{}
		r, reg, _ := joined(t, f)
		go func() { _ = r.HeartbeatNow(context.Background()) }()
		synctest.Wait() // the heartbeat has collected the groups
		left := make(chan error, 1)
		go func() { left <- r.UnregisterConsumer(context.Background(), "g") }()
		synctest.Wait()
		f.gate <- struct{}{}
		require.NoError(t, <-left)
		synctest.Wait()
		require.Empty(t, reg.here())
	})
}

// A broker that has not answered the last heartbeat may have processed it. The client
// unregisters there without waiting.
func TestLeaveWithoutAnAnsweredHeartbeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, reg, b := joined(t, &fakeConsumer{group: "g"})
		reg.delay(time.Hour)
		require.ErrorIs(t, r.HeartbeatNow(t.Context()), ErrTimeout)
		require.NoError(t, b.connections()[0].Err())
		began := time.Now()
		require.NoError(t, r.UnregisterConsumer(t.Context(), "g"))
		require.Zero(t, time.Since(began))
		synctest.Wait()
		require.Equal(t, []string{"g"}, reg.gone())
		require.Empty(t, reg.here())
	})
}

// A group that is registered again while it is being unregistered stays registered.
func TestJoinWhileLeaving(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, reg, _ := joined(t, &fakeConsumer{group: "g"})
		reg.delay(200 * time.Millisecond)
		go func() { _ = r.HeartbeatNow(context.Background()) }()
		synctest.Wait()
		left := make(chan error, 1)
		go func() { left <- r.UnregisterConsumer(context.Background(), "g") }()
		synctest.Wait()
		require.NoError(t, r.RegisterConsumer(&fakeConsumer{group: "g"}))
		require.NoError(t, <-left)
		synctest.Sleep(time.Second)
		require.Equal(t, []string{"g"}, reg.here())
	})
}

// Unregistering waits for a running heartbeat until its own context ends.
func TestLeaveIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, reg, _ := joined(t, &fakeConsumer{group: "g"})
		reg.delay(time.Hour)
		go func() { _ = r.HeartbeatNow(context.Background()) }()
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		began := time.Now()
		err := r.UnregisterConsumer(ctx, "g")
		require.ErrorIs(t, err, ErrTimeout)
		require.ErrorContains(t, err, "b1:0")
		require.Equal(t, 100*time.Millisecond, time.Since(began))
		synctest.Wait()
		require.Equal(t, []string{"g"}, reg.gone(), "told on the way out all the same")
	})
}

// Each new group is announced once, even if something else causes heartbeats at that
// moment.
func TestNewsIsToldOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, reg, b := joined(t, &fakeConsumer{group: "g"})
		before := b.count(wire.ReqHeartBeat)
		reg.delay(100 * time.Millisecond)
		r.RegisterProducer("p1", ProducerHooks{})
		synctest.Wait() // the heartbeat for p1 is in flight
		r.RegisterProducer("p2", ProducerHooks{})
		r.RegisterProducer("p2", ProducerHooks{}) // a second producer of a group is not announced
		for range 3 {
			r.beats.sendSoon()
			synctest.Sleep(time.Second)
		}
		require.Equal(t, []string{"g", "p1", "p2"}, reg.here())
		require.Equal(t, before+2, b.count(wire.ReqHeartBeat))
	})
}

// A Close that has used up its time still tells the brokers, so that other members get the queues.
func TestLeaveWithEndedContext(t *testing.T) {
	for range 20 { // a select chooses at random
		synctest.Test(t, func(t *testing.T) {
			r, reg, _ := joined(t, &fakeConsumer{group: "g"})
			ctx, cancel := context.WithTimeout(t.Context(), 0)
			defer cancel()
			require.ErrorIs(t, r.UnregisterConsumer(ctx, "g"), ErrTimeout)
			synctest.Wait()
			require.Equal(t, []string{"g"}, reg.gone())
		})
	}
}
