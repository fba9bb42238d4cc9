// Package link is the client side of the gRPC protocol of RocketMQ 5. It implements [client.Link].
//
//	link.go       the life of a link; begin here
//	conns.go      which HTTP/2 connection a call takes
//	socket.go     what is observed below HTTP/2
//	call.go       calls, their metadata and their failures
//	status.go     the codes that remoting has for the statuses of gRPC
//	frames.go     the remoting requests that a link answers
//	route.go      routes
//	send.go       sends, and the ends of transactions
//	session.go    settings and the commands of the proxy
//	heartbeat.go  what keeps sessions alive
//	receive.go    polls and acknowledgements
//	message.go    messages in both directions
//
// A link usually has one HTTP/2 connection, so a balancer of connections gives its calls to the proxy that has their
// settings. It ends when its last connection breaks, and the next link begins without sessions.
package link

import (
	"context"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/compress"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// link is a connection to a proxy. Its net.Conn is the near end of a pipe, and frames.go serves the far end.
type link struct {
	net.Conn
	far     net.Conn
	writing run.Turn // to far

	cfg             client.LinkConfig
	local, remote   net.Addr                // of the first socket
	awaited         func(opaque int32) bool // see [remoting.Translator]
	conns           conns
	traffic         traffic
	retired         atomic.Bool // the client has been told to replace the link
	methods         methods
	inflater        compress.Inflater
	checked         sync.Map             // the topics that are known to get checks
	parents         sync.Map             // the topics that are known to have lite topics
	packed          sync.Map             // those that are known to pack batches
	batches         atomic.Pointer[bool] // whether messages may share a call; nil: not asked
	offeredTemplate atomic.Bool          // the proxy has not found a topic, and has answered with headerTemplate

	life context.Context // its cause is why the link has ended
	end  context.CancelCauseFunc

	renew           chan struct{} // wakes keepSessions
	checkedAffinity atomic.Bool

	mu       sync.Mutex // guards sessions, and the fields of each as noted
	sessions map[string]*session
}

// Open implements [client.GRPC.Open].
func Open(ctx context.Context, nc net.Conn, cfg client.LinkConfig) (client.Link, error) {
	l := &link{
		cfg:      cfg,
		local:    nc.LocalAddr(),
		remote:   nc.RemoteAddr(),
		writing:  run.NewTurn(),
		conns:    conns{dialing: run.NewTurn()},
		traffic:  traffic{active: make(chan struct{}, 1)},
		renew:    make(chan struct{}, 1),
		sessions: make(map[string]*session),
	}
	l.life, l.end = context.WithCancelCause(cfg.Tasks.Context())
	l.Conn, l.far = net.Pipe()
	context.AfterFunc(l.life, func() { _ = l.far.Close() })
	l.methods = newMethods(l)
	err := l.addConn(ctx, nc)
	if err == nil && !(cfg.Tasks.Go(l.serve) && cfg.Tasks.Go(l.keepAlive) && cfg.Tasks.Go(l.keepSessions)) {
		err = client.ErrClosed
	}
	if err != nil {
		l.end(err)
		return nil, err
	}
	return l, nil
}

// SetAwaited implements [remoting.Translator].
func (l *link) SetAwaited(awaited func(opaque int32) bool) { l.awaited = awaited }

// retire makes the client replace a link that can begin no further call. The calls in flight may finish.
func (l *link) retire() {
	if l.retired.Swap(true) {
		return
	}
	l.reply(0, wire.Command{Code: wire.RespGoAway})
	for _, s := range l.allSessions() {
		l.lost(s.Name) // a proxy that shuts down waits for its streams
	}
}

// Read implements net.Conn. Its error is why the link has ended.
func (l *link) Read(b []byte) (int, error) {
	n, err := l.Conn.Read(b)
	if err == io.EOF {
		err = context.Cause(l.life)
	}
	return n, err
}

// Write implements net.Conn.
func (l *link) Write(b []byte) (int, error) {
	n, err := l.Conn.Write(b)
	if err == io.ErrClosedPipe && l.life.Err() != nil {
		err = context.Cause(l.life)
	}
	return n, err
}

// Close implements net.Conn. It ends all calls, except that the polls of a retired link get their time.
func (l *link) Close() error {
	draining := l.retired.Load() && l.cfg.Tasks.Go(func(context.Context) {
		clock.Sleep(l.life, clock.Real(), client.PollTime+l.cfg.Timeout)
		l.end(net.ErrClosed)
	})
	if !draining {
		l.end(net.ErrClosed)
	}
	return l.Conn.Close()
}

// LocalAddr implements net.Conn.
func (l *link) LocalAddr() net.Addr { return l.local }

// RemoteAddr implements net.Conn.
func (l *link) RemoteAddr() net.Addr { return l.remote }

// endIfSilent ends the link if the proxy has sent nothing since a call began that has timed out. Pings cannot
// tell: Apache's proxy allows one in five minutes.
func (l *link) endIfSilent(began time.Time) {
	if l.isSilent(began, l.traffic.lastRead.Load()) {
		l.end(remoting.ErrSilent)
	}
}

// isSilent reports whether nothing has been read since a call began, for long enough to give up.
func (l *link) isSilent(began time.Time, lastRead int64) bool {
	return time.Since(began) >= max(remoting.DefaultSilence, l.cfg.Timeout) && lastRead < began.UnixNano()
}
