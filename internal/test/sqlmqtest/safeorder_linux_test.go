package sqlmqtest

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/apache"
	"github.com/gorocketmq/rocketmq/internal/test/freeport"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/sqlmq"
	"github.com/gorocketmq/rocketmq/txn"
)

// With default options, outbox, inbox and transactions lose nothing at Apache's servers, and keep the order of keys.
func TestSafeOrderAtApache(t *testing.T) {
	if *apacheReleases == "" {
		t.Skip("it needs -releases, a JDK and Maven")
	}
	for release := range strings.SplitSeq(*apacheReleases, ",") {
		t.Run(release, func(t *testing.T) {
			c := startTwoBrokers(t, release)
			var running sync.WaitGroup
			for via, addr := range c.addrs {
				for name, check := range map[string]func(*application){"inbox": (*application).handlesEachTenantOnce, "two databases": (*application).sharesGroup} {
					running.Go(func() { t.Run(via+"/"+name, func(t *testing.T) { check(c.application(t, addr)) }) })
				}
			}
			running.Wait()
			t.Run("stop", func(t *testing.T) { c.relaysDuringOutage(t, syscall.SIGTERM) })
			t.Run("kill", func(t *testing.T) { c.relaysDuringOutage(t, syscall.SIGKILL) })
		})
	}
}

// twoBrokers is a cluster of Apache's servers, since 5.0 with a proxy.
type twoBrokers struct {
	release string
	addrs   map[string]string // of the name server and of the proxy's remoting port
	b       *broker
	admin   *admin.Client
	classes string // the class path of TenantBatch
}

func startTwoBrokers(t *testing.T, release string) *twoBrokers {
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute) // The first run downloads the servers.
	t.Cleanup(cancel)
	e, dir, namesrv := &env{t: t, ctx: ctx}, t.ArtifactDir(), freeport.Addr(t)
	c := &twoBrokers{release: release, addrs: map[string]string{"direct": namesrv}}
	// The last two make 5.x write the outcome of each transaction at once.
	settings := []string{"timerWheelEnable=false", "transactionOpBatchInterval=3600000", "transactionOpMsgMaxSize=1"}
	a := startApacheWith(e, release, dir, namesrv, append(settings, "brokerName=broker-a")...)

	launcher := apache.Launcher{Release: release, Home: t.TempDir()}
	config := brokerConfig(t, launcher.Home)
	config.Name, config.NameServer = "broker-b", namesrv
	config.Settings = slices.Concat(config.Settings, settings, []string{"waitTimeMillsInSendQueue=10000"})
	server, err := launcher.Broker(ctx, config)
	require.NoError(t, err)
	c.b = &broker{startProcess(e, dir, "broker-b", server.Cmd.Env, server.Cmd.Args...), namesrv, config.Addr, server.Ready}

	tools, err := apache.ClassPath(ctx, apache.RocketMQ("tools", max(release, "4.9.7"))) // The client of 4.5.2 does not start on Java 25.
	require.NoError(t, err)
	classes := t.TempDir()
	out, err := exec.CommandContext(ctx, "javac", "-proc:none", "-cp", tools, "-d", classes, filepath.Join("testdata", "TenantBatch.java")).CombinedOutput()
	require.NoError(t, err, "%s", out)
	c.classes = tools + string(os.PathListSeparator) + classes

	a.awaitRegistered()
	c.b.awaitRegistered()
	c.admin = admin.New(clientAt(t, namesrv, rocketmq.WithRequestTimeout(30*time.Second)))
	if release >= "5" {
		require.NoError(t, c.admin.CreateTopic(ctx, admin.TopicConfig{Name: "DefaultHeartBeatSyncerTopic", Queues: 1})) // see startApacheProxy
		c.addrs["proxy"] = freeport.Addr(t)
		server, err = launcher.Proxy(ctx, apache.Proxy{NameServer: namesrv, Remoting: c.addrs["proxy"], GRPC: freeport.Addr(t), Settings: map[string]any{
			"topicRouteServiceCacheRefreshSeconds": 2, "transactionHeartbeatPeriodSecond": 2, // The defaults only make the test longer.
		}})
		require.NoError(t, err)
		startProcess(e, dir, "proxy", server.Cmd.Env, server.Cmd.Args...).await(server.Ready)
	}
	return c
}

