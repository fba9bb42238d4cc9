package proxy_test

import (
	"cmp"
	"context"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/internal/grpc/proxy"
	"github.com/gorocketmq/rocketmq/internal/server/acl"
	"github.com/gorocketmq/rocketmq/testbroker"
)

var (
	topic     = &pb.Resource{Name: "orders"}
	group     = &pb.Resource{Name: "billing"}
	endpoints = &pb.Endpoints{Addresses: []*pb.Address{{Host: "mapped.example", Port: 49152}}}
)

// brokenClient is the id of a client whose responses cannot be flushed.
const brokenClient = "broken"

// peer is a gRPC client of its own proxy.
type peer struct {
	*testing.T
	http    *http.Client
	url, id string
	ended   *atomic.Int32 // calls that the server knows to be finished or cancelled
	attempt string        // of its polls
	simple  bool          // its messages are not renewed
	user    string        // gives it a signer, and so a session of its own
}

func newCluster(t *testing.T, opts ...testbroker.Option) *testbroker.Cluster {
	return testbroker.New(t, append(opts, testbroker.Topic(topic.Name, 2))...)
}

func newPeer(t *testing.T, c *testbroker.Cluster, cfg proxy.Config) peer {
	cfg.NameServers, cfg.Now = c.NameServers(), c.Now
	p, err := proxy.New(cfg)
	require.NoError(t, err)
	ended := new(atomic.Int32)
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		context.AfterFunc(r.Context(), func() { ended.Add(1) })
		if r.Header.Get("X-Mq-Client-Id") == brokenClient {
			w = brokenFlush{w}
		}
		if user := r.Header.Get("User"); user != "" {
			r = r.WithContext(proxy.WithSigner(r.Context(), acl.Credentials{Name: user, Password: "secret"}))
		}
		p.ServeHTTP(w, r)
	}))
	s.EnableHTTP2 = true
	s.StartTLS()
	t.Cleanup(func() {
		require.NoError(t, p.Close(context.Background()))
		s.CloseClientConnections()
		s.Close()
	})
	return peer{t, s.Client(), s.URL + "/apache.rocketmq.v2.MessagingService/", "first", ended, "", false, ""}
}

func (p peer) as(id string) peer {
	p.id = id
	return p
}

// reconnected returns the same client with another connection.
func (p peer) reconnected() peer {
	p.http = &http.Client{Transport: p.http.Transport.(*http.Transport).Clone()}
	return p
}

func (p peer) Do(r *http.Request) (*http.Response, error) {
	r.Header.Set("X-Mq-Client-Id", p.id)
	r.Header.Set("User", p.user)
	return p.http.Do(r)
}

func method[Q, R any](p peer, name string) *connect.Client[Q, R] {
	return connect.NewClient[Q, R](p, p.url+name, connect.WithGRPC())
}

func call[R, Q any](p peer, name string, req *Q) *R {
	resp, err := method[Q, R](p, name).CallUnary(p.Context(), connect.NewRequest(req))
	require.NoError(p, err)
	return resp.Msg
}

// expect calls any unary method: all responses have their status in the same field.
func expect[Q any](p peer, want pb.Code, name string, req *Q) {
	p.Helper()
	status := call[pb.HeartbeatResponse](p, name, req).Status
	require.Equal(p, want, status.Code, status.Message)
}

func message(id string, sys *pb.SystemProperties) *pb.Message {
	sys = cmp.Or(sys, &pb.SystemProperties{})
	sys.MessageId = id
	return &pb.Message{Topic: topic, Body: []byte("hello"), SystemProperties: sys}
}

func (p peer) send(all ...*pb.Message) *pb.SendResultEntry {
	resp := call[pb.SendMessageResponse](p, "SendMessage", &pb.SendMessageRequest{Messages: all})
	require.Equal(p, pb.Code_OK, resp.Status.Code, resp.Status.Message)
	require.Len(p, resp.Entries, len(all))
	return resp.Entries[0]
}

