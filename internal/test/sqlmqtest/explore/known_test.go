// The services in this file are model-written. The faults of Explore were chosen with knowledge of their bugs.

package explore_test

import (
	"context"
	"database/sql"
	"errors"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/sqlmq"
)

var known = []service{
	{"noGuard", []string{"orders"}, noGuard},
	{"checkChargeMark", []string{"orders"}, checkChargeMark},
	{"markThenCharge", []string{"orders"}, markThenCharge},
	{"chargeInInbox", []string{"orders"}, chargeInInbox},
	{"refundBeforePayment", []string{"payments"}, refundBeforePayment},
	{"timeoutBeforePayment", []string{"payments", "timeouts"}, timeoutBeforePayment},
	{"sendInInbox", []string{"orders", "shipments"}, sendInInbox},
	{"failedSendIsLogged", []string{"orders", "shipments"}, failedSendIsLogged},
	{"commitThenSend", []string{"shipments"}, commitThenSend},
	{"workOnGoroutine", []string{"orders"}, workOnGoroutine},
}

const price = 4200

type view = *rocketmq.MessageView

func orderMessage(topic, tag string) *rocketmq.Message {
	return &rocketmq.Message{Topic: topic, Tag: tag, Body: []byte("1001")}
}

// facts creates the table in which these services record what has happened to their only order.
func (e *env) facts() { e.setup(`CREATE TABLE facts (kind text NOT NULL)`) }

func record(ctx context.Context, db sqlmq.Execer, kind string) error {
	_, err := db.ExecContext(ctx, `INSERT INTO facts VALUES ($1)`, kind)
	return err
}

func isRecorded(ctx context.Context, tx *sql.Tx, kind string) (found bool, err error) {
	err = tx.QueryRowContext(ctx, `SELECT count(*) > 0 FROM facts WHERE kind = $1`, kind).Scan(&found)
	return found, err
}

func (e *env) recorded(kind string) int64 {
	return e.number(`SELECT count(*) FROM facts WHERE kind = '` + kind + `'`)
}

// add commits a message to the outbox. The test requires that to succeed.
func (e *env) add(m *rocketmq.Message) {
	require.NoError(e.t, e.store.Transact(e.ctx, func(ctx context.Context, tx *sql.Tx) error {
		return e.store.Add(ctx, tx, m)
	}))
}

func (e *env) once(group string, f func(context.Context, *sql.Tx, view) error, opts ...sqlmq.InboxOption) consumer.Handler {
	inbox, err := sqlmq.NewInbox(e.store, group, opts...)
	require.NoError(e.t, err)
	return inbox.Each(f)
}

// charge takes 50 ms, and then has its effect. Without a key, each call charges.
func (e *env) charge(ctx context.Context, key string) error {
	if err := travel(ctx, 50*time.Millisecond); err != nil {
		return err
	}
	e.payments.mu.Lock()
	defer e.payments.mu.Unlock()
	if key == "" {
		e.payments.byKey[key] += price
	} else {
		e.payments.byKey[key] = price
	}
	return nil
}

// keyUnless returns an idempotency key, or none with the bug.
func keyUnless(bug bool, m view) string {
	if bug {
		return ""
	}
	return string(m.Body)
}

func (e *env) requireOneCharge() {
	e.add(orderMessage("orders", "placed"))
	e.settle()
	require.EqualValues(e.t, price, e.payments.net())
}

func (e *env) ship(opts ...sqlmq.InboxOption) {
	e.facts()
	e.consume("shipping", "shipments", e.once("shipping", func(ctx context.Context, tx *sql.Tx, _ view) error {
		return record(ctx, tx, "parcel")
	}, opts...))
}

// noGuard has no guard against duplicates.
func noGuard(e *env, bug bool) {
	e.facts()
	handler := e.once("billing", func(ctx context.Context, tx *sql.Tx, _ view) error { return record(ctx, tx, "credit") })
	if bug {
		handler = consumer.Each(func(ctx context.Context, _ view) error { return record(ctx, e.db, "credit") })
	}
	e.consume("billing", "orders", handler)
	e.add(orderMessage("orders", "placed"))
	e.settle()
	require.EqualValues(e.t, 1, e.recorded("credit"))
}

// checkChargeMark checks for a mark, charges, and then sets the mark.
func checkChargeMark(e *env, bug bool) {
	e.consume("billing", "orders", consumer.Each(func(ctx context.Context, m view) error {
		if _, seen := e.cache.keys.Load("seen"); seen {
			return nil
		}
		if err := e.charge(ctx, keyUnless(bug, m)); err != nil {
			return err
		}
		e.cache.keys.Store("seen", true)
		return nil
	}))
	e.requireOneCharge()
}