func clientAt(t *testing.T, addr string, opts ...rocketmq.Option) *rocketmq.Client {
	client, err := rocketmq.NewClient(append(opts, rocketmq.WithNameServers(addr))...)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, client.Close(context.Background())) })
	return client
}

// An application has a database of its own, and one name for its topic and group.
type application struct {
	*env
	at         *twoBrokers
	addr, name string
}

func (c *twoBrokers) application(t *testing.T, addr string) *application {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	e := &env{target: sqlite, t: t, ctx: ctx, dsn: sqlite.newDSN(t), client: clientAt(t, addr)}
	e.db = open(t, e.driver, e.dsn)
	e.store = e.newStore()
	require.NoError(t, e.store.CreateTables(ctx))
	e.exec("CREATE TABLE effects (name VARCHAR(200) NOT NULL)")
	return &application{env: e, at: c, addr: addr, name: fmt.Sprint("app-", databases.Add(1))}
}

func (a *application) createTopic(kind string) {
	config := admin.TopicConfig{Name: a.name, Queues: 2}
	if a.at.release >= "5" {
		config.Attributes = map[string]string{"message.type": kind}
	}
	require.NoError(a.t, a.at.admin.CreateTopic(a.ctx, config))
}

// awaitStored returns the messages of the topic when it has at least n.
func (a *application) awaitStored(n int) (all []*rocketmq.MessageView) {
	a.poll("the messages are stored", func() bool {
		all = nil
		for m, err := range a.at.admin.Read(a.ctx, a.name, admin.Range{}) {
			if !errors.Is(err, rocketmq.ErrNotFound) { // not yet
				require.NoError(a.t, err)
				all = append(all, m)
			}
		}
		return len(all) >= n
	})
	return all
}

// redeployed returns the store of a new process.
func (a *application) redeployed(db *sql.DB) *sqlmq.Store {
	s, err := sqlmq.New(clientAt(a.t, a.addr), db, a.dialect)
	require.NoError(a.t, err)
	return s
}

// relaysDuringOutage refunds orders through a relay that has never seen broker-b.
func (c *twoBrokers) relaysDuringOutage(t *testing.T, signal syscall.Signal) {
	const orders = 16
	addAll := func(a *application, body string) {
		for i := range orders {
			a.add(&rocketmq.Message{Topic: a.name, ShardingKey: fmt.Sprint("order-", i), Body: []byte(body)})
		}
	}
	homes := map[*application]map[string]rocketmq.Queue{}
	for _, addr := range c.addrs {
		a := c.application(t, addr)
		a.createTopic("FIFO")
		relay := a.relay(a.store)
		addAll(a, "paid")
		a.untilSent()
		require.NoError(t, relay.Close(a.ctx))
		homes[a] = map[string]rocketmq.Queue{}
		for _, m := range a.awaitStored(orders) {
			homes[a][m.ShardingKey] = m.Queue
		}
	}

	require.NoError(t, c.b.Signal(signal))
	<-c.b.Done()
	for a := range homes {
		a.poll("a new client sees only broker-a", func() bool { // A proxy lists the other for a while.
			client := clientAt(t, a.addr)
			defer client.Close(a.ctx)
			route, err := admin.New(client).Route(a.ctx, a.name)
			return err == nil && len(route.Publish) == 2
		})
		addAll(a, "refunded")
		a.relay(a.redeployed(a.db))
	}
	for a, home := range homes {
		atB := 0
		for _, q := range home {
			if q.Broker == "broker-b" {
				atB++
			}
		}
		require.Positive(t, atB)
		a.poll("only the keys of broker-b wait, and have failed", func() bool {
			left := a.count("rocketmq_outbox")
			require.GreaterOrEqual(t, left, atB, "keys have moved")
			return left == atB && a.count("rocketmq_outbox WHERE failures = 0") < atB
		})
	}

	c.b.start()
	c.b.awaitRegistered()
	for a, home := range homes {
		a.untilSent()
		steps := map[string][]string{}
		for _, m := range a.awaitStored(2 * orders) {
			require.Equal(t, home[m.ShardingKey], m.Queue)
			steps[m.ShardingKey] = append(steps[m.ShardingKey], string(m.Body))
		}
		for key := range home {
			require.Equal(t, []string{"paid", "refunded"}, slices.Compact(steps[key]), key)
		}
	}
}

