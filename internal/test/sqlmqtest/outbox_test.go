package sqlmqtest

import (
	"bytes"
	"context"
	"database/sql"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/sqlmq"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func numbered(key string, n int) (msgs []*rocketmq.Message, bodies []string) {
	for i := range n {
		bodies = append(bodies, fmt.Sprint(key, i))
		msgs = append(msgs, message(key, bodies[i]))
	}
	return msgs, bodies
}

// firsts returns the bodies of the messages with a key as an inbox sees them: each id once.
func (e *env) firsts(key string) (all []string) {
	seen := map[string]bool{}
	for _, m := range e.cluster.Messages("orders") {
		if m.ShardingKey == key && !seen[m.ID] {
			seen[m.ID], all = true, append(all, string(m.Body))
		}
	}
	return all
}

func TestOutboxSendsWhatIsCommitted(t *testing.T) {
	on(t, all, func(t *testing.T, e *env) {
		e.relay(e.store)
		require.ErrorIs(t, e.store.Transact(e.ctx, func(ctx context.Context, tx *sql.Tx) error {
			require.NoError(t, e.store.Add(ctx, tx, message("", "rolled back")))
			return errHandler
		}), errHandler)
		m := &rocketmq.Message{
			Topic: "orders", Tag: "paid", Keys: []string{"a", "B"}, ShardingKey: "nul\x00 \u4e16 ",
			Body: []byte{0, 1, 0xff, '\'', '\\'}, Properties: map[string]string{"p": "\U0001f600", "q": "?"},
		}
		e.add(m)
		e.untilSent()
		stored := e.cluster.Messages("orders")
		require.Len(t, stored, 1)
		require.Equal(t, m, stored[0].Message())

		e.add(&rocketmq.Message{Topic: "events", Body: []byte("x"), Priority: rocketmq.PriorityLevel(2)})
		e.untilSent()
		require.Equal(t, "2", e.cluster.Messages("events")[0].Properties.Get("_SYS_MSG_PRIORITY_"))
	})
}

// More bytes than a batch holds, in messages that are read one by one.
func TestOutboxLargeMessages(t *testing.T) {
	on(t, []target{postgres, mariadb, sqlite}, func(t *testing.T, e *env) {
		var want []string
		for i := range 6 {
			want = append(want, strings.Repeat(strconv.Itoa(i), 3500<<10), "small")
			e.add(message("k", want[2*i]), message("k", "small"))
		}
		e.relay(e.store, sqlmq.WithProducer(producer.WithCompression(producer.LZ4)))
		e.untilSent()
		require.True(t, strings.Join(want, ",") == strings.Join(e.firsts("k"), ","))
	})
}

// A row with a low number commits after later ones were sent. Its open transaction must not block
// the relay either.
func TestOutboxLateCommit(t *testing.T) {
	on(t, concurrent, func(t *testing.T, e *env) {
		late, err := e.db.BeginTx(e.ctx, nil)
		require.NoError(t, err)
		defer late.Rollback()
		require.NoError(t, e.store.Add(e.ctx, late, message("late", "late")))
		e.relay(e.store, sqlmq.WithProducer(producer.WithRetries(0)))
		for _, n := range []int{1, 3, 40, 600} {
			msgs, _ := numbered("k", n)
			e.cluster.On(testbroker.SendMessage).Times(1).Reply(rocketmq.CodeSystemBusy, "so that the rows are also updated")
			e.add(msgs...)
			e.untilSent()
		}
		require.NoError(t, late.Commit())
		e.until("the late row is sent", func() bool { return len(e.bodies("late")) == 1 })
	})
}

