package sqlmqtest

import (
	"context"
	"database/sql"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/sqlmq"
	"github.com/gorocketmq/rocketmq/testbroker"
)

var sends = []testbroker.Op{testbroker.SendMessage, testbroker.SendBatch}

// through returns e with a store for the same tables that uses another data source.
func (e *env) through(dsn string) *env {
	other := *e
	other.dsn, other.db = dsn, open(e.t, e.driver, dsn)
	other.store = other.newStore()
	return &other
}

// with is through for sessions with a setting, such as "jit=on".
func (e *env) with(setting string) *env {
	name, value, _ := strings.Cut(setting, "=")
	if name == "tx_isolation" && e.count("(SELECT VERSION() v) t WHERE v LIKE '%MariaDB%'") == 0 {
		name = "transaction_isolation"
	}
	return e.through(e.dsn + "&" + name + "=" + url.PathEscape(value))
}

// exercise runs every kind of statement through the store of other.
func (e *env) exercise(other *env) {
	t := e.t
	require.NoError(t, other.store.CheckTables(e.ctx))
	msgs, want := numbered("k'\\", 40)
	large := strings.Repeat("\\'\x00\xff", 5000)
	other.add(append([]*rocketmq.Message{message("k'\\", large+large), message("large", large)}, msgs...)...)
	e.cluster.On(sends...).Times(1).Reply(rocketmq.CodeNoPermission, `it's \ "not"; {now}?`)
	r := e.relay(other.store, sqlmq.WithProducer(producer.WithRetries(0), producer.WithMaxBody(30_000)))
	e.until("one is parked", func() bool { return e.count("rocketmq_outbox WHERE state = 2") == 1 })
	parked := other.parked()
	require.WithinDuration(t, time.Now(), parked[0].AddedAt, time.Minute)
	e.repair(other.store.DiscardAll, parked[0].ID)
	e.untilSent()
	require.Equal(t, want, e.bodies("k'\\"))
	require.Equal(t, []string{large}, e.bodies("large"))
	e.until("the rows are counted", func() bool { h := r.Health(); return h.Err == nil && !h.Measured.IsZero() })

	require.NoError(t, e.inbox("g").Each(e.apply).Handle(e.ctx, views("a", "b")))
	e.exec("UPDATE rocketmq_inbox SET expires_ms = 1")
	fixed, err := sqlmq.NewInbox(other.newStore(sqlmq.WithRetention(day)), "g")
	require.NoError(t, err)
	require.NoError(t, fixed.Each(e.apply).Handle(e.ctx, views("c", "c")))
	require.Equal(t, 1, e.count("rocketmq_inbox"))
	calls := 0
	count := other.inbox(sqlmq.PerGroup).Each(func(context.Context, *sql.Tx, *rocketmq.MessageView) error {
		calls++
		return nil
	})
	require.NoError(t, count.Handle(consumer.Info{Group: "g"}.NewContext(e.ctx), javaBatch("id", nil, "", "a", "a", "")))
	require.Equal(t, 2, calls)

	lost := e.cluster.On(testbroker.EndTransaction).Reply(rocketmq.CodeSystemError, "lost")
	p := e.producer(other.db)
	require.NoError(t, e.place(p, "d"))
	_, err = p.Send(e.ctx, message("", "e"), func(context.Context, *sql.Tx) error { lost.Remove(); return errHandler })
	require.ErrorIs(t, err, errHandler)
	e.checkUntil(e.decided)
	require.Equal(t, []string{"d"}, e.firsts(""))
	require.Equal(t, []string{"a", "b", "c", "d"}, e.effects())
}

