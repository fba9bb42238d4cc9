package sqlmqtest

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/sqlmq"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

// restore returns the name of a new database with a dump of testdata/released.
func restore(t *testing.T, tg target, release, suffix string) (dsn string) {
	dump, err := os.ReadFile(filepath.Join("testdata", "released", release, strings.ToLower(tg.dialect.String())+suffix+".sql"))
	require.NoError(t, err)
	dsn = tg.newDSN(t)
	db := open(t, tg.driver, dsn)
	defer db.Close()
	for statement := range strings.SplitSeq(strings.TrimSuffix(string(dump), ";\n"), ";\n\n") {
		_, err := db.ExecContext(t.Context(), statement)
		require.NoError(t, err, statement)
	}
	return dsn
}

// onReleased is like on, with the tables that testdata/released/write_test.go has filled.
func onReleased(t *testing.T, f func(t *testing.T, e *env), opts ...testbroker.Option) {
	t.Parallel()
	for _, release := range []string{"9a398a79", "49aa1346", "5a47fc25", "61f2affa"} {
		for _, tg := range dialects {
			t.Run(release+"-"+tg.driver, func(t *testing.T) {
				t.Parallel()
				e := newEnv(t, tg, restore(t, tg, release, ""), opts...)
				require.NoError(t, e.store.CheckTables(e.ctx))
				f(t, e)
			})
		}
	}
}

func TestOutboxOfReleases(t *testing.T) {
	onReleased(t, func(t *testing.T, e *env) {
		large := strings.Repeat("parked", 20)
		parked := e.parked()
		require.Len(t, parked, 1)
		require.Equal(t, message("lane", large), parked[0].Message)
		require.Contains(t, parked[0].Reason, "the limit is 100")

		// The rows must be old, whatever the clock of this machine says. A negative due_ms is a place, not a time.
		e.exec("UPDATE rocketmq_outbox SET added_ms = 1000, due_ms = CASE WHEN due_ms <= 0 THEN due_ms ELSE 2000 END")
		e.add(message("lane", "new"))
		e.relay(e.store)
		e.until("the reply is sent to its client, which is gone", func() bool { return e.count("rocketmq_outbox WHERE last_error LIKE '%<asker>%'") == 1 })
		e.exec("DELETE FROM rocketmq_outbox WHERE last_error LIKE '%<asker>%'")
		e.until("only the parked key is left", func() bool { return e.count("rocketmq_outbox") == 3 })
		require.Empty(t, e.bodies("lane"))
		e.repair(e.store.RetryAll, parked[0].ID)
		e.untilSent()
		require.Equal(t, []string{large, "waiting", "new"}, e.bodies("lane"))
		require.Equal(t, parked[0].ID, e.cluster.Messages("orders")[0].ID)
		require.Len(t, e.cluster.Messages("missing"), 1)

		require.Equal(t, 1, e.cluster.Delayed(), "only the level counts from now")
		sent := map[string]*rocketmq.MessageView{}
		for _, m := range e.cluster.Messages("events") {
			sent[string(m.Body)] = m
		}
		require.Len(t, sent, 5)
		require.Equal(t, "7", sent["reply"].Properties.Get("CORRELATION_ID"))
		require.Equal(t, rocketmq.PriorityLevel(3), sent["urgent"].Priority())
		require.Contains(t, sent, "for")
		require.Contains(t, sent, "at")
		require.Equal(t, &rocketmq.Message{
			Topic: "events", Body: []byte("ready\x00\xff"), Tag: "paid", Keys: []string{"a", "b"}, ShardingKey: "customer",
			Properties: map[string]string{"region": "eu"},
		}, sent["ready\x00\xff"].Message())
	}, testbroker.Topic("missing", 1))
}

