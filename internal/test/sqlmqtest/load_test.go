package sqlmqtest

import (
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	mathrand "math/rand/v2"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/test/faultnet"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/sqlmq"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// addCopies adds 2^n rows for a message, all with its id. Its topic must have no others.
func (e *env) addCopies(m *rocketmq.Message, n int) {
	e.add(m)
	const columns = "message_id, topic, lane, added_ms, message"
	for range n {
		e.exec("INSERT INTO rocketmq_outbox (" + columns + ") SELECT " + columns + " FROM rocketmq_outbox WHERE topic = '" + m.Topic + "'")
	}
}

var patient = sqlmq.WithProducer(producer.WithTimeout(time.Minute), producer.WithRetries(0))

// One topic hangs and one is missing, with a large backlog in front of a healthy one.
func TestDeadTopicsHoldBackNoOther(t *testing.T) {
	on(t, dialects, func(t *testing.T, e *env) {
		e.addCopies(&rocketmq.Message{Topic: "events", Body: []byte("x")}, 10)
		e.addCopies(&rocketmq.Message{Topic: "missing", Body: []byte("x")}, 15)
		msgs, want := numbered("k", 3)
		e.add(msgs...)
		hanging := e.cluster.On(sends...).Topic("events").Hold()
		defer hanging.Release()
		e.relay(e.store, patient)
		e.until("the healthy topic is sent", func() bool { return len(e.bodies("k")) == 3 })
		require.Equal(t, want, e.bodies("k"))
		require.Less(t, e.count("rocketmq_outbox WHERE failures > 0"), 1000, "a missing topic is only probed")
		require.LessOrEqual(t, hanging.Hits(), 1, "a topic that has never answered gets one request")
		hanging.Release()
		e.cluster.CreateTopic("missing", 1)
		e.poll("the outbox is empty", func() bool { return e.count("rocketmq_outbox") == 0 })
	})
}

func TestDeadBrokerHoldsBackOnlyItsKeys(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string][]producer.Option{"default": nil, "selector": {producer.WithSelector(selector.Hash())}} {
		t.Run(name, func(t *testing.T) {
			on(t, []target{postgres}, func(t *testing.T, e *env) {
				var msgs []*rocketmq.Message
				want, atB := map[string][]string{}, 0
				for i := range 3000 {
					key := fmt.Sprint("k", i%100)
					msgs, want[key] = append(msgs, message(key, fmt.Sprint(i))), append(want[key], fmt.Sprint(i))
					atB += wire.HashIndex(key, 8) / 4
				}
				e.add(msgs...)
				hanging := e.cluster.On(sends...).Server("broker-a").Hold()
				defer hanging.Release()
				e.relay(e.store, patient, sqlmq.WithProducer(opts...))
				e.poll("the keys of the other broker are sent", func() bool { return len(e.cluster.Messages("orders")) == atB })
				hanging.Release()
				e.untilSent()
				for key, bodies := range want {
					require.Equal(t, bodies, e.bodies(key))
				}
			}, testbroker.Brokers(2))
		})
	}
}

// A trigger stands for a statement timeout: it fails statements that change many rows.
func TestStatementsAreBounded(t *testing.T) {
	on(t, []target{postgres}, func(t *testing.T, e *env) {
		e.exec(`CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS
				'BEGIN IF (SELECT COUNT(*) FROM changed) > 512 THEN RAISE query_canceled; END IF; RETURN NULL; END';
			CREATE TRIGGER bounded AFTER UPDATE ON rocketmq_outbox REFERENCING OLD TABLE changed EXECUTE FUNCTION refuse()`)
		tooLarge := strings.Repeat("x", 200_000)
		long, wantLong := numbered("long", 10_000)
		e.add(slices.Concat([]*rocketmq.Message{message("long", tooLarge), message("short", tooLarge)}, long, []*rocketmq.Message{message("short", "short")})...)
		r := e.relay(e.store, sqlmq.WithProducer(producer.WithMaxBody(100_000)))
		e.poll("all wait", func() bool { return e.count("rocketmq_outbox WHERE state < 2") == 0 })
		require.NoError(t, r.Close(e.ctx))
		for _, p := range e.parked() {
			e.repair(e.store.DiscardAll, p.ID)
		}
		e.cluster.CreateTopic("orders", 1)
		e.client = e.cluster.Client(t)
		e.relay(e.newStore())
		e.poll("the outbox is empty", func() bool { return e.count("rocketmq_outbox") == 0 })
		require.Equal(t, wantLong, e.bodies("long"))
		require.Less(t, slices.IndexFunc(e.cluster.Messages("orders"), func(m *rocketmq.MessageView) bool { return m.ShardingKey == "short" }), 2000, "keys take turns")
	})
}

