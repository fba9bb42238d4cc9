package testbroker

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/grpc/gateway"
	"github.com/gorocketmq/rocketmq/internal/grpc/proxy"
	"github.com/gorocketmq/rocketmq/internal/server/acl"
	"github.com/gorocketmq/rocketmq/internal/server/servertls"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// GRPCRetry sets how long messages that fail in Apache's gRPC push consumers wait for their retries. The last
// delay is repeated. The default is 10 ms. Without arguments, the policy of the group applies.
// It has no effect on this SDK's consumers, which choose their delays themselves.
func GRPCRetry(delays ...time.Duration) Option {
	return func(c *config) { c.grpcRetry = slices.Clone(delays) }
}

// GRPCPoll sets how long a gRPC consumer waits for messages in one call, from 1 ms to a minute.
// Closing a push consumer takes that long. The default is one second. With [Proxy], a consumer cannot
// ask for less.
func GRPCPoll(d time.Duration) Option { return func(c *config) { c.grpcPoll = d } }

// Endpoints returns the address for the gRPC clients of RocketMQ 5, as host:port. The first call opens
// the port, which stays open while servers are killed and restarted. It accepts plain connections and
// TLS with a self-signed certificate, or only TLS with the options [TLS] and [MutualTLS].
// A client of this SDK needs no address: use [Cluster.Client] with grpcmq.Only.
//
// With [Proxy] it is the proxy's gRPC port instead, which has the faults of Apache's and goes down with
// the server "proxy".
//
// Calls reach the brokers as the requests that rules know, such as [SendMessage], [PopMessage] and
// [AckMessage]. With [Users], clients are verified with the users of the server broker-a. With
// [Virtual], they have to connect with [Cluster.Dial].
func (c *Cluster) Endpoints() (addr string) {
	c.helper()
	addr, err := c.openGRPC()
	c.must(err)
	return addr
}

// openGRPC returns the address of the port that speaks only gRPC, and opens it if necessary.
func (c *Cluster) openGRPC() (addr string, err error) {
	if c.proxy != nil {
		return c.proxy.grpcAddr, nil
	}
	if c.cfg.apache != nil {
		return "", errors.New("the brokers of Apache have no port for gRPC; add the option testbroker.Proxy")
	}
	err = c.inTurn(func(ctx context.Context) (err error) {
		if c.grpc == nil {
			if c.grpc, err = c.startGRPC(ctx); err != nil {
				return err
			}
		}
		addr = c.grpc.Addr()
		return nil
	})
	return addr, err
}

// namesGRPC reports whether addrs has the result of [Cluster.Endpoints]. It opens no port.
func (c *Cluster) namesGRPC(addrs []string) (named bool, err error) {
	if c.proxy != nil {
		return slices.Contains(addrs, c.proxy.grpcAddr), nil
	}
	err = c.inTurn(func(context.Context) error {
		named = c.grpc != nil && slices.Contains(addrs, c.grpc.Addr())
		return nil
	})
	return named, err
}

// grpcServers is bridge.TestCluster.GRPCServers. The first server that responds decides a client's protocol, so
// the addresses of [Cluster.ClientOptions] must not stay beside a port that speaks only gRPC.
func (c *Cluster) grpcServers(given []string, onlyGRPC bool) ([]string, error) {
	own := c.NameServers()
	added := slices.DeleteFunc(slices.Clone(given), func(addr string) bool { return slices.Contains(own, addr) })
	if len(added) > 0 {
		named, err := c.namesGRPC(added)
		if named {
			return added, nil
		}
		return given, err
	}
	if !onlyGRPC || c.proxy != nil { // The proxy's port has both protocols.
		return given, nil
	}
	addr, err := c.openGRPC()
	return []string{addr}, err
}

func (c *Cluster) grpcConfig(log *slog.Logger) (cfg gateway.Config, err error) {
	cfg = gateway.Config{
		Proxy: proxy.Config{
			NameServers: c.nameServerAddrs(), Dial: c.Dial, TLS: c.TLSConfig(), Logger: log,
			RetryDelays: c.cfg.grpcRetry, LongPoll: c.cfg.grpcPoll, Refresh: time.Second, Now: c.Now,
		},
		TLS:   servertls.Config{Accept: c.cfg.servers.Accept, Required: true},
		Users: func() (*acl.Engine, error) { return c.cfg.firstAccess, nil },
	}
	if !c.cfg.tls {
		cfg.TLS, err = servertls.SelfSigned()
	}
	return cfg, err
}

func (c *Cluster) startGRPC(ctx context.Context) (*gateway.Server, error) {
	cfg, err := c.grpcConfig(c.cfg.logger.With("server", "grpc"))
	if err != nil {
		return nil, err
	}
	ln, err := c.net.listen(ctx, "")
	if err != nil {
		return nil, err
	}
	cfg.Proxy.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := c.Dial(ctx, network, addr)
		if err == nil {
			c.faults.translated.Store(conn.LocalAddr().String(), true)
		}
		return conn, err
	}
	c.limitPolls()
	return gateway.Serve(ln, cfg)
}

// reportLostSend makes the proxy give up a gRPC send whose request or response f was dropped. A client cannot probe
// brokers over gRPC, so it would take the loss for a pause, and have no time left for a retry.
func (c *tapConn) reportLostSend(f *wire.Frame) {
	isSend := f.Code == wire.ReqSendMessageV2 || f.Code == wire.ReqSendBatchMessage
	if f.IsResponse() {
		_, isSend = f.Lookup("msgId")
	}
	if _, translated := c.t.faults.translated.Load(c.RemoteAddr().String()); !isSend || !translated {
		return
	}
	timeout := wire.Command{Code: wire.RespSystemError, Remark: "wait response on the channel <" + c.t.server + "> timeout"}
	frame := timeout.Append(nil, wire.Head{Flag: wire.FlagResponse, Opaque: f.Opaque, Encoding: f.Encoding})
	c.afterFunc(time.Second, func() { c.inject(out, frame) })
}

func (c *Cluster) limitPolls() {
	if c.cfg.clock != nil {
		c.faults.g.Go(c.endPolls)
	}
}

// endPolls ends long polls while a manual clock stands still. gRPC clients would report timeouts.
func (c *Cluster) endPolls(ctx context.Context) {
	for clock.Sleep(ctx, clock.Real(), min(c.cfg.grpcPoll, time.Second)) {
		for _, n := range c.brokerServers() {
			if b := n.broker(); b != nil {
				b.ReleasePops()
			}
		}
	}
}