// The answers are lost, and then the relay stops. Another one sends the same ids, in order.
func TestOutboxKeepsIDs(t *testing.T) {
	on(t, all, func(t *testing.T, e *env) {
		long, wantLong := numbered("long", 20)
		short, wantShort := numbered("short", 3)
		e.add(append(long, short...)...)
		lost := e.cluster.On(testbroker.SendMessage).AfterApply().Reply(rocketmq.CodeSystemError, "lost")
		r := e.relay(e.store, sqlmq.WithProducer(producer.WithRetries(0)))
		require.NoError(t, lost.Wait(e.ctx, 2))
		require.NoError(t, r.Close(e.ctx))
		lost.Remove()
		e.relay(e.newStore())
		e.untilSent()
		require.Greater(t, len(e.bodies("long")), len(wantLong))
		require.Greater(t, len(e.bodies("short")), len(wantShort))
		require.Equal(t, wantLong, e.firsts("long"))
		require.Equal(t, wantShort, e.firsts("short"))
	})
}

// The first message of a key fails. Neither those of its batch nor later ones may overtake it.
func TestOutboxOrderAfterFailure(t *testing.T) {
	on(t, all, func(t *testing.T, e *env) {
		msgs, want := numbered("k", 6)
		e.add(msgs[:3]...)
		busy := e.cluster.On(testbroker.SendMessage).Times(1).Reply(rocketmq.CodeNoPermission, "not now")
		e.relay(e.store, sqlmq.WithProducer(producer.WithRetries(0)))
		require.NoError(t, busy.Wait(e.ctx, 1))
		e.add(msgs[3:]...)
		e.untilSent()
		require.Equal(t, want, e.bodies("k"))
	})
}

func TestOutboxSeveralRelays(t *testing.T) {
	on(t, all, func(t *testing.T, e *env) {
		stores := []*sqlmq.Store{e.store, e.newStore(), e.newStore()}
		for _, s := range stores {
			e.relay(s)
		}
		want := map[string][]string{}
		var writers []<-chan error
		for _, key := range []string{"a", "A", "a ", "b"} {
			msgs, bodies := numbered(key, 60)
			want[key] = bodies
			writers = append(writers, background(func() (err error) {
				for i := 0; i < len(msgs) && err == nil; i++ {
					s := stores[i%len(stores)]
					err = s.Transact(e.ctx, func(ctx context.Context, tx *sql.Tx) error { return s.Add(ctx, tx, msgs[i]) })
				}
				return err
			}))
		}
		for _, w := range writers {
			require.NoError(t, receive(e, w))
		}
		e.untilSent()
		for key, bodies := range want {
			require.Equal(t, bodies, e.bodies(key), "in order, and without duplicates")
		}
	})
}

// A relay hangs in a send while it has the lease. Another one takes over. When the first goes on, it
// may send duplicates, but must not delete newer rows.
func TestOutboxRelayHangs(t *testing.T) {
	on(t, []target{postgres, mariadb, sqlite}, func(t *testing.T, e *env) {
		msgs, want := numbered("k", 4)
		e.add(msgs[:2]...)
		held := e.cluster.On(testbroker.SendMessage).Group("hanging").Hold()
		first := e.relay(e.store, sqlmq.WithProducer(producer.WithGroup("hanging"), producer.WithTimeout(time.Minute), producer.WithRetries(0)))
		require.NoError(t, held.Wait(e.ctx, 1))
		require.Equal(t, 1, e.count("rocketmq_meta WHERE relay <> 0"))
		if e.target != postgres { // that one waits for the real time
			e.exec("UPDATE rocketmq_meta SET relay_until_ms = relay_until_ms - 5000")
		}
		second := e.relay(e.newStore())
		e.untilSent()
		require.NoError(t, second.Close(e.ctx))
		e.add(msgs[2:]...)
		held.Release()
		e.untilSent()
		require.NoError(t, first.Close(e.ctx))
		require.Equal(t, want, e.firsts("k"))
		require.Zero(t, e.count("rocketmq_meta WHERE relay <> 0"), "the lease is returned")
	})
}

func (e *env) parked() (all []sqlmq.Entry) {
	for p, err := range e.store.Entries(e.ctx, sqlmq.AllParked()) {
		require.NoError(e.t, err)
		all = append(all, p)
	}
	return all
}

