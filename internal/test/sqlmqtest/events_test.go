package sqlmqtest

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/event"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/sqlmq"
	"github.com/gorocketmq/rocketmq/testbroker"
)

var (
	opened = event.Type[string]{Topic: "orders", Tag: "opened"}
	closed = event.Type[string]{Topic: "orders", Tag: "closed"}
)

// eventViews returns messages whose id is their value. The two types take turns.
func eventViews(values ...string) (msgs []*rocketmq.MessageView) {
	for i, v := range values {
		tag := []string{opened.Tag, closed.Tag}[i%2]
		msgs = append(msgs, &rocketmq.MessageView{Topic: "orders", Tag: tag, ID: v, Body: fmt.Appendf(nil, "%q", v)})
	}
	return msgs
}

func handlerOf(routes ...event.Route) consumer.Handler {
	_, _, h := event.Router(routes).Subscription()
	return h
}

func outcomesOf(err error, n int) (all []rocketmq.ConsumeOutcome) {
	for i := range n {
		outcome, _ := consumer.OutcomeOf(consumer.ErrorOf(err, i))
		all = append(all, outcome)
	}
	return all
}

func TestEventWithAnEmptyBodyPassesOutboxAndTimers(t *testing.T) {
	text := event.Type[string]{
		Topic: "orders", Tag: "text",
		Marshal: func(v any) ([]byte, error) { return append([]byte(nil), *v.(*string)...), nil },
		Unmarshal: func(body []byte, v any) error {
			*v.(*string) = string(body)
			return nil
		},
	}
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		e.withTimers()
		require.NoError(t, e.store.Transact(e.ctx, func(ctx context.Context, tx *sql.Tx) error {
			return errors.Join(text.Add(ctx, e.store, tx, new("")), text.Schedule(ctx, e.store, tx, "k", rocketmq.DelayFor(0), new("")))
		}))
		e.relay(e.store)
		e.until("both are sent", func() bool { return len(e.bodies("")) == 2 })
		require.Equal(t, []string{"", ""}, e.bodies(""))
	}, testbroker.Apache("5.3.3"))
}

func TestOneTransactionForTheEventsOfACall(t *testing.T) {
	on(t, dialects, func(t *testing.T, e *env) {
		var order []string
		txs := map[*sql.Tx]bool{}
		book := func(ctx context.Context, tx *sql.Tx, v *string, _ *rocketmq.MessageView) error {
			order, txs[tx] = append(order, *v), true
			return e.effect(ctx, tx, *v)
		}
		e.store = e.newStore(sqlmq.WithIsolation(sql.LevelReadCommitted))
		in := e.inbox("g")
		h := handlerOf(opened.HandleOnce(in, book), closed.HandleOnce(in, book), event.OneTransaction())
		require.NoError(t, h.Handle(e.ctx, eventViews("d", "c", "b", "a")))
		require.Equal(t, []string{"d", "c", "b", "a"}, order)
		require.Len(t, txs, 1)

		separately := handlerOf(opened.HandleOnce(in, book), closed.HandleOnce(in, book))
		require.NoError(t, separately.Handle(e.ctx, eventViews("d", "c", "e", "f")))
		require.Len(t, txs, 3, "without OneTransaction, each new event has its own")
		require.NoError(t, h.Handle(e.ctx, eventViews("e", "f", "g")))
		require.Equal(t, []string{"a", "b", "c", "d", "e", "f", "g"}, e.effects())
	})
}

