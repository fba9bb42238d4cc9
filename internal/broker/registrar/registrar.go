// Package registrar registers a broker with the name servers, and asks the other brokers of its
// name whether it may take its role.
//
// The broker sends REGISTER_BROKER (103) to every name server at the start, every
// 30 s, and when topics change, and UNREGISTER_BROKER (104) when it is closed. Each name server
// has its own goroutine, connection and timeout.
//
// The first registration, the periodic ones, and the first after a failure or over a new connection
// contain all topics, because a restarted name server has forgotten everything, and one of 5.x
// refuses an unknown broker with exactly one topic. Other registrations contain the topics that
// have changed. The answer tells a slave where its master is.
//
// After a failure the next attempt follows after 1 s, then after twice the time, up
// to the interval. QUERY_DATA_VERSION (322) is not used (forceRegister=true, Apache's default).
package registrar

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/broker/config"
	"github.com/gorocketmq/rocketmq/internal/broker/elect"
	"github.com/gorocketmq/rocketmq/internal/broker/topics"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/server/persist"
	"github.com/gorocketmq/rocketmq/internal/server/rounds"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Params are the parts of a broker that its registrar needs.
type Params struct {
	Config  *config.Config // with its defaults; it must not change
	Log     *slog.Logger
	Addr    string // under which clients reach the broker
	HAAddr  string // under which slaves do
	State   *RoleState
	Topics  *topics.Table
	Saver   *persist.Saver // of Topics
	Started time.Time
	// SettleTimeout limits how long a change waits for the disk, and how long the start and a
	// change of the role wait for the name servers.
	SettleTimeout time.Duration
}

// Registrar registers the broker with the name servers. Its methods are safe for concurrent use.
type Registrar struct {
	cfg           *config.Config
	log           *slog.Logger
	addr          string
	haAddr        string
	state         *RoleState
	topics        *topics.Table
	saver         *persist.Saver
	started       time.Time
	settleTimeout time.Duration

	resets     atomic.Int32 // calls of ResetPermission
	permission atomic.Int32 // brokerPermission, which limits that of every topic

	pool    *remoting.Pool
	servers []*nameServer
	g       *run.Group // one goroutine per name server, and watchForSuccessor

	lostSlave chan struct{} // has one slot
	// proveLead replaces the search for a second master in an elected group; otherwise it is nil.
	proveLead func(context.Context) error
}

// nameServer is one name server. Only its goroutine registers with it.
type nameServer struct {
	r    *Registrar
	addr string
	work *rounds.Work

	mu        sync.Mutex // guards all below; nothing is called under it
	changed   map[string]struct{}
	whole     bool // the next registration contains all topics
	down      bool // the last registration failed
	downSince time.Time
	slow      bool // a caller of Wait has given up on the registration under way
	// replaced is the master that this broker is replacing. Registrations do not ask
	// it again, which would take until a timeout if it hangs.
	replaced string

	// Used by the goroutine only.
	conn   *remoting.Conn              // of the last registration
	resets int32                       // Registrar.resets at that time
	perm   int32                       // the broker's permission in it
	master wire.RegisterBrokerResponse // the last answer that named the master
	second *secondMasterError          // why the last registration was not sent, or nil
}

// New returns a registrar that does nothing until [Registrar.Start]. It must be closed.
func New(p Params) *Registrar {
	cfg := p.Config
	r := &Registrar{
		cfg: cfg, log: p.Log, addr: p.Addr, haAddr: p.HAAddr, state: p.State, topics: p.Topics, saver: p.Saver,
		started: p.Started, settleTimeout: p.SettleTimeout, g: run.NewGroup(context.Background()),
	}
	r.permission.Store(cfg.Permission)
	r.lostSlave = make(chan struct{}, 1)
	r.pool = remoting.NewPool(remoting.PoolConfig{
		Signer: cfg.Signer, Logger: p.Log,
		Dial: cfg.Dial,
		TLS:  cfg.TLS.Dial,
		// nameServer.run limits the attempts
		Backoff: retry.Policy{Min: time.Millisecond, Max: time.Millisecond},
	})
	for _, addr := range cfg.NameServers {
		r.servers = append(r.servers, &nameServer{r: r, addr: addr, work: rounds.New(), whole: true, perm: cfg.Permission, changed: map[string]struct{}{}})
	}
	return r
}

