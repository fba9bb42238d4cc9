package producer_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
)

func TestMiddlewareKeepsOrder(t *testing.T) {
	var calls atomic.Int64
	uneven := producer.WithMiddleware(func(next producer.SendFunc) producer.SendFunc {
		return func(ctx context.Context, m *rocketmq.Message) (rocketmq.SendResult, error) {
			time.Sleep(time.Duration(calls.Add(1)%5) * time.Microsecond)
			return next(ctx, m)
		}
	})
	t.Run("plain", func(t *testing.T) { testOrder(t, nil, uneven) })
	t.Run("lingering", func(t *testing.T) { testOrder(t, nil, uneven, producer.WithLinger(10*time.Millisecond, 4096)) })
}

// Whatever the middleware does with a message, the next one with its key follows once it has ended.
func TestMiddlewareReleasesKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.topic("orders", 1, "b1=b1:0")
		b := c.broker("b1:0")
		only := make(chan struct{}, 1)
		p := c.producer(producer.WithMiddleware(slowMiddleware, func(next producer.SendFunc) producer.SendFunc {
			return func(ctx context.Context, m *rocketmq.Message) (rocketmq.SendResult, error) {
				only <- struct{}{}
				defer func() { <-only }()
				switch m.Tag {
				case "refuse":
					return rocketmq.SendResult{}, errors.New("mine")
				case "panic":
					panic("mine")
				case "twice":
					_, _ = next(ctx, m)
				}
				return next(ctx, m)
			}
		}))
		o := newOutcomes()
		for i, tag := range []string{"refuse", "panic", "twice", ""} {
			m := keyed("k")
			m.Tag = tag
			p.SendAsync(t.Context(), m, o.callback(i))
			if tag != "twice" { // those behind a failure would fail, too
				require.NoError(t, p.Flush(t.Context()))
			}
		}
		require.NoError(t, p.Close(t.Context()))
		require.Len(t, o.checkOnce(t, 4), 2)
		require.Len(t, b.got(), 3)
	})
}

// Messages that are in the middleware when Flush or Close begins do not linger.
func TestFlushReachesIntoMiddleware(t *testing.T) {
	for name, flush := range map[string]func(*producer.Producer, context.Context) error{
		"Flush": (*producer.Producer).Flush, "Close": (*producer.Producer).Close,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				c.topic("orders", 1, "b1=b1:0")
				c.broker("b1:0").answerBatches(wire.RespSuccess)
				p := c.producer(producer.WithMiddleware(slowMiddleware), producer.WithLinger(time.Second, 64<<10))
				o, start := newOutcomes(), time.Now()
				for i := range 20 {
					p.SendAsync(t.Context(), message("orders"), o.callback(i))
				}
				require.NoError(t, flush(p, t.Context()))
				require.Empty(t, o.checkOnce(t, 20))
				require.Less(t, time.Since(start), time.Second)
			})
		})
	}
}

func TestCallbacksSendThroughMiddleware(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.topic("orders", 1, "b1=b1:0")
		c.broker("b1:0")
		const n = 64
		p := c.producer(producer.WithMiddleware(slowMiddleware), producer.WithMaxInFlight(n))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		o := newOutcomes()
		for i := range n {
			p.SendAsync(ctx, message("orders"), func(rocketmq.SendResult, error) {
				p.SendAsync(ctx, message("orders"), o.callback(i))
			})
		}
		require.NoError(t, p.Flush(t.Context()))
		require.NoError(t, p.Flush(t.Context())) // for the sends of the callbacks
		require.Empty(t, o.checkOnce(t, n))
	})
}

// Messages in the middleware count as in flight, and the wait for room has a timeout.
func TestWindowCoversMiddleware(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newCluster(t).producer(producer.WithMaxInFlight(1), producer.WithMiddleware(func(producer.SendFunc) producer.SendFunc {
			return func(context.Context, *rocketmq.Message) (rocketmq.SendResult, error) {
				time.Sleep(time.Minute)
				return rocketmq.SendResult{MessageID: "own"}, nil
			}
		}))
		o, start := newOutcomes(), time.Now()
		p.SendAsync(t.Context(), message("orders"), o.callback(0))
		p.SendAsync(t.Context(), message("orders"), o.callback(1))
		blocked := time.Since(start)
		require.NoError(t, p.Flush(t.Context()))
		require.Equal(t, 3*time.Second, blocked)
		require.Len(t, o.checkOnce(t, 2), 1)
		require.ErrorIs(t, o.err(1), rocketmq.ErrBusy)
	})
}