// rowsOfReleases returns the rows of the tables that all releases have, as text.
func (e *env) rowsOfReleases() (all []string) {
	for _, from := range []string{"rocketmq_outbox", "rocketmq_inbox", "rocketmq_outcomes", "rocketmq_meta WHERE id <= 2"} {
		rows, err := e.db.QueryContext(e.ctx, "SELECT * FROM "+from+" ORDER BY 1")
		require.NoError(e.t, err)
		defer rows.Close()
		columns, err := rows.Columns()
		require.NoError(e.t, err)
		values := make([]any, len(columns))
		for i := range values {
			values[i] = new([]byte)
		}
		before := len(all)
		for rows.Next() {
			require.NoError(e.t, rows.Scan(values...))
			row := from
			for i, value := range values {
				row += fmt.Sprintf(" %s=%q", columns[i], *value.(*[]byte))
			}
			all = append(all, row)
		}
		require.NoError(e.t, rows.Err())
		require.Greater(e.t, len(all), before, "%s has no row to compare", from)
	}
	return all
}

// The tables of a release get timers from CreateTables or from a migration tool, and keep their rows.
func TestTablesOfReleasesTakeTimers(t *testing.T) {
	for name, migrate := range map[string]func(e *env){
		"CreateTables": func(e *env) { require.NoError(e.t, e.store.CreateTables(e.ctx)) },
		"DDL": func(e *env) {
			ddl, err := sqlmq.DDL(e.dialect, sqlmq.WithTimers())
			require.NoError(e.t, err)
			for statement := range strings.SplitSeq(strings.TrimSuffix(ddl, ";\n"), ";\n\n") {
				_, err := e.db.ExecContext(e.ctx, statement)
				require.NoError(e.t, err, statement)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			onReleased(t, func(t *testing.T, e *env) {
				before := e.rowsOfReleases()
				e.store = e.newStore(sqlmq.WithTimers())
				require.ErrorIs(t, e.store.CheckTables(e.ctx), sqlmq.ErrSchema)
				migrate(e)
				require.NoError(t, e.store.CheckTables(e.ctx))
				require.Equal(t, before, e.rowsOfReleases())

				// A timer joins the rows of the release: it waits behind the parked message of its key.
				parked := e.parked()
				require.Len(t, parked, 1)
				e.schedule("behind", rocketmq.DelayFor(0), message("lane", "timer"))
				e.schedule("free", rocketmq.DelayFor(time.Millisecond), message("free", "timer"))
				e.relay(e.store)
				e.until("the other timer has fired", func() bool { return len(e.bodies("free")) > 0 })
				require.Empty(t, e.bodies("lane"))
				e.repair(e.store.RetryAll, parked[0].ID)
				e.until("the key is sent", func() bool { return len(e.firsts("lane")) == 3 })
				require.Equal(t, []string{string(parked[0].Message.Body), "waiting", "timer"}, e.firsts("lane"))
			})
		})
	}
}

// Stored timers fire at their time with their message, and their keys still move and cancel them.
func TestTimersOfReleases(t *testing.T) {
	t.Parallel()
	for _, tg := range dialects {
		t.Run(tg.driver, func(t *testing.T) {
			t.Parallel()
			due := time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC)
			e := newEnv(t, tg, restore(t, tg, "61f2affa", "-timers"), testbroker.ManualClock(due.Add(-time.Hour)))
			e.store = e.newStore(sqlmq.WithTimers())
			require.NoError(t, e.store.CheckTables(e.ctx))
			require.True(t, e.cancelTimer("cancelled"))
			e.schedule("moved", rocketmq.DelayFor(time.Minute), message("k", "moved up"))
			e.relay(e.store)

			e.cluster.Advance(time.Hour - time.Millisecond)
			require.Equal(t, []string{"moved up"}, e.bodies("k"))
			e.cluster.Advance(time.Millisecond)
			require.Equal(t, []string{"moved up", "waiting"}, e.bodies("k"))
			require.Zero(t, e.count("rocketmq_timers"))
			events := e.cluster.Messages("events")
			require.Len(t, events, 1)
			require.Equal(t, &rocketmq.Message{
				Topic: "events", Body: []byte("due\x00\xff"), Tag: "paid", Keys: []string{"a", "b"}, ShardingKey: "customer",
				Properties: map[string]string{"region": "eu"},
			}, events[0].Message())
		})
	}
}

