// This file is the harness of the services in reported_test.go, which are
// model-written from public reports.

package explore_test

import (
	"context"
	"database/sql"
	"encoding/json"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	_ "modernc.org/sqlite"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/sqlmq"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// A service is a small application together with its author's test.
type service struct {
	name   string
	topics []string
	// test starts the service, with its bug or with the repair, runs one
	// business flow and checks the books.
	test func(e *env, bug bool)
}

// An env is what a service runs on.
type env struct {
	t        *testing.T
	ctx      context.Context
	cluster  *testbroker.Cluster
	client   *rocketmq.Client
	db       *sql.DB
	store    *sqlmq.Store
	producer *producer.Producer
	payments *provider
	cache    *cache
}

// newEnv returns an env with an empty database and a running relay.
func newEnv(t *testing.T, cluster *testbroker.Cluster) *env {
	t.Helper()
	const settings = "?_pragma=busy_timeout(10000)&_pragma=journal_mode(WAL)&_pragma=synchronous(OFF)&_txlock=immediate"
	db, err := sql.Open("sqlite", "file:"+filepath.Join(t.TempDir(), "service.db")+settings)
	require.NoError(t, err)
	db.SetMaxOpenConns(1)
	t.Cleanup(func() { require.NoError(t, db.Close()) })

	client := cluster.Client(t)
	store, err := sqlmq.New(client, db, sqlmq.SQLite)
	require.NoError(t, err)
	require.NoError(t, store.CreateTables(t.Context()))
	relay, err := sqlmq.NewRelay(store)
	require.NoError(t, err)
	cluster.Run(t, relay)
	p, err := producer.New(client)
	require.NoError(t, err)

	return &env{
		t:        t,
		ctx:      t.Context(),
		cluster:  cluster,
		client:   client,
		db:       db,
		store:    store,
		producer: p,
		payments: &provider{byKey: map[string]int64{}},
		cache:    &cache{},
	}
}

// consume runs a member of group until the test ends.
func (e *env) consume(group, topic string, h consumer.Handler) {
	e.t.Helper()
	c, err := consumer.NewPush(e.client, group, consumer.Subscribe(topic, selector.All(), h))
	require.NoError(e.t, err)
	e.cluster.Run(e.t, c)
}

// inbox returns an inbox that identifies an event by its business key, so it
// also recognizes an event that was published twice.
func (e *env) inbox(group string) *sqlmq.Inbox {
	e.t.Helper()
	in, err := sqlmq.NewInbox(e.store, group, sqlmq.WithKey(func(m *rocketmq.MessageView) string {
		if len(m.Keys) == 0 {
			return ""
		}
		return m.Keys[0]
	}))
	require.NoError(e.t, err)
	return in
}

// setup creates a service's tables and first rows.
func (e *env) setup(statements ...string) {
	e.t.Helper()
	for _, s := range statements {
		_, err := e.db.ExecContext(e.ctx, s)
		require.NoError(e.t, err)
	}
}

// retry repeats a request until it succeeds, as a client does.
func (e *env) retry(request func(ctx context.Context) error) {
	e.t.Helper()
	err := request(e.ctx)
	for attempt := 1; err != nil && attempt < 100; attempt++ {
		time.Sleep(2 * time.Second)
		err = request(e.ctx)
	}
	require.NoError(e.t, err)
}

// publish sends an event as an upstream system does: at least once.
func (e *env) publish(topic string, ev event) {
	e.t.Helper()
	e.retry(func(ctx context.Context) error {
		_, err := e.producer.Send(ctx, ev.message(topic))
		return err
	})
}

// settle waits until the service has nothing left to do.
func (e *env) settle() {
	e.t.Helper()
	require.NoError(e.t, e.cluster.WaitSettled(e.ctx, e.store))
}

// number returns the result of a query for one integer.
func (e *env) number(query string) int64 {
	e.t.Helper()
	var n int64
	require.NoError(e.t, e.db.QueryRowContext(e.ctx, query).Scan(&n))
	return n
}

// changed runs a statement, and reports whether it has written a row.
func changed(ctx context.Context, tx *sql.Tx, statement string, args ...any) (bool, error) {
	res, err := tx.ExecContext(ctx, statement, args...)
	if err != nil {
		return false, err
	}
	n, err := res.RowsAffected()
	return n > 0, err
}

// An event is the body of every message. Each service uses some of its fields.
type event struct {
	ID       string // the business key, such as the number of an order or a payment
	Customer string
	Cents    int64
	Status   string
	Version  int64
}

func (ev event) message(topic string) *rocketmq.Message {
	body, _ := json.Marshal(ev) // Strings and integers always encode.
	return &rocketmq.Message{Topic: topic, Keys: []string{ev.ID}, Body: body}
}

// travel is one way of a remote call.
func travel(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// A provider stands in for a payment provider. A call takes 20 ms and has its
// effect halfway, so a call whose context ends may still have moved money.
type provider struct {
	mu    sync.Mutex
	byKey map[string]int64 // cents by idempotency key; refunds are negative
}

func (p *provider) call(ctx context.Context, effect func()) error {
	if err := travel(ctx, 10*time.Millisecond); err != nil {
		return err
	}
	p.mu.Lock()
	effect()
	p.mu.Unlock()
	return travel(ctx, 10*time.Millisecond)
}

// charge takes money from a customer, once for each key.
func (p *provider) charge(ctx context.Context, key string, cents int64) error {
	return p.call(ctx, func() {
		if _, seen := p.byKey[key]; !seen {
			p.byKey[key] = cents
		}
	})
}

// refund pays money back, once for each key.
func (p *provider) refund(ctx context.Context, key string, cents int64) error {
	return p.charge(ctx, key, -cents)
}

// amount looks up how much was charged with key.
func (p *provider) amount(ctx context.Context, key string) (int64, error) {
	var cents int64
	err := p.call(ctx, func() { cents = p.byKey[key] })
	return cents, err
}

// net returns all charges less all refunds.
func (p *provider) net() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	var sum int64
	for _, cents := range p.byKey {
		sum += cents
	}
	return sum
}

// pay has a customer pay on the provider's own page.
func (e *env) pay(ev event) {
	e.t.Helper()
	e.retry(func(ctx context.Context) error { return e.payments.charge(ctx, ev.ID, ev.Cents) })
}

// A cache stands in for a cache server that all instances share.
type cache struct {
	keys sync.Map
}

// add sets key, and reports whether it was new.
func (c *cache) add(ctx context.Context, key string) (bool, error) {
	if err := travel(ctx, time.Millisecond); err != nil {
		return false, err
	}
	_, seen := c.keys.LoadOrStore(key, true)
	return !seen, travel(ctx, time.Millisecond)
}
