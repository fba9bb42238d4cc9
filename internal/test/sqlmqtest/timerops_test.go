package sqlmqtest

// What operators need of timers: tables, privileges, health, lists and cancellations.

import (
	"context"
	"database/sql"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/sqlmq"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func (e *env) timers(sel sqlmq.Selection) (all []sqlmq.Timer) {
	e.t.Helper()
	for timer, err := range e.store.Timers(e.ctx, sel) {
		require.NoError(e.t, err)
		all = append(all, timer)
	}
	return all
}

// scheduleMany schedules n timers for one time. Their keys and bodies are their numbers.
func (e *env) scheduleMany(topic string, n int, when rocketmq.Delay) {
	e.t.Helper()
	require.NoError(e.t, e.store.Transact(e.ctx, func(ctx context.Context, tx *sql.Tx) error {
		for i := range n {
			key := fmt.Sprint(i)
			if err := e.store.Schedule(ctx, tx, key, when, &rocketmq.Message{Topic: topic, Body: []byte(key)}); err != nil {
				return err
			}
		}
		return nil
	}))
}

// warnings gives e a new client, and returns the log of its warnings.
func (e *env) warnings() *logtest.Log {
	log := new(logtest.Log)
	e.client = e.cluster.Client(e.t, rocketmq.WithLogger(log.Logger(slog.LevelWarn)))
	return log
}

// exerciseTimers runs every kind of statement for timers through the database of other. The cluster has a manual clock.
func (e *env) exerciseTimers(other *env) {
	t := e.t
	other.store = other.newStore(sqlmq.WithTimers())
	require.NoError(t, other.store.CheckTables(e.ctx))
	const odd = "?{now}'\\\x00\xff; "
	for _, key := range []string{"replaced", "replaced", "cancelled", "by id", odd, odd + "2"} {
		other.schedule(key, rocketmq.DelayFor(time.Hour), message("timers", key))
	}
	require.True(t, other.cancelTimer("cancelled"))
	byID := other.timers(sqlmq.ByTimerKey("orders", "by id"))
	require.Len(t, byID, 1)
	for _, sel := range []sqlmq.Selection{sqlmq.ByID(byID[0].ID), sqlmq.ByTimerKey("orders", odd+"2")} {
		n, err := other.store.CancelTimers(e.ctx, sel)
		require.NoError(t, err)
		require.EqualValues(t, 1, n)
	}
	r := e.relay(other.store)
	e.cluster.Advance(time.Hour)
	require.ElementsMatch(t, []string{"replaced", odd}, e.firsts("timers"))
	e.counted(r, 1)
	require.NoError(t, r.Health().Err)
}

func TestTimersNeedTheirTable(t *testing.T) {
	on(t, dialects, func(t *testing.T, e *env) {
		plain, err := sqlmq.DDL(e.dialect)
		require.NoError(t, err)
		require.NotContains(t, plain, "timers")
		s := e.newStore(sqlmq.WithTimers())
		require.ErrorIs(t, s.CheckTables(e.ctx), sqlmq.ErrSchema)
		require.ErrorContains(t, s.CheckTables(e.ctx), "WithTimers")
		r, err := sqlmq.NewRelay(s)
		require.NoError(t, err)
		require.ErrorIs(t, r.Run(e.ctx), sqlmq.ErrSchema)

		e.add(message("k", "stays"))
		ddl, err := sqlmq.DDL(e.dialect, sqlmq.WithTimers())
		require.NoError(t, err)
		require.True(t, strings.HasPrefix(ddl, plain), "a migration needs only the end")
		for statement := range strings.SplitSeq(strings.TrimSuffix(ddl, ";\n"), ";\n") {
			require.NoError(t, errorOf(e.db.ExecContext(e.ctx, statement)))
		}
		require.NoError(t, s.CheckTables(e.ctx))
		require.Equal(t, 1, e.count("rocketmq_outbox"))

		e.exec("UPDATE rocketmq_meta SET version = 2 WHERE id = 3")
		require.ErrorContains(t, s.CheckTables(e.ctx), "upgrade")
		require.NoError(t, e.store.CheckTables(e.ctx), "a store without timers does not depend on them")
	})
}