// handlesEachTenantOnce delivers a batch of Java and a message of ours four times: at first, as a retry, as a resent
// dead letter, and after a reset.
func (a *application) handlesEachTenantOnce() {
	t, tenants := a.t, []string{"a", "b", "c", "go"}
	a.createTopic("NORMAL")
	home := t.TempDir()
	require.NoError(t, apache.MakeHome(home))
	out, err := apache.Java(home, a.at.classes, nil, "TenantBatch", a.addr, a.name, "a", "b", "c").CombinedOutput()
	require.NoError(t, err, "%s", out)
	p, err := producer.New(a.client)
	require.NoError(t, err)
	require.NoError(t, errorOf(p.Send(a.ctx, &rocketmq.Message{Topic: a.name, Body: []byte("x"), Properties: map[string]string{"tenant": "go"}})))
	stored := a.awaitStored(len(tenants))

	in, err := sqlmq.NewInbox(a.store, sqlmq.PerGroup)
	require.NoError(t, err)
	once := in.Each(func(ctx context.Context, tx *sql.Tx, m *rocketmq.MessageView) error {
		return a.effect(ctx, tx, m.Properties.Get("tenant"))
	})
	deliveries := map[string]*atomic.Int32{}
	for _, tenant := range tenants {
		deliveries[tenant] = new(atomic.Int32)
	}
	failAfterwards := consumer.Each(func(ctx context.Context, m *rocketmq.MessageView) error {
		assert.NoError(t, once.Handle(ctx, []*rocketmq.MessageView{m}))
		switch deliveries[m.Properties.Get("tenant")].Add(1) {
		case 1:
			return errHandler
		case 2:
			return consumer.DeadLetter(errHandler)
		}
		return nil
	})
	c, err := consumer.NewPush(a.client, a.name, consumer.Subscribe(a.name, selector.All(), failAfterwards))
	require.NoError(t, err)
	done := background(func() error { return c.Run(a.ctx) })
	delivered := func(times int32, how string) {
		a.until("all have come "+how, func() bool {
			return !slices.ContainsFunc(tenants, func(tenant string) bool { return deliveries[tenant].Load() < times })
		})
		require.Equal(t, tenants, a.effects(), how)
	}
	delivered(1, "at first")
	delivered(2, "as retries")
	resent := 0
	a.poll("the dead letters are resent", func() bool {
		results, err := a.at.admin.Resend(a.ctx, a.name)
		if errors.Is(err, rocketmq.ErrNoQueue) { // up to 4.9.1 the topic is write-only
			err = a.at.admin.UpdateTopic(a.ctx, "%DLQ%"+a.name, admin.TopicChange{Access: admin.ReadWrite})
		}
		if !errors.Is(err, rocketmq.ErrNotFound) { // not yet
			require.NoError(t, err)
		}
		resent += len(results)
		return resent >= len(tenants)
	})
	delivered(3, "as resent letters")
	require.NoError(t, errorOf(a.at.admin.ResetOffset(a.ctx, a.name, a.name, rocketmq.Earliest())))
	delivered(4, "after a reset")
	require.NoError(t, errors.Join(c.Close(a.ctx), <-done))
	a.keepsRecordOf(stored[0])
}

