package producer_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// One of two brokers dies and comes back. No send fails.
func TestNoSendFailsWhenBrokerDies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, testbroker.Virtual(), testbroker.Brokers(2), testbroker.Topic("orders", 2))
		p, err := producer.New(c.Client(t))
		require.NoError(t, err)
		slow := time.Duration(0)
		send := func(n int) map[string]int {
			t.Helper()
			brokers := map[string]int{}
			for range n {
				start := time.Now()
				res, err := p.Send(t.Context(), message("orders"))
				require.NoError(t, err)
				slow = max(slow, time.Since(start))
				brokers[res.Queue.Broker]++
				time.Sleep(100 * time.Millisecond)
			}
			return brokers
		}
		dead := c.Brokers()[0]
		require.Equal(t, map[string]int{dead: 10, c.Brokers()[1]: 10}, send(20))
		c.Kill(dead)
		require.Zero(t, send(600)[dead])
		c.Restart(dead)
		time.Sleep(30 * time.Second)
		require.Equal(t, map[string]int{dead: 10, c.Brokers()[1]: 10}, send(20))
		t.Log("slowest send:", slow)
		require.Less(t, slow, 100*time.Millisecond)
		require.NoError(t, p.Close(t.Context()))
	})
}

// The only broker does not answer. All asynchronous sends return and call back in time,
// and no goroutine leaks.
func TestFrozenBrokerLeaksNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("orders", 2))
		p, err := producer.New(c.Client(t), producer.WithMaxInFlight(100), producer.WithMaxInFlightBytes(1<<20))
		require.NoError(t, err)
		_, err = p.Send(t.Context(), message("orders"))
		require.NoError(t, err)
		synctest.Wait()
		before := runtime.NumGoroutine()
		c.Freeze(c.Brokers()[0])
		o := newOutcomes()
		const n = 1000
		var wg sync.WaitGroup
		for i := range n {
			wg.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				start := time.Now()
				p.SendAsync(ctx, message("orders"), o.callback(i))
				require.LessOrEqual(t, time.Since(start), time.Second)
			})
		}
		start := time.Now()
		wg.Wait()
		require.NoError(t, p.Flush(t.Context()))
		require.Less(t, time.Since(start), 1500*time.Millisecond)
		require.Len(t, o.checkOnce(t, n), n)
		for i := range n {
			require.ErrorIs(t, o.err(i), rocketmq.ErrTimeout)
		}
		c.Thaw(c.Brokers()[0])
		time.Sleep(10 * time.Second)
		_, err = p.Send(t.Context(), message("orders"))
		require.NoError(t, err)
		synctest.Sleep(time.Minute)
		require.LessOrEqual(t, runtime.NumGoroutine(), before+5)
		require.NoError(t, p.Close(t.Context()))
	})
}

// A broker that reads nothing fills the connection, and the next send waits for room.
func TestWaitForRoomEndsWithTheContext(t *testing.T) {
	for name, send := range map[string]func(context.Context, *producer.Producer, *rocketmq.Message) error{
		"Send": func(ctx context.Context, p *producer.Producer, m *rocketmq.Message) error {
			_, err := p.Send(ctx, m)
			return err
		},
		"SendBatch": func(ctx context.Context, p *producer.Producer, m *rocketmq.Message) error {
			_, err := p.SendBatch(ctx, []*rocketmq.Message{m})
			return err
		},
		"SendOneway": func(ctx context.Context, p *producer.Producer, m *rocketmq.Message) error {
			return p.SendOneway(ctx, m)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("orders", 1))
				p, err := producer.New(c.Client(t))
				require.NoError(t, err)
				_, err = p.Send(t.Context(), message("orders"))
				require.NoError(t, err)
				c.Freeze(c.Brokers()[0])
				defer c.Thaw(c.Brokers()[0])
				large := &rocketmq.Message{Topic: "orders", Body: make([]byte, 3<<20)}
				_, _ = rand.Read(large.Body)
				for err == nil {
					ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
					err = p.SendOneway(ctx, large)
					cancel()
				}

				ctx, cancel := context.WithCancel(t.Context())
				time.AfterFunc(100*time.Millisecond, cancel)
				began := time.Now()
				require.ErrorIs(t, send(ctx, p, message("orders")), context.Canceled)
				require.Equal(t, 100*time.Millisecond, time.Since(began))
			})
		})
	}
}

// Queues that are no longer in the route receive neither messages nor traces.
func TestBrokerLosesWritePermission(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, b := c.broker("a:0"), c.broker("b:0")
		for _, topic := range []string{"orders", wire.TopicTrace} {
			c.topic(topic, 1, "a=a:0", "b=b:0")
		}
		p := must(producer.New(c.client(rocketmq.WithTrace(""))))
		send := func(n int) (inA, inB int) {
			t.Helper()
			beforeA, beforeB := len(a.got()), len(b.got())
			for range n {
				_, err := p.Send(t.Context(), message("orders"))
				require.NoError(t, err)
			}
			time.Sleep(10 * time.Second) // traces are sent later
			return len(a.got()) - beforeA, len(b.got()) - beforeB
		}
		inA, inB := send(100)
		require.Equal(t, 110, inA+inB)
		require.InDelta(t, 55, inA, 5, "half of the messages, and some of the traces")
		for _, topic := range []string{"orders", wire.TopicTrace} {
			c.topic(topic, 1, "b=b:0")
		}
		time.Sleep(31 * time.Second)
		inA, inB = send(100)
		require.Zero(t, inA)
		require.Equal(t, 110, inB)
		require.NoError(t, p.Close(t.Context()))
	})
}

// Several goroutines can send the same message concurrently.
func TestSharedMessage(t *testing.T) {
	c := testbroker.New(t, testbroker.Topic("orders", 2))
	p := clusterProducer(t, c)
	m := message("orders")
	m.Properties = map[string]string{"a": "b"}
	o := newOutcomes()
	var wg sync.WaitGroup
	for i := range 50 {
		wg.Go(func() {
			_, err := p.Send(t.Context(), m)
			require.NoError(t, err)
			p.SendAsync(t.Context(), m, o.callback(i))
			_, err = p.SendBatch(t.Context(), []*rocketmq.Message{m, m})
			require.NoError(t, err)
			require.NoError(t, p.SendOneway(t.Context(), m))
		})
	}
	wg.Wait()
	require.NoError(t, p.Flush(t.Context()))
	require.Empty(t, o.checkOnce(t, 50))
	ids := map[string]bool{}
	require.Eventually(t, func() bool { // one-way messages may arrive later
		for _, v := range c.Messages("orders") {
			ids[v.ID] = true
		}
		return len(ids) == 5*50
	}, patience, tick)
}

// The error of a send that has given up accounts for all attempts and promises no more.
func TestErrorAfterOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.topic("orders", 1, "b1=b1:0")
		p := c.producer()
		for range 5 {
			_, err := p.Send(t.Context(), message("orders"))
			var failed *rocketmq.SendError
			require.ErrorAs(t, err, &failed)
			require.NotContains(t, err.Error(), "next attempt")
			if n := len(failed.Attempts); n > 1 {
				require.ErrorContains(t, err, fmt.Sprintf("(%d times)", n))
			}
		}
		// This deadline is before the next dial.
		ctx, cancel := context.WithTimeout(t.Context(), time.Microsecond)
		defer cancel()
		_, err := p.Send(ctx, message("orders"))
		require.ErrorIs(t, err, rocketmq.ErrConnection)
		require.NotContains(t, err.Error(), "next attempt")
	})
}
