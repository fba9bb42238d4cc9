package sqlmqtest

import (
	"context"
	"database/sql"
	"encoding/xml"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/sqlmq"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func (e *env) inbox(group string, opts ...sqlmq.InboxOption) *sqlmq.Inbox {
	in, err := sqlmq.NewInbox(e.store, group, opts...)
	require.NoError(e.t, err)
	return in
}

// views returns messages whose id is their body.
func views(ids ...string) (msgs []*rocketmq.MessageView) {
	for _, id := range ids {
		msgs = append(msgs, &rocketmq.MessageView{Topic: "orders", ID: id, Body: []byte(id)})
	}
	return msgs
}

func (e *env) send(bodies ...string) {
	p, err := producer.New(e.client)
	require.NoError(e.t, err)
	for _, body := range bodies {
		_, err := p.Send(e.ctx, message("k", body))
		require.NoError(e.t, err)
	}
}

func (e *env) consume(h consumer.Handler, opts ...consumer.SubscribeOption) {
	c, err := consumer.NewPush(e.client, "g", consumer.Subscribe("orders", selector.All(), h, opts...), consumer.StartFrom(rocketmq.Earliest()))
	require.NoError(e.t, err)
	e.cluster.Run(e.t, c)
}

func TestInboxKeys(t *testing.T) {
	on(t, all, func(t *testing.T, e *env) {
		h := e.inbox("g").Each(e.apply)
		once := func(h consumer.Handler, why string, copies ...rocketmq.MessageView) {
			before := e.count("effects")
			for _, m := range append(copies, copies...) {
				require.NoError(t, h.Handle(e.ctx, []*rocketmq.MessageView{&m}))
			}
			require.Equal(t, before+1, e.count("effects"), why)
		}
		type view = rocketmq.MessageView
		body := []byte("x")
		once(h, "a redelivery", view{Topic: "orders", ID: "1", Body: body}, view{Topic: "orders", ID: "1", OffsetID: "2", Attempt: 2, Body: body})
		once(h, "another topic", view{Topic: "events", ID: "1", Body: body})
		once(e.inbox("G").Each(e.apply), "another group", view{Topic: "orders", ID: "1", Body: body})
		once(h, "the same id in a batch from Java", view{Topic: "orders", ID: "1", Body: []byte("y")})
		once(h, "no id from the sender", view{Topic: "orders", ID: "7", OffsetID: "7", Body: body},
			view{Topic: "orders", ID: "8", OffsetID: "8", Body: body, Properties: rocketmq.NewProperties(map[string]string{"ORIGIN_MESSAGE_ID": "7"})})

		h = e.inbox("g", sqlmq.WithKey(func(m *rocketmq.MessageView) string { return m.Tag })).Each(e.apply)
		long := strings.Repeat("k", 20_000)
		for _, key := range []string{"1", "a", "A", "a ", "a\x00", "\xff", long + "1", long + "2"} {
			once(h, key, view{Topic: "orders", ID: "1", Tag: key, Body: body}, view{Topic: "orders", ID: "2", Tag: key, Body: []byte("z")})
		}
		require.ErrorContains(t, h.Handle(e.ctx, views("no key")), "the key of the message is empty")
	})
}

// The second member waits for the first, and takes over if that fails.
func TestInboxTwoMembers(t *testing.T) {
	on(t, all, func(t *testing.T, e *env) {
		var want []string
		for _, level := range []sql.IsolationLevel{sql.LevelReadCommitted, sql.LevelRepeatableRead, sql.LevelSerializable} {
			in, err := sqlmq.NewInbox(e.newStore(sqlmq.WithIsolation(level)), "g")
			require.NoError(t, err)
			for _, outcome := range []error{nil, errHandler} {
				id := fmt.Sprint(len(want))
				want = append(want, id)
				inside, finish := make(chan struct{}), make(chan error, 1)
				first := background(func() error {
					return in.Each(func(ctx context.Context, tx *sql.Tx, m *rocketmq.MessageView) error {
						if err := e.apply(ctx, tx, m); err != nil {
							return err
						}
						close(inside)
						return receive(e, finish)
					}).Handle(e.ctx, views(id))
				})
				receive(e, inside)
				second := background(func() error { return in.Each(e.apply).Handle(e.ctx, views(id)) })
				e.untilBlocked()
				finish <- outcome
				require.ErrorIs(t, receive(e, first), outcome)
				require.NoError(t, receive(e, second))
			}
		}
		require.Equal(t, want, e.effects())
	})
}

