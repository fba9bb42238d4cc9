// Package apacheproxy imitates the remoting port of Apache's proxy 5.3.3 in cluster mode, including its
// faults. It is for testbroker. Codes and remarks are those that the original was seen to send.
//
// These faults are intended:
//
//   - If it cannot forward a request, its response has a wrong opaque, so the client times out.
//   - If a broker has slaves but no master, its requests go to a name server, which answers with code 3.
//   - It never answers ACK_MESSAGE and CHANGE_MESSAGE_INVISIBLETIME, and never sends NOTIFY_CONSUMER_IDS_CHANGED.
//   - It drops the decision about a transaction, unless that answers a check.
package apacheproxy

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/broker/clients"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/server/acl"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Config configures a [Server].
type Config struct {
	NameServers []string
	Advertise   string // the address in routes; "": that of the listener
	Dial        func(ctx context.Context, network, addr string) (net.Conn, error)
	TLS         *tls.Config // for connections to brokers and name servers; nil: plain
	Access      *acl.Engine // checks clients; nil: access control is off
	Signer      wire.Signer // signs all requests to brokers and name servers
	Logger      *slog.Logger
	Release     release.Release // to imitate; release.Bundled: 5.3.3 with the types of later ones
}

const (
	// period is how long routes and topic types are cached, and the interval of heartbeats to brokers.
	// The original has 20 seconds.
	period = time.Second
	// timeout is how long the proxy waits for another server.
	timeout = 3 * time.Second
	// clientExpiry is how long a client stays in its groups without a heartbeat.
	clientExpiry = 2 * time.Minute
)

// Server is a running proxy. All methods are safe for concurrent use.
type Server struct {
	cfg     Config
	addr    string
	clock   clock.Clock
	g       *run.Group
	srv     *remoting.Server
	pool    *remoting.Pool
	txnPool *remoting.Pool // brokers close its connections when the heartbeats stop
	clients *clients.Manager
	routes  cache[*wire.RouteData] // nil: no such topic
	types   cache[string]

	nameServer atomic.Int32 // index of the one in use

	mu        sync.Mutex          // guards the fields below
	txnGroups map[string]string   // the cluster of each producer group that has sent a half message
	checks    map[checkID][]check // passed on to producers and not answered, oldest first
}

// Serve starts a proxy that accepts clients on ln, and closes ln when it ends.
func Serve(ln net.Listener, cfg Config) (*Server, error) {
	s := &Server{
		cfg: cfg, addr: cmp.Or(cfg.Advertise, ln.Addr().String()), clock: clock.Real(), g: run.NewGroup(context.Background()),
		clients: clients.New(clock.Real()), txnGroups: map[string]string{}, checks: map[checkID][]check{},
	}
	s.routes.clock, s.routes.load = s.clock, s.loadRoute
	s.types.clock, s.types.load = s.clock, s.loadType
	atOnce := retry.Policy{Min: time.Nanosecond, Max: time.Nanosecond} // the original dials for each request
	out := remoting.PoolConfig{Dial: cfg.Dial, TLS: cfg.TLS, Backoff: atOnce, Reconnect: atOnce,
		Signer: cfg.Signer, Silence: -1, Handler: s.passCheck, Logger: cfg.Logger}
	s.pool, s.txnPool = remoting.NewPool(out), remoting.NewPool(out)
	mux, gate := &remoting.Mux{}, acl.Gate{Engine: cfg.Access, Log: cfg.Logger, ApacheProxy: true}
	for code, h := range handlers {
		if !cfg.Release.Knows(code) {
			continue
		}
		mux.Handle(code, remoting.OnReader(), gate.Guard(func(r *remoting.Request) { s.serve(r, h) }))
	}
	s.srv = remoting.NewServer(remoting.ServerConfig{Handler: mux.Serve, OnClose: s.disconnected, Logger: cfg.Logger, Imitates: cfg.Release})
	if err := s.srv.Serve(ln); err != nil {
		s.Close()
		return nil, err
	}
	s.g.Go(s.maintain)
	return s, nil
}

// Close ends the proxy like the death of its process, and waits for its goroutines.
func (s *Server) Close() {
	s.g.Cancel(nil)
	_ = s.srv.Close(s.g.Context())
	s.pool.Close()
	s.txnPool.Close()
	s.g.Wait()
}

// Refresh makes the proxy load routes and topic types again when it next needs them.
func (s *Server) Refresh() {
	s.routes.expire()
	s.types.expire()
}

