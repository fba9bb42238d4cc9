package admin_test

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestLagLeavesOutExpiredMessages(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		must(e.a.ResetOffset(e.ctx, "billing", "orders", rocketmq.Earliest()))
		e.sendEvery(0, 1000)
		e.FillDisk("broker-a", 0.87)
		time.Sleep(200 * time.Second)
		left := must(e.a.TopicStats(e.ctx, "orders")).Messages()
		require.Less(t, left, int64(1000))
		require.Equal(t, left, must(e.a.Lag(e.ctx, "billing")).Total())
	}, testbroker.SegmentSize(64<<10))
}

func TestLagCountsFirstRetry(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		c, _ := e.consume("billing", selector.All(), func(*rocketmq.MessageView) error { return consumer.DeadLetter(errors.New("no")) })
		e.sendEvery(time.Second, 1)
		require.NoError(t, c.Close(e.ctx))
		must(e.a.Resend(e.ctx, "billing"))
		time.Sleep(time.Second)
		require.EqualValues(t, 1, must(e.a.Lag(e.ctx, "billing")).Total())
		require.EqualValues(t, 1, must(e.a.Lags(e.ctx))[0].Total())
	})
}