func TestCreatingTimersDoesNotWaitForTheService(t *testing.T) {
	on(t, []target{postgres, mariadb}, func(t *testing.T, e *env) {
		tx, err := e.db.BeginTx(e.ctx, nil)
		require.NoError(t, err)
		defer tx.Rollback()
		require.NoError(t, e.store.Add(e.ctx, tx, message("k", "not committed")))
		e.withTimers()
	})
}

func TestPrivilegesOfTimers(t *testing.T) {
	on(t, []target{postgres, pq, mariadb}, func(t *testing.T, e *env) {
		e.withTimers()
		app, user := e.restricted()
		require.NoError(t, app.store.CheckTables(e.ctx), "a store without timers needs none")
		e.exec("GRANT SELECT, INSERT, UPDATE, DELETE ON rocketmq_timers TO " + user)
		for _, privilege := range []string{"SELECT", "INSERT", "UPDATE", "DELETE"} {
			e.exec("REVOKE " + privilege + " ON rocketmq_timers FROM " + user)
			err := app.newStore(sqlmq.WithTimers()).CheckTables(e.ctx)
			require.ErrorIs(t, err, sqlmq.ErrSchema, privilege)
			require.ErrorContains(t, err, "rocketmq_timers")
			e.exec("GRANT " + privilege + " ON rocketmq_timers TO " + user)
		}
		e.exerciseTimers(app)
	}, manual)
}

func TestTimerThatCannotBeMovedStays(t *testing.T) {
	on(t, []target{postgres, mariadb}, func(t *testing.T, e *env) {
		e.withTimers()
		app, user := e.restricted()
		e.exec("GRANT SELECT, INSERT, UPDATE, DELETE ON rocketmq_timers TO " + user)
		r := e.relay(app.newStore(sqlmq.WithTimers()))
		e.exec("REVOKE DELETE ON rocketmq_timers FROM " + user)
		e.schedule("k", rocketmq.DelayFor(0), message("k", "once"))
		e.until("health shows it", func() bool { return r.Health().Err != nil })
		e.add(message("other", "goes on"))
		e.until("the outbox works", func() bool { return len(e.bodies("other")) == 1 })
		e.exec("GRANT DELETE ON rocketmq_timers TO " + user)
		require.NoError(t, e.store.WaitSent(e.ctx))
		require.Equal(t, []string{"once"}, e.bodies("k"))
		e.until("health recovers", func() bool { return r.Problem() == nil })
	})
}

func TestTransactionsWithTimersAreDurable(t *testing.T) {
	on(t, []target{postgres}, func(t *testing.T, e *env) {
		e = e.with("synchronous_commit=off")
		e.withTimers()
		for _, write := range []func(ctx context.Context, tx *sql.Tx) error{
			func(ctx context.Context, tx *sql.Tx) error {
				return e.store.Schedule(ctx, tx, "k", rocketmq.DelayFor(time.Hour), message("", "x"))
			},
			func(ctx context.Context, tx *sql.Tx) error {
				return errorOf(e.store.Cancel(ctx, tx, "orders", "", "k"))
			},
		} {
			var level string
			require.NoError(t, e.store.Transact(e.ctx, func(ctx context.Context, tx *sql.Tx) error {
				require.NoError(t, write(ctx, tx))
				return tx.QueryRowContext(ctx, "SHOW synchronous_commit").Scan(&level)
			}))
			require.Equal(t, "local", level)
		}
	})
}

func TestRelayWithoutTheOptionSendsTimers(t *testing.T) {
	on(t, dialects, func(t *testing.T, e *env) {
		early := e.relay(e.newStore())
		require.False(t, early.Health().HasTimers)
		e.withTimers()
		e.schedule("first", rocketmq.DelayFor(0), message("k", "first"))
		e.until("a running relay finds the new table", func() bool { return len(e.bodies("k")) == 1 })
		require.NoError(t, early.Close(e.ctx))

		e.schedule("second", rocketmq.DelayFor(time.Hour), message("k", "second"))
		require.True(t, e.relay(e.newStore()).Health().HasTimers)
		e.cluster.Advance(time.Hour)
		require.Equal(t, []string{"first", "second"}, e.firsts("k"))
	}, manual)
}

