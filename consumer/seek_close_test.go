package consumer_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// Apache's brokers handle the requests of a connection in parallel, so a pull can store its offset after a later commit.
func TestSeekBackOutlastsAnEarlierPull(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		sendKeyed(t, b, 10, modulo(1))
		l := newLite(t, b.Client(t), earliest, fromT)
		require.Len(t, pollAll(t, l), 10)
		late := b.On(testbroker.PullMessage).Topic("T").Times(1).Delay(100 * time.Millisecond)
		sendKeyed(t, b, 1, modulo(1))
		require.NoError(t, late.Wait(t.Context(), 1))
		q := l.Assignment()[0]
		require.NoError(t, l.Seek(t.Context(), q, rocketmq.AtOffset(2)))
		require.NoError(t, l.Close(t.Context()))
		time.Sleep(time.Second)
		require.EqualValues(t, 2, pollAll(t, newLite(t, b.Client(t), fromT))[0].Offset)
	})
}
