package consumer_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestStuckWithoutBrokerToLockAt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 1))
		a := &stuckReports{}
		c := start(t, newOrdered(t, b.Client(t, rocketmq.WithHooks(a)), consumer.WithStuckAfter(time.Minute), subscribeT(ignore)))
		time.Sleep(time.Second)
		b.Kill("broker-a")
		time.Sleep(3 * time.Minute)
		require.NotEmpty(t, a.reports())
		for _, s := range a.reports() {
			require.Equal(t, rocketmq.StuckBroker, s.Reason)
			require.Error(t, s.Err)
		}
		b.Restart("broker-a")
		time.Sleep(time.Minute)
		require.Empty(t, health(t, c, 0).Stuck)
		require.NoError(t, c.stop())
	})
}
