package sqlmqtest

import (
	"context"
	"database/sql"
	"fmt"
	"math"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/event"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/sqlmq"
	"github.com/gorocketmq/rocketmq/testbroker"
)

const fortnight = 14 * 24 * time.Hour

// withTimers replaces the store by one with timers, and adds their table to the existing ones.
func (e *env) withTimers(opts ...sqlmq.Option) {
	e.t.Helper()
	e.store = e.newStore(append(opts, sqlmq.WithTimers())...)
	require.NoError(e.t, e.store.CreateTables(e.ctx))
}

func (e *env) trySchedule(key string, when rocketmq.Delay, m *rocketmq.Message) error {
	return e.store.Transact(e.ctx, func(ctx context.Context, tx *sql.Tx) error { return e.store.Schedule(ctx, tx, key, when, m) })
}

func (e *env) schedule(key string, when rocketmq.Delay, m *rocketmq.Message) {
	e.t.Helper()
	require.NoError(e.t, e.trySchedule(key, when, m))
}

// cancelTimer cancels a timer of the topic orders that has no tag.
func (e *env) cancelTimer(key string) (inTime bool) {
	e.t.Helper()
	assert.NoError(e.t, e.store.Transact(e.ctx, func(ctx context.Context, tx *sql.Tx) (err error) {
		inTime, err = e.store.Cancel(ctx, tx, "orders", "", key)
		return err
	}))
	return inTime
}

func TestTimersFireMoveAndAreCancelled(t *testing.T) {
	on(t, append([]target{bun}, all...), func(t *testing.T, e *env) {
		e.withTimers()
		e.relay(e.store)
		start := e.cluster.Now()
		e.schedule("fires", rocketmq.DelayFor(fortnight), message("k", "after a fortnight"))
		e.schedule("later", rocketmq.DelayFor(time.Hour), message("k", "replaced"))
		e.schedule("later", rocketmq.DeliverAt(start.Add(2*time.Hour)), message("k", "moved back"))
		e.schedule("sooner", rocketmq.DelayFor(3*time.Hour), message("k", "replaced"))
		e.schedule("sooner", rocketmq.DelayFor(time.Minute), message("k", "moved up"))
		e.schedule("cancelled", rocketmq.DelayFor(time.Minute), message("k", "cancelled"))
		require.Equal(t, 4, e.cluster.Delayed())
		require.False(t, e.cancelTimer("Cancelled"), "keys are compared exactly")
		require.False(t, e.cancelTimer("cancelled "))
		require.True(t, e.cancelTimer("cancelled"))
		require.False(t, e.cancelTimer("cancelled"))

		e.cluster.Advance(fortnight - time.Millisecond)
		require.Equal(t, []string{"moved up", "moved back"}, e.bodies("k"))
		require.False(t, e.cancelTimer("later"), "it has fired")
		e.cluster.Advance(time.Millisecond)
		require.Equal(t, []string{"moved up", "moved back", "after a fortnight"}, e.bodies("k"))
		for i, want := range []time.Duration{time.Minute, 2 * time.Hour, fortnight} {
			require.Equal(t, want, e.cluster.Messages("orders")[i].StoredAt.Sub(start), "the clock stops at each timer")
		}
		require.Zero(t, e.cluster.Delayed())
	}, testbroker.ManualClock(time.Date(2020, 2, 20, 0, 0, 0, 0, time.UTC)))
}

func TestTimersHaveTheClockOfTheDatabase(t *testing.T) {
	on(t, all, func(t *testing.T, e *env) {
		e.withTimers()
		e.relay(e.newStore(sqlmq.WithTimers())) // It gets no signal.
		began := time.Now()
		e.schedule("at", rocketmq.DeliverAt(began.Add(400*time.Millisecond)), message("at", "400ms"))
		e.schedule("for", rocketmq.DelayFor(200*time.Millisecond), message("for", "200ms"))
		e.schedule("past", rocketmq.DeliverAt(began.Add(-fortnight)), message("past", "0s"))
		e.schedule("negative", rocketmq.DelayFor(-time.Hour), message("negative", "0s"))
		e.schedule("zero", rocketmq.DelayFor(0), message("zero", "0s"))
		e.schedule("far", rocketmq.DelayFor(math.MaxInt64), message("far", "never"))
		e.until("five timers have fired", func() bool { return len(e.cluster.Messages("orders")) == 5 })
		for _, m := range e.cluster.Messages("orders") {
			least, err := time.ParseDuration(string(m.Body))
			require.NoError(t, err)
			require.GreaterOrEqual(t, m.StoredAt.UnixMilli(), began.Add(least).UnixMilli(), m.ShardingKey)
		}
		require.Equal(t, 1, e.count("rocketmq_timers"))
	})
}

