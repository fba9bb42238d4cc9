package interop

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// Until it has handled a member's first heartbeat, Apache's broker serves its pulls but calls the group offline.
func TestResetIsAnnouncedToAStartingMember(t *testing.T) {
	plainVariant.inBubble(t, "late heartbeat", nil, func(t *testing.T, d *deployment) {
		x, o, in, ms := caughtUpMember(t, d)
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

func TestResetWarnsOfMembersThatMayMissIt(t *testing.T) {
	for name, c := range map[string]struct {
		to   rocketmq.Position
		code rocketmq.Code // the answer to a request for the members
		late bool          // the broker lists them in the end
		why  string
	}{
		"by time":   {rocketmq.Earliest(), rocketmq.CodeConsumerNotOnline, false, "only other brokers list"},
		"by offset": {rocketmq.AtOffset(0), rocketmq.CodeConsumerNotOnline, false, "only other brokers list"},
		"no list":   {rocketmq.Earliest(), rocketmq.CodeSystemError, false, "listing the members at"},
		"not told":  {rocketmq.AtOffset(0), rocketmq.CodeConsumerNotOnline, true, "refused again"},
	} {
		plainVariant.inBubble(t, name, nil, func(t *testing.T, d *deployment) {
			x, o, _, _ := caughtUpMember(t, d)
			at := func(op testbroker.Op) *testbroker.Rule { return d.cluster.On(op).Server("broker-b") }
			at(testbroker.Op(wire.ReqInvokeBrokerToResetOffset)).Times(1).Reply(rocketmq.CodeConsumerNotOnline, "not online")
			members := at(testbroker.Op(wire.ReqGetConsumerConnectionList))
			if c.late {
				members = members.Times(3)
				at(testbroker.Op(wire.ReqInvokeBrokerToResetOffset)).Reply(rocketmq.CodeSystemError, "refused again")
			}
			members.Reply(c.code, "no members")
			var log logtest.Log
			cl := d.cluster.Client(t, rocketmq.WithLogger(log.Logger(slog.LevelInfo)))
			moved, err := admin.New(cl).ResetOffset(x.ctx, x.name, o.topic, c.to)
			x.ok(err)
			x.ok(cl.Close(x.ctx))
			require.Len(t, moved, 4)
			require.Regexp(t, "WARN.*may overwrite.*broker=broker-b.*"+c.why, log.String())
		})
	}
}

func TestResetFailsIfItsContextEndsBeforeMembersAreTold(t *testing.T) {
	plainVariant.inBubble(t, "deadline", nil, func(t *testing.T, d *deployment) {
		x, o, _, _ := caughtUpMember(t, d)
		for _, code := range []int32{wire.ReqInvokeBrokerToResetOffset, wire.ReqGetConsumerConnectionList} {
			d.cluster.On(testbroker.Op(code)).Server("broker-b").Reply(rocketmq.CodeConsumerNotOnline, "not online")
		}
		ctx, cancel := context.WithTimeout(x.ctx, time.Second)
		defer cancel()
		moved, err := d.admin.ResetOffset(ctx, x.name, o.topic, rocketmq.Earliest())
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorContains(t, err, "the offsets are stored")
		require.Len(t, moved, 4)
	})
}

func TestResetOfAnOfflineGroupAsksEachBrokerAFewTimes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const brokers = 10
		cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Brokers(brokers), testbroker.Topic("orders", 1))
		cluster.On(testbroker.Op(wire.ReqInvokeBrokerToResetOffset)).Reply(rocketmq.CodeConsumerNotOnline, "not online")
		var asked atomic.Int32
		members := testbroker.Op(wire.ReqGetConsumerConnectionList)
		cluster.On(members).Observe(func(*testbroker.Call) { asked.Add(1) })
		cluster.On(members).Delay(time.Millisecond)
		moved, err := admin.New(cluster.Client(t)).ResetOffset(t.Context(), "billing", "orders", rocketmq.Earliest())
		require.NoError(t, err)
		require.Len(t, moved, brokers)
		require.LessOrEqual(t, int(asked.Load()), 5*brokers)
	})
}

// caughtUpMember starts an ordered consumer and waits until it has received a backlog.
func caughtUpMember(t *testing.T, d *deployment) (*trial, memberOptions, *inbox, []*rocketmq.Message) {
	x := newTrial(t, d)
	x.path = asOrdered
	o, ms := x.backlog(16)
	in := &inbox{x: x}
	x.join(in, o)
	in.expect(ms...)
	return x, o, in, ms
}
