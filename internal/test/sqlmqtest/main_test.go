package sqlmqtest

import (
	"context"
	"database/sql"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	_ "github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib"
	_ "github.com/lib/pq"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	_ "github.com/uptrace/bun/driver/pgdriver"
	"go.uber.org/goleak"
	_ "modernc.org/sqlite"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/test/eventually"
	"github.com/gorocketmq/rocketmq/internal/test/leak"
	"github.com/gorocketmq/rocketmq/internal/test/sqlserver"
	"github.com/gorocketmq/rocketmq/sqlmq"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// The tests share one server of each kind, and each has a database or schema of its own.
var (
	running sync.Map
	servers = map[sqlmq.Dialect]func() (*sqlserver.Server, error){
		sqlmq.PostgreSQL: shared(sqlserver.PostgreSQL),
		sqlmq.MySQL:      shared(sqlserver.MariaDB),
	}
	pooler = sync.OnceValues(func() (*sqlserver.Server, error) {
		s, err := servers[sqlmq.PostgreSQL]()
		if err == nil {
			s, err = sqlserver.StartPooler(context.Background(), s)
		}
		if err == nil {
			running.Store(s, nil)
		}
		return s, err
	})
	databases atomic.Int64
)

func shared(kind sqlserver.Kind) func() (*sqlserver.Server, error) {
	return sync.OnceValues(func() (*sqlserver.Server, error) {
		s, err := sqlserver.Start(context.Background(), kind)
		if err == nil {
			running.Store(s, nil)
		}
		return s, err
	})
}

func TestMain(m *testing.M) {
	if text := os.Getenv(serviceVariable); text != "" {
		fmt.Println(runService(text))
		os.Exit(1)
	}
	_ = flag.Set("test.parallel", "4") // the tests mostly wait; the command line is parsed later, and wins
	code := m.Run()
	var err error
	for s := range running.Range {
		err = errors.Join(err, s.(io.Closer).Close())
	}
	if err = errors.Join(err, goleak.Find(leak.Ignore()...)); err != nil {
		fmt.Println(err)
		code = 1
	}
	os.Exit(code)
}

func started(t *testing.T, s *sqlserver.Server, err error) *sqlserver.Server {
	t.Helper()
	if errors.Is(err, sqlserver.ErrNotInstalled) && !sqlserver.Required() {
		t.Skip(err)
	}
	require.NoError(t, err)
	return s
}

// target is a database and a driver.
type target struct {
	dialect sqlmq.Dialect
	driver  string
	pooled  bool // behind PgBouncer
}

var (
	postgres  = target{sqlmq.PostgreSQL, "pgx", false}
	pq        = target{sqlmq.PostgreSQL, "postgres", false}
	bun       = target{sqlmq.PostgreSQL, "pg", false}
	pooledPGX = target{sqlmq.PostgreSQL, "pgx", true}
	pooledPQ  = target{sqlmq.PostgreSQL, "postgres", true}
	pooledBun = target{sqlmq.PostgreSQL, "pg", true}
	mariadb   = target{sqlmq.MySQL, "mysql", false}
	sqlite    = target{sqlmq.SQLite, "sqlite", false}

	all = []target{postgres, pq, pooledPGX, pooledPQ, mariadb, sqlite}
	// These run several writing transactions at once.
	concurrent = []target{postgres, pq, pooledPGX, pooledPQ, mariadb}
	dialects   = []target{postgres, mariadb, sqlite}
)

func (tg target) name() string {
	if tg.pooled {
		return "pooled-" + tg.driver
	}
	return tg.driver
}

// unprepared is what every program with pgx needs behind PgBouncer before 1.21.
const unprepared = "&default_query_exec_mode=cache_describe"

// newDSN returns the name of a new, empty database.
func (tg target) newDSN(t *testing.T) string {
	if tg == sqlite {
		return "file:" + filepath.Join(t.TempDir(), "db") + "?_pragma=journal_mode(WAL)&_pragma=synchronous(OFF)"
	}
	s, err := servers[tg.dialect]()
	dsn, name := started(t, s, err).DSN(), fmt.Sprint("test", databases.Add(1))
	db := open(t, tg.driver, dsn)
	defer db.Close()
	if tg.pooled { // PgBouncer does not pass search_path on
		_, err = db.Exec("CREATE DATABASE " + name)
		require.NoError(t, err)
		s, err = pooler()
		if dsn = strings.Replace(started(t, s, err).DSN(), "/postgres?", "/"+name+"?", 1); tg == pooledPGX {
			dsn += unprepared
		}
		return dsn
	}
	_, err = db.Exec("CREATE SCHEMA " + name)
	require.NoError(t, err)
	if tg == mariadb {
		return strings.TrimSuffix(dsn, "test") + name + "?clientFoundRows=true" // it changes what RowsAffected means
	}
	return dsn + "&search_path=" + name
}

func open(t *testing.T, driver, dsn string) *sql.DB {
	db, err := sql.Open(driver, dsn)
	require.NoError(t, err)
	db.SetMaxIdleConns(20)
	t.Cleanup(func() { db.Close() })
	return db
}

// env has a cluster, a store with its tables, and the table effects.
type env struct {
	target
	t       *testing.T
	ctx     context.Context
	dsn     string
	db      *sql.DB
	cluster *testbroker.Cluster
	client  *rocketmq.Client
	store   *sqlmq.Store
	pgxPool *pgxpool.Pool // see pool
}

func on(t *testing.T, targets []target, f func(t *testing.T, e *env), opts ...testbroker.Option) {
	t.Parallel()
	for _, tg := range targets {
		t.Run(tg.name(), func(t *testing.T) {
			t.Parallel()
			f(t, newEnv(t, tg, tg.newDSN(t), opts...))
		})
	}
}

func newEnv(t *testing.T, tg target, dsn string, opts ...testbroker.Option) *env {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	e := &env{target: tg, t: t, ctx: ctx, dsn: dsn, db: open(t, tg.driver, dsn)}
	// checkUntil asks again before the answers have come, so a slow database would use up the default of 15 checks.
	patient := testbroker.BrokerConf("transactionCheckMax=100000")
	e.cluster = testbroker.New(t, append(opts, patient, testbroker.Topic("orders", 4), testbroker.Topic("events", 4))...)
	e.client = e.cluster.Client(t)
	e.store = e.newStore()
	require.NoError(t, e.store.CreateTables(ctx))
	e.exec("CREATE TABLE effects (name VARCHAR(200) NOT NULL)")
	return e
}

// newStore returns a store for the same tables, like that of another process.
func (e *env) newStore(opts ...sqlmq.Option) *sqlmq.Store {
	s, err := sqlmq.New(e.client, e.db, e.dialect, opts...)
	require.NoError(e.t, err)
	return s
}

// exec runs a statement, also while SQLite is busy.
func (e *env) exec(statement string) {
	e.t.Helper()
	require.NoError(e.t, e.store.Transact(e.ctx, func(ctx context.Context, tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, statement)
		return err
	}))
}