func (s *Server) maintain(ctx context.Context) {
	for clock.Sleep(ctx, s.clock, period) {
		dead, _ := s.clients.Expire(clientExpiry)
		for _, c := range dead {
			c.(*remoting.Conn).Close(errExpired)
		}
		s.announceProducers(ctx)
	}
}

// handler serves a kind of request.
type handler struct {
	serve func(*Server, context.Context, request)
	place place
}

// place says who answers a request.
type place int

const (
	local     place = iota // the proxy, without waiting
	consulted              // the proxy, which may need another server
	forwarded              // a broker
)

// handlers has all requests that the proxy knows. Others get code 3, without the fields of [wire.ProxyFields].
var handlers = map[int32]handler{
	wire.ReqHeartBeat:                  {(*Server).heartbeat, local},
	wire.ReqUnregisterClient:           {(*Server).unregister, local},
	wire.ReqGetConsumerListByGroup:     {(*Server).listMembers, local},
	wire.ReqGetConsumerConnectionList:  {(*Server).listConnections, local},
	wire.ReqCheckClientConfig:          {(*Server).accept, local},
	wire.ReqPopMessage:                 {(*Server).refusePop, local},
	wire.ReqAckMessage:                 {(*Server).ignore, local},
	wire.ReqChangeMessageInvisibletime: {(*Server).ignore, local},
	wire.ReqGetRouteInfoByTopic:        {(*Server).route, consulted},
	wire.ReqEndTransaction:             {(*Server).endTransaction, consulted},
	wire.ReqSendMessage:                {(*Server).send, forwarded},
	wire.ReqSendMessageV2:              {(*Server).send, forwarded},
	wire.ReqSendBatchMessage:           {(*Server).send, forwarded},
	wire.ReqRecallMessage:              {(*Server).recall, forwarded},
	wire.ReqPullMessage:                {(*Server).pull, forwarded},
	wire.ReqLitePullMessage:            {(*Server).pull, forwarded},
	wire.ReqLockBatchMQ:                {(*Server).lock, forwarded},
	wire.ReqUnlockBatchMQ:              {(*Server).lock, forwarded},
	wire.ReqConsumerSendMsgBack:        {(*Server).forward, forwarded},
	wire.ReqQueryConsumerOffset:        {(*Server).forward, forwarded},
	wire.ReqUpdateConsumerOffset:       {(*Server).forward, forwarded},
	wire.ReqSearchOffsetByTimestamp:    {(*Server).forward, forwarded},
	wire.ReqGetMinOffset:               {(*Server).forward, forwarded},
	wire.ReqGetMaxOffset:               {(*Server).forward, forwarded},
}

// Forwards reports whether the proxy forwards the requests with this code to brokers.
func Forwards(code int32) bool { return handlers[code].place == forwarded }

// serve runs on the connection's reader. Requests that may wait get a goroutine each, so they can
// overtake each other, as in the thread pools of the original.
func (s *Server) serve(r *remoting.Request, h handler) {
	req := request{r.Frame().Clone(), r.Replier()}
	if h.place == local {
		h.serve(s, s.g.Context(), req)
		return
	}
	s.g.Go(func(ctx context.Context) { h.serve(s, ctx, req) })
}

// request is a request of a client. Its handler calls replier exactly once.
type request struct {
	*wire.Frame
	replier remoting.Replier
}

func (r request) reply(code int32, remark string, body []byte) {
	r.replier.Reply(code, remark, wire.ProxyFields(nil), body)
}

// failed answers with an error, if there is one, and reports whether there is.
func (r request) failed(err error) bool {
	if err != nil {
		r.reply(codeOf(err), err.Error(), nil)
	}
	return err != nil
}

func (*Server) accept(_ context.Context, r request) { r.reply(wire.RespSuccess, "", nil) }

// ignore sends no response.
func (*Server) ignore(_ context.Context, r request) { r.replier.ReplyAppend(remoting.NoResponse{}) }

// refusePop fails like the original, which decodes a POP as a pull.
func (*Server) refusePop(_ context.Context, r request) {
	r.reply(wire.RespSystemError, nullResult("java.lang.Integer.intValue()",
		"org.apache.rocketmq.remoting.protocol.header.PullMessageRequestHeader.getSysFlag()"), nil)
}

// nullResult returns the text of a NullPointerException.
func nullResult(method, source string) string {
	return fmt.Sprintf("Cannot invoke %q because the return value of %q is null", method, source)
}
