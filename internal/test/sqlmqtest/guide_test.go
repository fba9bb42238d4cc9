package sqlmqtest

// The manual and the READMEs quote this file.

import (
	"context"
	"database/sql"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"
	gormpg "gorm.io/driver/postgres"
	"gorm.io/gorm"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/contrib/pgxmq"
	"github.com/gorocketmq/rocketmq/event"
	"github.com/gorocketmq/rocketmq/internal/test/sqlmqtest/shopdb"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/sqlmq"
	"github.com/gorocketmq/rocketmq/sqlmq/outboxhttp"
)

type Order struct {
	ID string `db:"id"`
}

type Shipment struct {
	OrderID string `db:"order_id"`
}

// guide runs f with the tables of the guide.
func guide(t *testing.T, f func(t *testing.T, e *env, ctx context.Context, placed *rocketmq.Message)) {
	on(t, []target{postgres}, func(t *testing.T, e *env) {
		e.exec("CREATE TABLE orders (id TEXT); CREATE TABLE shipments (order_id TEXT)")
		f(t, e, e.ctx, message("1001", `{"ID":"1001"}`))
	})
}

// requireShipped checks that the order was written and sent, and that h takes effect once.
func (e *env) requireShipped(h consumer.Handler) {
	e.relay(e.store)
	e.untilSent()
	stored := e.cluster.Messages("orders")
	require.Len(e.t, stored, 1)
	for range 2 {
		require.NoError(e.t, h.Handle(consumer.Info{Group: "shipping"}.NewContext(e.ctx), stored))
	}
	require.Equal(e.t, 1, e.count("orders WHERE id = '1001'"))
	require.Equal(e.t, 1, e.count("shipments"))
}

func TestGuideOutboxAndInbox(t *testing.T) {
	guide(t, func(t *testing.T, e *env, ctx context.Context, _ *rocketmq.Message) {
		client, db := e.client, e.db
		store, err := sqlmq.New(client, db, sqlmq.PostgreSQL) // or MySQL, SQLite
		require.NoError(t, err)
		err = store.CreateTables(ctx)
		require.NoError(t, err)
		running, stop := context.WithCancel(ctx)
		done := background(func() error {
			ctx := running
			relay, err := sqlmq.NewRelay(store)
			if err != nil {
				return err
			}
			return relay.Run(ctx) // until ctx ends
		})
		err = store.Transact(ctx, func(ctx context.Context, tx *sql.Tx) error {
			if _, err := tx.ExecContext(ctx, `INSERT INTO orders VALUES ($1)`, "1001"); err != nil {
				return err
			}
			return store.Add(ctx, tx, &rocketmq.Message{Topic: "orders", ShardingKey: "1001", Body: []byte("1001")})
		})
		require.NoError(t, err)
		require.NoError(t, store.WaitSent(ctx))
		stop()
		require.NoError(t, <-done)

		inbox, err := sqlmq.NewInbox(store, sqlmq.PerGroup)
		handler := inbox.Each(func(ctx context.Context, tx *sql.Tx, m *rocketmq.MessageView) error {
			_, err := tx.ExecContext(ctx, `INSERT INTO shipments VALUES ($1)`, string(m.Body))
			return err
		})
		require.NoError(t, err)
		e.requireShipped(handler)
	})
}