func TestOwnTimerDoesNotWaitForThePoll(t *testing.T) {
	on(t, dialects, func(t *testing.T, e *env) {
		e.withTimers()
		r := e.relay(e.store, sqlmq.WithPollInterval(time.Hour))
		e.counted(r, 1)
		tx, err := e.db.BeginTx(e.ctx, nil)
		require.NoError(t, err)
		require.NoError(t, e.store.Schedule(e.ctx, tx, "k", rocketmq.DelayFor(50*time.Millisecond), message("k", "soon")))
		require.NoError(t, tx.Commit())
		e.until("the timer has fired", func() bool { return len(e.bodies("k")) == 1 })
	})
}

func TestTimersShareTheFateOfTheirTransaction(t *testing.T) {
	on(t, dialects, func(t *testing.T, e *env) {
		e.withTimers()
		e.relay(e.store)
		e.schedule("kept", rocketmq.DelayFor(time.Hour), message("k", "kept"))
		err := e.store.Transact(e.ctx, func(ctx context.Context, tx *sql.Tx) error {
			require.NoError(t, e.store.Schedule(ctx, tx, "new", rocketmq.DelayFor(time.Hour), message("k", "rolled back")))
			inTime, err := e.store.Cancel(ctx, tx, "orders", "", "kept")
			require.NoError(t, err)
			require.True(t, inTime)
			return errHandler
		})
		require.ErrorIs(t, err, errHandler)
		waited, err := e.cluster.AdvanceToNext(e.ctx)
		require.NoError(t, err)
		require.Equal(t, time.Hour, waited)
		require.Equal(t, []string{"kept"}, e.bodies("k"))
	}, testbroker.ManualClock(time.Time{}))
}

func TestAdvanceToNextWaitsForATimer(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		e.withTimers()
		e.relay(e.store)
		e.relay(e.newStore(sqlmq.WithTimers()))
		advanced := background(func() error {
			_, err := e.cluster.AdvanceToNext(e.ctx)
			return err
		})
		e.schedule("first", rocketmq.DelayFor(time.Hour), message("k", "first"))
		require.NoError(t, receive(e, advanced))
		require.Equal(t, []string{"first"}, e.bodies("k"))
		e.schedule("second", rocketmq.DelayFor(time.Hour), message("k", "second"))
		require.Equal(t, 1, e.cluster.Delayed(), "two relays have one table")
	}, testbroker.ManualClock(time.Time{}))
}

func TestOpenCancellationHoldsOnlyItsTimer(t *testing.T) {
	on(t, concurrent, func(t *testing.T, e *env) {
		e.withTimers()
		for _, key := range []string{"commits", "rolls back", "free"} {
			e.schedule(key, rocketmq.DelayFor(0), message(key, key))
		}
		begin := func(key string) *sql.Tx {
			tx, err := e.db.BeginTx(e.ctx, nil)
			require.NoError(t, err)
			inTime, err := e.store.Cancel(e.ctx, tx, "orders", "", key)
			require.NoError(t, err)
			require.True(t, inTime)
			return tx
		}
		commits, rollsBack := begin("commits"), begin("rolls back")
		r := e.relay(e.store)
		e.until("the free timer has fired", func() bool { return len(e.bodies("free")) == 1 })
		e.until("the others are overdue", func() bool { return r.Health().OverdueTimers == 2 })
		require.NoError(t, commits.Commit())
		require.NoError(t, rollsBack.Rollback())
		require.NoError(t, e.store.WaitSent(e.ctx))
		require.Len(t, e.bodies("rolls back"), 1)
		require.Empty(t, e.bodies("commits"))
	})
}

