package remoting

import (
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

func TestGuardCountsTheBuffersOfAPool(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		go func() { _, _ = io.Copy(io.Discard, far) }()
		guard := NewGuard(Limits{})
		p := NewPool(PoolConfig{Guard: guard, Dial: func(context.Context, string, string) (net.Conn, error) { return near, nil }})
		c, err := p.Get(t.Context(), "broker:10911")
		require.NoError(t, err)
		require.NoError(t, c.CallOneway(&wire.Command{Body: make([]byte, keepBuffer/2)}))
		synctest.Wait()
		used := guard.memory.used.Load()
		p.Close()
		require.GreaterOrEqual(t, used, int64(keepBuffer/2))
		require.Zero(t, guard.memory.used.Load())
		require.Empty(t, guard.memory.conns)
	})
}