func TestFailureInOneTransactionHasTheOutcomesOfSingleEvents(t *testing.T) {
	on(t, dialects, func(t *testing.T, e *env) {
		for name, fail := range map[string]func(ctx context.Context, tx *sql.Tx) error{
			"error":       func(context.Context, *sql.Tx) error { return errHandler },
			"dead letter": func(context.Context, *sql.Tx) error { return consumer.DeadLetter(errHandler) },
			"postponed":   func(context.Context, *sql.Tx) error { return consumer.Postpone(time.Second, errHandler) },
			"acked":       func(context.Context, *sql.Tx) error { return consumer.Acked(1, nil) },
			"panic":       func(context.Context, *sql.Tx) error { panic("boom") },
			"statement": func(ctx context.Context, tx *sql.Tx) error {
				_, err := tx.ExecContext(ctx, "INSERT INTO effects VALUES (NULL)")
				return err
			},
		} {
			book := func(ctx context.Context, tx *sql.Tx, v *string, _ *rocketmq.MessageView) error {
				if err := e.effect(ctx, tx, *v); err != nil || *v != "c" {
					return err
				}
				return fail(ctx, tx)
			}
			try := func(group string, more ...event.Route) ([]rocketmq.ConsumeOutcome, []string) {
				e.exec("DELETE FROM effects")
				in := e.inbox(fmt.Sprint(group, databases.Add(1)))
				err := handlerOf(append(more, opened.HandleOnce(in, book), closed.HandleOnce(in, book))...).Handle(e.ctx, eventViews("a", "b", "c", "d"))
				return outcomesOf(err, 4), e.effects()
			}
			wantOutcomes, wantEffects := try("alone")
			require.Equal(t, []string{"a", "b"}, wantEffects, name)
			outcomes, effects := try("together", event.OneTransaction())
			require.Equal(t, wantOutcomes, outcomes, name)
			require.Equal(t, wantEffects, effects, name)
		}
	})
}

func TestBatchOfEventsTakesEffectOnce(t *testing.T) {
	on(t, dialects, func(t *testing.T, e *env) {
		var sizes []int
		h := handlerOf(event.BatchOnce(e.inbox("g"), func(ctx context.Context, tx *sql.Tx, events []event.Event[string]) error {
			sizes = append(sizes, len(events))
			for _, one := range events {
				if err := e.effect(ctx, tx, *one.Value); err != nil {
					return err
				}
			}
			return nil
		}, opened, closed))
		require.NoError(t, h.Handle(e.ctx, eventViews("a", "b")))
		require.NoError(t, h.Handle(e.ctx, eventViews("a", "b", "c", "d", "e")))
		require.Equal(t, []int{2, 3}, sizes)

		msgs := eventViews("f", "g", "h")
		msgs[1].Body = []byte("{")
		want := []rocketmq.ConsumeOutcome{rocketmq.ConsumeDone, rocketmq.ConsumeDeadLetter, rocketmq.ConsumeUntried}
		require.Equal(t, want, outcomesOf(h.Handle(e.ctx, msgs), 3))
		require.Equal(t, []string{"a", "b", "c", "d", "e", "f"}, e.effects())
	})
}

func TestEventsWithPGX(t *testing.T) {
	on(t, natives, func(t *testing.T, e *env) {
		s := e.native()
		in := e.nativeInbox(s, sqlmq.PerGroup)
		c, err := consumer.NewPush(e.client, "g", event.Router{
			opened.HandleOnce(in, func(ctx context.Context, tx pgx.Tx, v *string, _ *rocketmq.MessageView) error {
				return closed.Add(ctx, s, tx, v)
			}),
			event.BatchOnce(in, func(ctx context.Context, tx pgx.Tx, events []event.Event[string]) error {
				for _, one := range events {
					if err := nativeEffect(ctx, tx, *one.Value); err != nil {
						return err
					}
				}
				return nil
			}, closed),
			event.OneTransaction(),
		}.Subscribe(consumer.Batch(8), consumer.BatchWait(50*time.Millisecond)))
		require.NoError(t, err)
		e.cluster.Run(t, c)
		require.NoError(t, s.Transact(e.ctx, func(ctx context.Context, tx pgx.Tx) error {
			for _, v := range []string{"a", "b", "c"} {
				if err := opened.Add(ctx, s, tx, &v); err != nil {
					return err
				}
			}
			return nil
		}))
		e.relay(s.Store)
		require.NoError(t, e.cluster.WaitSettled(e.ctx, s))
		require.Equal(t, []string{"a", "b", "c"}, e.effects())
	})
}

