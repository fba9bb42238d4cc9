package producer_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
)

func keyed(key string) *rocketmq.Message {
	return &rocketmq.Message{Topic: "orders", ShardingKey: key, Body: []byte("hello")}
}

func TestSendAsyncKeepsOrder(t *testing.T) {
	t.Run("plain", func(t *testing.T) { testOrder(t, nil) })
	t.Run("lingering", func(t *testing.T) { testOrder(t, nil, producer.WithLinger(10*time.Millisecond, 4096)) })
	t.Run("given queue", func(t *testing.T) {
		testOrder(t, []producer.SendOption{producer.To(rocketmq.Queue{Broker: "b1"})})
	})
}

// testOrder checks that asynchronous sends with the same key are stored in order, whatever
// they have to wait for.
func testOrder(t *testing.T, sendOpts []producer.SendOption, opts ...producer.Option) {
	for _, state := range []string{"no route", "connected", "broker restarts"} {
		t.Run(state, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				c.topic("orders", 2, "b1=b1:0")
				b := c.broker("b1:0")
				b.answerBatches(wire.RespSuccess)
				p := c.producer(opts...)
				if state != "no route" {
					_, err := p.Send(t.Context(), message("orders"))
					require.NoError(t, err)
				}
				const n, keys = 600, 3
				o, sent := newOutcomes(), 0
				send := func(pause time.Duration) {
					for range n / 2 {
						m := keyed(fmt.Sprint(sent % keys))
						if sent%50 == 7 {
							m.Body = make([]byte, 4000) // too large for a batch
						}
						p.SendAsync(t.Context(), m, o.callback(sent), sendOpts...)
						sent++
						time.Sleep(pause)
					}
				}
				if state == "broker restarts" {
					b.stop()
					synctest.Wait()
					send(time.Millisecond)
					synctest.Wait()
					c.broker("b1:0").answerBatches(wire.RespSuccess)
				} else {
					send(0)
				}
				send(5 * time.Millisecond)
				require.NoError(t, p.Flush(t.Context()))
				require.Empty(t, o.checkOnce(t, n))
				for i := keys; i < n; i++ {
					require.Greater(t, o.res[i].Offset, o.res[i-keys].Offset, "message %d", i)
				}
			})
		})
	}
}

// A send that waits for its broker delays neither other keys nor the end of a send with
// an earlier deadline.
func TestWaitingKeyDelaysNothingElse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.topic("orders", 1, "b1=b1:0", "b2=b2:0")
		c.broker("b2:0")
		const down, up = "0", "1"
		require.Equal(t, []int{0, 1}, []int{wire.HashIndex(down, 2), wire.HashIndex(up, 2)})
		p := c.producer()
		o := newOutcomes()
		const n = 100
		for i := range n {
			p.SendAsync(t.Context(), keyed(down), o.callback(i))
		}
		short, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		p.SendAsync(short, keyed(down), o.callback(n))
		p.SendAsync(t.Context(), keyed(up), o.callback(n+1))
		start := time.Now()
		<-short.Done()
		synctest.Wait()
		require.Equal(t, 2, o.seen())
		require.ErrorIs(t, o.err(n), rocketmq.ErrTimeout)
		require.NoError(t, o.err(n+1))

		require.NoError(t, p.Flush(t.Context()))
		require.Len(t, o.checkOnce(t, n+2), n+1)
		require.LessOrEqual(t, time.Since(start), 3*time.Second, "the timeouts do not add up")
	})
}