func TestGuideTimers(t *testing.T) {
	on(t, []target{postgres}, func(t *testing.T, e *env) {
		e.exec("CREATE TABLE orders (id TEXT, state TEXT)")
		ctx, client, db, cluster := e.ctx, e.client, e.db, e.cluster
		store, err := sqlmq.New(client, db, sqlmq.PostgreSQL, sqlmq.WithTimers())
		require.NoError(t, err)
		require.NoError(t, store.CreateTables(ctx))
		e.relay(store)
		errTooLate := errors.New("too late")
		pay := func(id string) error {
			err = store.Transact(ctx, func(ctx context.Context, tx *sql.Tx) error {
				inTime, err := store.Cancel(ctx, tx, "orders", "expired", id)
				if err != nil {
					return err
				}
				if !inTime {
					return errTooLate
				}
				_, err = tx.ExecContext(ctx, `UPDATE orders SET state = 'paid' WHERE id = $1`, id)
				return err
			})
			return err
		}
		for _, id := range []string{"1001", "1002"} {
			err = store.Transact(ctx, func(ctx context.Context, tx *sql.Tx) error {
				if _, err := tx.ExecContext(ctx, `INSERT INTO orders VALUES ($1, 'open')`, id); err != nil {
					return err
				}
				expired := &rocketmq.Message{Topic: "orders", Tag: "expired", Body: []byte(id)}
				return store.Schedule(ctx, tx, id, rocketmq.DelayFor(15*time.Minute), expired) // or rocketmq.DeliverAt
			})
			require.NoError(t, err)
		}
		require.NoError(t, pay("1001"))
		cluster.Advance(15 * time.Minute)
		require.ErrorIs(t, pay("1002"), errTooLate)
		require.Equal(t, []string{"1002"}, e.bodies(""))

		confirm := event.Type[Order]{Topic: "events", Tag: "confirm"}
		sellers, err := consumer.NewPush(client, "sellers", consumer.Subscribe("events", selector.All(), e.inbox("sellers").Each(e.apply)))
		require.NoError(t, err)
		cluster.Run(t, sellers)
		shippedAt := cluster.Now().UTC()
		require.NoError(t, store.Transact(ctx, func(ctx context.Context, tx *sql.Tx) (err error) {
			var o *Order
			for _, o = range []*Order{{ID: "kept"}, {ID: "extended"}} {
				err = confirm.Schedule(ctx, store, tx, o.ID, rocketmq.DeliverAt(shippedAt.AddDate(0, 0, 14)), o)
				require.NoError(t, err)
			}
			inTime, err := confirm.Cancel(ctx, store, tx, o.ID)
			if err != nil {
				return err
			}
			if !inTime {
				return errTooLate
			}
			return confirm.Schedule(ctx, store, tx, o.ID, rocketmq.DeliverAt(shippedAt.AddDate(0, 0, 17)), o)
		}))
		cluster.Advance(14 * 24 * time.Hour) // stops at each timer, and lets the relay send its message
		require.NoError(t, cluster.WaitSettled(t.Context(), store))
		require.Equal(t, []string{`{"ID":"kept"}`}, e.effects())
	}, manual)
}

func TestGuideProducer(t *testing.T) {
	guide(t, func(t *testing.T, e *env, ctx context.Context, placed *rocketmq.Message) {
		store := e.store
		p, err := sqlmq.NewProducer(store, "shop")
		require.NoError(t, err)
		_, err = p.Send(ctx, placed, func(ctx context.Context, tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, `INSERT INTO orders VALUES ($1)`, "1001")
			return err
		})
		require.NoError(t, err)
		require.Equal(t, 1, e.count("orders"))
		require.Len(t, e.bodies("1001"), 1)
	})
}

func TestGuideGORM(t *testing.T) {
	guide(t, func(t *testing.T, e *env, ctx context.Context, placed *rocketmq.Message) {
		store, inbox := e.store, e.inbox("shipping")
		orm, err := gorm.Open(gormpg.New(gormpg.Config{Conn: e.db}))
		require.NoError(t, err)
		require.ErrorIs(t, orm.Transaction(func(tx *gorm.DB) error {
			require.NoError(t, store.Add(ctx, tx.Statement.ConnPool, placed))
			return errHandler
		}), errHandler)

		err = orm.WithContext(ctx).Transaction(func(tx *gorm.DB) error {
			if err := tx.Create(&Order{ID: "1001"}).Error; err != nil {
				return err
			}
			return store.Add(ctx, tx.Statement.ConnPool, placed)
		})
		handler := sqlmq.Typed(inbox, func(ctx context.Context, tx *sql.Tx, o *Order, _ *rocketmq.MessageView) error {
			session := orm.Session(&gorm.Session{Context: ctx, SkipDefaultTransaction: true})
			session.Statement.ConnPool = tx
			return session.Create(&Shipment{OrderID: o.ID}).Error
		})
		require.NoError(t, err)
		e.requireShipped(handler)
		require.Equal(t, 1, e.count("shipments s JOIN rocketmq_inbox i ON s.xmin = i.xmin"), "one transaction wrote both")
		require.NoError(t, orm.Create(&Order{ID: "1002"}).Error, "orm itself is not bound to it")
	})
}

