package admin_test

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/knob"
	"github.com/gorocketmq/rocketmq/internal/wire"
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
	}, knob.SegmentSize(64<<10))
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

func TestLagCountsUnacknowledgedMessages(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		must(e.a.ResetOffset(e.ctx, "audit", "orders", rocketmq.Earliest()))
		c := must(consumer.NewSimple(e.client(), "billing", consumer.FromTopic("orders", selector.All()), consumer.StartFrom(rocketmq.Earliest())))
		e.sendEvery(0, 5)
		var held []*consumer.Received
		for len(held) < 5 {
			held = append(held, must(c.Receive(e.ctx, 5, time.Hour))...)
		}
		require.NoError(t, c.AckAll(e.ctx, held[:2]...))
		time.Sleep(time.Minute)

		lag := must(e.a.Lag(e.ctx, "billing"))
		require.EqualValues(t, 3, lag.Total())
		require.GreaterOrEqual(t, lag.Behind(), time.Minute)
		for _, q := range lag.Queues {
			require.Equal(t, q.End, q.Offset)
			require.Equal(t, q.Lag, q.Unacknowledged)
		}
		totals := map[string]int64{}
		for _, l := range must(e.a.Lags(e.ctx)) {
			totals[l.Group] = l.Total()
		}
		require.Equal(t, map[string]int64{"audit": 5, "billing": 3}, totals)

		require.NoError(t, c.AckAll(e.ctx, held[2:]...))
		time.Sleep(2 * time.Second)
		lag = must(e.a.Lag(e.ctx, "billing"))
		require.Zero(t, lag.Total())
		require.Zero(t, lag.Behind())
	})
}

func TestLagCountsNoMessageTwiceAfterReset(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		c := must(consumer.NewSimple(e.client(), "billing", consumer.FromTopic("orders", selector.All()), consumer.StartFrom(rocketmq.Earliest())))
		e.sendEvery(0, 5)
		for held := 0; held < 5; {
			held += len(must(c.Receive(e.ctx, 5, time.Hour)))
		}
		time.Sleep(time.Minute) // until its polls have ended
		must(e.a.ResetOffset(e.ctx, "billing", "orders", rocketmq.Earliest()))
		lag := must(e.a.Lag(e.ctx, "billing"))
		require.EqualValues(t, 5, lag.Total())
		for _, q := range lag.Queues {
			require.Zero(t, q.Offset)
		}
	})
}

func TestFiguresOfSlavesAreMarked(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		must(e.a.ResetOffset(e.ctx, "billing", "orders", rocketmq.Earliest()))
		time.Sleep(time.Minute)
		require.Empty(t, must(e.a.Lag(e.ctx, "billing")).Stale)
		e.Freeze("broker-b")
		want := []string{"broker-b"}
		require.Equal(t, want, must(e.a.Lag(e.ctx, "billing")).Stale)
		require.Equal(t, want, must(e.a.Lags(e.ctx))[0].Stale)
		require.Equal(t, want, must(e.a.TopicStats(e.ctx, "orders")).Stale)
	}, testbroker.Replicas(1))
}

func TestLagNamesTheQueuesOfAnAddedBroker(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		must(e.a.ResetOffset(e.ctx, "billing", "orders", rocketmq.Earliest()))
		added := e.AddBroker()
		require.Empty(t, must(e.a.Lag(e.ctx, "billing")).Uncounted, "the broker has no messages yet")

		e.sendEvery(0, 6)
		want := []rocketmq.Queue{{Topic: "orders", Broker: added, ID: 0}, {Topic: "orders", Broker: added, ID: 1}}
		for _, lag := range []admin.GroupLag{must(e.a.Lag(e.ctx, "billing")), must(e.a.Lags(e.ctx))[0]} {
			require.EqualValues(t, 4, lag.Total())
			require.Equal(t, want, lag.Uncounted)
		}

		must(e.a.ResetOffset(e.ctx, "billing", "orders", rocketmq.Earliest()))
		lag := must(e.a.Lag(e.ctx, "billing"))
		require.EqualValues(t, 6, lag.Total())
		require.Empty(t, lag.Uncounted)
	})
}

// With many topics that only some brokers have, a broker is asked only about its own.
func TestLagsAskOnlyAboutTheTopicsOfABroker(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		for i := range 40 {
			topic := fmt.Sprint("topic-", i)
			require.NoError(t, e.a.CreateTopic(e.ctx, admin.TopicConfig{Name: topic, Queues: 1}))
			must(e.a.ResetOffset(e.ctx, "billing", topic, rocketmq.Earliest()))
		}
		must(e.a.ResetOffset(e.ctx, "billing", "orders", rocketmq.Earliest()))
		e.AddBroker()
		e.sendEvery(0, 6)

		var asked atomic.Int32
		a := e.intercepted(func(req *wire.Frame) *answer {
			if req.Code == wire.ReqGetTopicStatsInfo {
				asked.Add(1)
			}
			return nil
		})
		require.Len(t, must(a.Lags(e.ctx))[0].Uncounted, 2)
		require.EqualValues(t, 1, asked.Load())
	})
}
