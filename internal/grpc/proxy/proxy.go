package proxy

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/compress"
	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const servicePath = "/apache.rocketmq.v2.MessagingService/"

// Config configures a [Proxy]. Only NameServers is required.
type Config struct {
	NameServers []string
	Dial        func(ctx context.Context, network, addr string) (net.Conn, error) // nil: net.Dialer
	TLS         *tls.Config                                                       // towards the cluster; nil: plain TCP
	Logger      *slog.Logger                                                      // nil: discard

	RetryDelays   []time.Duration  // of push consumers; empty: the policy of the group
	LongPoll      time.Duration    // the longest wait for messages; zero: 20 s
	ValidateTypes bool             // enforce the message.type of topics that have one
	Refresh       time.Duration    // how long routes and settings are cached; zero: 30 s
	Guard         *remoting.Guard  // counts buffers; sessions get half as much memory again; nil: default limits
	Now           func() time.Time // the clock of invisible times and idle sessions; nil: time.Now

	// MayPublish reports whether a user may get the transaction checks of a topic, which contain its messages.
	// Apache's brokers leave this decision to the proxy. Nil allows it.
	MayPublish func(user, topic string) bool

	// Apache turns on the faults of Apache's proxy, for tests of clients. Nil turns them off.
	Apache *Apache
}

// Proxy is the gRPC service. Its server must speak HTTP/2.
type Proxy struct {
	cfg       Config
	methods   map[string]http.Handler // by path
	tasks     *run.Group
	quota     *quota
	inflating chan struct{}     // limits how many bodies are decompressed at a time
	inflater  compress.Inflater // for content up to maxBody
	oversized struct {          // for larger content, which only remoting producers can send
		inflater compress.Inflater
		slot     chan struct{} // held from decompression until the message is written
	}
	halves halves // only with Config.Apache

	// liteSessions has, by client id, the *session that has last changed the id's lite topics. Brokers know only the
	// id. With access control, a client gets a second session if its address changes.
	liteSessions sync.Map

	mu       sync.RWMutex
	sessions map[sessionKey]*session
}