// repair retries or discards one message.
func (e *env) repair(f func(context.Context, sqlmq.Selection) (int64, error), id string) {
	n, err := f(e.ctx, sqlmq.ByID(id))
	require.NoError(e.t, err)
	require.EqualValues(e.t, 1, n)
}

func TestOutboxParks(t *testing.T) {
	on(t, all, func(t *testing.T, e *env) {
		tooLarge := strings.Repeat("x", 2000)
		before, wantBefore := numbered("retried", 10)
		behind, wantBehind := numbered("discarded", 600) // more than a batch
		e.add(append(before, message("retried", tooLarge), message("retried", "after"), message("discarded", tooLarge), message("", tooLarge))...)
		e.add(behind...)
		r := e.relay(e.store, sqlmq.WithProducer(producer.WithMaxBody(1024)))
		e.until("three are parked", func() bool { return len(e.parked()) == 3 })
		e.add(message("retried", "later"), message("other", "other"), message("", "no key"))
		e.until("health shows it", func() bool { h := r.Health(); return h.Parked == 3 && h.Backlog == 602 })
		e.until("the others are sent", func() bool { return len(e.bodies("other"))+len(e.bodies("")) == 2 })
		require.Equal(t, wantBefore, e.bodies("retried"))
		require.Empty(t, e.bodies("discarded"))

		parked := e.parked()
		require.Equal(t, message("retried", tooLarge), parked[0].Message)
		require.Contains(t, parked[0].Reason, "the limit is 1024")
		require.WithinDuration(t, time.Now(), parked[0].AddedAt, time.Minute)
		elsewhere := e.newStore()
		e.repair(elsewhere.DiscardAll, parked[1].ID)
		e.repair(elsewhere.DiscardAll, parked[2].ID)
		require.ErrorIs(t, errorOf(elsewhere.DiscardAll(e.ctx, sqlmq.ByID(parked[1].ID))), rocketmq.ErrNotFound)
		require.ErrorIs(t, errorOf(elsewhere.RetryAll(e.ctx, sqlmq.ByID("\x00'"))), rocketmq.ErrNotFound)
		e.until("its key goes on", func() bool { return len(e.bodies("discarded")) == len(wantBehind) })
		require.Equal(t, wantBehind, e.bodies("discarded"))

		require.NoError(t, r.Close(e.ctx))
		e.relay(e.store)
		e.repair(e.store.RetryAll, parked[0].ID)
		e.untilSent()
		require.Equal(t, append(wantBefore, tooLarge, "after", "later"), e.bodies("retried"))
	})
}

func TestOutboxRefusalsOfTheBroker(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		m := message("k", "too far away")
		m.Delay = rocketmq.DelayFor(400 * 24 * time.Hour)
		e.add(m, message("damaged", "x"), message("newer", "x"))
		e.exec("UPDATE rocketmq_outbox SET message = x'0101ff' WHERE seq = 2")
		e.exec("UPDATE rocketmq_outbox SET message = x'02' WHERE seq = 3")
		r := e.relay(e.store)
		e.until("a newer format is left to a newer relay", func() bool { h := r.Health(); return h.Parked == 2 && h.Failing == 1 })
		parked := e.parked()
		require.Equal(t, m, parked[0].Message)
		require.Nil(t, parked[1].Message)
		require.Contains(t, parked[1].Reason, "damaged")
	})
}

func TestOutboxSurvivesOutages(t *testing.T) {
	on(t, all, func(t *testing.T, e *env) {
		r := e.relay(e.store, sqlmq.WithProducer(producer.WithTimeout(300*time.Millisecond)))
		e.cluster.Kill("broker-a")
		msgs, want := numbered("k", 30)
		e.add(append(msgs, &rocketmq.Message{Topic: "missing", Body: []byte("x")})...)
		e.until("health shows it", func() bool { h := r.Health(); return h.Backlog == 31 && h.Failing == 2 && h.Age > 0 })
		e.cluster.Restart("broker-a")
		e.until("a missing topic holds back no other", func() bool { return e.count("rocketmq_outbox") == 1 })
		require.Equal(t, want, e.firsts("k"))
		require.Empty(t, e.parked())
		e.cluster.CreateTopic("missing", 1)
		e.untilSent()
		require.Len(t, e.cluster.Messages("missing"), 1)
	})
}

