package producer_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
)

func TestLinger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.topic("orders", 4, "b1=b1:0")
		b := c.broker("b1:0")
		b.answerBatches(wire.RespSuccess)
		p := c.producer(producer.WithLinger(10*time.Millisecond, 64<<10))
		_, err := p.Send(t.Context(), message("orders")) // fetches the route
		require.NoError(t, err)
		start := time.Now()
		o := newOutcomes()
		for i := range 50 {
			p.SendAsync(t.Context(), &rocketmq.Message{Topic: "orders", Body: fmt.Append(nil, i)}, o.callback(i))
		}
		p.SendAsync(t.Context(), &rocketmq.Message{Topic: "orders", Body: []byte("later"), Delay: rocketmq.DelayLevel(1)}, o.callback(50))
		synctest.Wait()
		require.Equal(t, 1, o.seen(), "a delayed message is sent alone and at once")
		require.NoError(t, o.err(50))
		synctest.Sleep(10 * time.Millisecond)
		require.Empty(t, o.checkOnce(t, 51))
		require.Equal(t, 10*time.Millisecond, time.Since(start))
		require.Equal(t, 1, b.batches)
		got := b.got()
		for i := range 50 {
			require.Equal(t, fmt.Sprint(i), got[i+2].body)
			require.Equal(t, got[i+2].id, o.res[i].MessageID)
			require.Equal(t, int64(i+2), o.res[i].Offset)
		}
		// Flush sends waiting messages at once.
		p.SendAsync(t.Context(), message("orders"), o.callback(51))
		p.SendAsync(t.Context(), message("orders"), o.callback(52))
		require.NoError(t, p.Flush(t.Context()))
		require.Empty(t, o.checkOnce(t, 53))
		require.Equal(t, 10*time.Millisecond, time.Since(start))
		require.Equal(t, 2, b.batches)
		// A single message is not sent as a batch.
		p.SendAsync(t.Context(), message("orders"), o.callback(53))
		// A message whose context has ended is not sent.
		why := errors.New("why")
		gone, cancel := context.WithCancelCause(t.Context())
		p.SendAsync(gone, message("orders"), o.callback(54))
		cancel(why)
		require.NoError(t, p.Close(t.Context()))
		require.Len(t, o.checkOnce(t, 55), 1)
		require.ErrorIs(t, o.err(54), why)
		require.Equal(t, 2, b.batches)
	})
}

// A full batch is sent at once. If it fails, all its messages fail.
func TestLingerFullAndFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.topic("orders", 4, "b1=b1:0")
		b := c.broker("b1:0")
		b.answerBatches(wire.RespNoPermission)
		p := c.producer(producer.WithLinger(time.Second, 10_000))
		_, err := p.Send(t.Context(), message("orders")) // the first message for a broker may go alone
		require.NoError(t, err)
		o := newOutcomes()
		for i := range 20 {
			p.SendAsync(t.Context(), &rocketmq.Message{Topic: "orders", Body: make([]byte, 2000)}, o.callback(i))
		}
		synctest.Wait()
		require.Equal(t, 16, o.seen(), "four full batches of four")
		synctest.Sleep(time.Second)
		require.Len(t, o.checkOnce(t, 20), 20)
		var be *rocketmq.BrokerError
		require.ErrorAs(t, o.err(0), &be)
		require.NoError(t, p.Close(t.Context()))
	})
}

// Messages that wait for their batch do not block others, and batches are not cut short
// when a sender waits for the window.
func TestLingerWithFullWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.topic("orders", 1, "b1=b1:0")
		b := c.broker("b1:0")
		b.answerBatches(wire.RespSuccess)
		batch := b.h[wire.ReqSendBatchMessage]
		b.on(wire.ReqSendBatchMessage, func(q *remoting.Request) {
			time.Sleep(time.Millisecond)
			batch(q)
		})
		p := c.producer(producer.WithLinger(time.Second, 64<<10), producer.WithMaxInFlight(20), producer.WithMaxInFlightBytes(1<<20))
		_, err := p.Send(t.Context(), message("orders"))
		require.NoError(t, err)
		start := time.Now()
		o := newOutcomes()
		const n = 1000
		var wg sync.WaitGroup
		for k := range 40 {
			wg.Go(func() {
				for i := k; i < n; i += 40 {
					p.SendAsync(t.Context(), message("orders"), o.callback(i))
				}
			})
		}
		wg.Wait()
		require.NoError(t, p.Flush(t.Context()))
		require.Empty(t, o.checkOnce(t, n))
		require.Less(t, time.Since(start), time.Second)
		require.LessOrEqual(t, b.batches, n/20+2, "each batch holds the whole window")
	})
}

// The short deadline of one message does not apply to others in the same batch.
func TestLingerWithShortDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.topic("orders", 1, "b1=b1:0")
		b := c.broker("b1:0")
		p := c.producer(producer.WithLinger(10*time.Millisecond, 64<<10))
		_, err := p.Send(t.Context(), message("orders"))
		require.NoError(t, err)
		b.answerBatches(wire.RespSuccess)
		for _, code := range []int32{wire.ReqSendBatchMessage, wire.ReqSendMessageV2} {
			answer := b.h[code]
			b.on(code, func(q *remoting.Request) {
				time.Sleep(100 * time.Millisecond) // requests are handled in turn: seven of them take less than an attempt may
				answer(q)
			})
		}
		short, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		o := newOutcomes()
		for i := range 30 {
			ctx := t.Context()
			if i%10 == 5 {
				ctx = short
			}
			p.SendAsync(ctx, message("orders"), o.callback(i))
		}
		require.NoError(t, p.Flush(t.Context()))
		require.Len(t, o.checkOnce(t, 30), 3)
		for i := range 30 {
			if i%10 == 5 {
				require.ErrorIs(t, o.err(i), rocketmq.ErrTimeout)
			} else {
				require.NoError(t, o.err(i))
			}
		}
	})
}