func TestCancellationsRaceWithRelays(t *testing.T) {
	on(t, all, func(t *testing.T, e *env) {
		const workers, each = 4, 60
		e.withTimers()
		e.relay(e.store)
		e.relay(e.newStore(sqlmq.WithTimers()))
		var inTime sync.Map
		var wg sync.WaitGroup
		for w := range workers {
			wg.Go(func() {
				for i := range each {
					key := fmt.Sprint(w, "/", i)
					assert.NoError(t, e.trySchedule(key, rocketmq.DelayFor(0), message(key, key)))
					if i >= w*w { // The lag differs, so that both outcomes occur.
						key = fmt.Sprint(w, "/", i-w*w)
						inTime.Store(key, e.cancelTimer(key))
					}
				}
			})
		}
		wg.Wait()
		require.NoError(t, e.store.WaitSent(e.ctx))
		ids := map[string]map[string]bool{}
		for _, m := range e.cluster.Messages("orders") {
			if ids[m.ShardingKey] == nil {
				ids[m.ShardingKey] = map[string]bool{}
			}
			ids[m.ShardingKey][m.ID] = true
		}
		for i := range workers * each {
			key := fmt.Sprint(i/each, "/", i%each)
			if cancelled, _ := inTime.Load(key); cancelled == true {
				require.Empty(t, ids[key], key)
			} else {
				require.Len(t, ids[key], 1, key)
			}
		}
	})
}

func TestDueTimersLeaveInTheOrderOfTheirTimes(t *testing.T) {
	on(t, dialects, func(t *testing.T, e *env) {
		const n = 1200 // more than two pages
		e.withTimers()
		want := make([]string, n)
		start := time.Now().Add(-time.Hour)
		require.NoError(t, e.store.Transact(e.ctx, func(ctx context.Context, tx *sql.Tx) error {
			for i := n - 1; i >= 0; i-- {
				want[i] = fmt.Sprint(i)
				if err := e.store.Schedule(ctx, tx, want[i], rocketmq.DeliverAt(start.Add(time.Duration(i)*time.Millisecond)), message("k", want[i])); err != nil {
					return err
				}
			}
			return nil
		}))
		e.relay(e.store)
		require.NoError(t, e.store.WaitSent(e.ctx))
		require.Equal(t, want, e.bodies("k"))
	})
}

func TestInvalidTimersFailAtOnce(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		hour := rocketmq.DelayFor(time.Hour)
		require.ErrorContains(t, e.trySchedule("k", hour, message("k", "body")), "WithTimers")
		e.withTimers()
		for name, m := range map[string]*rocketmq.Message{
			"nil":         nil,
			"no body":     {Topic: "orders"},
			"too large":   message("k", strings.Repeat("x", rocketmq.MaxBody+1)),
			"bad topic":   {Topic: "a b", Body: []byte("x")},
			"own delay":   {Topic: "orders", Body: []byte("x"), Delay: hour},
			"is a reply":  {Topic: "orders", Body: []byte("x"), ReplyTo: &rocketmq.ReplyTo{Client: "c", CorrelationID: "1", TTL: time.Second}},
			"invalid tag": {Topic: "orders", Body: []byte("x"), Tag: "a|b"},
		} {
			require.ErrorIs(t, e.trySchedule("k", hour, m), rocketmq.ErrInvalidMessage, name)
		}
		for _, when := range []rocketmq.Delay{rocketmq.DelayLevel(3), rocketmq.DeliverAt(time.Time{}), rocketmq.DeliverAt(time.Unix(time.Now().UnixMilli(), 0))} {
			require.ErrorIs(t, e.trySchedule("k", when, message("k", "body")), rocketmq.ErrInvalidMessage, when)
		}
		for _, key := range []string{"", strings.Repeat("k", 1025)} {
			require.ErrorIs(t, e.trySchedule(key, hour, message("k", "body")), rocketmq.ErrInvalidOption)
		}
		require.ErrorIs(t, e.store.Schedule(e.ctx, e.db, "k", hour, message("k", "body")), rocketmq.ErrInvalidOption)
		_, err := e.store.Cancel(e.ctx, e.db, "orders", "", "k")
		require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
		require.ErrorIs(t, e.store.Transact(e.ctx, func(ctx context.Context, tx *sql.Tx) error {
			_, err := e.store.Cancel(ctx, tx, "", "", "k")
			return err
		}), rocketmq.ErrInvalidMessage)
		require.Zero(t, e.count("rocketmq_timers"))

		e.client = e.cluster.Client(t, rocketmq.WithNamespace(strings.Repeat("n", 60)))
		e.withTimers(sqlmq.WithTablePrefix("other_"))
		require.ErrorIs(t, e.trySchedule("k", hour, &rocketmq.Message{Topic: strings.Repeat("t", 100), Body: []byte("x")}), rocketmq.ErrInvalidMessage)
	})
}

