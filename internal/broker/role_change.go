package broker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gorocketmq/rocketmq/internal/broker/config"
	"github.com/gorocketmq/rocketmq/internal/broker/store"
)

// Changing the role of a running broker, from this process or by UPDATE_BROKER_CONFIG (25), see
// admin_settings.go.
//
// Consumers that are ahead of a promoted slave get PULL_OFFSET_MOVED, broadcasting ones only if they were connected
// to it. A second master of a name does not start, nor does a slave whose id is in use. A member of an elected group
// does not accept a role by request.

// drainTimeout limits how long a broker that is no longer the master waits for its slaves, and
// lastCopyTimeout how long a slave that becomes the master waits for the tables of the old one.
const (
	drainTimeout    = 10 * time.Second
	lastCopyTimeout = 3 * time.Second
)

var errClosing = errors.New("the broker is closing")

// SetRole changes the role of the broker and its id. Clients stay connected. If it returns an
// error, the role is as before.
//
// A slave that becomes the master continues with the messages that it has; what the old
// master had not sent yet is missing. That is refused while another master of the same name
// is running, or another slave that has more messages. A master that becomes a slave first
// refuses new messages, and waits until the connected slaves have all others. There must be one.
func (b *Broker) SetRole(ctx context.Context, role config.Role, id int64) error {
	ctx, end, err := b.beginChange(ctx)
	if err != nil {
		return err
	}
	defer end()
	return b.setRole(ctx, config.RoleID{Role: role, ID: id})
}

// setRole is [Broker.SetRole] after [Broker.beginChange].
func (b *Broker) setRole(ctx context.Context, to config.RoleID) error {
	if err := to.Check(); err != nil {
		return err
	}
	if b.node != nil {
		return errors.New("this broker's group elects its master; use \"rmqbroker group handover\" to choose another one")
	}
	from := b.roleState.Load()
	if from == to {
		return nil
	}
	if err := b.change(ctx, from, to); err != nil {
		return fmt.Errorf("broker %s remains %s: %w", b.cfg.Name, from.Role, err)
	}
	b.log.Warn("role changed; broker.conf must say the same before the next restart", "from", from.Role, "to", to.Role, "id", to.ID)
	if from.Role == config.Slave && to.Role != config.Slave {
		old, _, _ := b.roleState.MasterAddrs()
		b.registrar.Replace(ctx, old)
	} else {
		b.registrar.Renew(ctx)
	}
	return nil
}

// beginChange waits for other changes of the role or of settings. The new context also ends when
// the broker is closed.
func (b *Broker) beginChange(ctx context.Context) (_ context.Context, end func(), err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(b.closing, func() { cancel(errClosing) })
	if err := b.changing.TakeContext(ctx); err != nil {
		stop()
		cancel(nil)
		return nil, nil, err
	}
	return ctx, func() {
		b.changing.Release()
		stop()
		cancel(nil)
	}, nil
}

func (b *Broker) change(ctx context.Context, from, to config.RoleID) error {
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case from.Role == config.Slave && to.Role != config.Slave:
		b.lastSlaveID.Store(from.ID)
		return b.promote(ctx, to)
	case from.Role != config.Slave && to.Role == config.Slave:
		return b.demote(ctx, to)
	}
	b.roleState.Swap(to)
	b.store.SetReplicaPolicy(replicaPolicy(&b.cfg, to.Role))
	return nil
}

// promote makes a slave the master.
func (b *Broker) promote(ctx context.Context, to config.RoleID) error {
	if err := b.registrar.OtherMaster(ctx); err != nil {
		return err
	}
	// The old master may still answer, as a slave. Without its latest tables, messages of the last
	// seconds would be delivered again. If it has died, what it has sent may still be arriving.
	planned := false
	if b.slave.tables.MasterReachable() {
		last, cancel := context.WithTimeout(ctx, lastCopyTimeout)
		planned = b.CopyTables(last) == nil
		cancel()
	}
	if err := b.store.WriteError(); planned && err != nil { // the old master is the better one
		return err
	}
	b.FinishReceiving(ctx)
	b.slave.stop()
	err := b.consultSlaves(ctx)
	if err == nil {
		err = b.store.Lead(ctx)
	}
	if err == nil {
		b.takeOver(b.slave.tables.CopiedTo())
		if !planned {
			b.expectConsumersAhead()
		}
		if err = b.lead(ctx, to); err != nil {
			err = errors.Join(err, b.store.Follow(context.WithoutCancel(ctx)))
		}
	}
	if err != nil {
		b.slave.start()
		return err
	}
	b.slave.setDiverged(false)
	return nil
}