// slowLine returns a dialer whose connections carry 2 Mbit/s from the client, behind a large buffer.
func (e *env) slowLine() rocketmq.Option {
	return rocketmq.WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
		server, err := e.cluster.Dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		up := faultnet.Path{Rate: 250_000, Packet: 4096, Buffer: 1000 * 4096}
		return faultnet.Connect(e.ctx, server, up, faultnet.Path{}), nil
	})
}

func TestSlowLine(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		key    string
		topics int
	}{"no key": {"", 1}, "one key": {"k", 1}, "many topics": {"", 20}} {
		t.Run(name, func(t *testing.T) {
			on(t, []target{postgres}, func(t *testing.T, e *env) {
				var msgs []*rocketmq.Message
				for i := range 500 {
					m := &rocketmq.Message{Topic: fmt.Sprint("t", i%c.topics), ShardingKey: c.key, Body: make([]byte, 3000)}
					if rand.Read(m.Body); i < c.topics {
						e.cluster.CreateTopic(m.Topic, 4)
					}
					msgs = append(msgs, m)
				}
				e.add(msgs...)
				e.client = e.cluster.Client(t, e.slowLine())
				e.relay(e.newStore())
				e.poll("the outbox is empty", func() bool { return e.count("rocketmq_outbox") == 0 })
				copies := 0
				for _, m := range msgs[:c.topics] {
					copies += len(e.cluster.Messages(m.Topic))
				}
				t.Log(copies, "copies")
				require.GreaterOrEqual(t, copies, 500)
				require.Less(t, copies, 750)
			})
		})
	}
}

// The broker stores each message, but answers later than an attempt waits by default.
func TestSlowBroker(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		msgs, want := numbered("k", 200)
		e.add(msgs...)
		e.cluster.On(sends...).Delay(1200 * time.Millisecond)
		e.relay(e.store)
		require.NoError(t, e.store.WaitSent(e.ctx))
		require.Equal(t, want, e.firsts("k"))
	})
}

// The pause outlasts the timeout of a send. So one copy waits at the broker, and the relay adds no other until that responds.
func TestPausedBroker(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		msgs, _ := numbered("k", 2)
		e.relay(e.store)
		e.add(msgs[0])
		require.NoError(t, e.store.WaitSent(e.ctx))
		for _, broker := range e.cluster.Brokers() {
			e.cluster.Freeze(broker)
		}
		e.add(msgs[1])
		time.Sleep(8 * time.Second)
		for _, broker := range e.cluster.Brokers() {
			e.cluster.Thaw(broker)
		}
		require.NoError(t, e.store.WaitSent(e.ctx))
		require.LessOrEqual(t, len(e.cluster.Messages(msgs[0].Topic)), 3)
	})
}

// pagesRead returns how often PostgreSQL has read a page of the outbox or its indexes. The relay must
// share the only connection of e.
func (e *env) pagesRead() (n int) {
	e.exec("SELECT pg_stat_force_next_flush()")
	require.NoError(e.t, e.db.QueryRowContext(e.ctx, `SELECT heap_blks_hit + heap_blks_read + idx_blks_hit + idx_blks_read
		FROM pg_statio_user_tables WHERE relid = 'rocketmq_outbox'::regclass`).Scan(&n))
	return n
}

// counted waits until the relay has counted the rows n times more.
func (e *env) counted(r *sqlmq.Relay, n int) {
	for range n {
		before := r.Health().Measured
		e.until("the rows are counted", func() bool { return r.Health().Measured.After(before) })
	}
}