// SetElected makes a master call proveLead before it registers, instead of looking for a second
// master. It must be called before [Registrar.Start].
func (r *Registrar) SetElected(proveLead func(context.Context) error) { r.proveLead = proveLead }

// SetPermission changes the permission of the broker, from the next registration on.
func (r *Registrar) SetPermission(perm int32) { r.permission.Store(perm) }

// ResetPermission makes the next registration replace the permissions that the name servers have, as after a
// change. Apache's brokers do that whenever brokerPermission is set, which undoes wipeWritePerm.
func (r *Registrar) ResetPermission() { r.resets.Add(1) }

// Call sends a request to a name server or to another broker, with the TLS settings and the
// credentials of this one.
func (r *Registrar) Call(ctx context.Context, addr string, cmd *wire.Command) (*wire.Frame, error) {
	return r.pool.Call(ctx, addr, cmd)
}

// Start registers with all name servers. It returns when each has answered or failed, or after
// [Params.SettleTimeout].
func (r *Registrar) Start(ctx context.Context) {
	seqs := make([]uint64, len(r.servers))
	for i, s := range r.servers {
		seqs[i] = s.work.Ask()
		r.g.Go(s.run)
	}
	if r.proveLead == nil {
		r.g.Go(r.watchForSuccessor)
	}
	ctx, cancel := context.WithTimeout(ctx, r.settleTimeout)
	defer cancel()
	for i, s := range r.servers {
		_ = s.work.Wait(ctx, seqs[i])
	}
}

// Change registers topics in the background.
func (r *Registrar) Change(names ...string) {
	for _, s := range r.servers {
		s.mu.Lock()
		for _, name := range names {
			s.changed[name] = struct{}{}
		}
		s.mu.Unlock()
		s.work.Ask()
	}
}

// Renew registers all topics anew, because the role has changed. It waits for the name servers
// for up to [Params.SettleTimeout].
func (r *Registrar) Renew(ctx context.Context) {
	r.RenewSoon()
	r.Wait(ctx, r.settleTimeout)
}

// RenewSoon is like [Registrar.Renew], but does not wait.
func (r *Registrar) RenewSoon() {
	for _, s := range r.servers {
		s.includeAll()
	}
	r.Change()
}

// Replace registers this broker in place of the master at addr, and tells the slaves.
func (r *Registrar) Replace(ctx context.Context, addr string) {
	r.setReplaced(addr)
	r.Renew(ctx)
	r.setReplaced("")
	r.NotifySlaves()
}

func (r *Registrar) setReplaced(addr string) {
	for _, s := range r.servers {
		s.mu.Lock()
		s.replaced = addr
		s.mu.Unlock()
	}
}

// Wait blocks until the name servers know all changes so far, and have answered a registration that
// is under way, at most for the limit. It does not wait for name servers that are down or did not
// answer within the limit the last time.
func (r *Registrar) Wait(ctx context.Context, limit time.Duration) {
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for _, s := range r.servers {
		s.mu.Lock()
		skip := s.down || s.slow
		s.mu.Unlock()
		if !skip && s.work.Wait(limited, s.work.Begin()) != nil && ctx.Err() == nil {
			s.mu.Lock()
			s.slow = true
			s.mu.Unlock()
		}
	}
}

// Unlisted implements [elect.Config.Unlisted].
func (r *Registrar) Unlisted() (now, lasting bool) {
	longAgo := r.cfg.Liveness.Now().Add(-r.cfg.RegisterEvery - r.cfg.RegisterTimeout)
	now, lasting = len(r.servers) > 0, true
	for _, s := range r.servers {
		s.mu.Lock()
		now, lasting = now && s.down, lasting && s.downSince.Before(longAgo)
		s.mu.Unlock()
	}
	return now, now && lasting
}

