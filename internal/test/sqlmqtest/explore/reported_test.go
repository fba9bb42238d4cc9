// The services in this file are model-written from public reports, without
// knowledge of Explore's faults. Each has one
// bug of the reported kind, which its ordinary test misses, and the repair.
// Only the kind of bug comes from a report; the business and the code do not.

package explore_test

import (
	"context"
	"crypto/rand"
	"database/sql"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/sqlmq"
)

var reported = []service{
	{"creditWithoutDeduplication", []string{"invoices"}, creditWithoutDeduplication},
	{"freshIdempotencyKey", []string{"orders"}, freshIdempotencyKey},
	{"markedBeforeDone", []string{"purchases"}, markedBeforeDone},
	{"sendAfterCommit", []string{"orders"}, sendAfterCommit},
	{"sendBeforeCommit", []string{"bookings"}, sendBeforeCommit},
	{"staleEventWins", []string{"subscriptions"}, staleEventWins},
	{"swallowedError", []string{"signups"}, swallowedError},
	{"checkThenAct", []string{"returns"}, checkThenAct},
	{"lostUpdate", []string{"topups"}, lostUpdate},
	{"paymentAfterExpiry", []string{"payments", "expiries"}, paymentAfterExpiry},
}

// creditWithoutDeduplication adds credit for each paid invoice. The bug is that
// nothing records the invoice, so a second delivery adds the credit again. The
// repair is an inbox with the invoice as its key.
//
// Report: https://github.com/wasp-lang/open-saas/issues/688
func creditWithoutDeduplication(e *env, bug bool) {
	e.setup(
		`CREATE TABLE accounts (customer text PRIMARY KEY, cents bigint NOT NULL)`,
		`INSERT INTO accounts VALUES ('ann', 0)`)
	credit := func(ctx context.Context, tx *sql.Tx, ev *event, _ *rocketmq.MessageView) error {
		_, err := tx.ExecContext(ctx, `UPDATE accounts SET cents = cents + $1 WHERE customer = $2`, ev.Cents, ev.Customer)
		return err
	}
	if bug {
		e.consume("credits", "invoices", consumer.Typed(func(ctx context.Context, ev *event, m *rocketmq.MessageView) error {
			return e.store.Transact(ctx, func(ctx context.Context, tx *sql.Tx) error {
				return credit(ctx, tx, ev, m)
			})
		}))
	} else {
		e.consume("credits", "invoices", sqlmq.Typed(e.inbox("credits"), credit))
	}

	invoice := event{ID: "invoice-1", Customer: "ann", Cents: 1000}
	e.pay(invoice)
	e.publish("invoices", invoice)
	e.settle()
	require.Equal(e.t, e.payments.net(), e.number(`SELECT cents FROM accounts`), "the credit equals what was paid")
}

// freshIdempotencyKey charges an order and then marks it as paid. The bug is
// that each attempt makes up a new idempotency key, so the provider takes a
// retry for another payment. The repair derives the key from the order.
//
// Report: https://github.com/square/square-mcp-server/issues/31
func freshIdempotencyKey(e *env, bug bool) {
	e.setup(
		`CREATE TABLE orders (id text PRIMARY KEY, status text NOT NULL)`,
		`INSERT INTO orders VALUES ('order-1', 'placed')`)
	e.consume("billing", "orders", consumer.Typed(func(ctx context.Context, ev *event, _ *rocketmq.MessageView) error {
		var status string
		err := e.db.QueryRowContext(ctx, `SELECT status FROM orders WHERE id = $1`, ev.ID).Scan(&status)
		if err != nil {
			return err
		}
		if status == "paid" {
			return nil
		}
		key := "charge-" + ev.ID
		if bug {
			key = rand.Text()
		}
		if err := e.payments.charge(ctx, key, ev.Cents); err != nil {
			return err
		}
		_, err = e.db.ExecContext(ctx, `UPDATE orders SET status = 'paid' WHERE id = $1`, ev.ID)
		return err
	}))

	e.publish("orders", event{ID: "order-1", Cents: 4200})
	e.settle()
	require.EqualValues(e.t, 1, e.number(`SELECT count(*) FROM orders WHERE status = 'paid'`), "the order is paid")
	require.EqualValues(e.t, 4200, e.payments.net(), "the customer pays the price")
}

