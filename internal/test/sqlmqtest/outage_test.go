package sqlmqtest

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
	"github.com/gorocketmq/rocketmq/internal/test/sqlserver"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// Each message has a single attempt. The database dies during some calls, and before the others.
func TestOutageCostsNoAttempt(t *testing.T) {
	t.Parallel()
	for tg, kind := range map[target]sqlserver.Kind{postgres: sqlserver.PostgreSQL, pq: sqlserver.PostgreSQL, mariadb: sqlserver.MariaDB} {
		t.Run(tg.driver, func(t *testing.T) {
			t.Parallel()
			server, err := sqlserver.Start(t.Context(), kind)
			started(t, server, err)
			t.Cleanup(func() { require.NoError(t, server.Close()) })
			e := newEnv(t, tg, server.DSN())
			_, bodies := numbered("m", 20)
			e.send(bodies...)

			type counts struct{ calls, failures atomic.Int32 }
			groups, killed := map[string]*counts{}, make(chan struct{})
			subscribe := func(group string, opts ...consumer.SubscribeOption) consumer.HandlerOption {
				n := new(counts)
				groups[group] = n
				h := e.inbox(group).Batch(func(ctx context.Context, tx *sql.Tx, msgs []*rocketmq.MessageView) (err error) {
					first := n.calls.Add(1) == 1
					if !first {
						<-killed // a statement fails
					}
					for i := 0; i < len(msgs) && err == nil; i++ {
						assert.Equal(t, 1, msgs[i].Attempt, group)
						err = e.effect(ctx, tx, fmt.Sprint(group, msgs[i].Body))
					}
					<-killed // the commit fails
					return err
				})
				return consumer.Subscribe("orders", selector.All(), consumer.HandlerFunc(func(ctx context.Context, msgs []*rocketmq.MessageView) error {
					err := h.Handle(ctx, msgs)
					if err != nil {
						n.failures.Add(1)
					}
					return err
				}), append(opts, consumer.Concurrency(3))...)
			}
			run := func(r testbroker.Runner, err error) {
				require.NoError(t, err)
				e.cluster.Run(t, r)
			}
			first, once := consumer.StartFrom(rocketmq.Earliest()), consumer.WithMaxAttempts(1)
			run(consumer.NewPush(e.client, "push", subscribe("push"), first, once))
			run(consumer.NewPush(e.client, "batch", subscribe("batch", consumer.Batch(4)), first, once, consumer.WithHandlerTimeout(time.Minute)))
			run(consumer.NewPush(e.client, "broadcast", subscribe("broadcast"), first, consumer.Broadcast(consumer.MemoryOffsets())))
			run(consumer.NewOrdered(e.client, "ordered", subscribe("ordered"), first, once))
			run(consumer.NewOrdered(e.client, "bykey", subscribe("bykey", consumer.ByKey()), first, once))
			run(consumer.NewPop(e.client, "pop", subscribe("pop"), first, once))
			run(consumer.NewPop(e.client, "inorder", subscribe("inorder"), first, once, consumer.InOrder()))
			for group, n := range groups {
				e.until(group+" is in a call", func() bool { return n.calls.Load() > 0 })
			}
			server.Kill()
			close(killed)
			for group, n := range groups {
				e.until(group+" has failed several times", func() bool { return n.failures.Load() > 3 })
				require.Empty(t, e.cluster.DeadLetters(group), group)
			}
			require.NoError(t, server.Restart(e.ctx))
			fresh := e.through(e.dsn)
			e.until("all have taken effect", func() bool { return fresh.count("effects") == len(groups)*len(bodies) })
		})
	}
}

// A message that breaks its connection every time is no outage.
func TestPoisonThatEndsItsSession(t *testing.T) {
	on(t, []target{postgres, pq}, func(t *testing.T, e *env) {
		e.send("poison")
		c, err := consumer.NewPush(e.client, "g", consumer.StartFrom(rocketmq.Earliest()), consumer.WithMaxAttempts(1),
			consumer.Subscribe("orders", selector.All(), e.inbox("g").Each(func(ctx context.Context, tx *sql.Tx, _ *rocketmq.MessageView) error {
				_, err := tx.ExecContext(ctx, "SELECT pg_terminate_backend(pg_backend_pid())")
				return err
			})))
		require.NoError(t, err)
		e.cluster.Run(t, c)
		e.until("it is a dead letter", func() bool { return len(e.cluster.DeadLetters("g")) == 1 })
	})
}

// lib/pq outlasts its context while the database hangs. A consumer abandons the call of another handler
// that began later, but not that of the inbox.
func TestHangingDriverCostsNoAttempt(t *testing.T) {
	on(t, []target{pq}, func(t *testing.T, e *env) {
		hanging, resume := make(chan struct{}, 1000), make(chan struct{})
		frozen := *e
		frozen.db = faulty{env: e, begin: func() { hanging <- struct{}{}; receive(e, resume) }}.open()
		frozen.store = frozen.newStore()
		require.NoError(t, frozen.store.CheckTables(e.ctx))
		h := frozen.inbox("g").Each(e.apply)
		c, err := consumer.NewPush(e.client, "g", consumer.StartFrom(rocketmq.Earliest()), consumer.WithMaxAttempts(1), consumer.WithHandlerTimeout(3*time.Second),
			consumer.Subscribe("orders", selector.All(), consumer.HandlerFunc(func(ctx context.Context, msgs []*rocketmq.MessageView) error {
				if string(msgs[0].Body) == "good" {
					return h.Handle(ctx, msgs)
				}
				receive(e, resume)
				return nil
			})))
		require.NoError(t, err)
		e.cluster.Run(t, c)
		e.send("good")
		receive(e, hanging)
		e.send("hangs")
		e.until("a call is abandoned", func() bool { return len(e.cluster.DeadLetters("g")) > 0 })
		close(resume)
		e.until("the other takes effect", func() bool { return e.count("effects") == 1 })
		require.Len(t, e.cluster.DeadLetters("g"), 1)
	})
}

