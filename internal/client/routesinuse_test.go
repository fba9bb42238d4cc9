package client_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestOnlyRoutesInUseAreRefreshed(t *testing.T) {
	slow.Test(t)
	simulate(t, "producer", func(t *testing.T, b *testbroker.Cluster) {
		p := newProducer(t, b.Client(t, rocketmq.WithRouteRefresh(30*time.Second)))
		once := &rocketmq.Message{Topic: "once", Body: []byte("m")}
		_, err := p.Send(t.Context(), once)
		require.NoError(t, err)
		sendForMinutes := func(n int) {
			for range n {
				sendOne(t, p, []byte("m"))
				time.Sleep(time.Minute)
			}
		}
		sendForMinutes(7)
		used := b.On(testbroker.QueryRoute).Topic("T").Observe(func(*testbroker.Call) {})
		unused := b.On(testbroker.QueryRoute).Topic("once").Observe(func(*testbroker.Call) {})
		sendForMinutes(10)
		require.InDelta(t, 20, used.Hits(), 1)
		require.Zero(t, unused.Hits())

		require.NoError(t, admin.New(b.Client(t)).UpdateTopic(t.Context(), "once", admin.TopicChange{ReadQueues: 8, WriteQueues: 8}))
		once.ShardingKey = "a"
		res, err := p.Send(t.Context(), once)
		require.NoError(t, err)
		require.Equal(t, wire.HashIndex("a", 8), res.Queue.ID, "the first send has the new route")

		sendForMinutes(7)
		b.Freeze("namesrv-0")
		_, err = p.Send(t.Context(), once)
		require.NoError(t, err, "the old route serves without name servers")
		b.Thaw("namesrv-0")
	}, testbroker.Topic("once", 1))
}