// New returns a proxy. It does no I/O.
func New(cfg Config) (*Proxy, error) {
	if len(cfg.NameServers) == 0 {
		return nil, errors.New("the gRPC proxy needs a name server")
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	cfg.LongPoll = cmp.Or(cfg.LongPoll, 20*time.Second)
	cfg.Refresh = cmp.Or(cfg.Refresh, client.DefaultRouteRefresh)
	cfg.Guard = cmp.Or(cfg.Guard, remoting.NewGuard(remoting.Limits{}))
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	p := &Proxy{
		cfg: cfg, methods: map[string]http.Handler{}, tasks: run.NewGroup(context.Background()),
		inflating: make(chan struct{}, 4), sessions: map[sessionKey]*session{}, quota: newQuota(cfg.Guard.Memory() / 2),
	}
	p.inflater.Limit, p.oversized.slot = maxBody, make(chan struct{}, 1)
	p.addMethods()
	return p, nil
}

// addMethods adds the calls that are served. PullMessage, UpdateOffset, GetOffset, QueryOffset and the service Admin
// get gRPC status 12. As in Apache, namespaces are ignored. With the remoting requests that they make, the calls
// differ from those of Apache's proxy 5.5.0 as follows:
//
//   - QueryRoute (105) returns the client's endpoints unchanged, lists no replicas, and creates a missing topic
//     for the official clients. QueryAssignment uses 105 and 352.
//   - Telemetry (34; 39, 307, 309) gives a new group its offsets, passes on checks for topics of any type, and keeps
//     a producer's number of attempts.
//   - SendMessage (310, 320) validates types only on request, and only for topics that have one. It leaves the limit
//     of delays to the broker, and stores gzip and zlib decompressed.
//   - RecallMessage (370) works for topics of any type.
//   - EndTransaction (37) works at any proxy and after a restart, and waits for the broker's response.
//   - ReceiveMessage (200050) needs no settings, decompresses bodies, and allows invisible times from 1 ms. A short
//     deadline shortens the poll.
//   - AckMessage (200051), ChangeInvisibleDuration (200053) and ForwardMessageToDeadLetterQueue (36, 200051) have
//     handles of another format.
//   - NotifyClientTermination (35) succeeds for unknown clients. Unfinished messages keep their attempt, except at
//     Apache's brokers before 5.5.
//   - SyncLiteSubscription uses 200071.
func (p *Proxy) addMethods() {
	const receive, telemetry = servicePath + "ReceiveMessage", servicePath + "Telemetry"
	p.methods[receive] = flushable(buffered(connect.NewServerStreamHandler(receive, p.receiveMessage, handlerOptions())))
	p.methods[telemetry] = connect.NewBidiStreamHandler(telemetry, p.telemetry, handlerOptions())
	unary(p, "QueryRoute", (*session).queryRoute, func(r *pb.QueryRouteResponse, s *pb.Status) { r.Status = s })
	unary(p, "QueryAssignment", (*session).queryAssignment, func(r *pb.QueryAssignmentResponse, s *pb.Status) { r.Status = s })
	unary(p, "Heartbeat", (*session).heartbeat, func(r *pb.HeartbeatResponse, s *pb.Status) { r.Status = s })
	unary(p, "SendMessage", (*session).sendMessage, func(r *pb.SendMessageResponse, s *pb.Status) { r.Status = s })
	unary(p, "RecallMessage", (*session).recallMessage, func(r *pb.RecallMessageResponse, s *pb.Status) { r.Status = s })
	unary(p, "EndTransaction", (*session).endTransaction, func(r *pb.EndTransactionResponse, s *pb.Status) { r.Status = s })
	unary(p, "AckMessage", (*session).ackMessage, func(r *pb.AckMessageResponse, s *pb.Status) { r.Status = s })
	unary(p, "ChangeInvisibleDuration", (*session).changeInvisible, func(r *pb.ChangeInvisibleDurationResponse, s *pb.Status) { r.Status = s })
	unary(p, "ForwardMessageToDeadLetterQueue", (*session).forward, func(r *pb.ForwardMessageToDeadLetterQueueResponse, s *pb.Status) { r.Status = s })
	unary(p, "NotifyClientTermination", (*session).terminate, func(r *pb.NotifyClientTerminationResponse, s *pb.Status) { r.Status = s })
	unary(p, "SyncLiteSubscription", (*session).syncLite, func(r *pb.SyncLiteSubscriptionResponse, s *pb.Status) { r.Status = s })
}

func handlerOptions() connect.HandlerOption {
	return connect.WithHandlerOptions(connect.WithCodec(codec), connect.WithReadMaxBytes(wire.DefaultMaxFrame), connect.WithCompression("gzip", nil, nil))
}

// unary adds a method that fills in a response. Its error becomes the status of that response.
func unary[Q, R any](p *Proxy, name string, method func(*session, context.Context, *Q, *R) error, setStatus func(*R, *pb.Status)) {
	serve := func(ctx context.Context, req *connect.Request[Q]) (*connect.Response[R], error) {
		if err := p.checkMethod(name); err != nil {
			return nil, err
		}
		resp := new(R)
		s, err := p.enter(ctx, req.Header(), req.Peer().Addr)
		if err == nil {
			defer s.leave()
			err = method(s, ctx, req.Msg, resp)
		}
		setStatus(resp, p.status(err))
		out := connect.NewResponse(resp)
		if name == "QueryRoute" && !p.likeApache() {
			out.Header().Set("X-Mq-Checks", "any-topic") // Apache's proxy only passes on those of TRANSACTION topics
			if errors.Is(err, client.ErrTopicNotFound) {
				out.Header().Set(headerTemplate, wire.TopicDefault)
			}
		}
		return out, nil
	}
	p.methods[servicePath+name] = buffered(connect.NewUnaryHandler(servicePath+name, serve, handlerOptions()))
}

// buffered saves a system call for each message of a response.
func buffered(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h.ServeHTTP(unflushed{w}, r)
	})
}

type writerKey struct{}

// flushable puts the response writer into the context. A method can then flush it, and see if that fails.
func flushable(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), writerKey{}, w)))
	})
}

type unflushed struct{ http.ResponseWriter }

// Flush implements http.Flusher.
func (unflushed) Flush() {}

// ServeHTTP implements http.Handler.
func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if h := p.methods[r.URL.Path]; h != nil {
		h.ServeHTTP(w, r)
		return
	}
	_ = connect.NewErrorWriter().Write(w, r, connect.NewError(connect.CodeUnimplemented, errors.New("the method is not implemented")))
}

// Close gives back the messages that push consumers hold, and disconnects from the cluster. It waits
// no longer than ctx allows.
func (p *Proxy) Close(ctx context.Context) error {
	p.tasks.Cancel(client.ErrClosed)
	return p.tasks.WaitContext(ctx)
}

type signerKey struct{}

// WithSigner returns the context for a call whose requests to the cluster are signed. The signer must be
// comparable: calls only share a session if their signers are equal.
func WithSigner(ctx context.Context, s wire.Signer) context.Context {
	return context.WithValue(ctx, signerKey{}, s)
}