func TestGuideSQLX(t *testing.T) {
	guide(t, func(t *testing.T, e *env, ctx context.Context, placed *rocketmq.Message) {
		store, inbox, dbx := e.store, e.inbox("shipping"), sqlx.NewDb(e.db, "pgx")
		tx := dbx.MustBeginTx(ctx, nil)
		tx.MustExecContext(ctx, `INSERT INTO orders VALUES ('1001')`)
		require.NoError(t, store.Add(ctx, tx, placed))
		require.NoError(t, tx.Commit())

		handler := sqlmq.Typed(inbox, func(ctx context.Context, tx *sql.Tx, o *Order, _ *rocketmq.MessageView) error {
			txx := &sqlx.Tx{Tx: tx, Mapper: dbx.Mapper}
			return txx.GetContext(ctx, new(Shipment), `INSERT INTO shipments VALUES ($1) RETURNING *`, o.ID)
		})
		e.requireShipped(handler)
	})
}

// Package shopdb is generated by sqlc.
func TestGuidePGX(t *testing.T) {
	guide(t, func(t *testing.T, e *env, ctx context.Context, placed *rocketmq.Message) {
		client, pool := e.client, e.pool()
		store, err := pgxmq.New(client, pool) // a *pgxpool.Pool
		require.NoError(t, err)
		defer store.Close()

		queries := shopdb.New(pool)
		err = store.Transact(ctx, func(ctx context.Context, tx pgx.Tx) error {
			if err := queries.WithTx(tx).CreateOrder(ctx, "1001"); err != nil {
				return err
			}
			return store.Add(ctx, tx, placed)
		})
		require.NoError(t, err)

		inbox, err := pgxmq.NewInbox(store, sqlmq.PerGroup)
		handler := pgxmq.Typed(inbox, func(ctx context.Context, tx pgx.Tx, o *Order, _ *rocketmq.MessageView) error {
			return queries.WithTx(tx).CreateShipment(ctx, o.ID)
		})
		require.NoError(t, err)
		e.requireShipped(handler)
		require.Equal(t, 1, e.count("shipments s JOIN rocketmq_inbox i ON s.xmin = i.xmin"), "one transaction wrote both")
	})
}

func TestGuideTesting(t *testing.T) {
	on(t, all, func(t *testing.T, e *env) {
		cluster, store := e.cluster, e.store
		relay, err := sqlmq.NewRelay(store)
		require.NoError(t, err)
		shipping, err := consumer.NewOrdered(e.client, "shipping", consumer.Subscribe("orders", selector.All(), e.inbox("shipping").Each(e.apply)))
		require.NoError(t, err)
		msgs, _ := numbered("k", 10)
		placeOrders := func() { e.add(msgs...) }

		cluster.Run(t, consumer.Combine(relay, shipping))
		placeOrders()
		require.NoError(t, cluster.WaitSettled(t.Context(), store))

		require.Len(t, e.effects(), 10)
	})
}

func (e *env) repairServer() *httptest.Server {
	mux, store := http.NewServeMux(), e.store
	mux.Handle("/outbox/", outboxhttp.Handler(store))
	s := httptest.NewServer(mux)
	e.t.Cleanup(s.Close)
	return s
}
