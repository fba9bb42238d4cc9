package proxy_test

import (
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/internal/grpc/proxy"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/topology"
)

func TestUnknownClientsAndMethods(t *testing.T) {
	p := newPeer(t, newCluster(t), proxy.Config{})
	beat := &pb.HeartbeatRequest{}
	expect(p.as(""), pb.Code_CLIENT_ID_REQUIRED, "Heartbeat", beat)
	expect(p.as("idle"), pb.Code_UNRECOGNIZED_CLIENT_TYPE, "Heartbeat", beat)
	p.startConsumer()
	expect(p, pb.Code_OK, "Heartbeat", beat)
	for name, code := range map[string]pb.Code{
		"QueryRoute": pb.Code_ILLEGAL_TOPIC, "QueryAssignment": pb.Code_ILLEGAL_TOPIC, "SendMessage": pb.Code_MESSAGE_CORRUPTED,
		"AckMessage": pb.Code_BAD_REQUEST, "EndTransaction": pb.Code_ILLEGAL_TOPIC, "SyncLiteSubscription": pb.Code_ILLEGAL_TOPIC,
	} {
		expect(p, code, name, beat) // an empty request
	}
	_, err := method[pb.Status, pb.Status](p, "GetOffset").CallUnary(t.Context(), connect.NewRequest(&pb.Status{}))
	require.Equal(t, connect.CodeUnimplemented, connect.CodeOf(err))
}

func TestBrokersReachTheClient(t *testing.T) {
	c := newCluster(t)
	p := newPeer(t, c, proxy.Config{})
	s, _ := p.startConsumer()
	p.send(message("A", nil))
	require.Eventually(t, func() bool { return len(c.Members(group.Name)) == 1 }, time.Minute, time.Millisecond)
	go func() {
		for cmd, err := s.Receive(); err == nil; cmd, err = s.Receive() {
			answer := &pb.TelemetryCommand{Status: &pb.Status{Code: pb.Code_OK}}
			answer.Command = &pb.TelemetryCommand_VerifyMessageResult{VerifyMessageResult: &pb.VerifyMessageResult{Nonce: cmd.GetVerifyMessageCommand().GetNonce()}}
			if q := cmd.GetPrintThreadStackTraceCommand(); q != nil {
				answer.Command = &pb.TelemetryCommand_ThreadStackTrace{ThreadStackTrace: &pb.ThreadStackTrace{Nonce: q.Nonce, ThreadStackTrace: new("at main")}}
			}
			_ = s.Send(answer)
		}
	}()
	fields := map[string]string{"consumerGroup": group.Name, "clientId": c.Members(group.Name)[0].ClientID, "jstackEnable": "true", "msgId": c.Messages(topic.Name)[0].OffsetID}
	for want, req := range map[string]admin.Request{"at main": {Code: 307, Fields: fields}, "CR_SUCCESS": {Code: 309, Fields: fields}} {
		resp, err := admin.New(c.Client(t)).Do(t.Context(), c.Addr("broker-a"), req)
		require.NoError(t, err)
		require.Contains(t, string(resp.Body), want)
	}
}

func TestEarlierSessionLeavesLiteTopicsOfLaterOne(t *testing.T) {
	parent := &pb.Resource{Name: "chats"}
	c := newCluster(t, testbroker.TypedTopic(parent.Name, 1, "LITE"),
		testbroker.Declare(topology.Plan{Groups: []topology.Group{{Name: group.Name, LiteParent: parent.Name, Exclusive: true}}}))
	followers := func() []wire.LiteFollower {
		req := admin.Request{Code: wire.ReqGetLiteTopicInfo, Fields: map[string]string{"parentTopic": parent.Name, "liteTopic": "room"}}
		resp, err := admin.New(c.Client(t)).Do(t.Context(), c.Addr("broker-a"), req)
		require.NoError(t, err)
		info, err := wire.DecodeLiteInfo(resp.Body)
		require.NoError(t, err)
		return info.Followers
	}
	earlier := newPeer(t, c, proxy.Config{})
	later := earlier
	later.user = "ann"
	for _, p := range []peer{earlier, later} {
		expect(p, pb.Code_OK, "SyncLiteSubscription", &pb.SyncLiteSubscriptionRequest{
			Action: pb.LiteSubscriptionAction_COMPLETE_ADD, Topic: parent, Group: group, LiteTopicSet: []string{"room"},
		})
	}

	expect(earlier, pb.Code_OK, "NotifyClientTermination", &pb.NotifyClientTerminationRequest{Group: group})
	require.Len(t, followers(), 1)
	expect(later, pb.Code_OK, "NotifyClientTermination", &pb.NotifyClientTerminationRequest{Group: group})
	require.Empty(t, followers())
}