func (e *env) count(from string) (n int) {
	e.t.Helper()
	require.NoError(e.t, e.store.Transact(e.ctx, func(ctx context.Context, tx *sql.Tx) error {
		return tx.QueryRowContext(ctx, "SELECT COUNT(*) FROM "+from).Scan(&n)
	}))
	return n
}

func (e *env) effect(ctx context.Context, tx *sql.Tx, name string) error {
	statement := "INSERT INTO effects VALUES (?)"
	if e.dialect == sqlmq.PostgreSQL {
		statement = "INSERT INTO effects VALUES ($1)"
	}
	_, err := tx.ExecContext(ctx, statement, name)
	return err
}

// apply is a handler whose effect is the body of the message.
func (e *env) apply(ctx context.Context, tx *sql.Tx, m *rocketmq.MessageView) error {
	return e.effect(ctx, tx, string(m.Body))
}

func (e *env) effects() (names []string) {
	rows, err := e.db.QueryContext(e.ctx, "SELECT name FROM effects ORDER BY name")
	require.NoError(e.t, err)
	defer rows.Close()
	for rows.Next() {
		var name string
		require.NoError(e.t, rows.Scan(&name))
		names = append(names, name)
	}
	require.NoError(e.t, rows.Err())
	return names
}

// until waits for a state of the database or the broker.
func (e *env) until(what string, f func() bool) {
	e.t.Helper()
	if !eventually.Before(e.ctx, eventually.Every(5*time.Millisecond), f) {
		e.t.Fatal("timeout: ", what)
	}
}

