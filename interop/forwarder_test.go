//go:build interop

package interop

import (
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/relay"
)

// startForwarder maps a port to another one, as Docker does. With several, it is a load balancer.
func startForwarder(t *testing.T, to ...string) *relay.Relay {
	r, err := relay.Start("127.0.0.1:0", new(atomic.Int64), to...)
	require.NoError(t, err)
	t.Cleanup(func() { _ = r.Close() })
	return r
}
