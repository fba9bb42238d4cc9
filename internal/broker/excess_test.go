package broker

import (
	"math"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

func TestExcessiveBodiesAreRefused(t *testing.T) {
	slow.Test(t)
	p := dial(t, startBroker(t))
	list := func(key string) string { return `{"` + key + `":[` + strings.Repeat("{},", 150_000) + "]}" }
	for code, body := range map[int32]string{
		wire.ReqHeartBeat:                list("consumerDataSet"),
		wire.ReqLockBatchMQ:              list("mqSet"),
		wire.ReqBatchAckMessage:          list("acks"),
		wire.ReqUpdateAndCreateTopicList: list("topicConfigList"),
		wire.ReqUpdateAndCreateGroupList: list("groupConfigList"),
		wire.ReqCheckClientConfig:        `{"subscriptionData":{"subString":"` + strings.Repeat("a||", 20_000) + `"}}`,
	} {
		require.Contains(t, string(p.call(code, nil, []byte(body)).Remark), "too many", code)
	}
}

func TestExcessiveHeartbeatsAreRefused(t *testing.T) {
	p := dial(t, startBroker(t))
	beat := func(id string, groups ...string) string {
		hb := wire.Heartbeat{ClientID: id, Producers: groups}
		return string(p.call(wire.ReqHeartBeat, nil, hb.AppendJSON(nil)).Remark)
	}
	long := strings.Repeat("x", 1025)
	require.Contains(t, beat(long, "P"), "1024 bytes")
	require.Contains(t, beat("c", long), "1024 bytes")
	var groups []string
	for i := range 4096 {
		groups = append(groups, strconv.Itoa(i))
	}
	require.Empty(t, beat("c", groups...))
	require.Contains(t, beat("c", "another"), "4096 producer groups")
	require.Empty(t, beat("c", groups[0]))
}

func TestExcessiveRetryQueuesAreRefused(t *testing.T) {
	require.ErrorContains(t, startBroker(t).PutGroup(wire.SubscriptionGroup{Name: "G", RetryQueues: math.MaxInt32}), "retry queues")
}

func TestExcessiveQueueHasNoOffset(t *testing.T) {
	p := dial(t, startBroker(t))
	p.heartbeat("G", "c", 1)
	for _, id := range []int32{-1, wire.LastCallQueue(255) + 1} {
		h := &wire.UpdateOffsetRequest{Group: "G", Topic: wire.RetryTopic("G"), QueueID: id}
		require.Equal(t, wire.RespInvalidParameter, p.call(wire.ReqUpdateConsumerOffset, h, nil).Code)
	}
}
