package testbroker_test

import (
	"context"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/test/knob"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// reordering runs f in virtual time, with the topic orders and a connection to the broker.
func reordering(t *testing.T, f func(*testing.T, *testbroker.Cluster, *rawConn)) {
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, testbroker.Virtual(), knob.Reorder(), testbroker.Topic("orders", 1))
		f(t, c, dialRaw(t, c, "broker-a", nil))
	})
}

// pipeline sends the numbers below n without waiting, and returns them as they were stored.
func pipeline(t *testing.T, c *testbroker.Cluster, conn *rawConn, n int) (stored []int) {
	before := len(c.Messages("orders"))
	for i := range n {
		require.NoError(t, conn.CallOneway(sendRequest("shop", "broker-a", "orders", strconv.Itoa(i))))
	}
	require.Eventually(t, func() bool { return len(c.Messages("orders")) == before+n }, 20*time.Second, 5*time.Millisecond)
	for _, m := range c.Messages("orders")[before:] {
		i, err := strconv.Atoi(string(m.Body))
		require.NoError(t, err)
		stored = append(stored, i)
	}
	return stored
}

func TestReorderStoresPipelinedSendsOutOfOrder(t *testing.T) {
	for name, option := range map[string]testbroker.Option{"plain": nil, "TLS": testbroker.TLS(), "strict": testbroker.Strict()} {
		t.Run(name, func(t *testing.T) {
			c := testbroker.New(t, knob.Reorder(), testbroker.Topic("orders", 1), option)
			conn := dialRaw(t, c, "broker-a", nil)
			for range 20 { // the broker no longer expects pipelining
				conn.ok(sendOrder(""))
			}
			stored := pipeline(t, c, conn, 100)
			require.False(t, slices.IsSorted(stored))
			require.Len(t, slices.Compact(slices.Sorted(slices.Values(stored))), 100)
		})
	}
	reordering(t, func(t *testing.T, c *testbroker.Cluster, conn *rawConn) {
		require.Equal(t, []int{2, 1, 0}, pipeline(t, c, conn, 3))
	})
}

func TestReorderLetsOldCommitsWin(t *testing.T) {
	reordering(t, func(t *testing.T, c *testbroker.Cluster, conn *rawConn) {
		pipeline(t, c, conn, 3)
		conn.ok(consumerHeartbeat("one", "billing", "orders", "*", 1))
		committed := func() int64 {
			offset, _ := c.Offset("billing", rocketmq.Queue{Topic: "orders", Broker: "broker-a"})
			return offset
		}
		require.NoError(t, conn.CallOneway(queueRequest(wire.ReqUpdateConsumerOffset, "billing", "orders", "1")))
		conn.ok(queueRequest(wire.ReqUpdateConsumerOffset, "billing", "orders", "2"))
		synctest.Wait()
		require.EqualValues(t, 1, committed())

		require.NoError(t, conn.CallOneway(pullRequest("billing", "orders", wire.PullCommitOffset|wire.PullSubscription)))
		conn.ok(queueRequest(wire.ReqUpdateConsumerOffset, "billing", "orders", "3"))
		synctest.Wait()
		require.Zero(t, committed())
	})
}

func TestReorderRarelyDelaysASynchronousClient(t *testing.T) {
	reordering(t, func(t *testing.T, _ *testbroker.Cluster, conn *rawConn) {
		start := time.Now()
		for range 200 {
			conn.ok(sendOrder(""))
		}
		require.Less(t, time.Since(start), 40*time.Millisecond)
	})
}

func TestReorderLosesNothingWhenTheClientHangsUp(t *testing.T) {
	reordering(t, func(t *testing.T, c *testbroker.Cluster, conn *rawConn) {
		require.NoError(t, conn.CallOneway(sendOrder("")))
		require.NoError(t, conn.Flush(t.Context()))
		conn.Close(context.Canceled)
		synctest.Wait()
		require.Len(t, c.Messages("orders"), 1)
	})
}
