package rocketmq_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestCloseOverrunsItsDeadlineOnce(t *testing.T) {
	simulate(t, "frozen broker", func(t *testing.T, b *testbroker.Cluster) {
		cl := b.Client(t, rocketmq.WithRequestTimeout(20*time.Second))
		for _, group := range []string{"a", "b", "c"} {
			c, err := consumer.NewPush(cl, group, handleT)
			require.NoError(t, err)
			go func() { _ = c.Run(t.Context()) }()
			require.NoError(t, c.Ready(t.Context()))
		}
		sendOne(t, newProducer(t, b.Client(t)), []byte("m"))
		synctest.Wait()
		b.Freeze("broker-a")
		began := time.Now()
		err := cl.Close(within(t, time.Second/2))
		require.Less(t, time.Since(began), 4*time.Second)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.NotErrorAs(t, err, new(*consumer.DrainError), "no handler was running")
		b.Thaw("broker-a")
	})
}

func TestCloseOfTheClientWaitsForCallbacksOfAbandonedSends(t *testing.T) {
	simulate(t, "frozen broker", func(t *testing.T, b *testbroker.Cluster) {
		cl := b.Client(t)
		p := newProducer(t, cl, producer.WithTimeout(time.Minute))
		sendOne(t, p, []byte("m"))
		b.Freeze("broker-a")
		var failed atomic.Int32
		for i := range 200 {
			m := &rocketmq.Message{Topic: "T", Body: []byte("m"), ShardingKey: []string{"", "key"}[i%2]}
			p.SendAsync(t.Context(), m, func(_ rocketmq.SendResult, err error) {
				time.Sleep(20 * time.Millisecond)
				if err != nil {
					failed.Add(1)
				}
			})
		}
		require.ErrorIs(t, cl.Close(within(t, time.Second/2)), context.DeadlineExceeded)
		require.EqualValues(t, 200, failed.Load())
	})
	simulate(t, "a callback that hangs", func(t *testing.T, b *testbroker.Cluster) {
		cl, release := b.Client(t), make(chan struct{})
		newProducer(t, cl).SendAsync(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("m")}, func(rocketmq.SendResult, error) { <-release })
		require.ErrorIs(t, cl.Close(within(t, time.Second)), context.DeadlineExceeded)
		close(release)
		synctest.Wait()
	})
}
