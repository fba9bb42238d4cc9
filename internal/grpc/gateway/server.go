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
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/grpc/h2"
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
	calls   atomic.Int64
	unary   *run.Gate // the calls that end by themselves
	ballast []byte
}

// ballastSize makes garbage collections rarer. A call allocates several KiB, and the heap of a broker is so
// small that it would be collected every few hundred calls. The ballast is never touched.
const ballastSize = 16 << 20

// Listen is like [Serve] for a TCP address. It is for commands, because it lets the heap grow further.
func Listen(ctx context.Context, addr string, cfg Config) (*Server, error) {
	ln, err := new(net.ListenConfig).Listen(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	s, err := Serve(ln, cfg)
	if err == nil {
		s.ballast = make([]byte, ballastSize)
	}
	return s, err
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
		tasks: run.NewGroup(context.Background()), unary: run.NewGate(),
	}
	s.sockets = remoting.Sockets(ln, remoting.ServerConfig{
		Logger: s.log, TLS: withHTTP2(cfg.TLS.Accept), TLSOnly: cfg.TLS.Required, Guard: cfg.Guard,
	})
	s.tasks.Go(s.accept)
	return s
}

type socketKey struct{}

// accept returns when the listener is closed.
func (s *Server) accept(ctx context.Context) {
	server := h2.NewServer(s.tasks, http.HandlerFunc(s.serve), s.log,
		"Authorization", "Content-Type", "Grpc-Encoding", "Grpc-Timeout", "Origin", "X-Mq-Client-Id", "X-Mq-Date-Time", "X-Mq-Topic-Template")
	for {
		socket, err := s.sockets.Accept()
		if err != nil {
			return
		}
		server.Serve(context.WithValue(ctx, socketKey{}, socket), socket.(*remoting.Socket))
	}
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
