package link

import (
	"context"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"net/http"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// clientVersion is that of the official clients whose behaviour proxies may assume.
const clientVersion = "5.1.0"

// maxFields limits a response. A route has the most, about ten for each queue.
const maxFields = 1 << 20

var codec = pb.Codec{MaxFields: func(proto.Message) int { return maxFields }}

// A method is a call of the service.
type method[Q, R any] struct {
	*connect.Client[Q, R]
	name string
}

type methods struct {
	route     method[pb.QueryRouteRequest, pb.QueryRouteResponse]
	send      method[pb.SendMessageRequest, pb.SendMessageResponse]
	recall    method[pb.RecallMessageRequest, pb.RecallMessageResponse]
	end       method[pb.EndTransactionRequest, pb.EndTransactionResponse]
	telemetry method[pb.TelemetryCommand, pb.TelemetryCommand]
	heartbeat method[pb.HeartbeatRequest, pb.HeartbeatResponse]
	terminate method[pb.NotifyClientTerminationRequest, pb.NotifyClientTerminationResponse]
	receive   method[pb.ReceiveMessageRequest, pb.ReceiveMessageResponse]
	ack       method[pb.AckMessageRequest, pb.AckMessageResponse]
	hide      method[pb.ChangeInvisibleDurationRequest, pb.ChangeInvisibleDurationResponse]
	forward   method[pb.ForwardMessageToDeadLetterQueueRequest, pb.ForwardMessageToDeadLetterQueueResponse]
	lite      method[pb.SyncLiteSubscriptionRequest, pb.SyncLiteSubscriptionResponse]
}

func newMethods(l *link) (m methods) {
	m.route.bind(l, "QueryRoute")
	m.send.bind(l, "SendMessage")
	m.recall.bind(l, "RecallMessage")
	m.end.bind(l, "EndTransaction")
	m.telemetry.bind(l, "Telemetry")
	m.heartbeat.bind(l, "Heartbeat")
	m.terminate.bind(l, "NotifyClientTermination")
	m.receive.bind(l, "ReceiveMessage")
	m.ack.bind(l, "AckMessage")
	m.hide.bind(l, "ChangeInvisibleDuration")
	m.forward.bind(l, "ForwardMessageToDeadLetterQueue")
	m.lite.bind(l, "SyncLiteSubscription")
	return m
}

func (m *method[Q, R]) bind(l *link, name string) {
	scheme := "http://"
	if l.cfg.Secure {
		scheme = "https://"
	}
	host := strings.ReplaceAll(l.cfg.Addr, "%", "%25") // the zone of an IPv6 address
	m.name = name
	m.Client = connect.NewClient[Q, R](l, scheme+host+"/apache.rocketmq.v2.MessagingService/"+name,
		connect.WithGRPC(), connect.WithCodec(codec), connect.WithReadMaxBytes(l.cfg.MaxFrame), connect.WithAcceptCompression("gzip", nil, nil))
}

// response is the answer to a unary call.
type response[R any] interface {
	*R
	GetStatus() *pb.Status
}

// call makes a unary call under a client id. With a refusal it returns the response, too.
func call[Q, R any, P response[R]](ctx context.Context, l *link, m method[Q, R], id string, req *Q) (*connect.Response[R], error) {
	r, began := connect.NewRequest(req), time.Now()
	l.describe(r.Header(), id)
	resp, err := m.CallUnary(ctx, r)
	if err != nil {
		return nil, l.failure(ctx, m.name, began, err)
	}
	return resp, l.refusal(m.name, P(resp.Msg).GetStatus())
}

// limited returns a context that has the request timeout if ctx has no deadline.
func (l *link) limited(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, l.cfg.Timeout)
}

// describe sets the metadata of a call.
func (l *link) describe(h http.Header, id string) {
	now := time.Now().UTC().Format("20060102T150405Z")
	h.Set("X-Mq-Client-Id", id)
	h.Set("X-Mq-Language", "GO")
	h.Set("X-Mq-Client-Version", clientVersion)
	h.Set("X-Mq-Protocol", "v2")
	h.Set("X-Mq-Date-Time", now)
	h.Set(headerTemplate, wire.TopicDefault)
	if l.cfg.Namespace != "" {
		h.Set("X-Mq-Namespace", l.cfg.Namespace)
	}
	if l.cfg.Signer == nil {
		return
	}
	user, token, sign := l.cfg.Signer.Sign()
	if sign == nil {
		return
	}
	mac, _ := base64.StdEncoding.DecodeString(sign([]byte(now))) // remoting has the same in another encoding
	h.Set("Authorization", "MQv2-HMAC-SHA1 Credential="+user+", SignedHeaders=x-mq-date-time, Signature="+strings.ToUpper(hex.EncodeToString(mac)))
	if token != "" {
		h.Set("X-Mq-Session-Token", token)
	}
}

func (l *link) resource(name string) *pb.Resource {
	return &pb.Resource{ResourceNamespace: l.cfg.Namespace, Name: name}
}

// failure returns the error for a call that has ended without a status of the service.
func (l *link) failure(ctx context.Context, op string, began time.Time, err error) error {
	answer, _ := errors.AsType[*connect.Error](err)
	status, _ := errors.AsType[httpStatus](err)
	switch cause := context.Cause(ctx); {
	case l.life.Err() != nil:
		return l.broken(context.Cause(l.life))
	case errors.Is(cause, context.DeadlineExceeded), cause == nil && connect.CodeOf(err) == connect.CodeDeadlineExceeded:
		l.endIfSilent(began)
		return client.ErrTimeout
	case cause != nil:
		return cause
	case connect.IsWireError(err) && answer.Code() == connect.CodeUnavailable: // of a balancer, or of a proxy that shuts down
		return l.broken(err)
	case connect.IsWireError(err):
		return l.refuse(op, codeOfCall(answer.Code()), answer.Message())
	case errors.Is(err, remoting.ErrGoAway):
		return remoting.ErrGoAway
	case status != 0:
		return l.httpFailure(op, status)
	case connect.CodeOf(err) == connect.CodeResourceExhausted:
		return l.refuse(op, wire.RespSystemError, "a message may be larger than rocketmq.WithMaxFrame allows: "+answer.Message())
	}
	return l.broken(err)
}

func (l *link) broken(cause error) error {
	return &remoting.ConnError{Addr: l.cfg.Addr, Op: "read", Err: cause}
}
