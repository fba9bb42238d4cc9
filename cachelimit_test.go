package rocketmq_test

import (
	"math"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
)

func TestDefaultCacheLimit(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	limit := func(process int64, opts ...rocketmq.Option) int64 {
		debug.SetMemoryLimit(process)
		cl, err := rocketmq.NewClient(append(opts, rocketmq.WithNameServers("ns:9876"))...)
		require.NoError(t, err)
		require.NoError(t, cl.Close(t.Context()))
		return bridge.Of(cl).Runtime.Budget().Limit()
	}
	require.EqualValues(t, 256<<20, limit(math.MaxInt64))
	require.EqualValues(t, 128<<20, limit(512<<20))
	require.EqualValues(t, 1<<30, limit(512<<20, rocketmq.WithCacheLimit(1<<30)))
	require.Greater(t, limit(512<<20, rocketmq.WithCacheLimit(0)), int64(1<<50), "no limit")
}