// maxRegisterRetry is the longest pause between attempts to reach a name server. While it is
// down, clients may not find the broker.
const maxRegisterRetry = 5 * time.Second

// registerWarnEvery is how often the warning is repeated during one outage of a name server.
const registerWarnEvery = 5 * time.Minute

// run is the goroutine of a name server.
func (s *nameServer) run(ctx context.Context) {
	defer s.work.Close()
	cfg := s.r.cfg
	due := make(chan struct{}, 1)
	timer := cfg.Liveness.AfterFunc(cfg.RegisterEvery, func() {
		select {
		case due <- struct{}{}:
		default:
		}
	})
	defer timer.Stop()
	backoff := retry.Policy{Min: time.Second, Max: min(cfg.RegisterEvery, maxRegisterRetry)}
	failures := 0 // in a row
	var warned time.Time
	log := s.r.log.With("addr", s.addr)
	for {
		var lost <-chan struct{} // the connection has ended: the name server may have been restarted
		if s.conn != nil {
			lost = s.conn.Done()
		}
		select {
		case <-ctx.Done():
			return
		case <-s.work.Wake():
		case <-due:
			s.includeAll()
		case <-lost:
			s.conn = nil
			s.includeAll()
		}
		seq := s.work.BeginOwn()
		err := s.register(ctx)
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			if s.noteConflict(nil) {
				log.Info("registered again: there is no second master any more")
			} else if failures > 0 && s.conn != nil {
				log.Info("registered with a name server again")
			}
			timer.Reset(cfg.RegisterEvery)
			failures = 0
		default:
			now := cfg.Liveness.Now()
			if s.noteConflict(err) || s.second == nil && (failures == 0 || now.Sub(warned) >= registerWarnEvery) {
				log.Warn("not registered with a name server; trying again", "err", err)
				warned = now
			}
			s.noteFailure()
			timer.Reset(backoff.Delay(failures))
			failures++
		}
		s.work.End(seq)
	}
}

// includeAll makes the next registration contain all topics.
func (s *nameServer) includeAll() {
	s.mu.Lock()
	s.whole = true
	s.mu.Unlock()
}

// noteFailure records that the name server is down.
func (s *nameServer) noteFailure() {
	now := s.r.cfg.Liveness.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.down {
		s.downSince = now
	}
	s.down, s.whole = true, true
}

// register registers once.
func (s *nameServer) register(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, s.r.cfg.RegisterTimeout)
	defer cancel()
	self := s.r.state.Load()
	slave, elected := self.Role == config.Slave, s.r.proveLead != nil
	if slave && self.ID == 0 { // not in its elected group
		s.disconnect()
		return nil
	}
	if !slave {
		s.master = wire.RegisterBrokerResponse{} // the same answer counts again when the broker is a slave again
	}
	conn, err := s.r.pool.Get(ctx, s.addr)
	if err != nil {
		return err
	}
	s.mu.Lock()
	whole := s.whole || s.down || conn != s.conn
	changed, replaced := s.changed, s.replaced
	s.changed = map[string]struct{}{}
	s.whole = false
	s.mu.Unlock()

	s.conn = conn
	if perm, resets := s.r.permission.Load(), s.r.resets.Load(); perm != s.perm || resets != s.resets {
		s.perm, s.resets, whole = perm, resets, true
		if !slave { // here, so that no partial registration uses up the new version
			s.r.topics.Touch()
		}
	}
	switch {
	case self != s.r.state.Load(): // the change has asked for another registration
		s.includeAll()
		return nil
	case slave:
	case elected:
		if err = s.r.proveLead(ctx); errors.Is(err, elect.ErrNotLeader) { // it is about to register as a slave
			s.includeAll()
			return nil
		}
	case whole:
		err = s.otherMaster(ctx, replaced)
	}
	if err != nil {
		return err
	}
	f, err := conn.Call(ctx, s.r.request(self.ID, s.perm, whole, changed))
	if err == nil && f.Code != wire.RespSuccess {
		err = fmt.Errorf("name server answers code %d: %s", f.Code, f.Remark)
	}
	if err != nil {
		return err
	}
	s.mu.Lock()
	s.down, s.slow = false, false
	s.mu.Unlock()
	if slave && elected {
		return nil
	}
	if slave {
		s.noteMaster(f)
	}
	if len(f.Body) > 0 {
		return s.r.orderTopics(f.Body)
	}
	return nil
}

