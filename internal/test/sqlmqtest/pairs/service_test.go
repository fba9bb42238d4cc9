package pairs

import (
	"context"
	"database/sql"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	_ "modernc.org/sqlite"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/event"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/sqlmq"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/topology"
)

const (
	topic  = "payments"
	group  = "ledger"
	queues = 4

	overflowTopic = "payments-overflow"

	// shortRetries saves the work that a cluster and a relay do during the default delays, even in virtual time.
	shortRetries = "messageDelayLevel=1s 1s 1s 1s 1s 1s 1s 1s 1s 1s 1s 1s 1s 1s 1s 1s 1s 1s"
)

// A design is what features change before a service is built.
type design struct {
	clusterOptions   []testbroker.Option
	clientOptions    []rocketmq.Option
	storeOptions     []sqlmq.Option
	relayOptions     []sqlmq.RelayOption
	inboxOptions     []sqlmq.InboxOption
	consumerOptions  []option
	subscribeOptions []consumer.SubscribeOption
	inboxName        string
	tablePrefix      string
	routes           []route

	// These fields repeat options that change what the invariants and other features may expect.
	batch            int
	byKey            bool
	perKey           bool
	overflows        bool
	broadcast        bool
	retryUndecodable bool
	carriesTenant    bool
	hidesReasons     bool
	failsToDrain     bool

	// The steps of features, in the order in which they run.
	beforeStart, whileRunning, beforeStop, afterStop steps
}

type steps []func()

func (s *steps) add(f func()) { *s = append(*s, f) }

func (s steps) run() {
	for _, f := range s {
		f()
	}
}

// A service has an outbox with a relay, and one consumer whose router handles the events of that outbox.
type service struct {
	design
	t    *testing.T
	kind kind

	cluster  *testbroker.Cluster
	client   *rocketmq.Client
	producer *producer.Producer // for messages that bypass the outbox
	db       *sql.DB
	store    *sqlmq.Store
	relay    *sqlmq.Relay
	inbox    *sqlmq.Inbox
	consumer member

	journal *journal
	stopErr error // the result of Run
}

func newService(t *testing.T, k kind, with []feature) *service {
	s := &service{t: t, kind: k, journal: newJournal()}
	s.design = design{inboxName: "books", tablePrefix: "rocketmq_", batch: 1}
	s.addRoute(handleOnce, "paid")
	s.addRoute(handleOnce, "refunded")
	for _, f := range with {
		if f.apply != nil {
			f.apply(s)
		}
	}
	return s
}

func (s *service) addOption(o option) { s.consumerOptions = append(s.consumerOptions, o) }

func (s *service) addSubscribeOption(o consumer.SubscribeOption) {
	s.subscribeOptions = append(s.subscribeOptions, o)
}

// build constructs the parts, and returns the first error of a constructor.
func (s *service) build() (err error) {
	s.cluster = testbroker.New(s.t, append(s.topology(), s.clusterOptions...)...)
	s.client = s.cluster.Client(s.t, s.clientOptions...)
	s.db = openDatabase(s.t)
	if s.producer, err = producer.New(s.client); err != nil {
		return err
	}
	if s.store, err = sqlmq.New(s.client, s.db, sqlmq.SQLite, s.storeOptions...); err != nil {
		return err
	}
	if s.relay, err = sqlmq.NewRelay(s.store, s.relayOptions...); err != nil {
		return err
	}
	if s.inbox, err = sqlmq.NewInbox(s.store, s.inboxName, s.inboxOptions...); err != nil {
		return err
	}
	var router event.Router
	for _, r := range s.routes {
		router = append(router, r.make(s, s.eventType(r.tag)))
	}
	opts := []option{
		optionOf(router.Subscribe(s.subscribeOptions...)),
		optionOf(consumer.WithMiddleware(s.journal.recordCalls)),
	}
	s.consumer, err = s.kind.construct(s.client, append(opts, s.consumerOptions...))
	return err
}

func (s *service) topology() []testbroker.Option {
	opts := []testbroker.Option{testbroker.Virtual(), testbroker.BrokerConf(shortRetries)}
	if s.kind == streams {
		return append(opts, testbroker.TypedTopic(topic, queues, testbroker.TypeLite),
			testbroker.Declare(topology.Plan{Groups: []topology.Group{{Name: group, LiteParent: topic, Exclusive: true}}}))
	}
	return append(opts, testbroker.Topic(topic, queues))
}

// run takes the service through its life, and checks all assertions.
func (s *service) run() {
	t, ctx := s.t, s.t.Context()
	require.NoError(t, s.store.CreateTables(ctx))
	_, err := s.db.ExecContext(ctx, "CREATE TABLE effects (run INTEGER PRIMARY KEY)")
	require.NoError(t, err)
	s.beforeStart.run()

	// The pause lets a backlog build up, without which no batches would form.
	require.NoError(t, s.consumer.Pause(topic))
	stop := s.start()
	s.sendBacklog()
	require.NoError(t, s.consumer.Resume(topic))
	s.settle()
	s.whileRunning.run()
	s.settle()
	s.checkIdle()

	s.beforeStop.run()
	stop()
	synctest.Wait() // A call that has outlasted the drain timeout returns now.
	if !s.failsToDrain {
		require.NoError(t, s.stopErr)
	}
	s.readEffects()
	s.checkInvariants()
	s.afterStop.run()
}

// start runs the relay and the consumer, and returns a function that stops them and waits for them.
func (s *service) start() (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	parts := consumer.Combine(s.relay, s.consumer)
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		s.stopErr = parts.Run(ctx)
	}()
	stop = func() {
		cancel()
		<-stopped
	}
	s.t.Cleanup(stop)
	require.NoError(s.t, parts.Ready(ctx))
	if c, ok := s.consumer.(*consumer.Streams); ok {
		require.NoError(s.t, c.Follow(ctx, accounts...))
	}
	return stop
}

// otherStore returns a second store for the tables of the service, as another process would have.
func (s *service) otherStore(opts ...sqlmq.Option) *sqlmq.Store {
	store, err := sqlmq.New(s.client, s.db, sqlmq.SQLite, append(opts, s.storeOptions...)...)
	require.NoError(s.t, err)
	return store
}

var databases atomic.Int64

// openDatabase returns an empty database in memory. It has one connection, because a goroutine
// that waits for the pool lets virtual time pass, and one that waits for a lock of SQLite does not.
func openDatabase(t *testing.T) *sql.DB {
	name := fmt.Sprintf("file:/pairs%d?vfs=memdb", databases.Add(1))
	open := func() *sql.DB {
		db, err := sql.Open("sqlite", name)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, db.Close()) })
		db.SetMaxOpenConns(1)
		require.NoError(t, db.Ping())
		return db
	}
	open() // This connection keeps the data if a cancelled transaction discards the other one.
	return open()
}
