package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"

	"github.com/gorocketmq/rocketmq/internal/base/errno"
	"github.com/gorocketmq/rocketmq/internal/broker/config"
	"github.com/gorocketmq/rocketmq/internal/broker/prom"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Like Apache's broker this one listens on two ports: its own, which routes contain, and the
// fast port, which is two below. Java clients with vipChannelEnabled=true send most requests
// to the fast port; that is the default of clients up to 4.5.0 and of the RocketMQ dashboard.
// The fast port serves all requests except those that may wait for messages.

// fastPortBelow is the distance from the broker's port down to the fast port.
const fastPortBelow = 2

// notOnFastPort lists the requests that the fast port answers with code 3.
var notOnFastPort = []int32{
	wire.ReqPullMessage, wire.ReqLitePullMessage, wire.ReqPopMessage, wire.ReqPeekMessage, wire.ReqNotification, wire.ReqPollingInfo, wire.ReqPopLiteMessage,
}

// listeners are where the broker accepts connections. All but main may be nil.
type listeners struct{ main, fast, ha, peers, metrics net.Listener }

func (l *listeners) close() {
	for _, ln := range [...]net.Listener{l.main, l.fast, l.ha, l.peers, l.metrics} {
		if ln != nil {
			_ = ln.Close()
		}
	}
}

// listenAll listens on all ports.
func listenAll(ctx context.Context, cfg *config.Config, log *slog.Logger) (*listeners, error) {
	l := &listeners{}
	var err error
	if l.main, l.fast, err = listen(ctx, cfg, log); err == nil {
		l.ha, err = listenHA(ctx, cfg, log)
	}
	if err == nil {
		l.peers, err = listenPeers(ctx, cfg)
	}
	if err == nil {
		l.metrics, err = listenMetrics(ctx, cfg)
	}
	if err != nil {
		l.close()
		return nil, err
	}
	return l, nil
}

// listenTries is the number of attempts to find a free pair of ports.
const listenTries = 20

// listen listens on the broker's port and on the fast port. The second listener is nil if the
// fast port is disabled, or not available, which is logged.
//
// Apache's broker does not start without its fast port. The brokers of testbroker have none.
func listen(ctx context.Context, cfg *config.Config, log *slog.Logger) (ln, fast net.Listener, err error) {
	if cfg.Listener != nil {
		return cfg.Listener, nil, nil
	}
	_, port, _ := net.SplitHostPort(cfg.Listen)
	for try := 1; ; try++ {
		ln, err = (&net.ListenConfig{}).Listen(ctx, "tcp", cfg.Listen)
		if errno.AddrInUse(err) {
			err = fmt.Errorf("%w (by default, a broker also uses the port %d below its own, and the next one for slaves)", err, fastPortBelow)
		}
		if err != nil || !cfg.FastPort {
			return ln, nil, err
		}
		if fast, err = listenFast(ctx, ln.Addr()); err == nil {
			return ln, fast, nil
		}
		if port != "0" || try == listenTries {
			log.Warn("the fast port is not served: clients with vipChannelEnabled=true, such as the RocketMQ dashboard, cannot use this broker; "+
				"listen on another port, or switch the fast port off", "err", err)
			return ln, nil, nil
		}
		_ = ln.Close() // any port will do: try another one whose fast port is free
	}
}

// listenFast listens on the fast port that belongs to the address of the broker's port.
func listenFast(ctx context.Context, at net.Addr) (net.Listener, error) {
	host, port, err := net.SplitHostPort(at.String())
	if err != nil {
		return nil, err
	}
	n, err := strconv.Atoi(port)
	if err != nil {
		return nil, err
	}
	if n <= fastPortBelow {
		return nil, fmt.Errorf("there is no port %d below %d", fastPortBelow, n)
	}
	return (&net.ListenConfig{}).Listen(ctx, "tcp", net.JoinHostPort(host, strconv.Itoa(n-fastPortBelow)))
}

// serve starts to accept connections.
func (b *Broker) serve(l *listeners) error {
	full, most := &remoting.Mux{}, &remoting.Mux{}
	for _, r := range b.routes() {
		if b.cfg.ReadAfterWrite {
			r.serve = b.afterWrites(r)
		}
		full.Handle(r.code, r.class, r.serve)
		if r.code == wire.ReqGetAllTopicConfig {
			r.serve = b.withSlave533(r.serve)
		}
		if !slices.Contains(notOnFastPort, r.code) {
			most.Handle(r.code, r.class, r.serve)
		}
	}
	err := b.serveWith(full, l.main)
	if err == nil && l.fast != nil {
		err = b.serveWith(most, l.fast)
	}
	if err == nil && l.ha != nil {
		err = b.sender.Serve(l.ha)
	}
	if err == nil && l.metrics != nil {
		b.metrics = prom.Serve(l.metrics, b.writeMetrics, b.log)
		b.log.Info("serving metrics", "url", "http://"+b.MetricsAddr()+"/metrics")
	}
	return err
}

func (b *Broker) serveWith(m *remoting.Mux, ln net.Listener) error {
	s := remoting.NewServer(remoting.ServerConfig{TLS: b.cfg.TLS.Accept, TLSOnly: b.cfg.TLS.Required, Guard: b.cfg.Guard,
		MaxFrame: b.cfg.MaxFrame, IdleTimeout: b.cfg.IdleTimeout, Handler: b.gate().Guard(b.imitate(m.Serve)), OnRefusal: b.onRefusal,
		OnAnswer: b.answerCounter(), OnClose: b.disconnected, Logger: b.log, Imitates: b.cfg.Imitation.Release})
	b.servers = append(b.servers, s)
	return s.Serve(ln)
}

// closeServers closes all connections. ctx limits how long it waits for requests under way.
func (b *Broker) closeServers(ctx context.Context) error {
	if b.metrics != nil {
		b.metrics.Close()
	}
	var errs []error
	for _, s := range b.servers {
		errs = append(errs, s.Close(ctx))
	}
	return errors.Join(errs...)
}