// A send is retried, a redelivery follows the commit, and the dead letter is resent.
func TestInboxAcrossCopies(t *testing.T) {
	on(t, all, func(t *testing.T, e *env) {
		e.cluster.On(testbroker.SendMessage).Times(1).AfterApply().Reply(rocketmq.CodeSystemError, "lost")
		p, err := producer.New(e.client)
		require.NoError(t, err)
		order := message("k", "order")
		order.Properties = map[string]string{"tenant": "a", "region": "eu"}
		require.NoError(t, errorOf(p.Send(e.ctx, order)))
		require.Len(t, e.cluster.Messages("orders"), 2)
		e.relay(e.store)
		h := e.inbox("g").Each(func(ctx context.Context, tx *sql.Tx, m *rocketmq.MessageView) error {
			if err := e.apply(ctx, tx, m); err != nil {
				return err
			}
			return e.store.Add(ctx, tx, &rocketmq.Message{Topic: "events", Body: m.Body})
		})
		handled := make(chan error, 10)
		e.consume(consumer.HandlerFunc(func(ctx context.Context, msgs []*rocketmq.MessageView) error {
			handled <- h.Handle(ctx, msgs)
			switch m := msgs[0]; {
			case m.Queue.Topic == "orders" && m.Offset == 0:
				return consumer.RetryAfter(time.Second, errHandler)
			case m.Attempt == 2:
				return consumer.DeadLetter(errHandler)
			}
			return nil
		}))
		_, err = e.cluster.AdvanceToNext(e.ctx)
		require.NoError(t, err)
		a := admin.New(e.client)
		e.until("the name server lists the dead letter's topic", func() bool {
			_, err := a.Route(e.ctx, "%DLQ%g")
			return err == nil && len(e.cluster.DeadLetters("g")) == 1
		})
		_, err = a.Resend(e.ctx, "g")
		require.NoError(t, err)
		for range 4 {
			require.NoError(t, receive(e, handled))
		}
		e.untilSent()
		require.Equal(t, []string{"order"}, e.effects())
		require.Len(t, e.cluster.Messages("events"), 1)
	}, testbroker.ManualClock(time.Time{}))
}

func TestInboxBatch(t *testing.T) {
	on(t, all, func(t *testing.T, e *env) {
		var calls []string
		h := e.inbox("g").Batch(func(ctx context.Context, tx *sql.Tx, msgs []*rocketmq.MessageView) error {
			results, call := make(consumer.BatchError, len(msgs)), ""
			for i, m := range msgs {
				if call, results[i] = call+m.ID, e.apply(ctx, tx, m); m.ID == "!" {
					results[i] = errHandler
				}
			}
			calls = append(calls, call)
			return results
		})
		for _, ids := range []string{"ab", "bcdc", "ab"} {
			require.NoError(t, h.Handle(e.ctx, views(strings.Split(ids, "")...)))
		}
		err := h.Handle(e.ctx, views("a", "e", "!", "f"))
		require.ErrorIs(t, err, errHandler)
		require.ErrorContains(t, err, "first 2 messages done")
		require.Equal(t, []string{"ab", "cd", "e!f", "e", "!"}, calls)
		require.Equal(t, []string{"a", "b", "c", "d", "e"}, e.effects())
	})
}

// Whatever a handler returns, a message is done only if its effect is committed.
func TestInboxOutcomes(t *testing.T) {
	on(t, []target{sqlite}, func(t *testing.T, e *env) {
		first := map[string]func() error{
			"acked":  func() error { return consumer.Acked(5, errHandler) },
			"batch":  func() error { return fmt.Errorf("wrapped: %w", consumer.BatchError{nil, errHandler}) },
			"later":  func() error { return consumer.RetryAfter(time.Second, errHandler) },
			"panics": func() error { panic(errHandler) },
			"dead":   func() error { return consumer.DeadLetter(errHandler) },
		}
		for body := range first {
			e.send(body)
		}
		e.consume(e.inbox("g").Each(func(ctx context.Context, tx *sql.Tx, m *rocketmq.MessageView) error {
			if err := e.apply(ctx, tx, m); err != nil || m.Attempt > 1 {
				return err
			}
			return first[string(m.Body)]()
		}))
		require.NoError(t, e.cluster.WaitIdle(e.ctx))
		require.Empty(t, e.effects())
		e.cluster.Advance(time.Minute)
		require.NoError(t, e.cluster.WaitIdle(e.ctx))
		require.Equal(t, []string{"acked", "batch", "later", "panics"}, e.effects())
		require.Len(t, e.cluster.DeadLetters("g"), 1)
	}, testbroker.ManualClock(time.Time{}))
}