func TestSettingsWithoutEffect(t *testing.T) {
	t.Parallel()
	for tg, settings := range map[target][]string{
		postgres: {
			"default_transaction_isolation=serializable", "TimeZone=Pacific/Kiritimati", "synchronous_commit=off", "enable_indexscan=off",
			"plan_cache_mode=force_generic_plan", "standard_conforming_strings=off", "default_query_exec_mode=simple_protocol",
			"default_query_exec_mode=exec",
		},
		pq:        {"bytea_output=escape", "binary_parameters=yes"},
		bun:       {"application_name=bun"},
		pooledBun: {"application_name=bun"},
		mariadb: {
			"tx_isolation='READ-UNCOMMITTED'", "tx_isolation='SERIALIZABLE'", "sql_select_limit=0", "time_zone='-11:00'", "interpolateParams=true",
			"sql_mode='ANSI,TRADITIONAL,NO_BACKSLASH_ESCAPES,ONLY_FULL_GROUP_BY,HIGH_NOT_PRECEDENCE'", "sql_mode=''", "charset=latin1",
			"auto_increment_increment=7", "clientFoundRows=false", "unique_checks=0", "sql_mode=/*M! 'ORACLE,EMPTY_STRING_IS_NULL,' */ 'ANSI_QUOTES'",
		},
		sqlite: {"_pragma=reverse_unordered_selects(1)", "_txlock=exclusive"},
	} {
		for _, setting := range settings {
			t.Run(setting, func(t *testing.T) {
				on(t, []target{tg}, func(_ *testing.T, e *env) {
					e.exercise(e.with(setting))
					e.withTimers()
					e.exerciseTimers(e.with(setting))
				}, manual)
			})
		}
	}
}

func TestSettingsThatAreRefused(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		target
		change, named string
	}{
		{postgres, "ALTER TABLE rocketmq_outbox ALTER seq SET CACHE 20", "CACHE 1"},
		{postgres, "ALTER TABLE rocketmq_inbox DROP CONSTRAINT rocketmq_inbox_pkey", "differ from those of DDL"},
		{mariadb, "ALTER TABLE rocketmq_inbox DROP PRIMARY KEY", "differ from those of DDL"},
		{mariadb, "ALTER TABLE rocketmq_outbox DROP INDEX rocketmq_outbox_lane", "rocketmq_outbox_lane"},
		{mariadb, "ALTER TABLE rocketmq_outbox ENGINE MyISAM", "must be InnoDB"},
		{mariadb, "autocommit=0", "autocommit"},
		{mariadb, "completion_type=1", "completion_type"},
		{mariadb, "sql_safe_updates=1", "sql_safe_updates"},
		{mariadb, "max_join_size=100000", "max_join_size"},
		{sqlite, "_pragma=read_uncommitted(1)", "read_uncommitted"},
		{sqlite, "DROP INDEX rocketmq_outbox_state", "rocketmq_outbox_state"},
	} {
		t.Run(c.named, func(t *testing.T) {
			on(t, []target{c.target}, func(t *testing.T, e *env) {
				if strings.Contains(c.change, "=") {
					e = e.with(c.change)
				} else {
					e.exec(c.change)
				}
				err := e.store.CheckTables(e.ctx)
				require.ErrorIs(t, err, sqlmq.ErrSchema)
				require.ErrorContains(t, err, c.named)
			})
		})
	}
}

func TestReadOnlyIsNamed(t *testing.T) {
	on(t, []target{postgres}, func(t *testing.T, e *env) {
		require.ErrorContains(t, e.with("default_transaction_read_only=on").store.CheckTables(e.ctx), "default_transaction_read_only")
	})
}

