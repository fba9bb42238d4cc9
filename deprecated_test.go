package rocketmq_test

//lint:file-ignore SA1019 programs that use these names must keep working

import (
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/testbroker"
)

type earlierHooks struct{ connects, disconnects, routes atomic.Int32 }

func (h *earlierHooks) OnConnect(string, time.Duration, error)         { h.connects.Add(1) }
func (h *earlierHooks) OnDisconnect(string, error)                     { h.disconnects.Add(1) }
func (h *earlierHooks) OnRoute(string, rocketmq.Route, rocketmq.Route) { h.routes.Add(1) }

func TestHooksOfTheFirstRelease(t *testing.T) {
	simulate(t, "program", func(t *testing.T, b *testbroker.Cluster) {
		ctx := within(t, time.Minute)
		hooks := new(earlierHooks)
		cl := b.Client(t, rocketmq.WithHooks(hooks))
		sendOne(t, newProducer(t, cl), []byte("m"))

		b.Kill("namesrv-" + strconv.Itoa(0))
		require.ErrorIs(t, cl.Ping(ctx), rocketmq.ErrNameServer)
		b.Restart("namesrv-" + strconv.Itoa(0))
		require.NoError(t, cl.Ping(ctx))
		require.NotContains(t, []int32{hooks.connects.Load(), hooks.disconnects.Load(), hooks.routes.Load()}, int32(0))
	})
}