// markedBeforeDone issues a gift card for each purchase. The bug is that the
// purchase is marked as seen before the card is stored, so the retry of a failed
// attempt is skipped as a duplicate. The repair commits the mark with the card.
//
// Report: https://github.com/dj-stripe/dj-stripe/issues/832
func markedBeforeDone(e *env, bug bool) {
	e.setup(`CREATE TABLE gift_cards (code text PRIMARY KEY, purchase text NOT NULL, cents bigint NOT NULL)`)
	issue := func(ctx context.Context, tx *sql.Tx, ev *event, _ *rocketmq.MessageView) error {
		_, err := tx.ExecContext(ctx, `INSERT INTO gift_cards VALUES ($1, $2, $3)`, rand.Text(), ev.ID, ev.Cents)
		return err
	}
	if bug {
		e.consume("cards", "purchases", consumer.Typed(func(ctx context.Context, ev *event, m *rocketmq.MessageView) error {
			first, err := e.cache.add(ctx, "seen:"+ev.ID)
			if err != nil || !first {
				return err
			}
			return e.store.Transact(ctx, func(ctx context.Context, tx *sql.Tx) error {
				return issue(ctx, tx, ev, m)
			})
		}))
	} else {
		e.consume("cards", "purchases", sqlmq.Typed(e.inbox("cards"), issue))
	}

	purchase := event{ID: "purchase-1", Cents: 5000}
	e.pay(purchase)
	e.publish("purchases", purchase)
	e.settle()
	issued := e.number(`SELECT coalesce(sum(cents), 0) FROM gift_cards`)
	require.Equal(e.t, e.payments.net(), issued, "the cards are worth what was paid")
}

// sendAfterCommit stores an order and tells the warehouse. The bug is that it
// sends after the commit: if the send fails, the client's retry finds the order,
// and the warehouse never hears of it. The repair is the outbox.
//
// Report: https://github.com/eclipse-dirigible/dirigible/issues/6816
func sendAfterCommit(e *env, bug bool) {
	e.setup(
		`CREATE TABLE orders (id text PRIMARY KEY, cents bigint NOT NULL)`,
		`CREATE TABLE shipments (order_id text PRIMARY KEY)`)
	place := func(ctx context.Context, order event) error {
		var created bool
		err := e.store.Transact(ctx, func(ctx context.Context, tx *sql.Tx) error {
			var err error
			created, err = changed(ctx, tx, `INSERT INTO orders VALUES ($1, $2) ON CONFLICT DO NOTHING`, order.ID, order.Cents)
			if err != nil {
				return err
			}
			if created && !bug {
				return e.store.Add(ctx, tx, order.message("orders"))
			}
			return nil
		})
		if err != nil {
			return err
		}
		if created && bug {
			_, err = e.producer.Send(ctx, order.message("orders"))
		}
		return err
	}
	e.consume("warehouse", "orders", consumer.Typed(func(ctx context.Context, ev *event, _ *rocketmq.MessageView) error {
		_, err := e.db.ExecContext(ctx, `INSERT INTO shipments VALUES ($1) ON CONFLICT DO NOTHING`, ev.ID)
		return err
	}))

	e.retry(func(ctx context.Context) error { return place(ctx, event{ID: "order-1", Cents: 4200}) })
	e.settle()
	require.EqualValues(e.t, 1, e.number(`SELECT count(*) FROM orders`), "the order is stored")
	require.EqualValues(e.t, 1, e.number(`SELECT count(*) FROM shipments`), "the order is shipped")
}

// sendBeforeCommit stores a booking and has it charged. The bug is that it sends
// inside the transaction, so a booking that is rolled back is charged all the
// same. The repair is the outbox.
//
// Report: https://github.com/frappe/erpnext/pull/35588
func sendBeforeCommit(e *env, bug bool) {
	e.setup(`CREATE TABLE bookings (id text PRIMARY KEY, cents bigint NOT NULL)`)
	book := func(ctx context.Context, cents int64) error {
		booking := event{ID: rand.Text(), Cents: cents}
		return e.store.Transact(ctx, func(ctx context.Context, tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, `INSERT INTO bookings VALUES ($1, $2)`, booking.ID, booking.Cents)
			if err != nil {
				return err
			}
			if bug {
				_, err = e.producer.Send(ctx, booking.message("bookings"))
				return err
			}
			return e.store.Add(ctx, tx, booking.message("bookings"))
		})
	}
	e.consume("billing", "bookings", consumer.Typed(func(ctx context.Context, ev *event, _ *rocketmq.MessageView) error {
		return e.payments.charge(ctx, ev.ID, ev.Cents)
	}))

	// A guest who gets an error books again, and that is a new booking.
	e.retry(func(ctx context.Context) error { return book(ctx, 9000) })
	e.settle()
	booked := e.number(`SELECT coalesce(sum(cents), 0) FROM bookings`)
	require.Positive(e.t, booked, "the booking is stored")
	require.Equal(e.t, booked, e.payments.net(), "guests pay for the bookings that exist")
}