// Neither a relay nor a check sees what is not committed, whatever the session's isolation level.
func TestDirtyReads(t *testing.T) {
	on(t, []target{mariadb}, func(t *testing.T, e *env) {
		dirty := e.with("tx_isolation='READ-UNCOMMITTED'")
		e.relay(dirty.store)
		require.NoError(t, e.place(e.producer(dirty.db), "other"))
		_, err := e.producer(dirty.db).Send(e.ctx, message("half", "rolled back"), func(ctx context.Context, tx *sql.Tx) error {
			require.NoError(t, dirty.store.Add(ctx, tx, message("k", "rolled back")))
			e.add(message("k", "committed"))
			e.until("the later row is sent", func() bool { return len(e.bodies("k")) > 0 })
			require.Equal(t, []string{"committed"}, e.bodies("k"))
			for range 2 { // one for each producer
				require.Equal(t, 1, e.cluster.CheckTransactions())
			}
			e.untilBlocked()
			return errHandler
		})
		require.ErrorIs(t, err, errHandler)
		e.checkUntil(e.decided)
		require.Empty(t, e.bodies("half"))
	}, manual)
}

func TestTransactionsWithMessagesAreDurable(t *testing.T) {
	on(t, []target{postgres}, func(t *testing.T, e *env) {
		e = e.with("synchronous_commit=off")
		var got []string
		note := func(ctx context.Context, tx *sql.Tx) error {
			got = append(got, "")
			return tx.QueryRowContext(ctx, "SHOW synchronous_commit").Scan(&got[len(got)-1])
		}
		require.NoError(t, e.store.Transact(e.ctx, func(ctx context.Context, tx *sql.Tx) error {
			require.NoError(t, e.store.Add(ctx, tx, message("", "x")))
			return note(ctx, tx)
		}))
		require.NoError(t, e.inbox("g").Each(func(ctx context.Context, tx *sql.Tx, _ *rocketmq.MessageView) error { return note(ctx, tx) }).Handle(e.ctx, views("a")))
		_, err := e.producer(e.db).Send(e.ctx, message("", "x"), note)
		require.NoError(t, err)
		require.NoError(t, e.store.Transact(e.ctx, note))
		require.Equal(t, []string{"local", "local", "local", "off"}, got)
	})
}

// Behind a pooler, no statement gets the arguments of another one, so the rows of a key that is held back stay.
func TestPoolerLosesNothing(t *testing.T) {
	on(t, []target{pooledPQ, pooledPGX, pooledBun}, func(t *testing.T, e *env) {
		e.add(message("held", strings.Repeat("x", 2000)))
		for range 3 {
			e.relay(e.newStore(), sqlmq.WithProducer(producer.WithMaxBody(1024)))
		}
		held, wantHeld := numbered("held", 200)
		free, wantFree := numbered("free", 200)
		for i := range held {
			e.add(held[i], free[i])
		}
		e.until("the other key is sent", func() bool { return len(e.firsts("free")) == len(free) && len(e.parked()) == 1 })
		e.repair(e.store.DiscardAll, e.parked()[0].ID)
		e.untilSent()
		require.Equal(t, wantHeld, e.bodies("held"))
		require.Equal(t, wantFree, e.bodies("free"))
	})
}

// By default pgx keeps prepared statements in the session, which fails every program behind this pooler.
func TestPoolerWithPreparedStatements(t *testing.T) {
	on(t, []target{pooledPGX}, func(t *testing.T, e *env) {
		msgs, want := numbered("k", 600)
		e.add(msgs...)
		var err error
		e.until("a client meets the statement of another one", func() bool {
			err = e.through(strings.TrimSuffix(e.dsn, unprepared)).store.CheckTables(e.ctx)
			return err != nil
		})
		require.ErrorContains(t, err, "default_query_exec_mode=cache_describe")
		r, err := sqlmq.NewRelay(e.through(strings.TrimSuffix(e.dsn, unprepared)).store)
		require.NoError(t, err)
		done := background(func() error { return r.Run(e.ctx) })
		e.relay(e.store)
		e.untilSent()
		require.NoError(t, r.Close(e.ctx))
		<-done
		require.Equal(t, want, e.firsts("k"))
	})
}

