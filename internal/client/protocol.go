package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"

	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A client that may speak gRPC sends a remoting request over its first connection. If HTTP answers, all its
// connections are links. Otherwise they are remoting connections, and a proxy gets a link besides for those
// who ask for one. The two protocols put a key into different queues. So only an answer decides, never a
// failure, and the decision holds for the life of the client.

// GRPC lets a client speak that protocol.
type GRPC struct {
	Only bool // without asking
	// Open makes a link of a socket, which it then owns.
	Open func(ctx context.Context, socket net.Conn, cfg LinkConfig) (Link, error)
}

// The values of Runtime.spoken.
const (
	undecided uint32 = iota
	spokeRemoting
	spokeGRPC
)

// linkScheme begins the address of a link to a port that has remoting connections, too.
const linkScheme = "grpc://"

// MayUseGRPC reports whether the client has the option.
func (r *Runtime) MayUseGRPC() bool { return r.cfg.GRPC != nil }

// OnlyGRPC reports whether the client is known to speak nothing else.
func (r *Runtime) OnlyGRPC() bool { return r.spoken.Load() == spokeGRPC }

// IsLink reports whether the connection to addr is a [Link].
func (r *Runtime) IsLink(addr string) bool {
	return r.OnlyGRPC() || strings.HasPrefix(addr, linkScheme)
}

// LinkAddr returns the address of the link to the proxy at addr.
func (r *Runtime) LinkAddr(addr string) string {
	if addr == "" || r.IsLink(addr) {
		return addr
	}
	return linkScheme + addr
}

// HasGRPC reports whether the client may speak gRPC and is at a proxy. Unless it speaks only that, it asks a server.
func (r *Runtime) HasGRPC(ctx context.Context) (bool, error) {
	if !r.MayUseGRPC() || r.OnlyGRPC() {
		return r.MayUseGRPC(), nil
	}
	if err := r.ready(ctx); err != nil {
		return false, err
	}
	proxy := false
	f, asked := r.askNameServers(ctx, routeRequest(wire.TopicDefault), func(addr string, _ *wire.Frame) (bool, error) {
		proxy = r.IsProxy(addr)
		return true, nil
	})
	if f == nil {
		return false, &PingError{asked}
	}
	return proxy, nil
}

// Link returns the link to the proxy at addr, or dials it.
func (r *Runtime) Link(ctx context.Context, addr string) (Link, error) {
	ctx, cancel := r.Limited(ctx)
	defer cancel()
	c, err := r.Conn(ctx, r.LinkAddr(addr))
	if err != nil {
		return nil, err
	}
	return c.NetConn().(Link), nil
}

// Leave removes a topic from a session at all proxies that the client has a link to. The others forget
// the session by themselves.
func (r *Runtime) Leave(ctx context.Context, s Session, topic string) error {
	if r.ready(ctx) != nil {
		return nil
	}
	return forEach(ctx, r.connected(), func(ctx context.Context, addr string, _ bool) error {
		c := r.pool.Lookup(addr)
		if c == nil || !r.IsLink(addr) {
			return nil
		}
		if err := c.NetConn().(Link).Leave(ctx, s, topic); !MasterGone(err) {
			return err
		}
		return nil
	})
}