// markThenCharge sets its mark before the charge.
func markThenCharge(e *env, bug bool) {
	e.consume("billing", "orders", consumer.Each(func(ctx context.Context, m view) error {
		if _, seen := e.cache.keys.LoadOrStore("seen", true); seen && bug {
			return nil
		}
		return e.charge(ctx, string(m.Body))
	}))
	e.requireOneCharge()
}

// chargeInInbox trusts the inbox with a charge that no rollback undoes.
func chargeInInbox(e *env, bug bool) {
	e.consume("billing", "orders", e.once("billing", func(ctx context.Context, _ *sql.Tx, m view) error {
		return e.charge(ctx, keyUnless(bug, m))
	}))
	e.requireOneCharge()
}

// refundBeforePayment drops a refund whose payment it does not know yet.
func refundBeforePayment(e *env, bug bool) {
	e.facts()
	e.consume("ledger", "payments", e.once("ledger", func(ctx context.Context, tx *sql.Tx, m view) error {
		paid, err := isRecorded(ctx, tx, "paid")
		switch {
		case err != nil:
			return err
		case m.Tag == "paid" || paid:
			return record(ctx, tx, m.Tag)
		case bug:
			return nil
		}
		return errors.New("not paid yet")
	}))
	e.add(orderMessage("payments", "paid"))
	e.settle()
	e.add(orderMessage("payments", "refunded"))
	e.settle()
	require.EqualValues(e.t, 1, e.recorded("refunded"))
}

// timeoutBeforePayment keeps a payment for an order that its timeout has closed.
func timeoutBeforePayment(e *env, bug bool) {
	e.facts()
	e.consume("checkout", "payments", e.once("checkout", func(ctx context.Context, tx *sql.Tx, _ view) error {
		closed, err := isRecorded(ctx, tx, "closed")
		switch {
		case err != nil:
			return err
		case !closed:
			return record(ctx, tx, "paid")
		case bug:
			return nil
		}
		return record(ctx, tx, "refunded")
	}))
	e.consume("expiry", "timeouts", e.once("expiry", func(ctx context.Context, tx *sql.Tx, _ view) error {
		paid, err := isRecorded(ctx, tx, "paid")
		if err != nil || paid {
			return err
		}
		return record(ctx, tx, "closed")
	}))
	due := orderMessage("timeouts", "due")
	due.Delay = rocketmq.DelayFor(30 * time.Second)
	e.add(due)
	e.add(orderMessage("payments", "paid"))
	e.sleep(time.Minute)
	e.settle()
	require.EqualValues(e.t, 1, e.recorded("paid")+e.recorded("refunded"))
}

// sendInInbox sends directly from a transaction that may roll back.
func sendInInbox(e *env, bug bool) {
	e.ship()
	e.consume("billing", "orders", e.once("billing", func(ctx context.Context, tx *sql.Tx, _ view) error {
		if !bug {
			return e.store.Add(ctx, tx, orderMessage("shipments", "ship"))
		}
		_, err := e.producer.Send(ctx, orderMessage("shipments", "ship"))
		return err
	}))
	e.add(orderMessage("orders", "placed"))
	e.settle()
	require.EqualValues(e.t, 1, e.recorded("parcel"))
}

// failedSendIsLogged reports success after its send has failed.
func failedSendIsLogged(e *env, bug bool) {
	e.ship(sqlmq.WithKey(func(m view) string { return string(m.Body) }))
	e.consume("billing", "orders", consumer.Each(func(ctx context.Context, _ view) error {
		_, err := e.producer.Send(ctx, orderMessage("shipments", "ship"))
		if bug {
			return nil
		}
		return err
	}))
	e.add(orderMessage("orders", "placed"))
	e.settle()
	require.EqualValues(e.t, 1, e.recorded("parcel"))
}

// commitThenSend writes an order, and then sends its message. Whether the customer has got an error or not, each order must be shipped.
func commitThenSend(e *env, bug bool) {
	e.ship()
	if bug {
		require.NoError(e.t, record(e.ctx, e.db, "order"))
		_, _ = e.producer.Send(e.ctx, orderMessage("shipments", "ship"))
	} else {
		_ = e.store.Transact(e.ctx, func(ctx context.Context, tx *sql.Tx) error {
			return errors.Join(record(ctx, tx, "order"), e.store.Add(ctx, tx, orderMessage("shipments", "ship")))
		})
	}
	e.settle()
	require.Equal(e.t, e.recorded("order"), e.recorded("parcel"))
}

// workOnGoroutine reports success and charges in the background. Only a restart loses that work, so Explore cannot find it.
func workOnGoroutine(e *env, bug bool) {
	e.consume("billing", "orders", consumer.Each(func(ctx context.Context, m view) error {
		if !bug {
			return e.charge(ctx, string(m.Body))
		}
		e.background.Go(func() { _ = e.charge(context.Background(), string(m.Body)) })
		return nil
	}))
	e.add(orderMessage("orders", "placed"))
	e.settle()
	e.background.Wait()
	require.EqualValues(e.t, price, e.payments.net())
}
