package consumer_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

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