// A relay that may not use the table of timers, and has not asked for it, still sends the outbox.
func TestRelayWithoutPrivilegesForTimers(t *testing.T) {
	on(t, []target{postgres, mariadb}, func(t *testing.T, e *env) {
		warnings := e.warnings()
		e.withTimers()
		app, user := e.restricted()
		r := e.relay(app.store)
		warnings.Await(t, time.Minute, "this relay cannot send the timers")
		e.add(message("k", "plain"))
		e.untilSent()
		require.False(t, r.Health().HasTimers)

		e.schedule("k", rocketmq.DelayFor(0), message("k", "timer"))
		e.exec("GRANT SELECT, UPDATE, DELETE ON rocketmq_timers TO " + user)
		require.NoError(t, e.store.WaitSent(e.ctx))
		require.Equal(t, []string{"plain", "timer"}, e.bodies("k"))
	})
}

func TestOverdueTimersAreReported(t *testing.T) {
	on(t, dialects, func(t *testing.T, e *env) {
		const n = 4100 // more than one statement reads
		warnings := e.warnings()
		e.withTimers()
		e.scheduleMany("orders", n, rocketmq.DelayFor(time.Minute))
		e.scheduleMany("events", 3, rocketmq.DelayFor(time.Hour))
		e.cluster.Advance(3 * time.Minute)

		e.withTimers() // A store checks once a minute.
		e.schedule("new", rocketmq.DelayFor(time.Hour), message("", "x"))
		warnings.Await(t, time.Minute, "timers are overdue")
		soon, cancel := context.WithTimeout(e.ctx, time.Second)
		defer cancel()
		require.ErrorIs(t, e.store.WaitSent(soon), context.DeadlineExceeded)

		e.schedule("new", rocketmq.DeliverAt(e.cluster.Now().Add(-time.Hour)), message("", "is first, and not late"))
		e.exec("UPDATE rocketmq_meta SET relay = 1, relay_until_ms = 9000000000000000 WHERE id = 3") // as if its holder hung
		r := e.relay(e.store)
		e.until("they are counted", func() bool { return r.Health().OverdueTimers > 0 })
		require.EqualValues(t, n+1, r.Health().OverdueTimers)
		require.Equal(t, 2*time.Minute, r.Health().TimerLag)
		require.ErrorContains(t, r.Problem(), "4101 timers are overdue")
		topics, err := e.store.TimerTopics(e.ctx)
		require.NoError(t, err)
		now := time.UnixMilli(e.cluster.Now().UnixMilli())
		require.Equal(t, []sqlmq.TimerTopic{
			{Topic: "events", Timers: 3, FirstDueAt: now.Add(57 * time.Minute)},
			{Topic: "orders", Timers: n + 1, Overdue: n + 1, FirstDueAt: now.Add(-time.Hour)},
		}, topics)

		e.exec("UPDATE rocketmq_meta SET relay_until_ms = 0 WHERE id = 3")
		require.NoError(t, e.store.WaitSent(e.ctx))
		require.Len(t, e.cluster.Messages("orders"), n+1)
		e.until("health recovers", func() bool { return r.Problem() == nil && r.Health().OverdueTimers == 0 })
	}, manual)
}

