package servicehttp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
)

// firstRequestWait is how long a stop waits at most for the first request of a connection that is open already.
const firstRequestWait = time.Second

// Server is an HTTP server as a [consumer.Runner]. Add it with [consumer.Combined.AddInput].
//
// In a service it listens at once, and serves the paths of [Probes]. Other requests wait until the consumers are ready,
// and get the status 503 if the service stops first.
type Server struct {
	http  *http.Server
	drain time.Duration
	ran   atomic.Bool

	consumersReady <-chan struct{} // nil outside of a service

	started chan struct{} // closed when addr or err is set
	addr    string
	err     error
}

// NewServer returns a part that serves at s.Addr, with TLS if s has a TLSConfig. When it is stopped, running requests get
// the time drain. A connection that has sent no request yet gets a quarter of that time, at most 1 s, to complete the header
// of one, and is then closed without an error. Run wraps s.ConnState and s.Handler, and still calls them. NewServer does no I/O.
func NewServer(s *http.Server, drain time.Duration) (*Server, error) {
	if s == nil {
		return nil, fmt.Errorf("%w: servicehttp: the server is nil", rocketmq.ErrInvalidOption)
	}
	if _, _, err := net.SplitHostPort(s.Addr); err != nil {
		return nil, fmt.Errorf("%w: servicehttp: Addr: %w", rocketmq.ErrInvalidOption, err)
	}
	if drain < time.Millisecond {
		return nil, fmt.Errorf("%w: servicehttp: %s are too short for requests to end", rocketmq.ErrInvalidOption, drain)
	}
	return &Server{http: s, drain: drain, started: make(chan struct{})}, nil
}

// Hold implements [consumer.Holder].
func (s *Server) Hold(consumersReady <-chan struct{}) { s.consumersReady = consumersReady }

// holdRequests makes all requests but probes wait for the consumers, or until ctx ends.
func (s *Server) holdRequests(ctx context.Context) {
	next := s.http.Handler
	if next == nil {
		next = http.DefaultServeMux
	}
	s.http.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !run.IsClosed(s.consumersReady) && !isProbe(r.URL.Path) {
			select {
			case <-s.consumersReady:
			case <-r.Context().Done():
				respond(w, false)
				return
			case <-ctx.Done():
				respond(w, false)
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

// Run serves until ctx ends, and then waits for running requests. It fails if it has to cut some off. It can be called once.
func (s *Server) Run(ctx context.Context) error {
	if s.ran.Swap(true) {
		return fmt.Errorf("%s: Run was called before: %w", s, rocketmq.ErrClosed)
	}
	l, err := s.listen(ctx)
	if err != nil {
		return err
	}
	defer l.Close()
	if s.consumersReady != nil {
		s.holdRequests(ctx)
	}
	unused := trackNewConns(s.http)
	detach := context.AfterFunc(ctx, func() { _ = l.Close() }) // ends Serve, and leaves its connections open
	if s.http.TLSConfig != nil {
		err = s.http.ServeTLS(l, "", "")
	} else {
		err = s.http.Serve(l)
	}
	if detach() {
		return errors.Join(fmt.Errorf("%s: %w", s, err), s.shutdown(ctx, unused))
	}
	return s.shutdown(context.WithoutCancel(ctx), unused)
}

func (s *Server) listen(ctx context.Context) (l net.Listener, err error) {
	defer close(s.started)
	l, s.err = new(net.ListenConfig).Listen(ctx, "tcp", s.http.Addr)
	if s.err == nil {
		s.addr = l.Addr().String()
	}
	return l, s.err
}

func (s *Server) shutdown(ctx context.Context, unused *newConns) error {
	ctx, cancel := context.WithTimeout(ctx, s.drain)
	defer cancel()
	// Shutdown drops a request whose header is still in flight, and clients do not retry on a new connection.
	headerCtx, cancelHeader := context.WithTimeout(ctx, min(s.drain/4, firstRequestWait))
	defer cancelHeader()
	unused.wait(headerCtx)
	if err := s.http.Shutdown(ctx); err != nil {
		return errors.Join(fmt.Errorf("%s: requests were still running after %s: %w", s, s.drain, err), s.http.Close())
	}
	return nil
}

// Ready waits until the server listens, and returns the error if it cannot.
func (s *Server) Ready(ctx context.Context) error {
	select {
	case <-s.started:
		return s.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Addr returns the address at which the server listens, or "" before it is ready. Tests need it with port 0.
func (s *Server) Addr() string {
	select {
	case <-s.started:
		return s.addr
	default:
		return ""
	}
}

// String names the server in the health of a service.
func (s *Server) String() string { return "HTTP server " + cmp.Or(s.Addr(), s.http.Addr) }
