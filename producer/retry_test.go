package producer_test

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
)

func TestFirstNameServerIsABlackHole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.topic("orders", 4, "b1=b1:0")
		c.broker("b1:0")
		hole := c.serve("hole:9876")
		hole.on(wire.ReqGetRouteInfoByTopic, func(q *remoting.Request) { q.Drop() })
		// The clock decides with which name server a client starts. Repeat until it was the one that
		// does not answer.
		for hole.count(wire.ReqGetRouteInfoByTopic) == 0 {
			time.Sleep(time.Millisecond)
			p, err := producer.New(c.client(rocketmq.WithNameServers("hole:9876")))
			require.NoError(t, err)
			start := time.Now()
			_, err = p.Send(t.Context(), message("orders"))
			require.NoError(t, err)
			require.LessOrEqual(t, time.Since(start), 2*time.Second)
			require.NoError(t, p.Close(t.Context()))
		}
	})
}

func TestNameServerRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.topic("orders", 4, "b1=b1:0")
		c.broker("b1:0")
		p := c.producer()
		ctx, cancel := context.WithCancel(t.Context())
		n := 0
		var wg sync.WaitGroup
		wg.Go(func() {
			for ctx.Err() == nil {
				_, err := p.Send(t.Context(), message("orders"))
				assert.NoError(t, err)
				n++
				time.Sleep(100 * time.Millisecond)
			}
		})
		time.Sleep(time.Minute)
		c.ns.stop()
		time.Sleep(3 * time.Minute) // down
		c.mu.Lock()
		d := c.topics["orders"]
		clear(c.topics)
		c.mu.Unlock()
		ns := c.serve("ns:9876")
		ns.on(wire.ReqGetRouteInfoByTopic, c.ns.h[wire.ReqGetRouteInfoByTopic])
		time.Sleep(30 * time.Second) // up, but without routes
		c.mu.Lock()
		c.topics["orders"] = d
		c.mu.Unlock()
		time.Sleep(time.Minute)
		cancel()
		wg.Wait()
		require.Greater(t, n, 3000)
		require.Positive(t, ns.count(wire.ReqGetRouteInfoByTopic))
	})
}

func TestConnectionDiesDuringRequest(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	c := newCluster(t)
	addr := ln.Addr().String()
	c.topic("orders", 4, "b1="+addr)
	b := c.serveOn(ln, addr)
	arrived := make(chan struct{}, 200)
	b.on(wire.ReqSendMessageV2, func(q *remoting.Request) {
		q.Drop()
		arrived <- struct{}{}
	})
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr == "ns:9876" {
			return c.net.Dial(ctx, network, addr)
		}
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	p, err := producer.New(c.client(rocketmq.WithDialer(dial)), producer.WithRetries(0), producer.WithTimeout(30*time.Second), producer.WithAttemptTimeout(30*time.Second))
	require.NoError(t, err)
	errs := make(chan error, 100)
	for range cap(errs) {
		go func() {
			_, err := p.Send(t.Context(), message("orders"))
			errs <- err
		}()
	}
	for range cap(errs) {
		<-arrived
	}
	b.mu.Lock()
	conns := b.conns
	b.mu.Unlock()
	start := time.Now()
	for _, x := range conns {
		x.Close(errors.New("reset"))
	}
	for range cap(errs) {
		err := <-errs
		require.ErrorIs(t, err, rocketmq.ErrConnection)
		require.NotErrorIs(t, err, rocketmq.ErrTimeout)
		require.True(t, rocketmq.IsRetryable(err))
	}
	require.Less(t, time.Since(start), 500*time.Millisecond) // 100 ms on an idle machine
	b.answer(wire.RespSuccess, "")
	_, err = p.Send(t.Context(), message("orders"))
	require.NoError(t, err, "the next send reconnects")
}

func TestSilentBrokerLeavesTimeForAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.topic("orders", 1, "a=a:0", "b=b:0")
		a, b := c.broker("a:0"), c.broker("b:0")
		a.ignoreSends()
		p := c.producer()
		// Of the first two sends, one tries A first, whichever queue comes first.
		var slow, fast int
		for range 10 {
			start := time.Now()
			res, err := p.Send(t.Context(), message("orders"))
			require.NoError(t, err)
			require.Equal(t, "b", res.Queue.Broker)
			took := time.Since(start)
			require.Less(t, took, 2*time.Second)
			if took > 500*time.Millisecond {
				slow++
			} else {
				fast++
			}
		}
		require.Equal(t, 1, slow, "A is avoided after the first timeout")
		require.Equal(t, 9, fast)
		require.Equal(t, 1, a.count(wire.ReqSendMessageV2))
		ids := make(map[string]bool)
		for _, s := range b.got() {
			ids[s.id] = true
		}
		require.Len(t, ids, 10)

		// When the avoidance ends, sends try A again, one at a time.
		a.answer(wire.RespSuccess, "")
		time.Sleep(11 * time.Second)
		brokers := make(map[string]int)
		for range 10 {
			res, err := p.Send(t.Context(), message("orders"))
			require.NoError(t, err)
			brokers[res.Queue.Broker]++
		}
		require.Equal(t, map[string]int{"a": 5, "b": 5}, brokers)

		// Neither broker answers: the error lists all attempts.
		a.ignoreSends()
		b.ignoreSends()
		start := time.Now()
		_, err := p.Send(t.Context(), message("orders"))
		took := time.Since(start)
		require.Greater(t, took, 2*time.Second)
		require.LessOrEqual(t, took, 3200*time.Millisecond)
		require.ErrorIs(t, err, rocketmq.ErrTimeout)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		var se *rocketmq.SendError
		require.ErrorAs(t, err, &se)
		require.GreaterOrEqual(t, len(se.Attempts), 2)
		require.NotEqual(t, se.Attempts[0].Queue.Broker, se.Attempts[1].Queue.Broker)
		for _, at := range se.Attempts[:2] {
			require.ErrorIs(t, at.Err, rocketmq.ErrTimeout)
			require.InDelta(t, time.Second, at.Took, float64(100*time.Millisecond))
			require.Equal(t, at.Queue.Broker+":0", at.Addr)
		}
	})
}

func TestBusyIsRetriedElsewhereWithTheSameID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.topic("orders", 1, "a=a:0", "b=b:0")
		a, b := c.broker("a:0"), c.broker("b:0")
		a.answer(wire.RespSystemBusy, "[REJECTREQUEST]system busy")
		p := c.producer()
		for range 4 {
			_, err := p.Send(t.Context(), message("orders"))
			require.NoError(t, err)
		}
		require.NotEmpty(t, a.got())
		for _, x := range a.got() {
			found := false
			for _, y := range b.got() {
				found = found || x.id == y.id
			}
			require.True(t, found, "a retry keeps the message id")
		}
		b.answer(wire.RespSystemBusy, "busy, too")
		_, err := p.Send(t.Context(), message("orders"))
		require.ErrorIs(t, err, rocketmq.ErrBusy)
		require.True(t, rocketmq.IsRetryable(err))
		var se *rocketmq.SendError
		require.ErrorAs(t, err, &se)
		require.Len(t, se.Attempts, 3)
		var be *rocketmq.BrokerError
		require.ErrorAs(t, err, &be)
		require.Equal(t, rocketmq.CodeSystemBusy, be.Code)
		require.NotEmpty(t, be.Remark)
	})
}

func TestCodesThatAreNotRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.topic("orders", 1, "a=a:0", "b=b:0")
		for _, addr := range []string{"a:0", "b:0"} {
			c.broker(addr).answer(wire.RespMessageIllegal, "too big for me")
		}
		p := c.producer()
		_, err := p.Send(t.Context(), message("orders"))
		require.ErrorIs(t, err, rocketmq.ErrInvalidMessage)
		require.False(t, rocketmq.IsRetryable(err))
		var se *rocketmq.SendError
		require.ErrorAs(t, err, &se)
		require.Len(t, se.Attempts, 1)
	})
}

func TestShardingKeyKeepsItsQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.topic("orders", 1, "a=a:0", "b=b:0")
		brokers := []*server{c.broker("a:0"), c.broker("b:0")}
		for _, b := range brokers {
			b.answer(wire.RespSystemBusy, "busy")
		}
		p := c.producer()
		m := message("orders")
		m.ShardingKey = "k"
		start := time.Now()
		_, err := p.Send(t.Context(), m)
		require.ErrorIs(t, err, rocketmq.ErrBusy)
		require.Equal(t, 3, max(len(brokers[0].got()), len(brokers[1].got())), "all attempts use one broker")
		require.Equal(t, 0, min(len(brokers[0].got()), len(brokers[1].got())))
		require.Greater(t, time.Since(start), 40*time.Millisecond, "there are pauses between attempts")
	})
}

