package sqlmqtest

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/test/sqlserver"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/sqlmq"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func nothing(context.Context, *sql.Tx) error { return nil }

func TestTables(t *testing.T) {
	on(t, all, func(t *testing.T, e *env) {
		prefix := strings.Repeat("x", 39) + "_"
		s := e.newStore(sqlmq.WithTablePrefix(prefix))
		require.ErrorContains(t, s.Transact(e.ctx, nothing), "call CreateTables")
		require.ErrorIs(t, s.Add(e.ctx, autocommit{e.db}, message("", "x")), sqlmq.ErrSchema)
		r, err := sqlmq.NewRelay(s)
		require.NoError(t, err)
		require.ErrorIs(t, r.Run(e.ctx), sqlmq.ErrSchema)
		require.ErrorIs(t, r.Ready(e.ctx), sqlmq.ErrSchema)

		var creators []<-chan error
		for range 4 {
			creators = append(creators, background(func() error { return s.CreateTables(e.ctx) }))
		}
		for _, c := range creators {
			require.NoError(t, receive(e, c))
		}
		require.NoError(t, s.Transact(e.ctx, nothing))

		e.exec("DROP TABLE " + prefix + "inbox")
		require.ErrorIs(t, e.newStore(sqlmq.WithTablePrefix(prefix)).Transact(e.ctx, nothing), sqlmq.ErrSchema)
		e.exec("UPDATE " + prefix + "meta SET version = 2")
		require.ErrorContains(t, s.CreateTables(e.ctx), "have version 2, but this library only knows version 1")
	})
}

// The DDL can be applied twice, also in a schema whose name is a reserved word.
func TestDDL(t *testing.T) {
	on(t, []target{postgres, mariadb, sqlite}, func(t *testing.T, e *env) {
		name := fmt.Sprint("mq", databases.Add(1), "_")
		prefix := sqlmq.WithTablePrefix("order." + name)
		switch e.target {
		case postgres:
			e.exec(`CREATE SCHEMA IF NOT EXISTS "order"`)
		case mariadb:
			e.exec("CREATE SCHEMA IF NOT EXISTS `order`")
		default:
			prefix = sqlmq.WithTablePrefix(name)
		}
		ddl, err := sqlmq.DDL(e.dialect, prefix)
		require.NoError(t, err)
		for statement := range strings.SplitSeq(strings.TrimSuffix(ddl+ddl, ";\n"), ";") {
			e.exec(statement)
		}
		s := e.newStore(prefix)
		require.NoError(t, s.Add(e.ctx, autocommit{e.db}, message("k", "x")))
		r := e.relay(s)
		e.until("it is sent", func() bool { h := r.Health(); return len(e.bodies("k")) == 1 && h.Backlog == 0 && !h.Measured.IsZero() })
	})
}

// Two transactions each read and lock what the other one then writes.
func TestConflictsAreRetried(t *testing.T) {
	on(t, all, func(t *testing.T, e *env) {
		e.exec("CREATE TABLE accounts (id INTEGER PRIMARY KEY, n INTEGER)")
		e.exec("INSERT INTO accounts VALUES (0, 0), (1, 0)")
		conflict := func(s *sqlmq.Store, first, second string) {
			var calls atomic.Int32
			var both sync.WaitGroup
			both.Add(2)
			var done []<-chan error
			for i := range 2 {
				meet := sync.OnceFunc(func() { both.Done(); both.Wait() })
				done = append(done, background(func() error {
					return s.Transact(e.ctx, func(ctx context.Context, tx *sql.Tx) error {
						calls.Add(1)
						_, err := tx.ExecContext(ctx, fmt.Sprint(first, i))
						if meet(); err == nil {
							_, err = tx.ExecContext(ctx, fmt.Sprint(second, 1-i))
						}
						if err != nil {
							return fmt.Errorf("wrapped: %w", err)
						}
						return nil
					})
				}))
			}
			require.NoError(t, receive(e, done[0]))
			require.NoError(t, receive(e, done[1]))
			require.Greater(t, calls.Load(), int32(2))
		}
		const update = "UPDATE accounts SET n = n + 1 WHERE id = "
		conflict(e.store, update, update)
		conflict(e.newStore(sqlmq.WithIsolation(sql.LevelSerializable)), "SELECT n FROM accounts WHERE id = ", update)
		require.Equal(t, 2, e.count("accounts WHERE n = 3"))
	})
}

// No call needs a second connection while it has one.
func TestOneConnection(t *testing.T) {
	on(t, all, func(t *testing.T, e *env) {
		e.db.SetMaxOpenConns(1)
		s := e.newStore()
		in, err := sqlmq.NewInbox(s, "g")
		require.NoError(t, err)
		require.NoError(t, in.Each(func(ctx context.Context, tx *sql.Tx, _ *rocketmq.MessageView) error {
			return s.Add(ctx, tx, message("", strings.Repeat("x", 20_000)))
		}).Handle(e.ctx, views("a")))
		e.relay(s)
		require.NoError(t, e.place(e.producer(e.db), "b"))
		e.untilSent()
		require.Len(t, e.bodies(""), 2)
	})
}

func TestDatabaseIsKilled(t *testing.T) {
	t.Parallel()
	for tg, kind := range map[target]sqlserver.Kind{postgres: sqlserver.PostgreSQL, mariadb: sqlserver.MariaDB} {
		t.Run(tg.driver, func(t *testing.T) {
			t.Parallel()
			server, err := sqlserver.Start(t.Context(), kind)
			started(t, server, err)
			t.Cleanup(func() { require.NoError(t, server.Close()) })
			e := newEnv(t, tg, server.DSN())
			msgs, want := numbered("k", 5)
			e.add(msgs...)
			held := e.cluster.On(testbroker.SendMessage).Hold()
			r := e.relay(e.store)
			require.NoError(t, held.Wait(e.ctx, 1))
			server.Kill()
			held.Release()
			e.until("health shows it", func() bool { return r.Health().Err != nil })
			require.NoError(t, server.Restart(e.ctx))
			e.until("it has recovered", func() bool { h := r.Health(); return h.Err == nil && h.Backlog == 0 && len(e.bodies("k")) >= 5 })
			e.untilSent()
			require.Equal(t, want, e.firsts("k"))
		})
	}
}