func TestInboxTypedAndOrdered(t *testing.T) {
	on(t, all, func(t *testing.T, e *env) {
		type order struct{ Name string }
		apply := func(ctx context.Context, tx *sql.Tx, o *order, _ *rocketmq.MessageView) error {
			return e.effect(ctx, tx, o.Name)
		}
		e.send(`{"Name":"a"}`, `null`, `{"Name":"b"}`)
		c, err := consumer.NewOrdered(e.client, "g", consumer.WithMaxAttempts(2), consumer.WithBackoff(time.Millisecond, time.Millisecond),
			consumer.Subscribe("orders", selector.All(), sqlmq.Typed(e.inbox("g"), apply), consumer.Batch(8)))
		require.NoError(t, err)
		e.cluster.Run(t, c)
		require.NoError(t, e.cluster.WaitConsumed(e.ctx, "g", "orders", 3))
		require.Contains(t, e.cluster.DeadLetters("g")[0].DecodeFailure(), "it is null")
		require.Equal(t, 2+1, e.cluster.DeadLetters("g")[0].Attempt, "it has had all its attempts")

		const text = "<order><Name>c</Name></order>"
		require.NoError(t, sqlmq.TypedWith(e.inbox("g"), xml.Unmarshal, apply).Handle(e.ctx, views(text, text)))
		require.Equal(t, []string{"a", "b", "c"}, e.effects())
	})
}

// Handlers remove expired keys, one batch at a time, and no others.
func TestInboxRetention(t *testing.T) {
	on(t, all, func(t *testing.T, e *env) {
		handle := func(s *sqlmq.Store, ids ...string) {
			in, err := sqlmq.NewInbox(s, "g")
			require.NoError(t, err)
			require.NoError(t, in.Batch(func(context.Context, *sql.Tx, []*rocketmq.MessageView) error { return nil }).Handle(e.ctx, views(ids...)))
		}
		_, old := numbered("old", 600)
		_, fresh := numbered("new", 256)
		s := e.newStore(sqlmq.WithRetention(24 * time.Hour))
		handle(s, old...)
		handle(e.newStore(sqlmq.WithRetention(7*day)), "kept for a week")
		e.exec("UPDATE rocketmq_inbox SET expires_ms = expires_ms - 25 * 3600000")
		handle(s, fresh...)
		require.Equal(t, 601+256-512, e.count("rocketmq_inbox"))
		handle(e.newStore(sqlmq.WithRetention(24*time.Hour)), "after a restart")
		require.Equal(t, 1+256+1, e.count("rocketmq_inbox"))
	})
}

// The cluster duplicates messages and loses acknowledgements. Each kind of consumer has each effect once.
func TestInboxWithEveryConsumer(t *testing.T) {
	on(t, []target{postgres, mariadb, sqlite}, func(t *testing.T, e *env) {
		const n = 30
		subscribe := func(group string, opts ...consumer.SubscribeOption) consumer.HandlerOption {
			return consumer.Subscribe("orders", selector.All(), e.inbox(group).Each(func(ctx context.Context, tx *sql.Tx, m *rocketmq.MessageView) error {
				return e.effect(ctx, tx, group+string(m.Body))
			}), opts...)
		}
		run := func(r testbroker.Runner, err error) {
			require.NoError(t, err)
			e.cluster.Run(t, r)
		}
		first := consumer.StartFrom(rocketmq.Earliest())
		run(consumer.NewPush(e.client, "push", subscribe("push"), first))
		run(consumer.NewOrdered(e.client, "ordered", subscribe("ordered", consumer.ByKey()), first))
		run(consumer.NewPop(e.client, "pop", subscribe("pop"), first))
		e.relay(e.store)
		for i := range n {
			e.add(message(fmt.Sprint(i%5), fmt.Sprint(i)))
		}
		e.untilSent()
		require.NoError(t, e.cluster.WaitIdle(e.ctx))
		require.Greater(t, len(e.cluster.Messages("orders")), n)
		require.Len(t, slices.Compact(e.effects()), 3*n)
		require.Len(t, e.effects(), 3*n)
	}, testbroker.Chaos(1))
}