// staleEventWins keeps a copy of each subscription's status. The bug is that the
// event which is handled last wins, so a late one locks a paying customer out.
// The repair applies only newer versions.
//
// Report: https://github.com/laravel/cashier-stripe/issues/1201
func staleEventWins(e *env, bug bool) {
	e.setup(`CREATE TABLE subscriptions (customer text PRIMARY KEY, status text NOT NULL, version bigint NOT NULL)`)
	upsert := `INSERT INTO subscriptions VALUES ($1, $2, $3)
		ON CONFLICT (customer) DO UPDATE SET status = excluded.status, version = excluded.version`
	if !bug {
		upsert += ` WHERE subscriptions.version < excluded.version`
	}
	apply := func(ctx context.Context, tx *sql.Tx, ev *event, _ *rocketmq.MessageView) error {
		_, err := tx.ExecContext(ctx, upsert, ev.Customer, ev.Status, ev.Version)
		return err
	}
	e.consume("access", "subscriptions", sqlmq.Typed(e.inbox("access"), apply))

	e.publish("subscriptions", event{ID: "event-1", Customer: "ann", Status: "incomplete", Version: 1})
	e.sleep(time.Second) // The first payment clears.
	e.publish("subscriptions", event{ID: "event-2", Customer: "ann", Status: "active", Version: 2})
	e.settle()
	active := e.number(`SELECT count(*) FROM subscriptions WHERE status = 'active'`)
	require.EqualValues(e.t, 1, active, "a customer who has paid has access")
}

// swallowedError grants each new customer a bonus. The bug is that the handler
// logs every error and reports success, so a passing failure of the database
// loses the bonus. The repair returns the error.
//
// Report: https://github.com/JiRaska/open-bank-oss/pull/5699
func swallowedError(e *env, bug bool) {
	e.setup(`CREATE TABLE bonuses (customer text PRIMARY KEY, cents bigint NOT NULL)`)
	e.consume("onboarding", "signups", consumer.Typed(func(ctx context.Context, ev *event, _ *rocketmq.MessageView) error {
		_, err := e.db.ExecContext(ctx, `INSERT INTO bonuses VALUES ($1, 500) ON CONFLICT DO NOTHING`, ev.Customer)
		if err != nil && bug {
			e.t.Logf("skipping %s: %v", ev.ID, err)
			return nil
		}
		return err
	}))

	e.publish("signups", event{ID: "signup-1", Customer: "ann"})
	e.settle()
	require.EqualValues(e.t, 500, e.number(`SELECT coalesce(sum(cents), 0) FROM bonuses`), "the customer has one bonus")
}

// checkThenAct refunds a returned order as store credit. The bug is that it
// checks the status in one step and refunds in another, so two deliveries that
// overlap both refund. The repair refunds only if it has changed the status.
//
// Report: https://github.com/nitin27may/e-commerce-agents/issues/28
func checkThenAct(e *env, bug bool) {
	e.setup(
		`CREATE TABLE orders (id text PRIMARY KEY, status text NOT NULL)`,
		`CREATE TABLE accounts (customer text PRIMARY KEY, cents bigint NOT NULL)`,
		`INSERT INTO orders VALUES ('order-1', 'paid')`,
		`INSERT INTO accounts VALUES ('ann', 0)`)
	e.consume("refunds", "returns", consumer.Typed(func(ctx context.Context, ev *event, _ *rocketmq.MessageView) error {
		var status string
		err := e.db.QueryRowContext(ctx, `SELECT status FROM orders WHERE id = $1`, ev.ID).Scan(&status)
		if err != nil {
			return err
		}
		if status == "refunded" {
			return nil
		}
		cents, err := e.payments.amount(ctx, ev.ID)
		if err != nil {
			return err
		}
		return e.store.Transact(ctx, func(ctx context.Context, tx *sql.Tx) error {
			won, err := changed(ctx, tx, `UPDATE orders SET status = 'refunded' WHERE id = $1 AND status = 'paid'`, ev.ID)
			if err != nil {
				return err
			}
			if !won && !bug {
				return nil
			}
			_, err = tx.ExecContext(ctx, `UPDATE accounts SET cents = cents + $1 WHERE customer = $2`, cents, ev.Customer)
			return err
		})
	}))

	order := event{ID: "order-1", Customer: "ann", Cents: 4200}
	e.pay(order)
	e.publish("returns", order)
	e.settle()
	require.Equal(e.t, e.payments.net(), e.number(`SELECT cents FROM accounts`), "the refund equals what was paid")
}