func TestOutboxWakesTheRelay(t *testing.T) {
	on(t, all, func(t *testing.T, e *env) {
		r := e.relay(e.store, sqlmq.WithPollInterval(time.Hour))
		e.until("it has started", func() bool { return !r.Health().Measured.IsZero() })
		idle := func() bool { return e.count("rocketmq_meta WHERE id = 1 AND relay = 0") == 1 }
		for range 2 {
			e.add(message("k", "by Transact"))
			e.untilSent()
			e.until("the relay is idle", idle)
		}
		tx, err := e.db.BeginTx(e.ctx, nil)
		require.NoError(t, err)
		require.NoError(t, e.store.Add(e.ctx, tx, message("k", "in my own transaction")))
		require.NoError(t, tx.Commit())
		e.untilSent()
	})
}

func TestOutboxDelayCountsFromAdd(t *testing.T) {
	on(t, all, func(t *testing.T, e *env) {
		for _, d := range []time.Duration{time.Hour, 10 * time.Minute} {
			m := message("", d.String())
			m.Delay = rocketmq.DelayFor(d)
			e.add(m)
		}
		e.exec("UPDATE rocketmq_outbox SET added_ms = added_ms - 40 * 60000")
		e.relay(e.store)
		e.untilSent()
		e.cluster.Advance(time.Second)
		require.Equal(t, []string{"10m0s"}, e.bodies(""))
		e.cluster.Advance(19 * time.Minute)
		require.Len(t, e.bodies(""), 1)
		e.cluster.Advance(2 * time.Minute)
		require.Len(t, e.bodies(""), 2)
	}, testbroker.ManualClock(time.Time{}))
}

// Middleware gets the context of Add and the id, and what it adds is sent.
func TestOutboxMiddleware(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		type traceKey struct{}
		var id string
		s := e.newStore(sqlmq.WithMiddleware(func(next producer.SendFunc) producer.SendFunc {
			return func(ctx context.Context, m *rocketmq.Message) (rocketmq.SendResult, error) {
				m = m.Clone()
				m.Properties = map[string]string{"traceparent": ctx.Value(traceKey{}).(string)}
				res, err := next(ctx, m)
				id = res.MessageID
				return res, err
			}
		}))
		require.NoError(t, s.Add(context.WithValue(e.ctx, traceKey{}, "00-abc"), autocommit{e.db}, message("", "x")))
		e.relay(s)
		e.untilSent()
		stored := e.cluster.Messages("orders")[0]
		require.Equal(t, []string{id, "00-abc"}, []string{stored.ID, stored.Properties.Get("traceparent")})
	})
}

func TestOutboxRefusesInvalidMessages(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		for _, m := range []*rocketmq.Message{nil, {Topic: "orders"}, {Topic: "orders", Body: bytes.Repeat([]byte{1}, rocketmq.MaxBody+1)}} {
			require.ErrorIs(t, e.store.Add(e.ctx, autocommit{e.db}, m), rocketmq.ErrInvalidMessage)
		}
		require.ErrorIs(t, e.store.Add(e.ctx, (*sql.Tx)(nil), message("", "x")), rocketmq.ErrInvalidOption)
		require.Zero(t, e.count("rocketmq_outbox"))
	})
}

// A relay that reaches the database but no broker must not keep the lease.
func TestOutboxRelayIsCutOff(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		msgs, want := numbered("k", 3)
		e.add(msgs...)
		cut := e.cluster.On(testbroker.SendMessage).Group("cut").Reply(rocketmq.CodeSystemBusy, "busy")
		e.relay(e.store, sqlmq.WithProducer(producer.WithGroup("cut"), producer.WithRetries(0)))
		require.NoError(t, cut.Wait(e.ctx, 1))
		e.relay(e.newStore())
		e.untilSent()
		require.Equal(t, want, e.bodies("k"))
	})
}
