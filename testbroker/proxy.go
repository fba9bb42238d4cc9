package testbroker

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"strconv"
	"sync/atomic"

	"github.com/gorocketmq/rocketmq/internal/grpc/gateway"
	"github.com/gorocketmq/rocketmq/internal/grpc/proxy"
	"github.com/gorocketmq/rocketmq/internal/server/apacheproxy"
	"github.com/gorocketmq/rocketmq/internal/server/servertls"
)

// Proxy puts a stand-in for Apache's proxy (cluster mode) in front of the cluster. Managed services
// hand out addresses of this kind. [Cluster.NameServers] and [Cluster.ClientOptions] then have only the
// port that speaks remoting and gRPC, and [Cluster.Endpoints] is the one for gRPC alone. A message must
// have the type of its topic; see [TypedTopic]. Over remoting, as with the original 5.3.3:
//
//   - a transaction ends only with the answer to a check; see [TransactionCheckAfter]
//   - members of a group are not told when others join or leave
//   - slaves are not used, and requests for a broker that is down run into their timeout
//   - POP, replies and most requests of package admin fail
//   - with [Users], routes need permissions, too, and the others are those of [Apache]
//
// Over gRPC, as with 5.5.0:
//
//   - sends that overlap are reordered, and the messages of one call are a batch that ignores their group
//   - a receive needs settings, and the last ones of its client id decide about order; see [OrderedGroup]
//   - a receive needs a deadline of more than 5 s, and an invisible time of at least 10 s
//   - an empty poll lasts [GRPCPoll] whatever the client asks for; Apache's lasts at least 5 s
//   - a poll goes on after its client has closed, and skips the messages that its filter rejects
//   - a decision is passed on one-way, and only within 30 s of the send or a check
//   - only topics of [TypeTransaction] get checks, which go to any producer that names the topic
//
// It is the server "proxy" for [Cluster.Kill], [Cluster.Freeze] and the like, with both ports. A restart
// loses settings and transactions. Rules apply once to each request: at the broker if the proxy forwards it,
// otherwise at the proxy. Use [Rule.Server] to choose the other place. They see a gRPC call only as the
// requests that the proxy makes for it. Proxy cannot be combined with [AutoCreate] or [Chaos].
//
// With [Apache], it checks messages and requests as the proxy of that release does. It differs from the original in these ways:
//
//   - A topic of [TypePriority] takes only messages with a priority, as since 5.4. Without [Apache], other topics ignore one, as in
//     5.3.3; later proxies refuse it there.
//   - It caches routes and types for a second instead of 20, and joins a producer group at the brokers with the
//     first transaction, not up to 20 s later.
//   - Its lists of members lack those that only use gRPC, so a consumer.Simple does not learn the others' filters.
//   - When the original cannot reach a broker, its error may end an unrelated request of the client.
//   - The original checks no permissions for offsets by time, the ends of queues and lists of connections. Here they need Get.
func Proxy() Option { return func(c *config) { c.proxy = true } }

// MappedProxy is like [Proxy], behind a port mapping such as that of a container. Its routes name
// inner, a host:port that clients cannot reach, instead of the address in [Cluster.NameServers]. Over
// gRPC they name the client's host, with the port of inner plus one.
func MappedProxy(inner string) Option {
	return func(c *config) { c.proxy, c.proxyInner = true, &inner }
}

const proxyName = "proxy"

// proxyServer is the server of [Proxy], up or down.
type proxyServer struct {
	serverBase
	cfg      apacheproxy.Config
	srv      atomic.Pointer[apacheproxy.Server] // nil: down
	grpcCfg  gateway.Config
	grpcAddr string // "": any free port; set by the first start
	grpc     *gateway.Server
	ports    *ports
}