// lostUpdate adds each top-up to a wallet once. The bug is that it writes back a
// balance that it has read earlier, which erases a top-up that was handled
// meanwhile. The repair lets the database add.
//
// Reports: https://github.com/buggyblues/shadow/pull/157 and
// https://github.com/Bike4Mind/bike4mind/pull/2455
func lostUpdate(e *env, bug bool) {
	e.setup(
		`CREATE TABLE wallets (customer text PRIMARY KEY, cents bigint NOT NULL)`,
		`CREATE TABLE topups (id text PRIMARY KEY)`,
		`INSERT INTO wallets VALUES ('ann', 0)`)
	e.consume("wallets", "topups", consumer.Typed(func(ctx context.Context, ev *event, _ *rocketmq.MessageView) error {
		var balance int64
		err := e.db.QueryRowContext(ctx, `SELECT cents FROM wallets WHERE customer = $1`, ev.Customer).Scan(&balance)
		if err != nil {
			return err
		}
		cents, err := e.payments.amount(ctx, ev.ID)
		if err != nil {
			return err
		}
		return e.store.Transact(ctx, func(ctx context.Context, tx *sql.Tx) error {
			first, err := changed(ctx, tx, `INSERT INTO topups VALUES ($1) ON CONFLICT DO NOTHING`, ev.ID)
			if err != nil || !first {
				return err
			}
			if bug {
				_, err = tx.ExecContext(ctx, `UPDATE wallets SET cents = $1 WHERE customer = $2`, balance+cents, ev.Customer)
				return err
			}
			_, err = tx.ExecContext(ctx, `UPDATE wallets SET cents = cents + $1 WHERE customer = $2`, cents, ev.Customer)
			return err
		})
	}))

	for _, topup := range []event{
		{ID: "topup-1", Customer: "ann", Cents: 1000},
		{ID: "topup-2", Customer: "ann", Cents: 2500},
	} {
		e.pay(topup)
		e.publish("topups", topup)
		e.sleep(time.Second) // The customer returns to the form.
	}
	e.settle()
	require.Equal(e.t, e.payments.net(), e.number(`SELECT cents FROM wallets`), "the wallet holds what was paid in")
}

// paymentAfterExpiry cancels an order that is not paid in time. The bug is that
// a payment which is handled after the cancellation is ignored, so the shop
// keeps both the money and the goods. The repair refunds such a payment.
//
// Reports: https://github.com/woocommerce/woocommerce/issues/21083 and
// https://github.com/coreshop/CoreShop/issues/2529
func paymentAfterExpiry(e *env, bug bool) {
	const timeToPay = time.Minute
	e.setup(`CREATE TABLE orders (id text PRIMARY KEY, cents bigint NOT NULL, status text NOT NULL)`)
	place := func(ctx context.Context, order event) error {
		return e.store.Transact(ctx, func(ctx context.Context, tx *sql.Tx) error {
			created, err := changed(ctx, tx, `INSERT INTO orders VALUES ($1, $2, 'unpaid') ON CONFLICT DO NOTHING`, order.ID, order.Cents)
			if err != nil || !created {
				return err
			}
			expiry := order.message("expiries")
			expiry.Delay = rocketmq.DelayFor(timeToPay)
			return e.store.Add(ctx, tx, expiry)
		})
	}
	e.consume("expiry", "expiries", consumer.Typed(func(ctx context.Context, ev *event, _ *rocketmq.MessageView) error {
		_, err := e.db.ExecContext(ctx, `UPDATE orders SET status = 'cancelled' WHERE id = $1 AND status = 'unpaid'`, ev.ID)
		return err
	}))
	e.consume("checkout", "payments", consumer.Typed(func(ctx context.Context, ev *event, _ *rocketmq.MessageView) error {
		_, err := e.db.ExecContext(ctx, `UPDATE orders SET status = 'paid' WHERE id = $1 AND status = 'unpaid'`, ev.ID)
		if err != nil || bug {
			return err
		}
		// The order is now paid or cancelled, and both are final.
		var status string
		err = e.db.QueryRowContext(ctx, `SELECT status FROM orders WHERE id = $1`, ev.ID).Scan(&status)
		if err != nil {
			return err
		}
		if status == "cancelled" {
			return e.payments.refund(ctx, "refund-"+ev.ID, ev.Cents)
		}
		return nil
	}))

	// One customer pays in time, and the other never does.
	paid := event{ID: "order-1", Cents: 4200}
	abandoned := event{ID: "order-2", Cents: 1500}
	e.retry(func(ctx context.Context) error { return place(ctx, paid) })
	e.retry(func(ctx context.Context) error { return place(ctx, abandoned) })
	e.pay(paid)
	e.publish("payments", paid)
	e.settle() // The expiries have left the outbox.
	e.sleep(timeToPay + 5*time.Second)
	e.settle()
	require.Zero(e.t, e.number(`SELECT count(*) FROM orders WHERE status = 'unpaid'`), "each order is paid or cancelled")
	sold := e.number(`SELECT coalesce(sum(cents), 0) FROM orders WHERE status = 'paid'`)
	require.Equal(e.t, sold, e.payments.net(), "the shop keeps money only for the goods that it has sold")
}
