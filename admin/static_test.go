package admin_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// static returns a client to which orders is a static topic with two queues at broker-a. Queue 1 has
// moved there from broker-b. committed has the offsets of all groups.
func (e *env) static(committed ...int) *admin.Client {
	route := wire.RouteData{Static: []wire.QueueMapping{{BrokerName: "broker-a", Scope: "__global__", Total: 2, QueueIDs: []int32{0, 1}}}}
	for _, b := range must(e.a.Route(e.ctx, "orders")).Brokers {
		route.Brokers = append(route.Brokers, wire.BrokerData{Cluster: b.Cluster, BrokerName: b.Name, Addrs: b.Addrs})
	}
	return e.intercepted(func(req *wire.Frame) *answer {
		switch {
		case req.Code == wire.ReqGetRouteInfoByTopic:
			return &answer{Body: route.AppendStrictJSON(nil)}
		case req.Code == wire.ReqGetTopicConfig && req.Text("lo") == "true":
			return &answer{Body: []byte(`{"mappingDetail":{"hostedQueues":{0:[{"bname":"broker-a","queueId":0}],
				1:[{"bname":"broker-b","queueId":0},{"bname":"broker-a","queueId":1,"logicOffset":10000}]}}}`)}
		case req.Code == wire.ReqQueryConsumerOffset:
			return &answer{Ext: wire.ExtFields{"offset": strconv.Itoa(committed[must(strconv.Atoi(req.Text("queueId")))])}}
		case req.Code == wire.ReqPullMessage && req.Text("queueId") == "1": // our broker knows no logical offsets
			return &answer{Code: wire.RespNoPermission}
		case req.Code == wire.ReqSearchOffsetByTimestamp && req.Text("lo") != "false":
			return &answer{Code: wire.RespNotLeaderForQueue}
		}
		return nil
	})
}

func TestStaticTopicCountsMessagesAcrossMoves(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		began := time.Now()
		e.sendEvery(time.Second, 12) // three in each physical queue
		must(e.a.ResetOffset(e.ctx, "billing", "orders", rocketmq.StrictLatest()))
		for offset, want := range map[int]int64{1: 5, 3: 3, 10_001: 2, 10_003: 0} {
			a := e.static(2, offset)
			lag := must(a.Lag(e.ctx, "billing"))
			require.Equal(t, 1+want, lag.Total(), offset)
			require.Equal(t, 1+want, must(a.Lags(e.ctx))[0].Total(), offset)
			require.Len(t, lag.Queues, 2)
			require.Equal(t, must(a.Route(e.ctx, "orders")).Readable[1], lag.Queues[1].Queue)
			require.EqualValues(t, 10_003, lag.Queues[1].End)
			require.Positive(t, lag.Queues[0].Behind)
		}
		require.Equal(t, []int64{12}, must(e.static().Arrivals(e.ctx, "orders", []time.Time{began})))
	})
}

func TestStaticTopicIsNotChanged(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		a := e.static()
		require.NoError(t, a.CreateTopic(e.ctx, admin.TopicConfig{Name: "orders"}))
		require.ErrorIs(t, a.CreateTopic(e.ctx, admin.TopicConfig{Name: "orders", Queues: 3}), rocketmq.ErrUnsupported)
		require.ErrorIs(t, a.UpdateTopic(e.ctx, "orders", admin.TopicChange{ReadQueues: 3}), rocketmq.ErrUnsupported)
		require.Equal(t, 4, must(e.a.Topic(e.ctx, "orders")).Queues())
	})
}