func TestEventsRefuseOtherTransactions(t *testing.T) {
	on(t, natives, func(t *testing.T, e *env) {
		s := e.native()
		requireRefused := func(errs ...error) {
			for _, err := range errs {
				require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
				require.ErrorContains(t, err, "as its transaction")
			}
		}
		due := rocketmq.DelayFor(time.Hour)
		require.NoError(t, s.Transact(e.ctx, func(ctx context.Context, tx pgx.Tx) error {
			requireRefused(
				opened.Add(ctx, e.store, tx, new("a")),
				opened.Schedule(ctx, e.store, tx, "1", due, new("a")),
				errorOf(opened.Cancel(ctx, e.store, tx, "1")),
				opened.Add(ctx, s, e.db, new("a")),
			)
			require.ErrorIs(t, opened.Add(ctx, s, nil, new("a")), rocketmq.ErrInvalidOption)
			require.ErrorIs(t, opened.Add(ctx, (*sqlmq.Store)(nil), new(sql.Tx), new("a")), rocketmq.ErrInvalidOption)
			return nil
		}))
		require.Zero(t, e.count("rocketmq_outbox"))
	})
}

func TestInboxPerGroupContinuesNamedInboxes(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		require.NoError(t, e.inbox("billing").Each(e.apply).Handle(e.ctx, views("a")))
		h := e.inbox(sqlmq.PerGroup).Batch(func(ctx context.Context, tx *sql.Tx, msgs []*rocketmq.MessageView) error {
			for _, m := range msgs {
				if err := e.effect(ctx, tx, consumer.InfoOf(ctx).Group+" "+m.ID); err != nil {
					return err
				}
			}
			return nil
		})
		for _, group := range []string{"billing", "ledger", "billing", "ledger"} {
			require.NoError(t, h.Handle(consumer.Info{Group: group}.NewContext(e.ctx), views("a", "b")))
		}
		require.Equal(t, []string{"a", "billing b", "ledger a", "ledger b"}, e.effects())

		err := h.Handle(e.ctx, views("c", "d"))
		require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
		require.Equal(t, []rocketmq.ConsumeOutcome{rocketmq.ConsumeUntried, rocketmq.ConsumeUntried}, outcomesOf(err, 2))
		_, err = consumer.NewPush(e.client, "all", consumer.Broadcast(nil), consumer.Subscribe("orders", selector.All(), h))
		require.ErrorContains(t, err, "broadcasting")
	})
}

func TestNamedInboxServesOneGroupOfATopic(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		in := e.inbox("service")
		h := in.Each(e.apply)
		_, err := consumer.NewPush(e.client, "billing", consumer.Subscribe("orders", selector.All(), h))
		require.NoError(t, err)
		other, err := consumer.NewPush(e.client, "other", consumer.Subscribe("events", selector.All(), h))
		require.NoError(t, err, "keys of different topics never meet")

		nothing := func(context.Context, *sql.Tx, *string, *rocketmq.MessageView) error { return nil }
		_, err = consumer.NewOrdered(e.client, "ledger", event.Router{opened.HandleOnce(in, nothing)}.Subscribe())
		require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
		require.ErrorContains(t, err, `the groups "billing" and "ledger" share the inbox "service"`)
		require.ErrorIs(t, other.Subscribe("orders", selector.All(), h), rocketmq.ErrInvalidOption)

		err = h.Handle(consumer.Info{Group: "hidden"}.NewContext(e.ctx), views("a"))
		require.Equal(t, []rocketmq.ConsumeOutcome{rocketmq.ConsumeUntried}, outcomesOf(err, 1))
		require.Empty(t, e.effects())
	})
}

// The groups run in different processes. The second waits until an operator hands the name over.
func TestSecondGroupWithTheNameOfAnInboxWaits(t *testing.T) {
	on(t, dialects, func(t *testing.T, e *env) {
		handle := func(name, group, id string) error {
			in, err := sqlmq.NewInbox(e.newStore(), name)
			require.NoError(t, err)
			return in.Each(e.apply).Handle(consumer.Info{Group: group}.NewContext(e.ctx), views(id))
		}
		require.NoError(t, handle(sqlmq.PerGroup, "billing", "a"))
		require.NoError(t, handle("billing", "billing", "b"))
		err := handle("billing", "ledger", "a")
		require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
		require.True(t, postponed(err))

		e.exec(regexp.MustCompile(`DELETE FROM .* = -\d+`).FindString(err.Error()))
		require.NoError(t, handle("billing", "ledger", "a"))
		require.NoError(t, handle("billing", "ledger", "c"))
		require.True(t, postponed(handle("billing", "billing", "d")))
		require.Equal(t, []string{"a", "b", "c"}, e.effects())
	})
}

