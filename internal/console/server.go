package console

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client/roster"
	"github.com/gorocketmq/rocketmq/internal/doctor"
	"github.com/gorocketmq/rocketmq/internal/remoting"
)

// Config configures a [Server].
type Config struct {
	// Addr is the listen address: 127.0.0.1:8080 by default. Port 0 selects a free port.
	Addr string
	// ClientOptions say how to reach the cluster. Credentials among them are not used: if the
	// cluster has access control, visitors log in.
	ClientOptions []rocketmq.Option
	// Roster has the brokers that the cluster should have. If it is nil, the console knows those that it has seen.
	Roster *roster.Roster
	// Writable lets visitors send messages, create topics, reset offsets, skip messages, and resend or discard dead letters.
	Writable bool
	// Public lets visitors in without a login although other machines can reach Addr, if the cluster has no
	// access control. Otherwise such a console shows nothing.
	Public bool
	// Hosts are host names under which browsers may reach the console, besides IP addresses,
	// localhost, the name of this machine and the host of Addr.
	Hosts []string
	// TLS makes the console serve HTTPS instead of HTTP.
	TLS *tls.Config
	// Logger gets logins, changes and failures. Nil discards them.
	Logger *slog.Logger
	// StuckAfter is how long a queue must stand still for a finding; by default as for rmq doctor.
	StuckAfter time.Duration
}

// Limits of HTTP connections.
const (
	maxConnections = 512 // then the host with the most loses its newest; a broker in the same process needs files, too
	readTimeout    = 15 * time.Second
	writeTimeout   = 30 * time.Second
	idleTimeout    = time.Minute
)

// Server is a running console.
type Server struct {
	cfg   Config
	addr  *net.TCPAddr
	http  *http.Server
	tasks *run.Group

	requests                *run.Gate
	loads, downloads, tails *semaphore.Weighted

	sessions   *sessions
	anonymous  *session
	needsLogin bool // whatever the cluster allows, because it may be down at the start, or lose its access control later
	logins     *throttle
	rejectedAt atomic.Int64 // when the cluster last rejected the anonymous session, in Unix seconds
}

// ErrUnprotected is returned by [Start] unless [Config.Public] is set.
var ErrUnprotected = errors.New("other machines can reach the console, and its visitors cannot log in at the cluster, so everyone could read all messages")

// Start listens and returns. It only contacts the cluster if visitors need a login, to
// return [ErrUnprotected] if there is none. ctx only limits the start.
func Start(ctx context.Context, cfg Config) (*Server, error) {
	cfg.Addr = cmp.Or(cfg.Addr, "127.0.0.1:8080")
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", cfg.Addr)
	if err != nil {
		return nil, fmt.Errorf("console: %w", err)
	}
	s := &Server{
		cfg: cfg, addr: l.Addr().(*net.TCPAddr), tasks: run.NewGroup(context.Background()), requests: run.NewGate(),
		loads: semaphore.NewWeighted(maxLoads), downloads: semaphore.NewWeighted(maxDownloads), tails: semaphore.NewWeighted(maxTails),
		logins: newThrottle(),
	}
	s.sessions = &sessions{options: cfg.ClientOptions, roster: cmp.Or(cfg.Roster, new(roster.Roster)), tasks: s.tasks, log: cfg.Logger}
	s.sessions.stuckAfter = cmp.Or(cfg.StuckAfter, doctor.DefaultStuckAfter)
	if s.anonymous, err = s.sessions.connect("", ""); err != nil {
		return nil, errors.Join(fmt.Errorf("console: %w", err), l.Close())
	}
	s.needsLogin = !cfg.Public && !s.addr.IP.IsLoopback()
	if s.needsLogin && s.lacksLogins(ctx) {
		s.tasks.Stop()
		return nil, errors.Join(ErrUnprotected, l.Close())
	}
	s.serve(remoting.LimitListener(l, maxConnections, cfg.Logger))
	return s, nil
}

func (s *Server) serve(l net.Listener) {
	if s.cfg.TLS != nil {
		l = tls.NewListener(l, s.cfg.TLS)
	}
	s.http = &http.Server{
		Handler:        guard(s.cfg, s.routes()),
		ReadTimeout:    readTimeout,
		WriteTimeout:   writeTimeout,
		IdleTimeout:    idleTimeout,
		MaxHeaderBytes: 32 << 10,
		BaseContext:    func(net.Listener) context.Context { return s.tasks.Context() },
		ErrorLog:       slog.NewLogLogger(s.cfg.Logger.Handler(), slog.LevelDebug), // anybody can cause these lines
	}
	s.tasks.Go(func(context.Context) {
		if err := s.http.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			s.cfg.Logger.Error("the console accepts no more connections", "err", err)
		}
	})
}

// URL returns the address for a browser on this machine, such as http://127.0.0.1:8080.
func (s *Server) URL() string {
	addr := *s.addr
	if addr.IP.IsUnspecified() {
		addr.IP = net.IPv4(127, 0, 0, 1)
	}
	if s.cfg.TLS != nil {
		return "https://" + addr.String()
	}
	return "http://" + addr.String()
}

// Close cancels all requests, and waits until they have ended or ctx ends.
func (s *Server) Close(ctx context.Context) error {
	ctx, cancel := run.Closing(ctx, run.Grace)
	defer cancel()
	s.tasks.Cancel(nil)
	s.requests.Shut()
	return errors.Join(s.http.Close(), s.requests.Wait(ctx), s.tasks.WaitContext(ctx))
}
