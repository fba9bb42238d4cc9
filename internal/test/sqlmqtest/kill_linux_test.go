package sqlmqtest

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/test/freeport"
	"github.com/gorocketmq/rocketmq/internal/test/seed"
	"github.com/gorocketmq/rocketmq/internal/test/sqlserver"
	"github.com/gorocketmq/rocketmq/sqlmq"
	"github.com/gorocketmq/rocketmq/txn"
)

var (
	killOrders = flag.Int("orders", 600, "TestKill: the least number of orders in each run")
	killRounds = flag.Int("kills", 1, "TestKill, TestKillTimers: how often each kind of process is killed in a run")
	killApache = flag.String("apache", "", "TestKill, TestKillTimers: also run at this version of Apache's broker")
)

// While services, broker and database are killed with SIGKILL, each event of a committed order has
// exactly one effect, in order, and no event of a transaction that was rolled back has any.
func TestKill(t *testing.T) {
	// It does not run beside the other tests, whose deadlines do not allow for its load.
	patience := time.Duration(*killOrders) * 200 * time.Millisecond
	at := func(name string, find func(*testing.T) string, start func(e *env, program, dir, namesrv string) *broker) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			program := find(t)
			for _, tg := range []target{postgres, pooledPQ, mariadb, sqlite} {
				t.Run(tg.name(), func(t *testing.T) {
					t.Parallel()
					r := newKillRun(t, tg, patience)
					r.broker = start(r.env, program, r.dir, r.namesrv)
					r.run()
				})
			}
		})
	}
	at("rmqbroker", buildBroker, startOurs)
	if *killApache != "" {
		at("apache", func(*testing.T) string { return *killApache }, startApache)
	}
}

// The kinds of victims.
const (
	orderService = "order service"
	receiver     = "receiver"
	theBroker    = "broker"
	database     = "database"
)

// killRun is a run on one database at one broker.
type killRun struct {
	*env
	dir      string // of logs and the store; -artifacts keeps it
	namesrv  string
	server   *sqlserver.Server // nil for SQLite, which is killed with the services
	broker   *broker
	services map[string][]*process
	random   *rand.Rand

	allowed          int // the highest order or timer that the services may write
	kills, underLoad map[string]int
}

// newKillRun returns a run that may take five minutes longer than patience.
func newKillRun(t *testing.T, tg target, patience time.Duration) *killRun {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute+patience)
	t.Cleanup(cancel)
	r := &killRun{
		env: &env{target: tg, t: t, ctx: ctx}, dir: t.ArtifactDir(), namesrv: freeport.Addr(t),
		random: rand.New(rand.NewPCG(seed.Get(t), uint64(tg.dialect))), services: map[string][]*process{},
		kills: map[string]int{}, underLoad: map[string]int{},
	}
	r.dsn = "file:" + filepath.Join(r.dir, "db") + "?_pragma=busy_timeout(60000)&_pragma=journal_mode(WAL)&_pragma=synchronous(NORMAL)&_txlock=immediate"
	if kind, ok := map[target]sqlserver.Kind{postgres: sqlserver.PostgreSQL, pooledPQ: sqlserver.PostgreSQL, mariadb: sqlserver.MariaDB}[tg]; ok {
		s, err := sqlserver.Start(ctx, kind)
		r.server = started(t, s, err)
		t.Cleanup(func() { assert.NoError(t, s.Close()) })
		r.dsn = s.DSN()
	}
	r.db = open(t, tg.driver, r.dsn)
	if tg.pooled { // only the services use it
		s, err := sqlserver.StartPooler(ctx, r.server)
		r.dsn = started(t, s, err).DSN()
		t.Cleanup(func() { assert.NoError(t, s.Close()) })
	}
	var err error
	r.client, err = rocketmq.NewClient(rocketmq.WithNameServers(r.namesrv), rocketmq.WithLogger(slog.New(slog.DiscardHandler)))
	require.NoError(t, err)
	t.Cleanup(func() { _ = r.client.Close(context.Background()) }) // the broker is gone by then
	r.store, err = sqlmq.New(r.client, r.db, tg.dialect)
	require.NoError(t, err)
	require.NoError(t, r.store.CreateTables(ctx))
	createOrderTables(r.env)
	return r
}

func (r *killRun) run() {
	began := time.Now()
	r.broker.awaitRegistered()
	for _, topic := range []string{outboxTopic, halfTopic} {
		r.poll("the topic exists", func() bool {
			return admin.New(r.client).CreateTopic(r.ctx, admin.TopicConfig{Name: topic, Queues: 4}) == nil
		})
	}
	kinds := []string{orderService, receiver, theBroker}
	if r.server != nil {
		kinds = append(kinds, database)
	}
	stages := *killRounds * len(kinds)
	size := (*killOrders + stages - 1) / stages
	r.startServices(size / 4)
	for range *killRounds {
		for _, i := range r.random.Perm(len(kinds)) {
			r.stage(kinds[i], size)
		}
	}
	// A kill comes too late if this process is held up while the others work.
	for _, kind := range kinds {
		for extra := 0; r.underLoad[kind] == 0 && extra < 10; extra++ {
			r.stage(kind, size<<(extra/2))
		}
	}
	r.drain()

	summary := fmt.Sprintf("seed %d, %.0f s: %d orders, %d rolled back, %d effects, %d markers; kills (under load):", seed.Get(r.t), time.Since(began).Seconds(),
		r.count("orders"), r.count("orders WHERE events = 0"), r.count("applied"), r.count("rocketmq_outcomes WHERE committed = 0"))
	for _, kind := range kinds {
		summary += fmt.Sprintf(" %s %d (%d)", kind, r.kills[kind], r.underLoad[kind])
		assert.Positive(r.t, r.underLoad[kind], "kills of the %s under load", kind)
	}
	r.t.Log(summary)
	faults := audit(r.env)
	require.Empty(r.t, faults[:min(len(faults), 20)], "%d faults", len(faults))
}

