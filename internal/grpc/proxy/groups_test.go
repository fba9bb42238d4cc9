package proxy_test

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/internal/grpc/proxy"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
)

func TestResendToOfflineFIFOGroup(t *testing.T) {
	c := newCluster(t)
	a := admin.New(c.Client(t))
	require.NoError(t, a.SetGroup(t.Context(), admin.GroupConfig{Name: group.Name, Ordered: new(true)}))
	p := newPeer(t, c, proxy.Config{})
	p.startConsumer()
	p.send(message("A", &pb.SystemProperties{MessageGroup: new("g")}))
	p.forward(p.receive("A", 1))
	expect(p, pb.Code_OK, "NotifyClientTermination", &pb.NotifyClientTerminationRequest{Group: group})
	require.Eventually(t, func() bool {
		online, _ := a.Connections(t.Context(), group.Name)
		return len(online) == 0
	}, time.Minute, time.Millisecond)

	for _, ids := range [][]string{nil, {"A"}} {
		_, err := a.Resend(t.Context(), group.Name, ids...)
		require.ErrorIs(t, err, rocketmq.ErrUnsupported)
	}
}

func TestFIFOMessagesWithoutFIFOGroup(t *testing.T) {
	for _, tc := range []struct {
		ordered      bool
		messageGroup *string
		warnings     int
	}{{false, new("g"), 1}, {true, new("g"), 0}, {false, nil, 0}} {
		var log logtest.Log
		c := newCluster(t)
		require.NoError(t, admin.New(c.Client(t)).SetGroup(t.Context(), admin.GroupConfig{Name: group.Name, Ordered: &tc.ordered}))
		p := newPeer(t, c, proxy.Config{Logger: log.Logger(slog.LevelInfo)})
		p.startConsumer()
		for _, id := range []string{"A", "B"} {
			p.send(message(id, &pb.SystemProperties{MessageGroup: tc.messageGroup}))
			p.ack(pb.Code_OK, p.receive(id, 1))
		}
		require.Equal(t, tc.warnings, strings.Count(log.String(), "--ordered"), tc)
	}
}

func TestMembersHaveTheClientsLanguage(t *testing.T) {
	c := newCluster(t)
	newPeer(t, c, proxy.Config{}).start(&pb.Settings{
		UserAgent: &pb.UA{Language: pb.Language_PYTHON, Version: "5.1.2"},
		PubSub:    &pb.Settings_Subscription{Subscription: &pb.Subscription{Group: group, Subscriptions: []*pb.SubscriptionEntry{{Topic: topic}}}},
	})
	a := admin.New(c.Client(t))
	var members []admin.GroupMember
	require.Eventually(t, func() bool {
		members, _ = a.Members(t.Context(), group.Name)
		return len(members) == 1 && members[0].Err == nil
	}, time.Minute, time.Millisecond)
	require.Equal(t, "PYTHON", members[0].Language)
}
