package consumer_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// Close waits for a POP that a slow broker is answering, and gives its messages back.
func TestPopClosesDuringSlowAnswer(t *testing.T) {
	eachPopForm(t, 1, func(t *testing.T, b *testbroker.Cluster, form consumer.PopOption) {
		var got received
		first := start(t, newPop(t, b.Client(t), form, consumer.WithInvisible(time.Hour), subscribeT(got.handle)))
		time.Sleep(time.Second)
		slowly := b.On(testbroker.PopMessage).AfterApply().Delay(2 * time.Second)
		sendKeyed(t, b, 5, modulo(1))
		require.NoError(t, slowly.Wait(t.Context(), 1))
		require.NoError(t, first.stop())
		slowly.Remove()
		b.Run(t, newPop(t, b.Client(t), form, subscribeT(got.handle)))
		time.Sleep(time.Minute)
		require.Equal(t, 5, got.count())
	})
}

// Close also gives back a queue whose first message waits for its next attempt. Two goroutines
// race to do that, hence the many members.
func TestPopClosesDuringRetry(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		sendKeyed(t, b, 32, modulo(1))
		client := b.Client(t)
		for member := range 200 {
			var calls atomic.Int64
			c := start(t, newPop(t, client, consumer.InOrder(), consumer.WithInvisible(time.Hour),
				subscribeT(func(context.Context, *rocketmq.MessageView) error {
					calls.Add(1)
					return consumer.RetryAfter(time.Minute, nil)
				})))
			time.Sleep(5 * time.Second)
			require.NotZero(t, calls.Load(), "member %d", member)
			require.NoError(t, c.stop())
		}
	})
}