func TestCheckTables(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		require.NoError(t, e.store.CheckTables(e.ctx))
		other, err := sqlmq.New(e.client, e.db, sqlmq.SQLite, sqlmq.WithTablePrefix("other_"))
		require.NoError(t, err)
		require.ErrorIs(t, other.CheckTables(e.ctx), sqlmq.ErrSchema)
		other, err = sqlmq.New(e.client, e.db, sqlmq.PostgreSQL, sqlmq.WithTablePrefix("other_"))
		require.NoError(t, err)
		require.ErrorContains(t, other.CheckTables(e.ctx), "dialect of PostgreSQL")
	})
}

// autocommit passes a pool to Add, for tests that need no transaction.
type autocommit struct{ sqlmq.Execer }

func TestAddRefusesThePool(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		require.ErrorIs(t, e.store.Add(e.ctx, e.db, message("", "x")), rocketmq.ErrInvalidOption)
	})
}

func errorOf[T any](_ T, err error) error { return err }

// The calls return when their context ends, although the database has no connection for them.
func TestCallsEndWithTheirContext(t *testing.T) {
	on(t, []target{postgres}, func(t *testing.T, e *env) {
		e.withTimers()
		p, in := e.producer(e.db), e.inbox("g")
		r, err := sqlmq.NewRelay(e.store)
		require.NoError(t, err)
		e.db.SetMaxOpenConns(1)
		taken, err := e.db.Conn(e.ctx)
		require.NoError(t, err)
		defer taken.Close()
		done := background(func() error { return r.Run(e.ctx) })
		for name, call := range map[string]func(ctx context.Context) error{
			"CreateTables": e.store.CreateTables,
			"Transact":     func(ctx context.Context) error { return e.store.Transact(ctx, nothing) },
			"CheckTables":  e.store.CheckTables,
			"Add": func(ctx context.Context) error {
				return e.store.Add(ctx, autocommit{e.db}, message("", "x"))
			},
			"Schedule": func(ctx context.Context) error {
				return e.store.Schedule(ctx, autocommit{e.db}, "k", rocketmq.DelayFor(time.Hour), message("", "x"))
			},
			"Cancel": func(ctx context.Context) error {
				return errorOf(e.store.Cancel(ctx, autocommit{e.db}, "orders", "", "k"))
			},
			"TimerTopics":  func(ctx context.Context) error { return errorOf(e.store.TimerTopics(ctx)) },
			"CancelTimers": func(ctx context.Context) error { return errorOf(e.store.CancelTimers(ctx, sqlmq.ByID("1"))) },
			"Timers": func(ctx context.Context) (err error) {
				for _, err = range e.store.Timers(ctx, sqlmq.ByID("1")) {
					require.Error(t, err)
				}
				return err
			},
			"Handle":     func(ctx context.Context) error { return in.Each(e.apply).Handle(ctx, views("a")) },
			"Ready":      r.Ready,
			"WaitSent":   e.store.WaitSent,
			"Topics":     func(ctx context.Context) error { return errorOf(e.store.Topics(ctx)) },
			"RetryAll":   func(ctx context.Context) error { return errorOf(e.store.RetryAll(ctx, sqlmq.ByID("1"))) },
			"DiscardAll": func(ctx context.Context) error { return errorOf(e.store.DiscardAll(ctx, sqlmq.ByID("1"))) },
			"Redirect":   func(ctx context.Context) error { return errorOf(e.store.Redirect(ctx, sqlmq.ByID("1"), "t")) },
			"Send": func(ctx context.Context) error {
				_, err := p.Send(ctx, message("", "x"), nothing)
				return err
			},
			"Entries": func(ctx context.Context) (err error) {
				for _, err = range e.store.Entries(ctx, sqlmq.AllParked()) {
					require.Error(t, err)
				}
				return err
			},
		} {
			ctx, cancel := context.WithTimeout(e.ctx, 10*time.Millisecond)
			require.ErrorIs(t, call(ctx), context.DeadlineExceeded, name)
			cancel()
		}
		require.Zero(t, r.Health().Measured, "the backlog is unknown")
		require.NoError(t, e.client.Close(e.ctx))
		require.NoError(t, receive(e, done))
		require.ErrorIs(t, r.Ready(e.ctx), rocketmq.ErrClosed)
		require.ErrorIs(t, r.Health().Err, rocketmq.ErrClosed)
		require.NoError(t, p.Close(e.ctx))
	})
}

func TestCloseWhileTheBrokerHangs(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		e.add(message("k", "x"))
		held := e.cluster.On(testbroker.SendMessage).Hold()
		defer held.Release()
		r, err := sqlmq.NewRelay(e.store, sqlmq.WithProducer(producer.WithTimeout(time.Minute)))
		require.NoError(t, err)
		done := background(func() error { return r.Run(e.ctx) })
		require.NoError(t, held.Wait(e.ctx, 1))
		ctx, cancel := context.WithTimeout(e.ctx, 20*time.Millisecond)
		defer cancel()
		require.ErrorIs(t, r.Close(ctx), context.DeadlineExceeded)
		require.ErrorContains(t, receive(e, done), "has not finished its batch")
		require.Equal(t, 1, e.count("rocketmq_outbox"))
	})
}