func TestMiddlewareWrapsSchedule(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		var seen rocketmq.Delay
		var id string
		twice := false
		e.withTimers(sqlmq.WithMiddleware(func(next producer.SendFunc) producer.SendFunc {
			return func(ctx context.Context, m *rocketmq.Message) (rocketmq.SendResult, error) {
				seen = m.Delay
				changed := *m
				changed.Topic = "events"
				changed.Delay = rocketmq.DelayFor(time.Minute)
				changed.Properties = map[string]string{"trace": "1"}
				res, err := next(ctx, &changed)
				id = res.MessageID
				if twice {
					return next(ctx, m)
				}
				return res, err
			}
		}))
		e.relay(e.store)
		e.schedule("cancelled", rocketmq.DelayFor(time.Hour), message("k", "cancelled"))
		require.True(t, e.cancelTimer("cancelled"), "by the caller's topic")
		m := message("k", "body")
		e.schedule("k", rocketmq.DelayFor(time.Hour), m)
		require.Equal(t, rocketmq.DelayFor(time.Hour), seen)
		require.Equal(t, message("k", "body"), m)
		e.cluster.Advance(time.Minute)
		require.Empty(t, e.cluster.Messages("events"), "middleware cannot shorten a timer")
		e.cluster.Advance(time.Hour)
		sent := e.cluster.Messages("events")
		require.Len(t, sent, 1)
		require.Equal(t, id, sent[0].ID)
		require.Equal(t, "1", sent[0].Properties.Get("trace"))

		twice = true
		require.ErrorContains(t, e.trySchedule("k", rocketmq.DelayFor(time.Hour), m), "second message")
	}, testbroker.ManualClock(time.Time{}))
}

func TestEventTypesHaveTheirOwnTimers(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		e.withTimers()
		e.relay(e.store)
		types := []event.Type[int]{{Topic: "orders", Tag: "remind"}, {Topic: "orders", Tag: event.NoTag}, {Topic: "orders", Tag: "close"}, {Topic: "events", Tag: "remind"}}
		require.NoError(t, e.store.Transact(e.ctx, func(ctx context.Context, tx *sql.Tx) error {
			for i, typ := range types {
				require.NoError(t, typ.Schedule(ctx, e.store, tx, "order-1", rocketmq.DelayFor(time.Hour), &i))
			}
			for _, typ := range types[:2] {
				inTime, err := typ.Cancel(ctx, e.store, tx, "order-1")
				require.NoError(t, err)
				require.True(t, inTime)
			}
			_, err := event.Type[int]{Topic: "orders"}.Cancel(ctx, e.store, tx, "order-1")
			require.ErrorIs(t, err, rocketmq.ErrInvalidMessage)
			delayed := event.Type[int]{Topic: "orders", Tag: "delayed", Delay: rocketmq.DelayLevel(1)}
			require.ErrorIs(t, delayed.Schedule(ctx, e.store, tx, "order-1", rocketmq.DelayFor(time.Hour), new(1)), rocketmq.ErrInvalidMessage)
			return nil
		}))
		e.cluster.Advance(time.Hour)
		require.Equal(t, []string{"2"}, e.bodies(""))
		require.Len(t, e.cluster.Messages("events"), 1)
	}, testbroker.ManualClock(time.Time{}))
}

func TestTimersInVirtualTime(t *testing.T) {
	for name, c := range map[string]struct {
		delay time.Duration
		clock []testbroker.Option
	}{
		"sleep":   {delay: time.Minute},
		"advance": {delay: fortnight, clock: []testbroker.Option{manual}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				e := newEnv(t, sqlite, sqlite.newDSN(t), append(c.clock, testbroker.Virtual())...)
				e.ctx = t.Context()
				e.db.SetMaxOpenConns(1)
				e.withTimers()
				e.relay(e.store, sqlmq.WithPollInterval(250*time.Millisecond)) // the default
				pass := time.Sleep
				if c.clock != nil {
					pass = e.cluster.Advance
				}
				e.schedule("k", rocketmq.DelayFor(c.delay), message("k", "due"))
				pass(c.delay - time.Millisecond)
				require.Empty(t, e.bodies("k"))
				pass(100 * time.Millisecond)
				require.Equal(t, []string{"due"}, e.bodies("k"))
			})
		})
	}
}