// lead starts everything that a master does. The store accepts messages already.
func (b *Broker) lead(ctx context.Context, to config.RoleID) error {
	from := b.roleState.Swap(to)
	b.store.SetReplicaPolicy(replicaPolicy(&b.cfg, to.Role))
	err := b.master.start(ctx)
	if err != nil {
		b.roleState.Swap(from)
	}
	b.polls.ExpireAll() // so that consumers which are ahead of the queues learn that
	return err
}

// demote makes a master a slave.
func (b *Broker) demote(ctx context.Context, to config.RoleID) error {
	b.master.stop(true)
	err := b.drainSlaves(ctx)
	if err == nil {
		err = b.store.Follow(ctx)
	}
	if err != nil {
		return errors.Join(err, b.master.start(context.WithoutCancel(ctx)))
	}
	b.store.SetReplicaPolicy(store.ReplicaPolicy{})
	b.roleState.Swap(to)
	b.roleState.SetMaster("", "") // forget the master that it had as a slave before
	b.polls.ExpireAll()           // consumers and slaves have to look for the new master
	if b.sender != nil {
		b.sender.Disconnect()
	}
	b.slave.start()
	return nil
}

// errNoSlave means that no other broker could continue with the messages.
var errNoSlave = errors.New("no slave is connected, so nobody else has its messages; start one first, or restart this broker with brokerRole=SLAVE")

// drainSlaves waits until the connected slaves have the whole log.
func (b *Broker) drainSlaves(ctx context.Context) error {
	switch {
	case b.store.LogRange().End == 0 || b.roleState.Conflict() != nil: // nothing is lost, or another master has taken over
		return nil
	case b.sender == nil || len(b.sender.Replicas()) == 0:
		return errNoSlave
	}
	ctx, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	if err := b.sender.Drain(ctx); err != nil {
		return fmt.Errorf("a slave does not have all messages yet: %w", err)
	}
	if len(b.sender.Replicas()) == 0 { // the last one has left before it had everything
		return errNoSlave
	}
	return nil
}

// replicaPolicy returns what producers of a master wait for.
func replicaPolicy(c *config.Config, r config.Role) store.ReplicaPolicy {
	switch {
	case r != config.SyncMaster || c.Election.Enabled:
		return store.ReplicaPolicy{}
	case c.InSyncReplicas == 0:
		return store.ReplicaPolicy{Acks: 1, MaxLag: c.MaxReplicaLag, Timeout: c.SlaveTimeout}
	case c.AutoInSync:
		optional := max(c.InSyncReplicas-max(c.MinInSyncReplicas, 1), 0)
		return store.ReplicaPolicy{Acks: c.InSyncReplicas - 1, Optional: optional, OptionalLag: c.MaxReplicaLag, Timeout: c.SlaveTimeout}
	}
	return store.ReplicaPolicy{Acks: c.InSyncReplicas - 1, Timeout: c.SlaveTimeout}
}

// applyRoleKeys applies the keys for the role, or none of them, after [Broker.beginChange].
func (b *Broker) applyRoleKeys(ctx context.Context, values map[string]string) error {
	to, err := b.wantedRole(values)
	if err != nil {
		return err
	}
	haMaster, ok := values["haMasterAddress"]
	if !ok {
		return b.setRole(ctx, to)
	}
	before := b.roleState.FixHAMaster(haMaster)
	if err = b.setRole(ctx, to); err != nil {
		b.roleState.FixHAMaster(before)
	}
	return err
}

// wantedRole returns the role that the values of its keys ask for.
func (b *Broker) wantedRole(values map[string]string) (config.RoleID, error) {
	from := b.effectiveConfig()
	cfg, err := from.With(values)
	if err != nil {
		return config.RoleID{}, err
	}
	to := config.RoleID{Role: cfg.Role, ID: cfg.ID}
	if _, idSet := values["brokerId"]; !idSet && to.Role != from.Role {
		to.ID = 0
		if to.Role == config.Slave {
			to.ID = max(b.lastSlaveID.Load(), 1)
		}
	}
	return to, to.Check()
}
