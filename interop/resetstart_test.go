package interop

import (
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// Until it has handled a member's first heartbeat, Apache's broker serves its pulls but calls the group offline.
func TestResetIsAnnouncedToAStartingMember(t *testing.T) {
	plainVariant.inBubble(t, "late heartbeat", nil, func(t *testing.T, d *deployment) {
		x := newTrial(t, d)
		x.path = asOrdered
		o, ms := x.backlog(16)
		in := &inbox{x: x}
		x.join(in, o)
		in.expect(ms...)
		in.clear()
		var asked atomic.Int32
		at := func(op testbroker.Op) *testbroker.Rule { return d.cluster.On(op).Server("broker-b") }
		at(testbroker.Op(wire.ReqInvokeBrokerToResetOffset)).Where(func(*testbroker.Call) bool { return asked.Add(1) == 1 }).
			Reply(rocketmq.CodeConsumerNotOnline, "not online")
		at(testbroker.Op(wire.ReqGetConsumerConnectionList)).Times(3).Reply(rocketmq.CodeConsumerNotOnline, "not online")
		moved, err := d.admin.ResetOffset(x.ctx, x.name, o.topic, rocketmq.Earliest())
		x.ok(err)
		require.Len(t, moved, 4)
		require.EqualValues(t, 2, asked.Load())
		in.expect(ms...)
	})
}