func (p peer) poll(ctx context.Context, wait time.Duration) (got []*pb.Message) {
	s, err := method[pb.ReceiveMessageRequest, pb.ReceiveMessageResponse](p, "ReceiveMessage").CallServerStream(ctx, connect.NewRequest(&pb.ReceiveMessageRequest{
		Group: group, MessageQueue: &pb.MessageQueue{Topic: topic, Id: -1, Broker: &pb.Broker{Name: "broker-a"}},
		BatchSize: 32, AutoRenew: !p.simple, InvisibleDuration: durationpb.New(time.Minute), AttemptId: &p.attempt, LongPollingTimeout: durationpb.New(wait),
	}))
	if ctx.Err() != nil {
		return nil
	}
	require.NoError(p, err)
	defer s.Close()
	require.True(p, s.Receive(), s.Err())
	status := s.Msg().GetStatus()
	for s.Receive() && s.Msg().GetMessage() != nil {
		got = append(got, s.Msg().GetMessage())
	}
	require.NotNil(p, s.Msg().GetDeliveryTimestamp())
	require.Equal(p, map[bool]pb.Code{true: pb.Code_OK, false: pb.Code_MESSAGE_NOT_FOUND}[got != nil], status.Code, status.Message)
	return got
}

// receive waits for exactly one message, and returns its handle.
func (p peer) receive(id string, attempt int32) string {
	got := p.poll(p.Context(), time.Minute)
	require.Len(p, got, 1)
	require.Equal(p, id, got[0].SystemProperties.MessageId)
	require.Equal(p, attempt, got[0].SystemProperties.GetDeliveryAttempt())
	return got[0].SystemProperties.GetReceiptHandle()
}

func (p peer) ack(want pb.Code, handles ...string) {
	req := &pb.AckMessageRequest{Group: group, Topic: topic}
	for _, h := range handles {
		req.Entries = append(req.Entries, &pb.AckMessageEntry{ReceiptHandle: h})
	}
	expect(p, want, "AckMessage", req)
}

func (p peer) nack(handle string) {
	expect(p, pb.Code_OK, "ChangeInvisibleDuration", &pb.ChangeInvisibleDurationRequest{Group: group, Topic: topic, ReceiptHandle: handle, InvisibleDuration: durationpb.New(10 * time.Millisecond)})
}

func (p peer) forward(handle string) {
	expect(p, pb.Code_OK, "ForwardMessageToDeadLetterQueue", &pb.ForwardMessageToDeadLetterQueueRequest{Group: group, Topic: topic, ReceiptHandle: handle})
}

type telemetry = connect.BidiStreamForClient[pb.TelemetryCommand, pb.TelemetryCommand]

func (p peer) start(settings *pb.Settings) (*telemetry, *pb.Settings) {
	s := method[pb.TelemetryCommand, pb.TelemetryCommand](p, "Telemetry").CallBidiStream(p.Context())
	p.Cleanup(func() { _, _ = s.CloseRequest(), s.CloseResponse() })
	require.NoError(p, s.Send(nil))
	require.NotEmpty(p, s.ResponseHeader(), "headers come before the settings")
	require.NoError(p, s.Send(&pb.TelemetryCommand{Command: &pb.TelemetryCommand_Settings{Settings: settings}}))
	answer, err := s.Receive()
	require.NoError(p, err)
	require.NotNil(p, answer.GetSettings().GetBackoffPolicy().GetStrategy())
	return s, answer.GetSettings()
}

func (p peer) startConsumer() (*telemetry, *pb.Settings) { return p.start(consumerSettings()) }

func consumerSettings() *pb.Settings {
	return &pb.Settings{PubSub: &pb.Settings_Subscription{Subscription: &pb.Subscription{Group: group, Subscriptions: []*pb.SubscriptionEntry{{Topic: topic}}}}}
}