func TestOperatorsListAndCancelTimers(t *testing.T) {
	on(t, []target{postgres, pq, mariadb, sqlite}, func(t *testing.T, e *env) {
		const n = 600 // more than one statement changes
		warnings := e.warnings()
		e.withTimers()
		e.scheduleMany("events", n, rocketmq.DelayFor(time.Hour))
		large := strings.Repeat("x", 3<<20)
		e.schedule("b", rocketmq.DelayFor(2*time.Hour), message("customer", large))
		e.schedule("c", rocketmq.DelayFor(3*time.Hour), message("customer", large))
		e.schedule("a", rocketmq.DelayFor(time.Hour), message("other", large))
		e.add(message("customer", "in the outbox"))

		keys := func(sel sqlmq.Selection) (all string) {
			for _, timer := range e.timers(sel) {
				all += timer.Key
			}
			return all
		}
		require.Equal(t, "abc", keys(sqlmq.ByTopic("orders")))
		require.Equal(t, "bc", keys(sqlmq.ByShardingKey("orders", "customer")))
		require.Empty(t, keys(sqlmq.ByTopic("Orders")))
		b := e.timers(sqlmq.ByTimerKey("orders", "b"))[0]
		require.True(t, string(b.Message.Body) == large)
		require.True(t, b.ScheduledAt.Equal(e.cluster.Now()))
		require.Equal(t, 2*time.Hour, b.DueAt.Sub(b.ScheduledAt))
		require.Equal(t, "b", keys(sqlmq.ByID(b.ID)))

		for _, sel := range []sqlmq.Selection{{}, sqlmq.AllParked(), sqlmq.ByTimerKey("orders", "")} {
			require.ErrorIs(t, errorOf(e.store.CancelTimers(e.ctx, sel)), rocketmq.ErrInvalidOption)
		}
		require.ErrorIs(t, errorOf(e.store.DiscardAll(e.ctx, sqlmq.ByTimerKey("orders", "b"))), rocketmq.ErrInvalidOption)
		require.ErrorIs(t, errorOf(e.newStore().TimerTopics(e.ctx)), rocketmq.ErrInvalidOption)
		cancelled, err := e.store.CancelTimers(e.ctx, sqlmq.ByTopic("events"))
		require.NoError(t, err)
		require.EqualValues(t, n, cancelled)
		require.ErrorIs(t, errorOf(e.store.CancelTimers(e.ctx, sqlmq.ByTopic("events"))), rocketmq.ErrNotFound)
		require.NoError(t, errorOf(e.store.CancelTimers(e.ctx, sqlmq.ByTimerKey("orders", "c"))))
		warnings.Await(t, time.Minute, `the key \"c\"`) // Each repair is logged, however soon it follows another.
		require.Equal(t, 2, e.count("rocketmq_timers"))
		require.Equal(t, 1, e.count("rocketmq_outbox"))

		e.exec("UPDATE rocketmq_timers SET message = timer_key")
		require.Nil(t, e.timers(sqlmq.ByID(b.ID))[0].Message)
		e.relay(e.store)
		e.cluster.Advance(time.Hour)
		require.Len(t, e.cluster.Messages("orders"), 1)
		require.Equal(t, 1, e.count("rocketmq_outbox"), "a timer that cannot be read is kept")
	}, manual)
}

func TestLoopThatPostponesTimersEnds(t *testing.T) {
	for name, clock := range map[string][]testbroker.Option{"real": nil, "manual": {manual}} {
		t.Run(name, func(t *testing.T) {
			on(t, []target{sqlite}, func(t *testing.T, e *env) {
				e.withTimers()
				e.scheduleMany("orders", 5, rocketmq.DelayFor(time.Hour))
				seen := 0
				for timer, err := range e.store.Timers(e.ctx, sqlmq.ByTopic("orders")) {
					require.NoError(t, err)
					e.schedule(timer.Key, rocketmq.DeliverAt(timer.DueAt.Add(time.Hour)), timer.Message)
					seen++
				}
				require.Equal(t, 5, seen)
			}, clock...)
		})
	}
}

