package consumer_test

import (
	"bytes"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
	"github.com/gorocketmq/rocketmq/internal/client/groupcheck"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/rebalance"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func TestQueuesWithoutOwnerAreReported(t *testing.T) {
	slow.Test(t)
	second, retries := rocketmq.Queue{Topic: "T", Broker: "broker-a", ID: 1}, rocketmq.Queue{Topic: "%RETRY%G", Broker: "broker-a"}
	given := func(qs ...rocketmq.Queue) consumer.PushOption { return consumer.WithStrategy(rebalance.Config(qs...)) }
	with := func(s rebalance.Strategy) consumer.PushOption { return consumer.WithStrategy(s) }
	for name, c := range map[string]struct {
		members []consumer.PushOption
		want    string
	}{
		"other strategy":    {[]consumer.PushOption{earliest, with(rebalance.AveragelyByCircle())}, groupcheck.DifferentDivision},
		"one broadcasts":    {[]consumer.PushOption{earliest, consumer.Broadcast(nil)}, groupcheck.DifferentDivision},
		"other room":        {[]consumer.PushOption{with(rebalance.MachineRoom("east"))}, groupcheck.NoOwner},
		"a queue left out":  {[]consumer.PushOption{given(onlyQueue), given(retries)}, groupcheck.NoOwner},
		"retries left out":  {[]consumer.PushOption{given(onlyQueue), given(second)}, groupcheck.NoOwner},
		"all given":         {[]consumer.PushOption{given(onlyQueue, retries), given(second)}, ""},
		"the same strategy": {[]consumer.PushOption{with(rebalance.ConsistentHash(0)), with(rebalance.ConsistentHash(0))}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
				b.CreateTopic("T", 2)
				var logs logRecords
				for _, o := range c.members {
					start(t, newPush(t, b.Client(t, logs.option()), subscribeT(ignore), o))
				}
				time.Sleep(3 * time.Minute)
				for _, warning := range []string{groupcheck.DifferentDivision, groupcheck.NoOwner} {
					require.Equal(t, warning == c.want, len(logs.find(warning)) > 0, warning)
				}
			})
		})
	}
}

func TestExpiredMessagesAreReported(t *testing.T) {
	for _, code := range []int32{wire.RespPullOffsetMoved, wire.RespPullNotFound, wire.RespPullRetryImmediately} {
		bubble(t, func(t *testing.T, b *fake) {
			b.topic("T", 1)
			b.topics["T"].min[0] = 20
			b.setOffset(0, 5)
			b.on(wire.ReqPullMessage, func(r *remoting.Request) bool {
				var h wire.PullRequest
				if _ = h.DecodeExt(r.Frame()); h.Offset != 5 {
					return false
				}
				r.Reply(code, "", &wire.PullResponse{NextOffset: 20, MinOffset: 20, MaxOffset: 20}, nil)
				return true
			})
			var logs logRecords
			require.Empty(t, pollAll(t, newLite(t, b.client(logs.option()), fromT)))
			require.Len(t, logs.find("messages have expired at the broker before they were read"), 1, "code %d", code)
		})
	}
}

// Apache's tools change the numbers of queues without looking for unread messages.
func TestQueuesThatCannotBeReadAreReported(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		b.CreateTopic("T", 2)
		sendMany(t, b.Client(t), "T", 0, 10)
		var logs logRecords
		require.NoError(t, newLite(t, b.Client(t, logs.option()), fromT, earliest).Ready(t.Context()))
		time.Sleep(time.Second) // it has seen the end of the queue
		_, err := bridge.Of(b.Client(t)).Runtime.Call(t.Context(), b.Addr("broker-a"), &wire.Command{
			Code: wire.ReqUpdateAndCreateTopic,
			Ext:  wire.ExtFields{"topic": "T", "defaultTopic": "TBW102", "readQueueNums": "1", "writeQueueNums": "2", "perm": "6", "topicFilterType": "SINGLE_TAG", "order": "false"},
		})
		require.NoError(t, err)
		time.Sleep(2 * time.Minute)
		require.Len(t, logs.find("a queue with unread messages can no longer be read"), 1)
		require.Len(t, logs.find("queues are written to, but the settings of the topic forbid reading them"), 1)
	})
}

// Apache's brokers announce it to one member only, and their answer lacks the remark of ours.
func TestResetOfBroadcastingGroupIsReported(t *testing.T) {
	virtual(t, 1, func(t *testing.T, b *testbroker.Cluster) {
		warnings := func() int {
			var logs logRecords
			_, err := admin.New(b.Client(t, logs.option())).ResetOffset(t.Context(), "G", "T", rocketmq.Earliest())
			require.NoError(t, err)
			return logs.count(slog.LevelWarn)
		}
		for range 2 {
			start(t, newPush(t, b.Client(t), subscribeT(ignore), consumer.Broadcast(nil)))
			require.Zero(t, warnings())
		}
		b.On(testbroker.Op(wire.ReqInvokeBrokerToResetOffset)).AfterApply().Corrupt(func(frame []byte) []byte {
			return bytes.Replace(frame, []byte(wire.RemarkAllNotified), bytes.Repeat([]byte(" "), len(wire.RemarkAllNotified)), 1)
		})
		require.Equal(t, 1, warnings())
	})
}