// The next transaction may get a session that has the handler's statement.
func TestLostStatementIsRepeated(t *testing.T) {
	on(t, []target{postgres}, func(t *testing.T, e *env) {
		calls := 0
		require.NoError(t, e.inbox("g").Each(func(ctx context.Context, tx *sql.Tx, m *rocketmq.MessageView) error {
			if calls++; calls <= 3 {
				return errorOf(tx.ExecContext(ctx, "EXECUTE prepared_elsewhere"))
			}
			return e.apply(ctx, tx, m)
		}).Handle(e.ctx, views("a")))
		require.Equal(t, []string{"a"}, e.effects())
	})
}

// grants are those of docs/reference/DATABASE.md, apart from SELECT and the optional ones.
var grants = []string{
	"INSERT ON rocketmq_outbox", "UPDATE ON rocketmq_outbox", "DELETE ON rocketmq_outbox", "UPDATE ON rocketmq_meta",
	"INSERT ON rocketmq_inbox", "DELETE ON rocketmq_inbox", "INSERT ON rocketmq_outcomes", "DELETE ON rocketmq_outcomes",
}

// restricted is through for a new user with those grants.
func (e *env) restricted() (other *env, user string) {
	name := fmt.Sprint("app", databases.Add(1))
	if user = name; e.target == mariadb {
		user += "@'127.0.0.1'"
	}
	e.exec("CREATE USER " + user)
	if _, schema, ok := strings.Cut(e.dsn, "search_path="); ok {
		e.exec("GRANT USAGE ON SCHEMA " + schema + " TO " + user)
	}
	for _, g := range append(grants, "INSERT ON effects") {
		e.exec("GRANT SELECT, " + g + " TO " + user)
	}
	return e.through(strings.NewReplacer("test@", name+"@", "root@", name+"@").Replace(e.dsn)), user
}

func TestPrivileges(t *testing.T) {
	on(t, []target{postgres, pq, mariadb}, func(t *testing.T, e *env) {
		app, user := e.restricted()
		for _, g := range grants {
			e.exec("REVOKE " + g + " FROM " + user)
			err := app.store.CheckTables(e.ctx)
			require.ErrorIs(t, err, sqlmq.ErrSchema, g)
			require.ErrorContains(t, err, strings.Replace(g, "ON", "on", 1))
			if g == "DELETE ON rocketmq_outbox" {
				r, err := sqlmq.NewRelay(app.store)
				require.NoError(t, err)
				require.ErrorIs(t, r.Run(e.ctx), sqlmq.ErrSchema)
			}
			e.exec("GRANT " + g + " TO " + user)
		}
		e.exec("DELETE FROM rocketmq_meta WHERE id = 2") // as in released tables
		e.exercise(app)

		e.exec("REVOKE SELECT ON rocketmq_meta FROM " + user)
		tx, err := app.db.BeginTx(e.ctx, nil)
		require.NoError(t, err)
		require.NoError(t, app.newStore().Add(e.ctx, tx, message("", "needs only INSERT")))
		require.NoError(t, tx.Commit())
		if e.dialect == sqlmq.PostgreSQL {
			e.exec("GRANT SELECT ON rocketmq_meta TO " + user + "; ALTER TABLE rocketmq_outbox ENABLE ROW LEVEL SECURITY")
			require.ErrorContains(t, app.store.CheckTables(e.ctx), "row-level security")
		}
	}, manual)
}

// A relay that loses the right to delete does not send its page again.
func TestPrivilegeIsRevoked(t *testing.T) {
	on(t, []target{postgres, mariadb}, func(t *testing.T, e *env) {
		app, user := e.restricted()
		r := e.relay(app.store)
		e.exec("REVOKE DELETE ON rocketmq_outbox FROM " + user)
		e.add(message("k", "once"))
		e.until("health shows it", func() bool { return r.Health().Err != nil })
		e.exec("GRANT DELETE ON rocketmq_outbox TO " + user)
		e.untilSent()
		require.Equal(t, []string{"once"}, e.bodies("k"))
	})
}