// onOwnDatabase keeps the snapshots of other tests from affecting the outbox, and gives e one connection.
func onOwnDatabase(t *testing.T, f func(t *testing.T, e *env)) {
	on(t, []target{postgres, pq}, func(t *testing.T, e *env) {
		base, name, _ := strings.Cut(e.dsn, "&search_path=")
		_, err := e.db.ExecContext(e.ctx, "CREATE DATABASE "+name)
		require.NoError(t, err)
		e = e.through(strings.Replace(base, "/postgres?", "/"+name+"?", 1))
		e.db.SetMaxOpenConns(1)
		require.NoError(t, e.store.CreateTables(e.ctx))
		e.exec("ALTER TABLE rocketmq_outbox SET (autovacuum_enabled = off)")
		f(t, e)
	})
}

func TestPlansIgnoreStatistics(t *testing.T) {
	t.Parallel()
	for _, vacuum := range []string{"VACUUM ANALYZE", "VACUUM (ANALYZE, TRUNCATE off)"} {
		t.Run(vacuum, func(t *testing.T) {
			onOwnDatabase(t, func(t *testing.T, e *env) {
				const burst = 22_500
				sent := newCounter(burst + 100)
				e.client = e.cluster.Client(t, rocketmq.WithHooks(sent))
				e.addCopies(message("", payload), 13)
				e.exec("DELETE FROM rocketmq_outbox")
				e.relay(e.newStore())
				for i := range 20 { // long enough for prepared statements to get a generic plan
					msgs, _ := numbered("k", 5)
					e.add(msgs...)
					if e.untilSent(); i == 5 {
						_, err := e.db.ExecContext(e.ctx, vacuum+" rocketmq_outbox")
						require.NoError(t, err)
					}
				}
				before := e.pagesRead()
				msgs := []*rocketmq.Message{{Topic: "missing", ShardingKey: "k", Body: []byte("x")}}
				for i := range burst {
					msgs = append(msgs, message(fmt.Sprint(i%5000), payload))
				}
				e.add(msgs...)
				e.until("the burst is sent", func() bool { return sent.count.Load() >= sent.n })
				pages, rows := e.pagesRead()-before, 0
				require.NoError(t, e.db.QueryRowContext(e.ctx, `SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_user_tables WHERE relname = 'rocketmq_outbox'`).Scan(&rows))
				t.Log(pages, "pages,", rows, "rows")
				require.Less(t, pages, 40*burst)
				require.Less(t, rows, 15*burst)
			})
		})
	}
}

func TestOldSnapshot(t *testing.T) {
	onOwnDatabase(t, func(t *testing.T, e *env) {
		other := e.through(e.dsn)
		old, err := other.db.BeginTx(e.ctx, &sql.TxOptions{Isolation: sql.LevelRepeatableRead})
		require.NoError(t, err)
		defer old.Rollback()
		_, err = old.ExecContext(e.ctx, "SELECT txid_current()")
		require.NoError(t, err)
		late, err := other.db.BeginTx(e.ctx, nil)
		require.NoError(t, err)
		defer late.Rollback()

		e.add(message("parked", strings.Repeat("x", 2000)))
		require.NoError(t, other.store.Add(e.ctx, late, message("k", "late")))
		e.addCopies(&rocketmq.Message{Topic: "events", Body: []byte(payload)}, 14)
		e.exec("DELETE FROM rocketmq_outbox WHERE topic = 'events'")
		r := e.relay(e.store, sqlmq.WithPollInterval(250*time.Millisecond), sqlmq.WithProducer(producer.WithMaxBody(1024)))
		e.counted(r, 3)
		require.NoError(t, late.Commit())
		e.add(message("k", "later"))
		e.until("both are sent", func() bool { return len(e.bodies("k")) == 2 })
		require.Equal(t, []string{"late", "later"}, e.bodies("k"), "a number is not skipped while its transaction is open")

		e.until("an idle relay reads few of the 800 pages between two counts", func() bool {
			before := e.pagesRead()
			e.counted(r, 1)
			pages := e.pagesRead() - before
			t.Log(pages, "pages")
			return pages < 100
		})
		e.exec("TRUNCATE rocketmq_outbox RESTART IDENTITY")
		e.add(message("k", "numbered"), message("k", "anew"))
		e.untilSent()
	})
}

