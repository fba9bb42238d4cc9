package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"time"

	"github.com/gorocketmq/rocketmq/internal/broker/config"
	"github.com/gorocketmq/rocketmq/internal/broker/ha"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/server/servertls"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// The port for slaves, and the state of replication.

// listenHA listens for slaves. The result is nil if there are none. A broker that need not
// wait for slaves also starts without the port.
func listenHA(ctx context.Context, cfg *config.Config, log *slog.Logger) (net.Listener, error) {
	if cfg.HAListener != nil || cfg.HAListen == "" {
		return cfg.HAListener, nil
	}
	host, port, err := net.SplitHostPort(cfg.HAListen)
	if err != nil {
		return nil, fmt.Errorf("address for slaves: %w", err)
	}
	if host == "" {
		host, _, _ = net.SplitHostPort(cfg.Listen)
	}
	ln, err := (&net.ListenConfig{}).Listen(ctx, "tcp", net.JoinHostPort(host, port))
	if err != nil && cfg.Role != config.SyncMaster {
		log.Warn("slaves cannot connect to this broker; choose another haListenPort if it is to have any", "err", err)
		return nil, nil
	}
	return ln, err
}

// replicationTLS is empty unless clients need certificates, because Apache's brokers replicate without TLS.
func (b *core) replicationTLS() servertls.Config {
	if b.cfg.TLS.Mutual {
		return b.cfg.TLS
	}
	return servertls.Config{}
}

func newSender(b *core) *ha.Sender {
	return ha.NewSender(ha.SenderConfig{
		Log: b.store, TLS: b.replicationTLS().Accept, Clock: b.clock, Liveness: b.cfg.Liveness, Logger: b.log, OnLeave: b.registrar.SlaveLeft,
		Heartbeat: b.cfg.HAHeartbeat, Timeout: b.cfg.HATimeout, MaxLag: b.cfg.MaxReplicaLag, FromFirstFile: b.cfg.FromFirstFile,
	})
}

// ReplicationState describes the role of a broker and how far replication has come.
type ReplicationState struct {
	Role config.Role
	ID   int64
	End  int64 // end of the log
	// Slaves are the connected slaves. Brokers that have been masters may have some, too.
	Slaves []ha.ReplicaState
	// Conflict is set while another master has the name of this one, which then refuses messages.
	Conflict error
	// Master says how a slave copies the log. It is only set for a slave.
	Master ha.ReceiverState
	// Diverged is set for a slave whose log differs from that of its last master.
	Diverged bool
}

// Replication returns the present role, and the state of the slaves or of the connection to the
// master.
func (b *Broker) Replication() ReplicationState {
	m := b.roleState.Load()
	s := ReplicationState{Role: m.Role, ID: m.ID, End: b.store.LogRange().End, Conflict: b.roleState.Conflict()}
	if b.sender != nil {
		s.Slaves = b.sender.Replicas()
	}
	if b.follows() {
		v, _ := b.node.View()
		s.Master = ha.ReceiverState{Master: v.LeaderAddr, Connected: v.Leader != ""}
		if v.Problem != "" {
			s.Master.Problem = errors.New(v.Problem)
		}
	} else if m.Role == config.Slave {
		s.Master, s.Diverged = b.slave.receiver.State(), b.lastMaster.diverged.Load()
	}
	return s
}

// Role returns the present role.
func (b *Broker) Role() config.Role { return b.roleState.Role() }

// CopyTables makes a slave copy topics, groups, offsets and the like from its master now. It
// returns when the slave has them.
func (b *Broker) CopyTables(ctx context.Context) error {
	if b.journal != nil { // as far as they are committed here
		defer b.journal.Refresh()
		return b.store.WaitDispatched(ctx)
	}
	err := b.slave.tables.Sync(ctx)
	if err == nil && !b.slave.tables.Succeeded() {
		err = errors.New("the tables of the master could not be copied")
	}
	return err
}

// receiveLimit is how long a slave waits for the last bytes of a master that may be gone.
const receiveLimit = time.Second

// FinishReceiving waits until a slave has received what its master has sent, if that is gone.
func (b *Broker) FinishReceiving(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, receiveLimit)
	defer cancel()
	b.slave.receiver.Finish(ctx)
}

// handleNewMaster answers NOTIFY_MIN_BROKER_ID_CHANGE (905). No fields are read: the slave asks
// the name servers for its master.
func (b *Broker) handleNewMaster(r *remoting.Request) {
	b.registrar.Change()
	r.Reply(wire.RespSuccess, "", nil, nil)
}

// handleHAStatus answers GET_BROKER_HA_STATUS (907).
func (b *Broker) handleHAStatus(r *remoting.Request) {
	s := b.Replication()
	d := wire.HAStatus{Master: s.Role != config.Slave, LogEnd: s.End}
	for _, x := range s.Slaves {
		inSync := x.Lag < b.cfg.MaxReplicaLag
		if inSync {
			d.InSync++
		}
		d.Slaves = append(d.Slaves, wire.HASlave{Addr: x.Addr, Acked: x.Acked, Sent: x.Sent, Lag: x.Lag, InSync: inSync})
	}
	if !d.Master {
		d.Following = wire.HAClient{MasterAddr: s.Master.Master, LastRead: s.Master.LastContact.UnixMilli(), LogEnd: s.End}
	}
	r.Reply(wire.RespSuccess, "", nil, d.AppendJSON(nil))
}

// replicationInfo adds the state of replication to the broker's runtime figures.
//
// Apache has none of these keys. The key slave_ADDRESS has the position of a slave, and its lag in bytes and
// milliseconds.
func (b *Broker) replicationInfo(info map[string]string) {
	s := b.Replication()
	info["brokerRole"], info["brokerId"], info["brokerAddr"] = s.Role.String(), strconv.FormatInt(s.ID, 10), b.addr
	info["slaveCount"] = strconv.Itoa(len(s.Slaves))
	for _, x := range s.Slaves {
		info["slave_"+x.Addr] = fmt.Sprintf("%d,%d,%d", x.Acked, x.Lag, x.Age.Milliseconds())
	}
	for topic, pos := range b.store.DeletedTopics() {
		info[wire.DeletedTopicPrefix+topic] = strconv.FormatInt(pos, 10)
	}
	if s.Conflict != nil {
		info["masterProblem"] = s.Conflict.Error()
	}
	if b.sender != nil {
		info["slaveConnectionsRefused"] = strconv.FormatInt(b.sender.Refused(), 10)
	}
	if b.node != nil {
		v, _ := b.node.View()
		info["dLegerSelfId"], info["electedLeader"], info["electionTerm"] = b.cfg.Election.Self, v.Leader, strconv.FormatUint(v.Term, 10)
	}
	if s.Role != config.Slave {
		return
	}
	m := &s.Master
	info["masterAddr"], info["masterConnected"] = m.Master, strconv.FormatBool(m.Connected)
	info["masterRole"], info["masterDiverged"] = b.lastMaster.String(), strconv.FormatBool(s.Diverged)
	info["masterDelayMillis"] = strconv.FormatInt(m.Delay.Milliseconds(), 10)
	info["masterFailures"] = strconv.FormatInt(m.Failures, 10)
	if m.Problem != nil {
		info["masterProblem"] = m.Problem.Error()
	}
}