// poll is like until, for conditions that are costly to check.
func (e *env) poll(what string, f func() bool) {
	e.t.Helper()
	if !eventually.Before(e.ctx, eventually.Every(100*time.Millisecond), f) {
		e.t.Fatal("timeout: ", what)
	}
}

// untilBlocked waits until a statement on a table of this test waits for a lock.
func (e *env) untilBlocked() {
	e.t.Helper()
	switch e.dialect {
	case sqlmq.PostgreSQL:
		e.until("a lock is awaited", func() bool {
			return e.count(`pg_locks w JOIN pg_locks l USING (pid) JOIN pg_class c ON c.oid = l.relation
				WHERE NOT w.granted AND l.database = (SELECT oid FROM pg_database WHERE datname = current_database())
				AND c.relnamespace = current_schema()::regnamespace`) > 0
		})
	case sqlmq.MySQL:
		e.until("an insert is running", func() bool {
			if os.Getenv("MYSQLD") != "" { // its list of processes fails on binary arguments
				return e.count("performance_schema.data_locks WHERE object_schema = DATABASE() AND lock_status = 'WAITING'") > 0
			}
			return e.count("information_schema.processlist WHERE db = DATABASE() AND info LIKE 'INSERT%' AND time_ms > 50") > 0
		})
	}
}

func receive[T any](e *env, c <-chan T) (v T) {
	e.t.Helper()
	select {
	case v = <-c:
	case <-e.ctx.Done():
		e.t.Fatal("timeout")
	}
	return v
}

func background(f func() error) <-chan error {
	done := make(chan error, 1)
	go func() { done <- f() }()
	return done
}

func message(key, body string) *rocketmq.Message {
	return &rocketmq.Message{Topic: "orders", ShardingKey: key, Body: []byte(body)}
}

func (e *env) add(msgs ...*rocketmq.Message) {
	e.t.Helper()
	require.NoError(e.t, e.store.Transact(e.ctx, func(ctx context.Context, tx *sql.Tx) error { return e.store.Add(ctx, tx, msgs...) }))
}

func (e *env) relay(s *sqlmq.Store, opts ...sqlmq.RelayOption) *sqlmq.Relay {
	e.t.Helper()
	r, err := sqlmq.NewRelay(s, append([]sqlmq.RelayOption{sqlmq.WithPollInterval(20 * time.Millisecond)}, opts...)...)
	require.NoError(e.t, err)
	done := background(func() error { return r.Run(e.t.Context()) })
	e.t.Cleanup(func() { assert.NoError(e.t, <-done) })
	require.NoError(e.t, r.Ready(e.ctx))
	return r
}

func (e *env) untilSent() {
	e.t.Helper()
	e.until("the outbox is empty", func() bool { return e.count("rocketmq_outbox") == 0 })
}

// bodies returns those of the stored messages with a sharding key, in order.
func (e *env) bodies(key string) (all []string) {
	for _, m := range e.cluster.Messages("orders") {
		if m.ShardingKey == key {
			all = append(all, string(m.Body))
		}
	}
	return all
}

var errHandler = errors.New("the handler has failed")