// disconnect makes the name server forget the broker.
func (s *nameServer) disconnect() {
	if s.conn != nil {
		s.conn.Close(nil)
		s.conn = nil
	}
}

// noteMaster records where the master is, for a slave. A name server that does not know the
// master, because it is down at present or has registered elsewhere, changes nothing.
func (s *nameServer) noteMaster(f *wire.Frame) {
	var resp wire.RegisterBrokerResponse
	if resp.DecodeExt(f) == nil && resp.MasterAddr != "" && resp != s.master {
		s.master = resp
		s.r.state.SetMaster(resp.MasterAddr, resp.HAServerAddr)
	}
}

// request returns a registration of all topics or of those that have changed.
func (r *Registrar) request(id int64, perm int32, whole bool, changed map[string]struct{}) *wire.Command {
	t := r.topics.Select(changed)
	if whole {
		t = r.topics.Snapshot()
	}
	body := wire.RegisterBrokerBody{Version: t.Version, MappingVersion: wire.DataVersion{Timestamp: r.started.UnixMilli()}, Topics: t.Topics}
	if perm != wire.PermRead|wire.PermWrite {
		for name, cfg := range body.Topics {
			cfg.Perm &= perm
			body.Topics[name] = cfg
		}
	}
	doc := body.AppendJSON(nil)
	acting := false
	return &wire.Command{Code: wire.ReqRegisterBroker, Body: doc, Ext: &wire.RegisterBrokerRequest{
		BrokerName: r.cfg.Name, BrokerAddr: r.addr, ClusterName: r.cfg.Cluster, HAServerAddr: r.haAddr, BrokerID: id,
		EnableActingMaster: &acting, BodyCRC32: int32(wire.BodyCRC(doc)),
	}}
}

// orderTopics marks exactly the topics of the name server's table as ordered.
func (r *Registrar) orderTopics(body []byte) error {
	table, err := wire.DecodeKVTable(body)
	if err != nil {
		return err
	}
	var changed []string
	for name, cfg := range r.topics.Snapshot().Topics {
		if _, order := table.Table[name]; order != cfg.Order {
			cfg.Order = order
			r.topics.Put(cfg)
			changed = append(changed, name)
		}
	}
	if len(changed) > 0 {
		r.saver.SaveSoon(r.topics)
		r.Change(changed...)
	}
	return nil
}

// Unregister unregisters the broker. After it nothing is registered any more.
func (r *Registrar) Unregister(ctx context.Context) error {
	r.g.Stop()
	return errors.Join(run.Each(ctx, r.servers, func(ctx context.Context, s *nameServer) error {
		if r.pool.Lookup(s.addr) == nil {
			return nil // it has noticed that the connection ended
		}
		_, err := r.pool.Call(ctx, s.addr, &wire.Command{Code: wire.ReqUnregisterBroker, Ext: &wire.UnregisterBrokerRequest{
			BrokerName: r.cfg.Name, BrokerAddr: r.addr, ClusterName: r.cfg.Cluster, BrokerID: r.state.ID(),
		}})
		if err != nil {
			return fmt.Errorf("unregistering from name server %s: %w", s.addr, err)
		}
		return nil
	})...)
}

// Close closes all connections.
func (r *Registrar) Close() {
	r.g.Stop()
	r.pool.Close()
}