func (r *killRun) startServices(lead int) {
	for _, kind := range []string{receiver, orderService} {
		for instance := range 2 {
			r.startService(kind, service{Instance: instance, Lead: lead})
		}
	}
}

// startService adds the addresses of the run to s, and starts it.
func (r *killRun) startService(kind string, s service) {
	program, err := os.Executable()
	require.NoError(r.t, err)
	s.Receiver = kind == receiver
	s.NameServer = r.namesrv
	s.Dialect, s.Driver, s.DSN = r.dialect, r.driver, r.dsn
	text, err := json.Marshal(s)
	require.NoError(r.t, err)
	r.services[kind] = append(r.services[kind], startProcess(r.env, r.dir, s.name(), []string{serviceVariable + "=" + string(text)}, program))
}

const lastEffect = "SELECT COALESCE(MAX(seq), 0) FROM applied"

// number runs a query for one number. Unlike count, it does not take SQLite's write lock.
func (r *killRun) number(query string) (n int) {
	r.t.Helper()
	for _, instances := range r.services {
		for _, p := range instances {
			p.requireRunning()
		}
	}
	r.broker.requireRunning()
	require.NoError(r.t, r.db.QueryRowContext(r.ctx, query).Scan(&n))
	return n
}

// stage allows more orders, and kills a process when a random part of them is placed. So the
// moments depend on the progress, not on the speed of the machine.
func (r *killRun) stage(kind string, size int) {
	const lastOrder = "SELECT COALESCE(MAX(id), 0) FROM orders"
	moment, instance, down := r.allowed+1+r.random.IntN(size/2+1), r.random.IntN(2), time.Duration(r.random.IntN(500))*time.Millisecond
	effects := r.number(lastEffect)
	r.allowed += size
	r.exec(fmt.Sprint("UPDATE plan SET allowed = ", r.allowed))
	r.until("orders are placed", func() bool { return r.number(lastOrder) >= moment })
	r.until("events take effect", func() bool { return r.number(lastEffect) > effects })
	// Under load means that events are taking effect, and that orders are still to be placed.
	if r.kills[kind]++; r.number(lastOrder) < r.allowed {
		r.underLoad[kind]++
	}
	r.restart(kind, down, instance)
}

// restart kills a server or some instances of a service, and starts them again after down.
func (r *killRun) restart(kind string, down time.Duration, instances ...int) {
	switch kind {
	case database:
		r.server.Kill()
		time.Sleep(down)
		require.NoError(r.t, r.server.Restart(r.ctx))
		r.db.SetMaxIdleConns(0) // closes the broken connections
		r.db.SetMaxIdleConns(2)
	case theBroker:
		r.broker.Kill()
		time.Sleep(down)
		r.broker.start()
		r.broker.awaitRegistered()
	default:
		for _, i := range instances {
			r.services[kind][i].Kill()
		}
		time.Sleep(down)
		for _, i := range instances {
			r.services[kind][i].start()
		}
	}
}

// drain waits until no message is left that could still take effect.
func (r *killRun) drain() {
	events := 0
	for id := 1; id <= r.allowed; id++ {
		events += eventsOf(id)
	}
	r.poll("all orders are finished", func() bool {
		return r.number("SELECT COUNT(*) FROM orders") == r.allowed && r.number("SELECT SUM(events) FROM orders") == events
	})
	r.poll("the outbox is empty", func() bool { return r.number("SELECT COUNT(*) FROM rocketmq_outbox") == 0 })
	r.awaitChecks()
	// The audit names what is missing, so this waits for a loss only as long as redeliveries can take.
	seen, since := 0, time.Now()
	r.poll("all events have taken effect", func() bool {
		if n := r.number("SELECT COUNT(*) FROM applied"); n != seen {
			seen, since = n, time.Now()
		}
		return seen >= events || time.Since(since) > 2*time.Minute
	})
	for _, group := range []string{outboxTopic, halfTopic} {
		r.poll("the group has handled all duplicates", func() bool {
			lag, err := admin.New(r.client).Lag(r.ctx, group)
			return err == nil && len(lag.Queues) >= 4 && lag.Total() == 0
		})
	}
}

// awaitChecks waits until the broker has asked three times about a transaction that began after all
// others. In each of those rounds, it has asked about the others that were undecided, too.
func (r *killRun) awaitChecks() {
	var checks atomic.Int32
	p, err := txn.NewProducer(r.client, "last", func(context.Context, *rocketmq.MessageView) (txn.State, error) {
		checks.Add(1)
		return txn.Unknown, nil
	})
	require.NoError(r.t, err)
	defer p.Close(r.ctx)
	stored := false
	r.poll("the last half message is stored", func() bool {
		_, _ = p.Send(r.ctx, orderEvent{}.message(halfTopic, 1), func(context.Context, txn.Tx) (txn.State, error) {
			stored = true
			return txn.Unknown, nil
		})
		return stored
	})
	r.until("the broker has checked all transactions", func() bool { return checks.Load() >= 3 })
}
