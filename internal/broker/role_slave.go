package broker

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/broker/config"
	"github.com/gorocketmq/rocketmq/internal/broker/delay"
	"github.com/gorocketmq/rocketmq/internal/broker/ha"
	"github.com/gorocketmq/rocketmq/internal/broker/registrar"
	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/broker/tablesync"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// slave has what a broker runs only as a slave. Like the services of a master, it can be
// stopped and started again.
//
// Progress that is copied from the master, such as offsets of delay levels, may only be
// used when the log has been copied up to where the master's log ended after it was
// read. Otherwise a slave that becomes the master takes messages for delivered whose copies
// it does not have.
type slave struct {
	*core
	conns    *remoting.Pool    // to the master; nil while stopped
	receiver *ha.Receiver      // copies the log
	tables   *tablesync.Syncer // copies everything else
	group    *run.Group        // owns follow; nil while stopped
}

// newSlave returns a slave that is stopped.
func newSlave(c *core, timers *delay.Timers) *slave {
	r := &slave{core: c}
	r.tables = tablesync.New(tablesync.Config{
		Clock: c.cfg.Liveness, Logger: c.log, Tables: c.copiedTables(timers), Call: r.ask,
		Ready:  func(ctx context.Context) bool { return r.mayCopyTables(ctx) == nil },
		LogEnd: func() int64 { return c.store.LogRange().End }, Offsets: c.offsets, OnMaster: c.releasePulls,
	})
	cfg := ha.ReceiverConfig{
		Log: c.store, Dial: c.cfg.Dial, TLS: c.replicationTLS().Dial, Master: r.findMaster, Check: r.mayCopyLog,
		Clock: c.clock, Liveness: c.cfg.Liveness, Logger: c.log, Timeout: c.cfg.HATimeout,
	}
	if cfg.Dial == nil {
		cfg.Dial = (&net.Dialer{}).DialContext
	}
	if c.cfg.FromFirstFile {
		cfg.FirstFile = r.firstFile
	}
	r.receiver = ha.NewReceiver(cfg)
	return r
}

// start begins to follow the master. It does nothing if the slave is running.
func (r *slave) start() {
	if r.conns == nil {
		r.conns = remoting.NewPool(remoting.PoolConfig{
			Signer: r.cfg.Signer, Logger: r.log, OnClose: func(*remoting.Conn, error) { r.tables.Disconnected() },
			Dial: r.cfg.Dial, TLS: r.cfg.TLS.Dial, Backoff: masterRetry, Reconnect: masterRetry,
		})
		r.offsets.SetSlave(true)
		r.tables.Start()
		r.group = run.NewGroup(context.Background())
		r.group.Go(r.follow)
	}
}

// stop ends what start began. It does nothing if the slave is stopped.
func (r *slave) stop() {
	if r.conns != nil {
		r.group.Stop()
		r.tables.Stop()
		r.conns.Close()
		r.conns = nil
	}
}

// follow copies the log, and connects again when there is another master.
func (r *slave) follow(ctx context.Context) {
	for ctx.Err() == nil {
		_, addr, changed := r.roleState.MasterAddrs()
		r.receiver.Start()
		for now := addr; now == addr && ctx.Err() == nil; _, now, changed = r.roleState.MasterAddrs() {
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
		r.receiver.Stop()
	}
}

// masterRetry has the pauses between attempts to connect to the master.
var masterRetry = retry.Policy{Min: 50 * time.Millisecond, Max: 400 * time.Millisecond}

// findMaster returns the address from which the log is copied. It asks the name servers,
// because it is called when there is no connection: there may be another master now.
func (r *slave) findMaster(ctx context.Context) (string, error) {
	r.registrar.Change()
	r.registrar.Wait(ctx, registrar.AnnounceTimeout)
	if _, addr, _ := r.roleState.MasterAddrs(); addr != "" {
		return addr, nil
	}
	return "", fmt.Errorf("no broker with brokerName=%s, brokerClusterName=%s and brokerId=0 is registered", r.cfg.Name, r.cfg.Cluster)
}

// arrived is called with the first of the records of a queue that can now be read. A topic or queue
// that is not known was created on the master after the tables were copied.
func (r *slave) arrived(a store.Arrival) {
	if r.roleState.Role() != config.Slave || r.node != nil {
		return
	}
	if t := r.topics.Get(a.Topic); t == nil || a.QueueID >= t.Queues() && !r.topics.IsSystem(t.Name) {
		r.tables.Request()
	}
	if a.Offset == 0 && r.dropOldOffsets(string(a.Topic), a.QueueID, r.offsets.LogEnd()) {
		r.tables.Request()
	}
}

// dropOldOffsets moves the groups of a slave to the beginning of a queue that began after the offsets
// were copied, and reports whether it has. They belong to a topic that the master has deleted. copied
// is where the log of the master ended then.
func (b *core) dropOldOffsets(topic string, id int32, copied int64) bool {
	at, u, ok := b.store.NextUnit(topic, id, 0)
	if !ok || at > 0 || u.Phy < copied || !b.offsets.RestartQueue(topic, id) {
		return false
	}
	b.saver.SaveSoon(b.offsets)
	return true
}

// mergeOffsets applies the offsets of the master. Queues may have begun while those waited for the log.
func (b *core) mergeOffsets(doc []byte, logEnd int64) error {
	if err := b.offsets.Merge(doc, logEnd); err != nil {
		return err
	}
	for _, topic := range b.store.Topics() {
		for _, id := range b.store.Queues(topic) {
			b.dropOldOffsets(topic, id, logEnd)
		}
	}
	return nil
}

// ask sends a request to the master and returns the answer. It waits until the master's
// address is known.
func (r *slave) ask(ctx context.Context, cmd *wire.Command) (*wire.Frame, error) {
	for {
		addr, _, changed := r.roleState.MasterAddrs()
		if addr != "" {
			return r.conns.Call(ctx, addr, cmd)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}
