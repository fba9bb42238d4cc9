package proxy_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/proxy"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// With access control, Apache's brokers ignore a POP whose born time is 0.
func TestEveryPopHasABornTime(t *testing.T) {
	c := newCluster(t)
	dated := c.On(testbroker.PopMessage).Where(func(call *testbroker.Call) bool {
		born, _ := call.Field("bornTime")
		return born != "0"
	}).Observe(func(*testbroker.Call) {})
	p := newPeer(t, c, proxy.Config{})
	p.startConsumer()
	p.poll(t.Context(), 0)
	require.Equal(t, 2, dated.Hits())
}