// keepsRecordOf cleans the inbox 20 days later, while the broker still has m. Only the records of older messages may go.
func (a *application) keepsRecordOf(m *rocketmq.MessageView) {
	takesEffect := func(id string, days int) bool {
		clock := fmt.Sprintf("julianday('now', '%d days')", days) // The clock of Apache's broker cannot be set.
		db := a.rewritten(func(statement string) string { return strings.ReplaceAll(statement, "julianday('now')", clock) })
		in, err := sqlmq.NewInbox(a.redeployed(db), sqlmq.PerGroup)
		require.NoError(a.t, err)
		before, delivery := a.count("effects"), *m
		delivery.ID = id
		require.NoError(a.t, in.Each(a.apply).Handle(consumer.Info{Group: a.name}.NewContext(a.ctx), []*rocketmq.MessageView{&delivery}))
		return a.count("effects") > before
	}
	require.True(a.t, takesEffect("older", -5))
	require.False(a.t, takesEffect("older", 0))
	require.True(a.t, takesEffect("starts the cleaning", 20))
	require.False(a.t, takesEffect(m.ID, 20), "the broker has this message")
	require.True(a.t, takesEffect("older", 20), "the brokers have nothing as old")
}

// sharesGroup loses the commit of a transaction, whose checks then reach a service with another database.
func (a *application) sharesGroup() {
	t := a.t
	a.createTopic("TRANSACTION")
	newProducer := func(s *sqlmq.Store) *sqlmq.Producer {
		p, err := sqlmq.NewProducer(s, a.name, txn.WithTopics(a.name))
		require.NoError(t, err)
		return p
	}
	var cut atomic.Bool
	client, err := rocketmq.NewClient(rocketmq.WithNameServers(a.addr), rocketmq.WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return cuttable{c, &cut}, nil
	}))
	require.NoError(t, err)
	own, err := sqlmq.New(client, a.db, a.dialect)
	require.NoError(t, err)
	_, err = newProducer(own).Send(a.ctx, &rocketmq.Message{Topic: a.name, Body: []byte("order")}, func(ctx context.Context, tx *sql.Tx) error {
		cut.Store(true)
		return a.effect(ctx, tx, "order")
	})
	assert.NoError(t, err)
	short, cancel := context.WithTimeout(a.ctx, 100*time.Millisecond)
	defer cancel()
	require.ErrorAs(t, client.Close(short), new(*txn.UnconfirmedError))

	var checks atomic.Int32
	other := a.at.application(t, a.addr)
	foreign := newProducer(other.redeployed(other.rewritten(func(statement string) string {
		if strings.HasPrefix(statement, "SELECT committed") {
			checks.Add(1)
		}
		return statement
	})))
	a.until("the other service is asked again and again", func() bool { return checks.Load() >= 4 })
	require.NoError(t, foreign.Close(a.ctx))
	require.Zero(t, other.count("rocketmq_outcomes"))
	require.Empty(t, a.awaitStored(0))

	newProducer(a.redeployed(a.db))
	require.Equal(t, "order", string(a.awaitStored(1)[0].Body))
}

// cuttable is a connection that writes nothing once it is cut.
type cuttable struct {
	net.Conn
	cut *atomic.Bool
}

func (c cuttable) Write(b []byte) (int, error) {
	if c.cut.Load() {
		return 0, errBroken
	}
	return c.Conn.Write(b)
}

// rewritten returns the database with a function that sees each statement, and may change it.
func (e *env) rewritten(f func(statement string) string) *sql.DB {
	db := sql.OpenDB(rewriting{e, f})
	e.t.Cleanup(func() { db.Close() })
	return db
}
