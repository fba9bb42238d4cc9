// Package broker is a RocketMQ broker. It speaks the wire protocol of Apache RocketMQ
// 5.3 with clients, tools and name servers.
//
// Each file serves one family of requests. Its first comment lists the request codes,
// the fields that are read and the answers; mux.go lists all handlers. Sends, pulls and
// offsets are handled on the goroutine that reads the connection, and never wait. If a
// request has to wait for messages or for the disk, another goroutine answers it later.
package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/broker/config"
	"github.com/gorocketmq/rocketmq/internal/broker/ha"
	"github.com/gorocketmq/rocketmq/internal/broker/prom"
	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/remoting"
)

// errExpired is the cause when a connection is closed because its client is silent.
var errExpired = errors.New("no heartbeat for too long")

// Sizes of the pools. Hosts take turns in the queue. If it is full, the host with the most requests is refused.
const (
	workers     = 4
	workerQueue = 10000
)

// Broker is one running broker. All methods are safe for concurrent use.
type Broker struct {
	*core
	*master
	slave   *slave
	sender  *ha.Sender // sends the log to slaves; nil if there are none
	workers *remoting.Workers
	servers []*remoting.Server // of the broker's port and, if it is served, the fast port
	metrics *prom.Server       // nil if disabled

	retention *retention

	sends sync.Pool // *sendOp
	pulls sync.Pool // *pullOp

	lastSlaveID atomic.Int64 // the id that a master had when it was a slave; 0 if it was none

	electing *run.Group // changes the role after elections
	changing run.Turn   // taken while the role or settings change, and when the broker has ended
	closing  context.Context
	close    context.CancelFunc // ends closing

	ending sync.Once
	ended  chan struct{}
	endErr error // written before ended is closed
}

// Start opens the store, listens, and registers with the name servers. When it returns,
// every name server that could be reached lists the broker. The broker keeps trying to
// reach the others. ctx only limits the start. A member of an elected group registers later, when it
// has joined the group.
func Start(ctx context.Context, cfg config.Config) (*Broker, error) {
	cfg.NameServers = nameServerList(cfg.NameServers)
	cfg, err := cfg.WithDefaults()
	if err != nil {
		(&listeners{main: cfg.Listener, ha: cfg.HAListener, peers: cfg.Election.Listener}).close()
		return nil, fmt.Errorf("broker configuration: %w", err)
	}
	log := cfg.Logger.With("broker", cfg.Name)
	ls, err := listenAll(ctx, &cfg, log)
	if err != nil {
		return nil, fmt.Errorf("broker %s: %w", cfg.Name, err)
	}
	b, err := assemble(ctx, &cfg, log, ls)
	if err != nil {
		ls.close()
		return nil, fmt.Errorf("broker %s: %w", cfg.Name, err)
	}
	if err := b.join(ctx, ls); err != nil {
		b.Kill()
		ls.close() // those that were not served yet
		return nil, fmt.Errorf("broker %s: %w", cfg.Name, err)
	}
	role := slog.Group("", "role", cfg.Role, "id", cfg.ID)
	if cfg.Election.Enabled {
		role = slog.String("member", cfg.Election.Self)
	}
	b.log.Info("broker started", "addr", b.addr, role, "fast_port", ls.fast != nil, "store", cfg.Store.Dir)
	return b, nil
}

// join makes an assembled broker known: to clients, name servers, and its master.
func (b *Broker) join(ctx context.Context, ls *listeners) error {
	if err := b.serve(ls); err != nil {
		return err
	}
	b.registrar.Start(ctx)
	if ctx.Err() != nil {
		return fmt.Errorf("starting was cut short: %w", context.Cause(ctx))
	}
	if b.node != nil {
		return b.startElection(ls)
	}
	if b.roleState.Role() == config.Slave {
		b.slave.start() // the name servers have said where the master is
	}
	return nil
}

// assemble builds a broker that listens on ls, and starts the services of a master. Every
// part is complete when it is built: what it needs is a parameter of its constructor.
func assemble(ctx context.Context, cfg *config.Config, log *slog.Logger, ls *listeners) (*Broker, error) {
	id, err := identify(cfg, ls)
	if err != nil {
		return nil, err
	}
	kept, err := restoreRetention(cfg)
	if err != nil {
		return nil, err
	}
	var arrivals arrivals
	st, err := openStore(cfg, log, id.host, arrivals.notify)
	if err != nil {
		return nil, err
	}
	if err := kept.save(cfg); err != nil { // it drops the changes that broker.conf has replaced
		log.Error("starting although "+retentionFile+" cannot be written", "err", err)
	} else if len(kept.saved) > 0 {
		log.Warn("messages are kept longer than the configuration says, as it was set while the broker ran", "settings", kept.saved)
	}
	c, err := newCore(cfg, log, id, st)
	if err != nil {
		return nil, errors.Join(err, closeUnused(st))
	}
	c.claimNames()
	m, err := newMaster(c)
	if err != nil {
		c.stop()
		return nil, errors.Join(err, closeUnused(st))
	}
	if cfg.Election.Enabled {
		if c.node, err = c.openNode(); err != nil {
			c.stop()
			return nil, errors.Join(err, m.timers.Close(), closeUnused(st))
		}
		c.startJournal(m.timers)
		c.registrar.SetElected(c.proveLead)
	}
	slave := newSlave(c, m.timers)
	arrivals.listen(func(as []store.Arrival) {
		m.arrived(as)
		slave.arrived(as[0])
	})
	c.start()
	err = c.mayStart(ctx) // before the services write anything
	if err == nil && cfg.Role != config.Slave {
		st.SetReplicaPolicy(replicaPolicy(cfg, cfg.Role))
		err = m.start(ctx)
	}
	if err != nil {
		c.stop()
		return nil, errors.Join(err, m.timers.Close(), closeUnused(st))
	}
	b := &Broker{
		core: c, master: m, slave: slave, retention: kept, workers: remoting.NewWorkers(workers, workerQueue),
		changing: run.NewTurn(), ended: make(chan struct{}),
	}
	if ls.ha != nil {
		b.sender = newSender(c)
	}
	b.SetCommitLogStarts(cfg.CommitLogStarts)
	b.closing, b.close = context.WithCancel(context.Background())
	b.electing = run.NewGroup(b.closing)
	b.sends.New = func() any { return &sendOp{b: b} }
	b.pulls.New = func() any { return &pullOp{b: b} }
	return b, nil
}

func openStore(cfg *config.Config, log *slog.Logger, host netip.AddrPort, arrived func([]store.Arrival)) (*store.Store, error) {
	if err := checkStoreKind(cfg); err != nil {
		return nil, err
	}
	sc := cfg.Store
	sc.Elected = cfg.Election.Enabled
	sc.Clock, sc.Logger, sc.StoreHost, sc.OnArrival, sc.Replica = cfg.Clock, log, host, arrived, cfg.Role == config.Slave
	return store.Open(sc)
}

// nameServerList splits lists of addresses in the format of namesrvAddr.
func nameServerList(list []string) []string {
	var out []string
	for _, s := range list {
		out = append(out, strings.FieldsFunc(s, func(r rune) bool { return r == ';' || r == ',' || r == ' ' })...)
	}
	return out
}
