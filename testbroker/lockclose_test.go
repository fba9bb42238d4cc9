package testbroker_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestLockGrantedDuringCloseIsReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 1))
		locks := c.On(testbroker.LockQueues).AfterApply().Hold()
		unlocks := c.On(testbroker.UnlockQueues).Observe(func(*testbroker.Call) {})
		handler := consumer.Each(func(context.Context, *rocketmq.MessageView) error { return nil })
		member, err := consumer.NewOrdered(c.Client(t), "g", consumer.Subscribe("T", selector.All(), handler))
		require.NoError(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		ended := make(chan error, 1)
		go func() { ended <- member.Run(ctx) }()

		require.NoError(t, locks.Wait(ctx, 1))
		cancel()
		time.AfterFunc(100*time.Millisecond, locks.Release)
		require.NoError(t, <-ended)
		require.Positive(t, unlocks.Hits())
	})
}
