package grpcmq_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
)

// The proxy would move the keys of a broker that is down, so the producer holds them back once its route shows that.
func TestKeysWaitOverGRPC(t *testing.T) {
	slow.Test(t)
	cluster := newProxy(t)
	client := connect(t, cluster.Endpoints())
	p := newProducer(t, client, producer.WithTimeout(300*time.Millisecond))
	sendAll := func() (failed int, last error) {
		for i := range 8 {
			if _, err := p.Send(t.Context(), &rocketmq.Message{Topic: "keyed", ShardingKey: fmt.Sprint("order-", i), Body: []byte("m")}); err != nil {
				failed, last = failed+1, err
			}
		}
		return failed, last
	}
	_, err := sendAll()
	require.NoError(t, err)
	awaitQueues := func(n int) {
		require.Eventually(t, func() bool {
			route, err := bridge.Of(client).Runtime.FetchRoute(t.Context(), "keyed")
			return err == nil && len(route.Publish) == n
		}, time.Minute, 20*time.Millisecond)
	}

	cluster.Kill("broker-b")
	awaitQueues(2)
	failed, err := sendAll()
	require.True(t, 0 < failed && failed < 8, "%d sends have failed", failed)
	require.True(t, rocketmq.IsRetryable(err), err)
	require.ErrorContains(t, err, "keys stay with broker-b")

	cluster.Restart("broker-b")
	awaitQueues(4)
	homes := map[string]rocketmq.Queue{}
	for _, m := range cluster.Messages("keyed") {
		if home, known := homes[m.ShardingKey]; known {
			require.Equal(t, home, m.Queue)
		}
		homes[m.ShardingKey] = m.Queue
	}
}