func TestInboxOfReleases(t *testing.T) {
	onReleased(t, func(t *testing.T, e *env) {
		seen := []*rocketmq.MessageView{{Topic: "orders", ID: "id", Tag: "paid", Keys: []string{"a", "b"}, Body: []byte("seen")}}
		byPayment := sqlmq.WithKey(func(*rocketmq.MessageView) string { return "payment" })
		require.NoError(t, e.inbox("billing").Each(e.apply).Handle(e.ctx, seen))
		require.NoError(t, e.inbox("billing", byPayment).Each(e.apply).Handle(e.ctx, seen))
		require.Empty(t, e.effects())
		require.NoError(t, e.inbox("billing").Each(e.apply).Handle(e.ctx, views("new")))
		require.Equal(t, []string{"new"}, e.effects())
	})
}

func TestOutcomesOfReleases(t *testing.T) {
	onReleased(t, func(t *testing.T, e *env) {
		crashed, err := txn.NewProducer(e.cluster.Client(t), "shop", func(context.Context, *rocketmq.MessageView) (txn.State, error) { return txn.Unknown, nil })
		require.NoError(t, err)
		for committed, body := range []string{"marked", "committed"} {
			// A sender cannot choose the id, so the stored row gets that of a new half message.
			_, err := crashed.Send(e.ctx, message("", body), func(_ context.Context, half txn.Tx) (txn.State, error) {
				e.exec(fmt.Sprintf("UPDATE rocketmq_outcomes SET id = '%s' WHERE committed = %d", half.ID, committed))
				return txn.Unknown, nil
			})
			require.ErrorIs(t, err, txn.ErrUnknown)
		}
		require.NoError(t, crashed.Close(e.ctx))
		e.producer(e.db, txn.WithTopics("orders"))
		e.checkUntil(e.decided)
		require.Equal(t, []string{"committed"}, e.bodies(""))
		require.Equal(t, 2, e.count("rocketmq_outcomes"))
	}, manual)
}

// The tables still belong to their namespace, and rows with a lite topic keep their order, also before
// new ones.
func TestNamespaceAndLiteRowsOfReleases(t *testing.T) {
	t.Parallel()
	for _, release := range []string{"49aa1346", "5a47fc25", "61f2affa"} {
		t.Run(release, func(t *testing.T) { checkReleasedLiteRows(t, release) })
	}
}

func checkReleasedLiteRows(t *testing.T, release string) {
	t.Parallel()
	for _, tg := range dialects {
		t.Run(tg.driver, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			t.Cleanup(cancel)
			e := &env{target: tg, t: t, ctx: ctx, db: open(t, tg.driver, restore(t, tg, release, "-lite"))}
			e.cluster = testbroker.New(t, testbroker.TypedTopic("shop%chats", 4, testbroker.TypeLite))
			for _, other := range [][]rocketmq.Option{nil, {rocketmq.WithNamespace("other")}, {rocketmq.WithNamespaceV2("shop")}} {
				e.client = e.cluster.Client(t, other...)
				require.ErrorContains(t, e.newStore().CheckTables(ctx), "another namespace")
			}
			e.client = e.cluster.Client(t, rocketmq.WithNamespace("shop"))
			e.store = e.newStore()
			require.NoError(t, e.store.CheckTables(ctx))

			large := strings.Repeat("large", 30)
			parked := e.parked()
			require.Len(t, parked, 1)
			require.Equal(t, &rocketmq.Message{Topic: "chats", LiteTopic: "parked", Body: []byte(large)}, parked[0].Message)
			for _, name := range []string{"parked", "deferred", "ready"} {
				e.add(&rocketmq.Message{Topic: "chats", LiteTopic: name, Body: []byte("new")})
			}
			e.relay(e.store)
			e.until("only the parked lite topic is left", func() bool { return e.count("rocketmq_outbox") <= 3 })
			e.repair(e.store.RetryAll, parked[0].ID)
			e.untilSent()
			sent := map[string][]string{}
			for _, m := range e.cluster.Messages("shop%chats") {
				sent[m.LiteTopic] = append(sent[m.LiteTopic], string(m.Body))
			}
			require.Equal(t, map[string][]string{
				"parked":   {large, "waiting", "new"},
				"deferred": {"first", "second", "new"},
				"ready":    {"first", "new"},
			}, sent)
		})
	}
}