// When its context ends, a handler that hangs gives up its key and the only connection.
func TestHangingHandlerHoldsNothing(t *testing.T) {
	on(t, []target{postgres, pq, mariadb, sqlite}, func(t *testing.T, e *env) {
		e.db.SetMaxOpenConns(1)
		var before func()
		handlers := []consumer.Handler{e.inbox("std").Each(func(ctx context.Context, tx *sql.Tx, m *rocketmq.MessageView) error {
			before()
			return e.apply(ctx, tx, m)
		})}
		if e.target == postgres {
			pool, err := pgxpool.New(e.ctx, e.dsn+"&pool_max_conns=1")
			require.NoError(t, err)
			e.pgxPool = pool
			t.Cleanup(pool.Close)
			handlers = append(handlers, e.nativeInbox(e.native(), "native").Each(func(ctx context.Context, tx pgx.Tx, m *rocketmq.MessageView) error {
				before()
				return nativeEffect(ctx, tx, string(m.Body))
			}))
		}
		for i, h := range handlers {
			ctx, cancel := context.WithCancel(e.ctx)
			hanging, resume := make(chan struct{}), make(chan struct{})
			before = func() { close(hanging); <-resume }
			first := background(func() error { return h.Handle(ctx, views("a")) })
			receive(e, hanging)
			before = func() {}
			cancel()
			err := h.Handle(e.ctx, views("a"))
			close(resume)
			require.NoError(t, err)
			require.ErrorIs(t, receive(e, first), context.Canceled)
			require.Len(t, e.effects(), i+1)
		}
	})
}

// The connection of a transaction is closed when its context ends, but the error names the context.
func TestNativeErrorOfAnEndedContext(t *testing.T) {
	on(t, []target{postgres}, func(t *testing.T, e *env) {
		s := e.native()
		ctx, cancel := context.WithCancel(e.ctx)
		require.ErrorIs(t, s.Transact(ctx, func(_ context.Context, tx pgx.Tx) error {
			cancel()
			e.until("the connection has left the pool", func() bool { return e.pool().Stat().AcquiredConns() == 0 })
			return nativeEffect(e.ctx, tx, "x")
		}), context.Canceled)
	})
}

func postponed(err error) bool {
	_, ok := errors.AsType[*dispatch.Postponed](err)
	return ok
}

// Middleware has used up the time of the call.
func TestEndedContextIsNoOutage(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		ctx, cancel := context.WithTimeout(e.ctx, 0)
		defer cancel()
		for _, h := range []consumer.Handler{e.inbox("g").Each(e.apply), e.inbox("g").Batch(ignore)} {
			err := h.Handle(ctx, views("a", "b"))
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.False(t, postponed(err))
		}
	})
}

func ignore(context.Context, *sql.Tx, []*rocketmq.MessageView) error { return nil }

// The key of the message still fits, but not the row of the handler.
func TestFullDatabaseCostsNoAttempt(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		e.db.SetMaxOpenConns(1)
		_, err := e.db.ExecContext(e.ctx, "PRAGMA max_page_count = 1")
		require.NoError(t, err)
		large := func(ctx context.Context, tx *sql.Tx) error { return e.effect(ctx, tx, strings.Repeat("x", 9000)) }
		for _, h := range []consumer.Handler{
			e.inbox("g").Each(func(ctx context.Context, tx *sql.Tx, _ *rocketmq.MessageView) error { return large(ctx, tx) }),
			e.inbox("g").Batch(func(ctx context.Context, tx *sql.Tx, _ []*rocketmq.MessageView) error { return large(ctx, tx) }),
		} {
			err := h.Handle(e.ctx, views("a", "b"))
			require.ErrorContains(t, err, "full")
			require.True(t, postponed(err))
		}
	})
}

// One message of a batch is a duplicate, and the time ends while another member has the next.
func TestWaitingForAKeyCostsNoAttempt(t *testing.T) {
	on(t, []target{mariadb}, func(t *testing.T, e *env) {
		in := e.inbox("g")
		require.NoError(t, in.Each(e.apply).Handle(e.ctx, views("a")))
		require.NoError(t, in.Each(func(context.Context, *sql.Tx, *rocketmq.MessageView) error {
			ctx, cancel := context.WithCancel(e.ctx)
			batch := background(func() error { return in.Batch(ignore).Handle(ctx, views("a", "b")) })
			e.untilBlocked()
			cancel()
			require.True(t, postponed(receive(e, batch)))
			return nil
		}).Handle(e.ctx, views("b")))
	})
}

func TestHealthShowsAFullPool(t *testing.T) {
	on(t, []target{postgres}, func(t *testing.T, e *env) {
		e.db.SetMaxOpenConns(1)
		r := e.relay(e.store)
		taken, err := e.db.Conn(e.ctx)
		require.NoError(t, err)
		defer taken.Close()
		e.until("health shows it", func() bool { return r.Health().Err != nil })
		require.ErrorContains(t, r.Health().Err, "no free connection")
	})
}
