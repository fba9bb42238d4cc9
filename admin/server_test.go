package admin_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
)

func TestServers(t *testing.T) {
	virtual(t, func(t *testing.T, e *env) {
		e.sendEvery(time.Second/4, 80)
		s := must(e.a.Cluster(e.ctx))[1]
		require.Equal(t, e.Addr("broker-b"), s.Addr)
		require.EqualValues(t, 40, s.InTotal)
		require.InDelta(t, 2, s.InRate, 0.5)
		require.InDelta(t, 4, must(e.a.TopicStats(e.ctx, "orders")).Rate, 1)

		require.NoError(t, e.a.SetBrokerConfig(e.ctx, "broker-b", map[string]string{"brokerPermission": "4"}))
		for _, bad := range []map[string]string{nil, {"brokerPermission": "6", "typo": "1"}, {"brokerPermission": "6\nbrokerId=1"}} {
			require.ErrorIs(t, e.a.SetBrokerConfig(e.ctx, "broker-b", bad), rocketmq.ErrInvalidOption)
		}
		require.Equal(t, "4", must(e.a.BrokerConfig(e.ctx, s.Addr))["brokerPermission"])

		maxOffset := admin.Request{Code: 30, Fields: map[string]string{"topic": "shop%orders", "queueId": "0"}}
		require.Equal(t, "20", must(e.a.Do(e.ctx, "broker-a", maxOffset)).Fields["offset"])
		resp, err := e.a.Do(e.ctx, e.NameServers()[0], maxOffset)
		require.ErrorIs(t, err, rocketmq.ErrUnsupported)
		require.Equal(t, rocketmq.CodeNotSupported, resp.Code)
	})
}
