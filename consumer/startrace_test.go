package consumer_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A broker of 4.x responds with 0 for a young queue without an offset. If the group gets its offset there
// before the member reads the table of all offsets, that 0 must not count as the stored one.
func TestOldBrokerGetsTheOffsetAfterTheQuery(t *testing.T) {
	bubble(t, func(t *testing.T, b *fake) {
		b.topic("T", 1)
		b.put("T", 0, "old")
		b.put("T", 0, "wanted")
		var stored atomic.Bool
		b.on(wire.ReqQueryConsumerOffset, func(r *remoting.Request) bool {
			var h wire.QueryOffsetRequest
			if h.DecodeExt(r.Frame()) != nil || h.Topic != "T" || h.QueueID != 0 {
				return false
			}
			if stored.Load() {
				r.Reply(wire.RespSuccess, "", &wire.OffsetResponse{Offset: 1}, nil)
			} else {
				r.ReplyAppend(oldBroker{})
			}
			return true
		})
		b.on(wire.ReqGetAllConsumerOffset, func(r *remoting.Request) bool {
			stored.Store(true)
			r.Reply(wire.RespSuccess, "", nil, []byte(`{"offsetTable":{"T@G":{0:1}}}`))
			return true
		})
		var got received
		c := start(t, newPush(t, b.client(), consumer.StartFrom(rocketmq.AtOffset(1)), subscribeT(got.handle)))
		time.Sleep(5 * time.Second)
		require.Equal(t, map[string]int{"wanted": 1}, got.bodies())
		require.NoError(t, c.stop())
	})
}