// Middleware runs the inbox in its own transaction, which has the only connection.
func TestGroupOfAnInboxIsRecordedInAnOuterTransaction(t *testing.T) {
	on(t, dialects, func(t *testing.T, e *env) {
		e.db.SetMaxOpenConns(1)
		handle := func(group string) error {
			return e.store.Transact(consumer.Info{Group: group}.NewContext(e.ctx), func(ctx context.Context, _ *sql.Tx) error {
				return e.inbox("shared").Each(e.apply).Handle(ctx, views("a"))
			})
		}
		require.NoError(t, handle("billing"))
		require.ErrorIs(t, handle("ledger"), rocketmq.ErrInvalidOption)
		require.NoError(t, handle("billing"))
	})
}

func TestNewGroupGetsTheEventsOfItsService(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		for i := range 40 {
			e.add(message("", fmt.Sprint(i)))
		}
		c, err := consumer.NewPop(e.client, "g", consumer.Subscribe("orders", selector.All(), e.inbox("g").Each(e.apply)))
		require.NoError(t, err)
		service := consumer.Combine(consumer.Combine(startsAfterRelay{c, e}))
		service.Add(sqlmq.NewRelay(e.store))
		e.cluster.EvictFromMemory()
		e.cluster.Run(t, service)
		require.NoError(t, e.cluster.WaitSettled(e.ctx, e.store))
		require.Len(t, e.effects(), 40)
	}, testbroker.Apache("5.3.2"))
}

// startsAfterRelay is a consumer that gives the relay a second to overtake it.
type startsAfterRelay struct {
	*consumer.Pop
	e *env
}

func (s startsAfterRelay) Run(ctx context.Context) error {
	soon, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if s.e.store.WaitSent(soon) == nil {
		s.e.cluster.EvictFromMemory()
	}
	return s.Pop.Run(ctx)
}

func TestRelayWaitsForANewGroupWhileItsBrokerHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newEnv(t, sqlite, sqlite.newDSN(t), testbroker.Virtual())
		e.ctx = t.Context()
		e.add(message("", "a"), message("", "b"))
		service := consumer.Combine()
		service.Add(sqlmq.NewRelay(e.store))
		service.Add(consumer.NewPush(e.client, "g", consumer.StartFrom(rocketmq.StrictLatest()),
			consumer.Subscribe("orders", selector.All(), e.inbox("g").Each(e.apply))))
		e.cluster.Freeze("broker-a")
		ctx, stop := context.WithCancel(e.ctx)
		done := background(func() error { return service.Run(ctx) })
		time.Sleep(25 * time.Second)
		e.cluster.Thaw("broker-a")
		time.Sleep(time.Minute)
		require.Equal(t, []string{"a", "b"}, e.effects())
		stop()
		require.NoError(t, <-done)
	})
}

type tenantKey struct{}

// countingSends counts how often a message passes the middleware.
type countingSends struct {
	rocketmq.Middleware
	calls atomic.Int32
}

type sendFunc = func(context.Context, *rocketmq.Message) (rocketmq.SendResult, error)

func (c *countingSends) WrapSend(next sendFunc) sendFunc {
	return c.Middleware.WrapSend(func(ctx context.Context, m *rocketmq.Message) (rocketmq.SendResult, error) {
		c.calls.Add(1)
		return next(ctx, m)
	})
}

func TestMiddlewareOfClientWrapsOutboxAndProducerOnce(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		tenants := &countingSends{Middleware: rocketmq.ContextProperty("tenant", tenantKey{})}
		s, err := sqlmq.New(e.cluster.Client(t, rocketmq.WithMiddleware(tenants)), e.db, e.dialect)
		require.NoError(t, err)
		p, err := sqlmq.NewProducer(s, "halves")
		require.NoError(t, err)
		ctx := context.WithValue(e.ctx, tenantKey{}, "acme")
		_, err = p.Send(ctx, message("", "half"), func(ctx context.Context, tx *sql.Tx) error { return s.Add(ctx, tx, message("", "added")) })
		require.NoError(t, err)
		e.relay(s)
		e.until("both are stored", func() bool { return len(e.cluster.Messages("orders")) == 2 })
		require.False(t, slices.ContainsFunc(e.cluster.Messages("orders"), func(m *rocketmq.MessageView) bool { return m.Properties.Get("tenant") != "acme" }))
		require.EqualValues(t, 2, tenants.calls.Load())
	})
}

