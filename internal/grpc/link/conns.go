package link

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/remoting"
)

// A call takes the oldest connection that has a free stream. If there is none, the link opens another. That happens
// when a balancer allows fewer streams than there are polls and sends, and after GOAWAY, which nginx sends every 1,000
// requests. A connection that has had GOAWAY finishes its calls, and those that the server has not taken are repeated.
// A proxy that wants to shed load sends a command to reconnect, which the link treats like GOAWAY.

// maxRefusals is how many connections may refuse a call before the link gives way to another.
const maxRefusals = 8

// redialAfter is how long a link makes do with its connections after it has failed to open another.
const redialAfter = 30 * time.Second

var errNoHTTP2 = errors.New("no gRPC server answers; if it runs, check rocketmq.WithTLS and the port, which is 8081 at Apache's proxy; grpcmq.Enable also works at name servers")

// conn is an HTTP/2 connection.
type conn struct {
	*http.ClientConn
	socket   *socket
	draining atomic.Bool // it takes no further calls, so its end is no failure
}

// conns are the connections of a link that may take calls.
type conns struct {
	dialing    run.Turn // guards dialFailed
	dialFailed time.Time

	mu   sync.Mutex // guards open
	open []*conn    // oldest first; replaced, never modified
}

func (cs *conns) all() []*conn {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return cs.open
}

func (cs *conns) add(c *conn) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if !c.draining.Load() {
		cs.open = append(slices.Clip(cs.open), c)
	}
}

// remove reports whether c was the last connection.
func (cs *conns) remove(c *conn) (wasLast bool) {
	c.draining.Store(true)
	cs.mu.Lock()
	defer cs.mu.Unlock()
	before := len(cs.open)
	cs.open = slices.DeleteFunc(slices.Clone(cs.open), func(other *conn) bool { return other == c })
	return before > 0 && len(cs.open) == 0
}

// reserve returns a connection on which it has reserved a stream, or nil.
func (cs *conns) reserve() *conn {
	for _, c := range cs.all() {
		if c.Reserve() != nil {
			continue
		}
		if !c.draining.Load() {
			return c
		}
		c.Release() // closeWhenIdle may have missed the reservation
	}
	return nil
}

// addConn makes a connection of a socket, which it then owns.
func (l *link) addConn(ctx context.Context, nc net.Conn) (err error) {
	c := new(conn)
	life, cancel := context.WithCancelCause(l.life)
	context.AfterFunc(life, func() { _ = nc.Close() })
	c.socket = &socket{Conn: nc, traffic: &l.traffic, ready: make(chan struct{})}
	c.socket.end = func(cause error) {
		if l.conns.remove(c) {
			l.end(cause)
		}
		cancel(cause)
	}
	c.socket.onGoAway = func() {
		l.conns.remove(c)
		l.renewSessions()
	}
	defer func() {
		if err != nil {
			cancel(err)
		}
	}()

	// The socket has TLS already, if any. Without Protocols, net/http would look at what ALPN has chosen.
	t := &http.Transport{Protocols: new(http.Protocols), DisableCompression: true}
	t.Protocols.SetUnencryptedHTTP2(true)
	t.DialContext = func(context.Context, string, string) (net.Conn, error) { return c.socket, nil }
	c.ClientConn, err = t.NewClientConn(ctx, "http", l.cfg.Addr)
	if err != nil {
		return fmt.Errorf("%w: %w", errNoHTTP2, err)
	}
	// A balancer accepts connections although no proxy is behind it, and a message that is sent into
	// such a connection would count as possibly stored.
	select {
	case <-c.socket.ready:
		l.conns.add(c)
		return nil
	case <-life.Done():
		return fmt.Errorf("%w: %w", errNoHTTP2, context.Cause(life))
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// reconnect replaces connections at the proxy's command. Their calls finish, and further calls take a new
// connection, which a balancer or DNS may give to another proxy. The proxy sends the command to each session, so
// a connection that is draining already is left alone.
func (l *link) reconnect(old []*conn) {
	replaced := false
	for _, c := range old {
		if c.draining.Swap(true) {
			continue
		}
		replaced = true
		l.conns.remove(c)
		l.cfg.Tasks.Go(func(context.Context) { l.closeWhenIdle(c) })
	}
	if replaced {
		l.cfg.Logger.Info("reconnecting at the command of the proxy", "addr", l.cfg.Addr)
		l.renewSessions()
	}
}

// closeWhenIdle closes a draining connection after its last call. After GOAWAY, net/http does that by itself.
func (l *link) closeWhenIdle(c *conn) {
	changed := make(chan struct{}, 1)
	c.SetStateHook(func(*http.ClientConn) { run.Kick(changed) })
	for c.InFlight() > 0 {
		select {
		case <-changed:
		case <-l.life.Done():
			return
		}
	}
	_ = c.Close()
}

// pickConn returns the connection for a call. The error is [remoting.ErrGoAway] if the link cannot get one.
func (l *link) pickConn(ctx context.Context) (*conn, error) {
	if c := l.conns.reserve(); c != nil {
		return c, nil
	}
	if err := l.conns.dialing.TakeContext(ctx); err != nil {
		return nil, err
	}
	defer l.conns.dialing.Release()
	for range maxRefusals {
		if c := l.conns.reserve(); c != nil {
			return c, nil
		}
		resting := len(l.conns.all()) > 0 && time.Since(l.conns.dialFailed) < redialAfter
		if resting || l.retired.Load() || l.life.Err() != nil {
			break
		}
		if l.dial(ctx) != nil {
			l.conns.dialFailed = time.Now()
			break
		}
	}
	if open := l.conns.all(); len(open) > 0 {
		return open[0], nil // the call waits there for a stream
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	l.retire() // the dial of the next link reports why
	return nil, remoting.ErrGoAway
}

func (l *link) dial(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, l.cfg.Timeout)
	defer cancel()
	nc, err := l.cfg.Dial(ctx)
	if err != nil {
		return err
	}
	return l.addConn(ctx, nc)
}

// Do implements connect.HTTPClient.
func (l *link) Do(req *http.Request) (*http.Response, error) {
	for refusals := 1; ; refusals++ {
		resp, err := l.roundTrip(req)
		if err == nil || !notTaken(err) {
			return resp, err
		}
		if req.GetBody == nil {
			return nil, remoting.ErrGoAway
		}
		if refusals == maxRefusals {
			l.retire()
			return nil, remoting.ErrGoAway
		}
		req = req.Clone(req.Context())
		req.Body, err = req.GetBody()
		if err != nil {
			return nil, err
		}
	}
}

func (l *link) roundTrip(req *http.Request) (*http.Response, error) {
	c, err := l.pickConn(req.Context())
	if err != nil {
		_ = req.Body.Close()
		return nil, err
	}
	began := time.Now()
	resp, err := c.RoundTrip(req)
	if err != nil {
		// The client ends a link that is silent, but the other connections could hide that this one is dead.
		if len(l.conns.all()) > 1 && l.isSilent(began, c.socket.lastRead.Load()) {
			c.socket.end(remoting.ErrSilent)
		}
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		_ = resp.Body.Close()
		return nil, httpStatus(resp.StatusCode)
	}
	return resp, nil
}

// notTaken reports whether the server is known not to have processed a call. net/http does not export these errors.
func notTaken(err error) bool {
	text := err.Error()
	return strings.Contains(text, "client conn not usable") || strings.Contains(text, "graceful shutdown GOAWAY") || strings.Contains(text, "REFUSED_STREAM")
}