func TestTimersOverHTTP(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		e.withTimers()
		for _, key := range []string{"a&b", "b", "c"} {
			e.schedule(key, rocketmq.DelayFor(time.Hour), message("k", "secret"))
		}
		e.add(message("k", "secret"))
		server := e.repairServer()
		try := func(request string, status int, want string) {
			t.Helper()
			method, path, _ := strings.Cut(request, " ")
			req, err := http.NewRequestWithContext(e.ctx, method, server.URL+"/outbox"+path, nil)
			require.NoError(t, err)
			res, err := server.Client().Do(req)
			require.NoError(t, err)
			defer res.Body.Close()
			text, err := io.ReadAll(res.Body)
			require.NoError(t, err)
			require.Equal(t, status, res.StatusCode, "%s: %s", request, text)
			require.Contains(t, string(text), want, request)
			require.NotContains(t, string(text), "secret")
		}
		for _, query := range []string{"", "key=b", "topic=orders&key=", "topic=orders&kee=b", "id=1&key=b", "topic=orders&key=b&shardingKey=k"} {
			try("POST /cancel?"+query, 400, `"error"`)
		}
		try("POST /discard?topic=orders&key=b", 400, "is not one of")
		try("GET /cancel?topic=orders", 405, "POST")
		try("GET /timers", 200, `"timers": 3`)
		try("GET /timers?topic=orders&limit=2", 200, `"more": true`)
		try("GET /timers?topic=orders&key=b", 200, `"dueAt": "2020-02-20T01:00:00Z"`)
		try("POST /cancel?topic=orders&key=a%26b", 200, `"changed": 1`)
		try("POST /cancel?topic=orders&key=a%26b", 404, "no timer")
		try("POST /cancel?topic=orders", 200, `"changed": 2`)
		try("GET /timers", 200, `"topics": []`)
		try("GET /", 200, `"backlog": 1`)
	}, testbroker.ManualClock(time.Date(2020, 2, 20, 0, 0, 0, 0, time.UTC)))
}

func TestDelayAtOldBrokersNamesTimers(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		delayed := &rocketmq.Message{Topic: "orders", Body: []byte("x"), Delay: rocketmq.DelayFor(time.Hour)}
		e.add(delayed)
		e.relay(e.store)
		e.until("it has failed", func() bool { return e.count("rocketmq_outbox WHERE last_error LIKE '%Store.Schedule%'") == 1 })
		err := e.store.Transact(e.ctx, func(ctx context.Context, tx *sql.Tx) error { return e.store.Add(ctx, tx, delayed) })
		require.ErrorIs(t, err, rocketmq.ErrUnsupported)
		require.ErrorContains(t, err, "Store.Schedule")
		e.store = e.newStore(sqlmq.WithMiddleware(func(next producer.SendFunc) producer.SendFunc {
			return func(ctx context.Context, m *rocketmq.Message) (rocketmq.SendResult, error) {
				return next(ctx, &rocketmq.Message{Topic: m.Topic, Body: m.Body, Delay: rocketmq.DelayLevel(17)})
			}
		}))
		e.add(delayed) // Only what middleware passes on counts.
		require.Empty(t, e.cluster.Messages("orders"))

		e.exec("UPDATE rocketmq_outbox SET added_ms = added_ms - 3600000")
		require.NoError(t, e.store.WaitSent(e.ctx))
		require.Len(t, e.cluster.Messages("orders"), 1, "it leaves when it is due")
	}, testbroker.Apache("4.9.7"))
}

func TestDelayThatIsTooLongNamesTimers(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		e.add(&rocketmq.Message{Topic: "orders", Body: []byte("x"), Delay: rocketmq.DelayFor(fortnight)})
		e.relay(e.store)
		require.ErrorContains(t, e.store.WaitSent(e.ctx), "Store.Schedule")
	}, testbroker.Apache("5.3.2"))
}

func TestTimerForADelayTopicIsParked(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		e.withTimers()
		e.relay(e.store)
		e.schedule("k", rocketmq.DelayFor(fortnight), &rocketmq.Message{Topic: "reminders", Body: []byte("x")})
		e.cluster.Advance(fortnight)
		require.ErrorContains(t, e.store.WaitSent(e.ctx), "DELAY")
	}, manual, testbroker.Apache("5.3.2"), testbroker.Proxy(), testbroker.TypedTopic("reminders", 1, testbroker.TypeDelay))
}
