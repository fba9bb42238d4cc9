// Package gateway puts the gRPC proxy on a port. It adds what package proxy leaves out: TLS, limits
// and authentication.
package gateway

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/gorocketmq/rocketmq/internal/acl"
	"github.com/gorocketmq/rocketmq/internal/proxy"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/run"
	"github.com/gorocketmq/rocketmq/internal/servertls"
)

// Limits of a connection.
const (
	maxHeader      = 16 << 10
	maxFrame       = 16 << 10 // each connection keeps a buffer of this size
	maxStreams     = 4096     // each long poll is one
	window         = 1 << 20  // bytes that a client may send ahead
	prefaceTimeout = 10 * time.Second
	callTimeout    = remoting.DefaultIdleTimeout // to send a request, and to read its response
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
	http    *http.Server
	tasks   *run.Group
	calls   *run.Gate
}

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
		tasks: run.NewGroup(context.Background()), calls: run.NewGate(),
	}
	s.http = s.newHTTP()
	sockets := remoting.Sockets(ln, remoting.ServerConfig{
		Config: remoting.Config{Logger: s.log}, TLS: withHTTP2(cfg.TLS.Accept), TLSOnly: cfg.TLS.Required, Guard: cfg.Guard,
	})
	s.tasks.Go(func(context.Context) { _ = s.http.Serve(sockets) }) // only Close makes sockets fail
	return s
}

type socketKey struct{}

func (s *Server) newHTTP() *http.Server {
	var protocols http.Protocols
	protocols.SetUnencryptedHTTP2(true) // sockets hide their TLS
	return &http.Server{
		Handler: http.HandlerFunc(s.serve), Protocols: &protocols, MaxHeaderBytes: maxHeader,
		ReadHeaderTimeout: prefaceTimeout, ReadTimeout: callTimeout, WriteTimeout: callTimeout, IdleTimeout: remoting.DefaultIdleTimeout,
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams: maxStreams, MaxReadFrameSize: maxFrame,
			MaxReceiveBufferPerConnection: window, MaxReceiveBufferPerStream: window,
			SendPingTimeout: remoting.DefaultIdleTimeout, WriteByteTimeout: remoting.DefaultWriteStall,
		},
		BaseContext: func(net.Listener) context.Context { return s.tasks.Context() },
		ConnContext: func(ctx context.Context, c net.Conn) context.Context { return context.WithValue(ctx, socketKey{}, c) },
		ErrorLog:    slog.NewLogLogger(httpLog{s.log.Handler()}, slog.LevelWarn),
	}
}

// httpLog gives all lines of net/http the same message, so that repeated ones can be limited.
type httpLog struct{ slog.Handler }

// Handle implements slog.Handler.
func (h httpLog) Handle(ctx context.Context, r slog.Record) error {
	r.AddAttrs(slog.String("err", r.Message))
	r.Message = "gRPC connection failed"
	return h.Handler.Handle(ctx, r)
}

// withHTTP2 returns a copy of cfg that negotiates HTTP/2, which gRPC clients insist on.
func withHTTP2(cfg *tls.Config) *tls.Config {
	if cfg == nil {
		return nil
	}
	h2 := cfg.Clone()
	h2.NextProtos = []string{"h2"}
	if cfg.GetConfigForClient != nil {
		h2.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			current, err := cfg.GetConfigForClient(hello)
			return withHTTP2(current), err
		}
	}
	return h2
}

// Addr returns the address that the server listens on.
func (s *Server) Addr() string { return s.addr }

// Close ends all calls and connections, and closes the proxy.
func (s *Server) Close(ctx context.Context) error {
	s.calls.Shut()
	_ = s.http.Close()
	s.tasks.Stop()
	return errors.Join(s.service.Close(ctx), s.calls.Wait(ctx))
}