func TestContextEndsSend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.topic("orders", 1, "a=a:0", "b=b:0")
		a, b := c.broker("a:0"), c.broker("b:0")
		a.ignoreSends()
		b.ignoreSends()
		p := c.producer()
		cause := errors.New("user left")
		ctx, cancel := context.WithCancelCause(t.Context())
		time.AfterFunc(200*time.Millisecond, func() { cancel(cause) })
		start := time.Now()
		_, err := p.Send(ctx, message("orders"))
		require.ErrorIs(t, err, cause)
		require.Equal(t, 200*time.Millisecond, time.Since(start))
		_, err = p.Send(ctx, message("orders"))
		require.ErrorIs(t, err, cause)

		// An attempt that ends with a short deadline does not cause avoidance.
		short, cancel2 := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel2()
		_, err = p.Send(short, message("orders"))
		require.ErrorIs(t, err, context.DeadlineExceeded)
		a.answer(wire.RespSuccess, "")
		b.answer(wire.RespSuccess, "")
		brokers := make(map[string]int)
		for range 10 {
			res, err := p.Send(t.Context(), message("orders"))
			require.NoError(t, err)
			brokers[res.Queue.Broker]++
		}
		require.Equal(t, map[string]int{"a": 5, "b": 5}, brokers)
	})
}

func TestBrokerMovesToNewAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.topic("orders", 1, "a=a:0", "b=b:0")
		a := c.broker("a:0")
		c.broker("b:0")
		p := c.producer()
		for range 2 {
			_, err := p.Send(t.Context(), message("orders"))
			require.NoError(t, err)
		}
		a.stop()
		c.broker("a:1")
		c.topic("orders", 1, "a=a:1", "b=b:0")
		for range 4 {
			_, err := p.Send(t.Context(), message("orders"))
			require.NoError(t, err)
		}
		// The failed send refreshed the route at once instead of after 30 s.
		time.Sleep(11 * time.Second)
		brokers := make(map[string]int)
		for range 4 {
			res, err := p.Send(t.Context(), message("orders"))
			require.NoError(t, err)
			brokers[res.Queue.Broker]++
		}
		require.Equal(t, map[string]int{"a": 2, "b": 2}, brokers)
	})
}

func TestGoAwayIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.topic("orders", 1, "a=a:0")
		a := c.broker("a:0")
		p := c.producer(producer.WithRetries(0))
		var mu sync.Mutex
		away := true
		a.on(wire.ReqSendMessageV2, func(q *remoting.Request) {
			mu.Lock()
			first := away
			away = false
			mu.Unlock()
			if first {
				q.Reply(wire.RespGoAway, "", nil, nil)
				return
			}
			a.store(q, wire.RespSuccess, "")
		})
		_, err := p.Send(t.Context(), message("orders"))
		require.NoError(t, err)
		require.Len(t, a.conns, 2)
	})
}

// sendHook records its calls.
type sendHook struct {
	mu  sync.Mutex
	got []rocketmq.SendInfo
}

func (h *sendHook) OnSend(_ context.Context, s rocketmq.SendInfo) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.got = append(h.got, s)
}

// panicking is a hook that panics whenever it is called.
type panicking struct{}

func (panicking) OnSend(context.Context, rocketmq.SendInfo) { panic("at the disco") }

func TestHookSend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.topic("orders", 1, "a=a:0")
		a := c.broker("a:0")
		h := &sendHook{}
		p, err := producer.New(c.client(rocketmq.WithHooks(panicking{}, h)))
		require.NoError(t, err)
		res, err := p.Send(t.Context(), message("orders"))
		require.NoError(t, err)
		a.answer(wire.RespSystemBusy, "")
		_, failure := p.Send(t.Context(), message("orders"))
		require.Error(t, failure)
		require.Len(t, h.got, 2)
		assert.Equal(t, rocketmq.SendInfo{Topic: "orders", MessageID: res.MessageID, Queue: res.Queue, Addr: "a:0", Bytes: 5, Attempts: 1}, h.got[0])
		assert.Equal(t, 3, h.got[1].Attempts)
		assert.Equal(t, failure, h.got[1].Err)
		assert.Equal(t, a.got()[1].id, h.got[1].MessageID)
	})
}

func TestHookSeesInvalidMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, h, empty := t.Context(), &sendHook{}, &rocketmq.Message{Topic: "orders"}
		p, err := producer.New(newCluster(t).client(rocketmq.WithHooks(h)))
		require.NoError(t, err)
		_, _ = p.Send(ctx, empty)
		_ = p.SendOneway(ctx, empty)
		_, _ = p.SendValue(ctx, empty, func() {})
		_, _ = p.SendBatch(ctx, []*rocketmq.Message{message("orders"), empty, nil})
		p.SendAsync(ctx, empty, func(rocketmq.SendResult, error) {})
		require.NoError(t, p.Close(ctx))
		require.Len(t, h.got, 6)
		for _, s := range h.got {
			assert.ErrorIs(t, s.Err, rocketmq.ErrInvalidMessage)
			assert.Equal(t, "orders", s.Topic)
			assert.Zero(t, s.Attempts)
		}
	})
}
