package broker

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/broker/clients"
	"github.com/gorocketmq/rocketmq/internal/broker/config"
	"github.com/gorocketmq/rocketmq/internal/broker/elect"
	"github.com/gorocketmq/rocketmq/internal/broker/journal"
	"github.com/gorocketmq/rocketmq/internal/broker/locks"
	"github.com/gorocketmq/rocketmq/internal/broker/longpoll"
	"github.com/gorocketmq/rocketmq/internal/broker/registrar"
	"github.com/gorocketmq/rocketmq/internal/broker/stats"
	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/filter/sql92"
	"github.com/gorocketmq/rocketmq/internal/server/persist"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// core is what a broker has and does in every role: its messages and tables, its
// clients, pulls that wait, and its registration with the name servers.
type core struct {
	cfg     config.Config                 // at the start
	live    atomic.Pointer[config.Config] // see current
	clock   clock.Clock
	log     *slog.Logger
	started time.Time
	identity

	store *store.Store
	*tables
	node        *elect.Node      // nil unless the broker is a member of an elected group
	journal     *journal.Journal // nil if node is
	prereqs     atomic.Int64     // the revision that writePrerequisites wrote last
	saver       *persist.Saver
	registrar   *registrar.Registrar
	announcer   *registrar.Announcer
	clients     *clients.Manager
	locks       *locks.Table
	polls       *longpoll.Table // pulls that wait for messages
	stats       stats.Broker
	expressions sql92.Cache
	replies     atomic.Int32 // on their way to clients
	retrySteps  atomic.Int64 // see [Broker.RetrySteps]

	logStarts atomic.Pointer[map[wire.MessageQueue]int64] // see compaction.go

	background *run.Group
	ctx        context.Context // of background: ends with the broker
}

// newCore loads the tables and makes them agree with the store.
func newCore(cfg *config.Config, log *slog.Logger, id identity, st *store.Store) (*core, error) {
	started, dir := cfg.Clock.Now(), configDir(cfg)
	t := newTables(cfg.Clock, cfg)
	flushed := st.FlushedTo
	if cfg.Election.Enabled { // the tables are restored from the log, so their files may be ahead of it
		flushed = func() int64 { return math.MaxInt64 }
	}
	saver, err := persist.Open(persist.In(cfg.Store.FS, dir), t.files(cfg), flushed, log)
	if err != nil {
		return nil, fmt.Errorf("state files in %s: %w", dir, err)
	}
	r := &restorer{cfg: cfg, log: log, store: st, tables: t, saver: saver}
	if err := r.restore(); err != nil {
		return nil, err
	}
	// Before there is any progress: what is missing later has been lost.
	if err := saver.SaveAll(); err != nil {
		log.Error("starting although state files cannot be written; trying again", "err", err)
	} else if !hasMarker(cfg) {
		_ = cfg.Store.FS.WriteFile(markerPath(cfg), nil) // the next start tries again
	}
	cfg.Store.CommitLogFileSize = st.LogRange().FileSize // slaves compare it
	reg := registrar.New(registrar.Params{
		Config: cfg, Log: log, Addr: id.addr, HAAddr: id.haAddr, State: id.roleState,
		Topics: t.topics, Saver: saver, Started: started, SettleTimeout: settleTimeout,
	})
	background := run.NewGroup(context.Background())
	c := &core{
		cfg: *cfg, clock: cfg.Clock, log: log, started: started, identity: id,
		store: st, tables: t, saver: saver, registrar: reg, announcer: registrar.NewAnnouncer(reg),
		clients: clients.New(cfg.Liveness), locks: locks.New(cfg.Clock),
		polls:      longpoll.New(longpoll.Config{Clock: cfg.Clock}),
		background: background, ctx: background.Context(),
	}
	c.live.Store(&c.cfg)
	return c, nil
}

// start starts what runs in the background until stop.
func (b *core) start() {
	b.stats.Tick(b.clock.Now())
	b.saver.Start(b.clock.Now())
	b.announcer.Start()
	b.polls.Start()
	b.watchAccounts()
	tick := b.clock.NewTicker(time.Second) // before start returns, so that a manual clock can be advanced
	b.background.Go(func(ctx context.Context) { b.runPeriodicTasks(ctx, tick) })
}

// stop stops everything but the store. Requests that still wait are dropped.
func (b *core) stop() {
	b.background.Stop()
	b.polls.Stop()
	b.announcer.Stop()
	b.saver.Stop()
	b.registrar.Close()
}

// runPeriodicTasks maintains the statistics, looks for pulls to answer, asks for
// tables to be saved, and removes clients that have gone silent.
func (b *core) runPeriodicTasks(ctx context.Context, tick clock.Ticker) {
	defer tick.Stop()
	recheckEvery := 5 * time.Second
	if !b.cfg.LongPolling {
		recheckEvery = time.Second
	}
	recheck := b.clock.Now()
	expire := recheck
	var pruner statsPruner
	for {
		select {
		case <-tick.C():
		case <-ctx.Done():
			return
		}
		now := b.clock.Now()
		b.stats.Tick(now)
		b.saver.Tick(now)
		if now.Sub(recheck) >= recheckEvery {
			recheck = now
			b.recheckPulls()
		}
		if now.Sub(expire) >= 10*time.Second {
			expire = now
			b.expireClients()
			b.locks.Expire()
			pruner.prune(b)
		}
	}
}

// closeUnused closes a store that no broker has used. One that was not closed cleanly
// the last time stays so.
func closeUnused(st *store.Store) error {
	if st.Crashed() {
		st.Abandon()
		return nil
	}
	return st.Close()
}

// arrivals connects the store to the services. The store needs the function to notify when
// it is opened, but the services need the open store. Until listen is called, notices are
// dropped. That is safe because each service reads what there is when it starts.
type arrivals struct {
	listener atomic.Pointer[func([]store.Arrival)]
}

func (a *arrivals) notify(x []store.Arrival) {
	if f := a.listener.Load(); f != nil {
		(*f)(x)
	}
}

func (a *arrivals) listen(f func([]store.Arrival)) { a.listener.Store(&f) }
