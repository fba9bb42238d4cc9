// Package gateway puts the gRPC proxy on a port. It adds what package proxy leaves out: TLS, limits
// and authentication.
package gateway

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

	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/grpc/proxy"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/server/acl"
	"github.com/gorocketmq/rocketmq/internal/server/servertls"
)

// Config configures a [Server].
type Config struct {
	// Proxy configures the service. Its Logger is required.
	Proxy proxy.Config
	// TLS says how clients may connect. Its Dial is not used.
	TLS servertls.Config
	// Guard limits connections and memory. Nil means the default limits.
	Guard *remoting.Guard
	// Users returns the users for each call, or nil if access control is off. While it returns an
	// error, all calls fail. It must not block. A nil function means that access control is off.
	Users func() (*acl.Engine, error)
}

// service is the proxy, or its replacement in tests.
type service interface {
	http.Handler
	Close(context.Context) error
}

// Server serves gRPC clients.
type Server struct {
	addr    string
	users   func() (*acl.Engine, error)
	log     *slog.Logger
	service service
	sockets net.Listener
	tasks   *run.Group
	calls   *run.Gate // the running handlers
	unary   *run.Gate // the calls that end by themselves
}

// Limits of a connection.
const (
	maxHeader  = 16 << 10 // of a request
	maxFrame   = 16 << 10
	maxStreams = 4096    // each long poll is one
	window     = 1 << 20 // bytes that a client may send ahead of the handlers

	callTimeout    = 2 * time.Minute // also for a connection without calls
	prefaceTimeout = 10 * time.Second
	stallTimeout   = 30 * time.Second // for a write that makes no progress, and for the response to a ping
	stopTimeout    = time.Second      // for the last responses when the server stops
)

// Listen is like [Serve] for a TCP address.
func Listen(ctx context.Context, addr string, cfg Config) (*Server, error) {
	ln, err := new(net.ListenConfig).Listen(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	return Serve(ln, cfg)
}

// Serve accepts clients in the background until [Server.Close]. It owns ln, even if it fails.
func Serve(ln net.Listener, cfg Config) (*Server, error) {
	cfg.Guard = cmp.Or(cfg.Guard, remoting.NewGuard(remoting.Limits{}))
	cfg.Proxy.Guard = cfg.Guard
	p, err := proxy.New(cfg.Proxy)
	if err != nil {
		_ = ln.Close()
		return nil, err
	}
	return start(ln, cfg, p), nil
}

func start(ln net.Listener, cfg Config, p service) *Server {
	s := &Server{
		addr: ln.Addr().String(), users: cfg.Users, log: cfg.Proxy.Logger, service: p,
		tasks: run.NewGroup(context.Background()), calls: run.NewGate(), unary: run.NewGate(),
	}
	s.sockets = remoting.Sockets(ln, remoting.ServerConfig{
		Logger: s.log, TLS: withHTTP2(cfg.TLS.Accept), TLSOnly: cfg.TLS.Required, Guard: cfg.Guard,
	})
	s.tasks.Go(s.run)
	return s
}

type socketKey struct{}

// run serves the sockets until ctx ends, which cancels the calls. It returns when all connections and handlers have ended.
func (s *Server) run(ctx context.Context) {
	var conns sync.WaitGroup
	server := s.newHTTPServer()
	server.BaseContext = func(net.Listener) context.Context { return ctx }
	server.ConnState = func(_ net.Conn, state http.ConnState) {
		switch state {
		case http.StateNew:
			conns.Add(1)
		case http.StateClosed:
			conns.Done()
		}
	}
	_ = server.Serve(listener{Listener: s.sockets, life: ctx, log: s.log}) // It only fails when the listener is closed.

	<-ctx.Done()
	_ = server.Shutdown(ctx) // With a context that has ended, it sends GOAWAY and does not poll for the result.
	late := time.AfterFunc(stopTimeout, func() { _ = server.Close() })
	defer late.Stop()
	conns.Wait()
	s.calls.Shut()
	_ = s.calls.Wait(context.WithoutCancel(ctx))
}

func (s *Server) newHTTPServer() *http.Server {
	var protocols http.Protocols
	protocols.SetUnencryptedHTTP2(true)
	return &http.Server{
		Handler:                      http.HandlerFunc(s.serve),
		DisableGeneralOptionsHandler: true,
		Protocols:                    &protocols,
		MaxHeaderBytes:               maxHeader,
		ReadHeaderTimeout:            prefaceTimeout,
		ReadTimeout:                  callTimeout,
		WriteTimeout:                 callTimeout,
		IdleTimeout:                  callTimeout,
		ErrorLog:                     slog.NewLogLogger(failureLog{s.log.Handler()}, slog.LevelWarn),
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams:          maxStreams,
			MaxReadFrameSize:              maxFrame,
			MaxReceiveBufferPerConnection: window,
			MaxReceiveBufferPerStream:     window,
			SendPingTimeout:               callTimeout,
			PingTimeout:                   stallTimeout,
			WriteByteTimeout:              stallTimeout,
		},
		ConnContext: func(ctx context.Context, nc net.Conn) context.Context {
			return context.WithValue(ctx, socketKey{}, nc.(*conn).Socket)
		},
	}
}

// failureLog gives all lines of net/http one message. They contain addresses, and logs limit lines by their message.
type failureLog struct{ slog.Handler }

// Handle implements slog.Handler.
func (h failureLog) Handle(ctx context.Context, r slog.Record) error {
	r.AddAttrs(slog.String("err", r.Message))
	r.Message = "gRPC connection failed"
	return h.Handler.Handle(ctx, r)
}

// withHTTP2 returns a copy of cfg that negotiates HTTP/2, which gRPC clients insist on.
func withHTTP2(cfg *tls.Config) *tls.Config {
	if cfg == nil {
		return nil
	}
	c := cfg.Clone()
	c.NextProtos = []string{"h2"}
	if cfg.GetConfigForClient != nil {
		c.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			current, err := cfg.GetConfigForClient(hello)
			return withHTTP2(current), err
		}
	}
	return c
}

// Addr returns the address that the server listens on.
func (s *Server) Addr() string { return s.addr }

// drainTime is how long Close waits for unary calls. Clients repeat a send that gets no response.
const drainTime = time.Second

// Close lets running sends and acknowledgements finish. Then it ends all calls and connections, and
// closes the proxy.
func (s *Server) Close(ctx context.Context) error {
	s.unary.Shut()
	_ = s.sockets.Close()
	draining, cancel := context.WithTimeout(ctx, drainTime)
	defer cancel()
	_ = s.unary.Wait(draining) // the rest is canceled
	s.tasks.Cancel(nil)
	return errors.Join(s.service.Close(ctx), s.tasks.WaitContext(ctx))
}