// refusePoison makes the broker answer messages with that body as it answers faults of its own.
func (e *env) refusePoison() {
	e.cluster.On(sends...).Topic("orders").Where(func(c *testbroker.Call) bool { return strings.Contains(string(c.Body()), "poison") }).
		Reply(rocketmq.CodeSystemError, "no")
}

func TestFailingMessagesHoldBackNoOther(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		e.refusePoison()
		e.addCopies(message("", "poison"), 10)
		e.relay(e.store)
		e.poll("all have been tried", func() bool { return e.count("rocketmq_outbox WHERE failures = 0") == 0 })
		e.add(message("k", "good"))
		e.until("the good one is sent", func() bool { return len(e.bodies("k")) == 1 })
	})
}

// Three relays send while brokers refuse and delay at random, and leases end early.
func TestOrderWithRandomFailures(t *testing.T) {
	on(t, []target{postgres, pooledPQ, mariadb}, func(t *testing.T, e *env) {
		oneIn := func(n int) *testbroker.Rule {
			return e.cluster.On(sends...).Optional().Where(func(*testbroker.Call) bool { return mathrand.N(n) == 0 })
		}
		faults := []*testbroker.Handle{
			e.cluster.On(sends...).Server("broker-a").Reply(rocketmq.CodeNoPermission, "down"),
			oneIn(30).Reply(rocketmq.CodeSystemError, "no"), oneIn(30).Reply(rocketmq.CodeSystemBusy, "busy"), oneIn(60).Delay(250 * time.Millisecond),
		}
		for range 3 {
			e.relay(e.newStore(), sqlmq.WithProducer(producer.WithRetries(0)))
		}
		added := map[string]int{}
		for round := range 10 {
			var msgs []*rocketmq.Message
			for range 1200 {
				key := fmt.Sprint("k", mathrand.N(1+mathrand.N(300)))
				msgs = append(msgs, message(key, fmt.Sprint(added[key])))
				added[key]++
			}
			e.add(msgs...)
			e.exec("UPDATE rocketmq_meta SET relay_until_ms = 0")
			e.poll("most rows have been read", func() bool { return e.count("rocketmq_outbox WHERE state = 0") < 1000 })
			if round >= 6 {
				faults[round-6].Remove()
			}
		}
		e.poll("the outbox is empty", func() bool { return e.count("rocketmq_outbox") == 0 })
		seen, next := map[string]bool{}, map[string]int{}
		for _, m := range e.cluster.Messages("orders") {
			if !seen[m.ID] {
				require.Equal(t, fmt.Sprint(next[m.ShardingKey]), string(m.Body), m.ShardingKey)
				seen[m.ID] = true
				next[m.ShardingKey]++
			}
		}
		require.Equal(t, added, next)
	}, testbroker.Brokers(2))
}

// The work of MariaDB grows with the rows of a key, not with their square.
func TestLongKeyOnMariaDB(t *testing.T) {
	on(t, []target{mariadb}, func(t *testing.T, e *env) {
		const n = 1 << 15
		e.addCopies(message("k", "x"), 15)
		e.exec("UPDATE rocketmq_outbox SET state = CASE WHEN seq = 1 THEN 2 ELSE 3 END")
		one := e.through(e.dsn)
		one.db.SetMaxOpenConns(1)
		discarded, err := one.store.DiscardAll(e.ctx, sqlmq.AllParked()) // The copies share their id.
		require.NoError(t, err)
		require.EqualValues(t, 1, discarded)
		began := time.Now()
		e.relay(one.store)
		e.poll("the outbox is empty", func() bool { return e.count("rocketmq_outbox") == 0 })
		var sorted, read int
		require.NoError(t, one.db.QueryRowContext(e.ctx, "SHOW SESSION STATUS LIKE 'Handler_read_next'").Scan(new(string), &read))
		require.NoError(t, one.db.QueryRowContext(e.ctx, "SHOW SESSION STATUS LIKE 'Sort_rows'").Scan(new(string), &sorted))
		t.Log(read, "read,", sorted, "sorted")
		require.Less(t, sorted, n/4)
		require.Less(t, read, n*(5+int(time.Since(began).Seconds())), "the relay counts them up to once a second")
	})
}
