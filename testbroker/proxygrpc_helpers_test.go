package testbroker_test

import (
	"context"
	"crypto/rand"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/internal/test/grpctest"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// plainCalls is one client id at the gRPC port.
type plainCalls struct {
	*grpctest.Client
	t       *testing.T
	cluster *testbroker.Cluster
}

// atProxy runs f in virtual time, with a proxy and the topic orders.
func atProxy(t *testing.T, f func(*testing.T, plainCalls), opts ...testbroker.Option) {
	synctest.Test(t, func(t *testing.T) {
		cluster, c := withGRPC(t, append(opts, testbroker.Proxy())...)
		f(t, plainCalls{c, t, cluster})
	})
}

// as returns another client.
func (c plainCalls) as(id string) plainCalls {
	c.Client = dialGRPC(c.t, c.cluster, c.cluster.Endpoints())
	c.ID = id
	return c
}

func unaryCall[R, Q any](c plainCalls, method string, req *Q) *R {
	c.t.Helper()
	resp, err := stub[Q, R](c.cluster, c.Client, c.cluster.Endpoints(), method).CallUnary(c.t.Context(), connect.NewRequest(req))
	require.NoError(c.t, err)
	return resp.Msg
}

func resource(name string) *pb.Resource { return &pb.Resource{Name: name} }

func (c plainCalls) route(topic string) *pb.QueryRouteResponse {
	return unaryCall[pb.QueryRouteResponse](c, "QueryRoute", &pb.QueryRouteRequest{
		Topic: resource(topic), Endpoints: &pb.Endpoints{Addresses: []*pb.Address{{Host: "outside", Port: 1}}},
	})
}

func (c plainCalls) heartbeat() *pb.Status {
	return unaryCall[pb.HeartbeatResponse](c, "Heartbeat", &pb.HeartbeatRequest{}).Status
}

func (c plainCalls) terminate() *pb.Status {
	return unaryCall[pb.NotifyClientTerminationResponse](c, "NotifyClientTermination", &pb.NotifyClientTerminationRequest{}).Status
}

// grpcMessage returns a message whose body is its id. sys may be nil.
func grpcMessage(topic string, sys *pb.SystemProperties) *pb.Message {
	if sys == nil {
		sys = &pb.SystemProperties{}
	}
	sys.MessageId = rand.Text()
	return &pb.Message{Topic: resource(topic), SystemProperties: sys, Body: []byte(sys.MessageId)}
}

func (c plainCalls) send(want pb.Code, messages ...*pb.Message) *pb.SendMessageResponse {
	c.t.Helper()
	resp := unaryCall[pb.SendMessageResponse](c, "SendMessage", &pb.SendMessageRequest{Messages: messages})
	c.Want(want, resp.Status)
	return resp
}

// sendHalf returns the transaction id.
func (c plainCalls) sendHalf(topic string) string {
	return c.send(pb.Code_OK, grpcMessage(topic, &pb.SystemProperties{MessageType: pb.MessageType_TRANSACTION})).Entries[0].TransactionId
}

func (c plainCalls) commit(topic, id string) *pb.Status {
	return unaryCall[pb.EndTransactionResponse](c, "EndTransaction", &pb.EndTransactionRequest{
		Topic: resource(topic), MessageId: id, TransactionId: id, Resolution: pb.TransactionResolution_COMMIT,
	}).Status
}

type telemetry = connect.BidiStreamForClient[pb.TelemetryCommand, pb.TelemetryCommand]

func (c plainCalls) sendSettings(s *pb.Settings) *telemetry {
	st := stub[pb.TelemetryCommand, pb.TelemetryCommand](c.cluster, c.Client, c.cluster.Endpoints(), "Telemetry").CallBidiStream(c.t.Context())
	c.t.Cleanup(func() { hangUp(st) })
	require.NoError(c.t, st.Send(&pb.TelemetryCommand{Command: &pb.TelemetryCommand_Settings{Settings: s}}))
	return st
}

func hangUp(st *telemetry) {
	_ = st.CloseRequest()
	_ = st.CloseResponse()
}

// join sends the settings of a consumer, ends the stream, and returns the answer.
func (c plainCalls) join(group, topic string) *pb.Settings {
	st := c.sendSettings(&pb.Settings{PubSub: &pb.Settings_Subscription{Subscription: &pb.Subscription{
		Group: resource(group), Subscriptions: []*pb.SubscriptionEntry{{Topic: resource(topic)}},
	}}})
	defer hangUp(st)
	answer, err := st.Receive()
	require.NoError(c.t, err)
	return answer.GetSettings()
}

// publish sends the settings of a producer, and returns a function that waits for the id in the next check.
func (c plainCalls) publish(topics ...string) (nextCheck func() string) {
	pub := &pb.Publishing{}
	for _, name := range topics {
		pub.Topics = append(pub.Topics, resource(name))
	}
	st := c.sendSettings(&pb.Settings{PubSub: &pb.Settings_Publishing{Publishing: pub}})
	var checks []string // they may come before the answer
	read := func() *pb.Publishing {
		cmd, err := st.Receive()
		require.NoError(c.t, err)
		if check := cmd.GetRecoverOrphanedTransactionCommand(); check != nil {
			checks = append(checks, check.TransactionId)
		}
		return cmd.GetSettings().GetPublishing()
	}
	for pub = nil; pub == nil; {
		pub = read()
	}
	require.True(c.t, pub.ValidateMessageType)
	return func() (id string) {
		for len(checks) == 0 {
			read()
		}
		id, checks = checks[0], checks[1:]
		return id
	}
}

// poll is a receive of one message from queue 0.
func poll(group, topic string) *pb.ReceiveMessageRequest {
	return &pb.ReceiveMessageRequest{
		Group: resource(group), BatchSize: 1, InvisibleDuration: durationpb.New(10 * time.Second),
		MessageQueue: &pb.MessageQueue{Topic: resource(topic), Broker: &pb.Broker{Name: "broker-a"}},
	}
}

func (c plainCalls) receiveUntil(ctx context.Context, req *pb.ReceiveMessageRequest) (all []*pb.Message, status *pb.Status) {
	st, err := stub[pb.ReceiveMessageRequest, pb.ReceiveMessageResponse](c.cluster, c.Client, c.cluster.Endpoints(), "ReceiveMessage").
		CallServerStream(ctx, connect.NewRequest(req))
	require.NoError(c.t, err)
	defer st.Close()
	for st.Receive() {
		if m := st.Msg().GetMessage(); m != nil {
			all = append(all, m)
		} else if s := st.Msg().GetStatus(); s != nil {
			status = s
		}
	}
	require.NoError(c.t, st.Err())
	return all, status
}

func (c plainCalls) receive(want pb.Code, req *pb.ReceiveMessageRequest) []*pb.Message {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	all, status := c.receiveUntil(ctx, req)
	c.Want(want, status)
	return all
}

// change returns the message with its new handle.
func (c plainCalls) change(group string, m *pb.Message, d time.Duration) *pb.Message {
	resp := unaryCall[pb.ChangeInvisibleDurationResponse](c, "ChangeInvisibleDuration", &pb.ChangeInvisibleDurationRequest{
		Group: resource(group), Topic: m.Topic, ReceiptHandle: m.SystemProperties.GetReceiptHandle(), InvisibleDuration: durationpb.New(d),
	})
	c.Want(pb.Code_OK, resp.Status)
	return &pb.Message{Topic: m.Topic, SystemProperties: &pb.SystemProperties{ReceiptHandle: &resp.ReceiptHandle}}
}