// open implements [remoting.PoolConfig.Open] for a client that may speak gRPC.
func (r *Runtime) open(ctx context.Context, addr string, dial remoting.DialSocket) (net.Conn, error) {
	hostPort := strings.TrimPrefix(addr, linkScheme)
	if r.spoken.Load() == undecided {
		socket, err := dial(ctx, hostPort, "h2") // with TLS, a gRPC port says nothing to others
		if err != nil {
			return nil, err
		}
		spoken, err := r.askProtocol(ctx, socket)
		if err == nil && r.spoken.CompareAndSwap(undecided, spoken) {
			r.warnOfMixedPorts(hostPort, dial)
		}
		if spoken == spokeRemoting && !r.IsLink(addr) {
			return socket, nil
		}
		if _ = socket.Close(); err != nil {
			return nil, err
		}
	}
	if !r.IsLink(addr) {
		return dial(ctx, hostPort)
	}
	dialHTTP2 := func(ctx context.Context) (net.Conn, error) { return dial(ctx, hostPort, "h2") }
	socket, err := dialHTTP2(ctx)
	if err != nil {
		return nil, err
	}
	r.server(addr).proxy.Store(true)
	return r.cfg.GRPC.Open(ctx, socket, LinkConfig{
		Addr: hostPort, ClientID: r.id, Namespace: r.cfg.NamespaceV2, Secure: r.cfg.TLS != nil, Signer: r.cfg.Signer, BeforeCall: r.ready,
		Refusal: func(op string, code int32, remark string) error { return r.cfg.BrokerError(op, hostPort, code, remark) },
		Timeout: r.cfg.RequestTimeout, MaxFrame: r.MaxFrame(), Tasks: r.group, Logger: r.cfg.Logger, Dial: dialHTTP2,
		ManualClock: r.cfg.ManualClock,
	})
}

// warnOfMixedPorts asks the other name servers for their protocol, in the background. decided is the address that
// has chosen the client's. Clients begin at a random address, so with a mixed list each process may choose differently.
func (r *Runtime) warnOfMixedPorts(decided string, dial remoting.DialSocket) {
	for _, addr := range r.servers.list() {
		if addr == decided {
			continue
		}
		r.group.Go(func(ctx context.Context) {
			ctx, cancel := context.WithTimeout(ctx, r.cfg.RequestTimeout)
			defer cancel()
			socket, err := dial(ctx, addr, "h2")
			if err != nil {
				return // Requests report a server that is down.
			}
			spoken, err := r.askProtocol(ctx, socket)
			_ = socket.Close()
			if err == nil && spoken != r.spoken.Load() {
				r.cfg.Logger.Warn(mixedPorts, "grpc", r.OnlyGRPC(), "decidedBy", decided, "other", addr)
			}
		})
	}
}

const mixedPorts = "the addresses mix ports for remoting and for gRPC, so chance decides the protocol of each client, " +
	"and with it the queues of sharding keys; list ports of one kind"

// askProtocol sends a remoting request, and returns in which protocol the server answers.
func (r *Runtime) askProtocol(ctx context.Context, socket net.Conn) (spoken uint32, err error) {
	stop := context.AfterFunc(ctx, func() { _ = socket.Close() })
	defer func() {
		if !stop() {
			spoken, err = undecided, context.Cause(ctx)
		}
	}()
	_, unsent := socket.Write(routeRequest(wire.TopicDefault).Append(nil, r.Head())) // a gRPC port may have spoken and left
	var head [remoting.HTTPHead]byte
	if _, err := io.ReadFull(socket, head[:]); err != nil {
		return undecided, fmt.Errorf("the server does not say which protocol it speaks; check rocketmq.WithTLS, or use grpcmq.Only: %w", errors.Join(unsent, err))
	}
	if remoting.IsHTTP(head[:]) {
		return spokeGRPC, nil
	}
	size, err := wire.FrameSize(head[:], r.MaxFrame())
	if err == nil {
		_, err = io.CopyN(io.Discard, socket, int64(size-len(head)))
	}
	if err != nil {
		return undecided, fmt.Errorf("the server speaks neither remoting nor gRPC: %w", err)
	}
	return spokeRemoting, nil
}

// UseRemoting is the remedy for what gRPC lacks.
const UseRemoting = "connect with grpcmq.Enable to the name servers or to the proxy's port 8080, where sharding keys go to other queues"

// NotOverGRPC returns the [ErrUnsupported] for a feature that gRPC lacks. remedy is another than [UseRemoting], or "".
func NotOverGRPC(what, remedy string) error {
	if remedy != "" {
		remedy += ", or "
	}
	return fmt.Errorf("%w: %s does not work over gRPC; %s%s", ErrUnsupported, what, remedy, UseRemoting)
}