func TestAddBesideFailingNestedCallIsNotLost(t *testing.T) {
	on(t, dialects, func(t *testing.T, e *env) {
		for _, ownContext := range []bool{true, false} {
			err := e.store.Transact(e.ctx, func(ctx context.Context, tx *sql.Tx) error {
				addCtx := map[bool]context.Context{true: ctx, false: e.ctx}[ownContext]
				require.ErrorIs(t, e.store.Transact(ctx, func(context.Context, *sql.Tx) error {
					require.NoError(t, <-background(func() error { return e.store.Add(addCtx, tx, message("", "beside")) }))
					return errHandler
				}), errHandler)
				return nil
			})
			require.ErrorContains(t, err, "may have undone an Add")
		}
		require.NoError(t, e.store.Transact(e.ctx, func(ctx context.Context, tx *sql.Tx) error {
			require.NoError(t, e.store.Add(ctx, tx, message("", "before")))
			require.ErrorIs(t, e.store.Transact(ctx, func(nested context.Context, tx *sql.Tx) error {
				require.NoError(t, e.store.Add(ctx, tx, message("", "undone, with the outer context")))
				require.NoError(t, <-background(func() error { return e.store.Add(nested, tx, message("", "undone")) }))
				return errHandler
			}), errHandler)
			return nil
		}))
		require.Equal(t, 1, e.count("rocketmq_outbox"))
	})
}

func TestOnlyTheEventThatHangsFails(t *testing.T) {
	const limit = 2 * time.Second
	perMessage := consumer.PerMessage(func(ctx context.Context, _ *rocketmq.MessageView, next func(context.Context) error) error {
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		return next(ctx)
	})
	for name, timeout := range map[string]consumer.HandlerOption{"call": consumer.WithHandlerTimeout(limit), "message": consumer.WithMiddleware(perMessage)} {
		t.Run(name, func(t *testing.T) {
			on(t, []target{postgres}, func(t *testing.T, e *env) {
				book := func(ctx context.Context, tx *sql.Tx, v *string, _ *rocketmq.MessageView) error {
					if *v == "hangs" {
						<-ctx.Done()
					}
					return e.effect(ctx, tx, *v)
				}
				for _, v := range eventViews("a", "hangs", "c") {
					e.add(&rocketmq.Message{Topic: "orders", Tag: opened.Tag, ShardingKey: "k", Body: v.Body})
				}
				e.relay(e.store)
				e.untilSent()
				router := event.Router{opened.HandleOnce(e.inbox("g"), book), event.OneTransaction()}
				c, err := consumer.NewOrdered(e.client, "g", router.Subscribe(), timeout, consumer.WithMaxAttempts(1), consumer.StartFrom(rocketmq.Earliest()))
				require.NoError(t, err)
				e.cluster.Run(t, c)
				require.NoError(t, e.cluster.WaitConsumed(e.ctx, "g", "orders", 3))
				require.Equal(t, []string{"a", "c"}, e.effects())
				require.Len(t, e.cluster.DeadLetters("g"), 1)
			})
		})
	}
}

func TestReaderOfDeadLettersMayShareTheInbox(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		in := e.inbox("g")
		e.consume(in.Each(func(context.Context, *sql.Tx, *rocketmq.MessageView) error { return consumer.DeadLetter(errHandler) }))
		e.send("a")
		e.until("there is a dead letter", func() bool { return len(e.cluster.DeadLetters("g")) == 1 })
		repair, err := consumer.NewPush(e.client, "repair", consumer.StartFrom(rocketmq.Earliest()), consumer.Subscribe("%DLQ%g", selector.All(), in.Each(e.apply)))
		require.NoError(t, err)
		e.cluster.Run(t, repair)
		e.until("it is repaired", func() bool { return e.count("effects") == 1 })
	})
}

func TestAddTakesATransactionThatIsNotHashable(t *testing.T) {
	on(t, []target{postgres}, func(t *testing.T, e *env) {
		type wrapper struct {
			pgx.Tx
			_ func()
		}
		s := e.native()
		require.NoError(t, s.Transact(e.ctx, func(ctx context.Context, tx pgx.Tx) error { return s.Add(ctx, wrapper{Tx: tx}, message("", "a")) }))
		require.Equal(t, 1, e.count("rocketmq_outbox"))
	})
}