func (c *Cluster) newProxy() (*proxyServer, error) {
	cfg := &c.cfg
	log := cfg.logger.With(slog.String("server", proxyName))
	t := newTap(c.faults, proxyName, cfg.servers.Accept.Clone(), log)
	t.imitates = cfg.release
	if t.tls != nil {
		t.tls.NextProtos = []string{"h2"}
	}
	p := &proxyServer{name: proxyName, net: c.net, tap: t, cfg: apacheproxy.Config{
		NameServers: c.nameServerAddrs(), Dial: t.dialer(c.net.dial), TLS: cfg.servers.Dial,
		Access: cfg.firstAccess, Signer: cfg.access.Signer(cfg.firstAccess), Logger: log, Release: cfg.release,
	}}
	if cfg.proxyInner != nil {
		p.cfg.Advertise = *cfg.proxyInner
	}
	var err error
	if p.grpcCfg, err = c.grpcConfig(log); cfg.tls {
		p.grpcCfg.TLS = servertls.Config{} // the tap decrypts
	}
	return p, err
}

func (p *proxyServer) start(ctx context.Context) error {
	if p.srv.Load() != nil {
		return errors.New("the proxy is up already")
	}
	both, err := p.net.listen(ctx, p.addr)
	if err != nil {
		return err
	}
	only, err := p.net.listen(ctx, cmp.Or(p.grpcAddr, p.net.otherPort(both.Addr().String(), "8081")))
	if err != nil {
		return errors.Join(err, both.Close())
	}
	if p.addr == "" { // Cluster.NameServers and Cluster.Endpoints read them without the turn
		p.addr, p.grpcAddr = both.Addr().String(), only.Addr().String()
	}
	p.ports = openPorts(p.tap, both, only)
	srv, err := apacheproxy.Serve(p.ports.remoting, p.cfg)
	if err != nil {
		p.ports.close()
		return err
	}
	cfg := p.grpcCfg
	cfg.Proxy.Dial = p.ports.dialer(p.cfg.Dial)
	cfg.Proxy.Apache = &proxy.Apache{Release: p.cfg.Release, Port: p.ownGRPCPort(), TypeOf: srv.TypeOf}
	if p.grpc, err = gateway.Serve(p.ports.grpc, cfg); err != nil {
		srv.Close()
		p.ports.close()
		return err
	}
	p.noteStart()
	p.srv.Store(srv)
	return nil
}

// ownGRPCPort returns the port at which the proxy believes to serve gRPC.
func (p *proxyServer) ownGRPCPort() int32 {
	_, text, _ := net.SplitHostPort(cmp.Or(p.cfg.Advertise, p.grpcAddr))
	port, _ := strconv.ParseUint(text, 10, 16)
	if p.cfg.Advertise != "" {
		port++
	}
	return int32(port)
}

func (p *proxyServer) stop(ctx context.Context) error {
	if p.srv.Load() == nil {
		return nil
	}
	return p.kill(ctx) // it has no data
}

func (p *proxyServer) kill(ctx context.Context) error {
	srv := p.srv.Swap(nil)
	if srv == nil {
		return errDown
	}
	p.returning = p.subscriptionsAt(srv, false)
	p.ports.close() // first, so that the gateway can neither answer nor give messages back
	srv.Close()
	p.tap.unfreeze()
	return p.grpc.Close(ctx)
}

// running returns the proxy, or nil if it is down or the cluster has none.
func (p *proxyServer) running() *apacheproxy.Server {
	if p == nil {
		return nil
	}
	return p.srv.Load()
}

// refresh makes the proxy see new topics and brokers at once.
func (p *proxyServer) refresh() {
	if srv := p.running(); srv != nil {
		srv.Refresh()
	}
}

// fromProxy reports whether the proxy has made the connection.
func (c *tapConn) fromProxy() bool {
	return c.t.faults.cuts.serverAt(c.RemoteAddr().String()) == proxyName
}

// inTransit reports whether rules without a server ignore a request here. They see it on the other
// side of the proxy, or it is one that the proxy makes for itself.
func (c *tapConn) inTransit(code int32) bool {
	if _, ok := c.t.faults.translated.Load(c.RemoteAddr().String()); ok {
		return false
	}
	if apacheproxy.Forwards(code) {
		return c.t.server == proxyName
	}
	return c.fromProxy()
}
