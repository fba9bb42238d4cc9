package sqlmqtest

import (
	"context"
	"database/sql"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/seed"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/sqlmq"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// invoicesOf sends three orders to a billing service on SQLite, and counts its invoices when it is idle.
func invoicesOf(t *testing.T, handler func(*sqlmq.Store) consumer.Handler, opts ...testbroker.Option) (n int) {
	synctest.Test(t, func(t *testing.T) {
		e := newEnv(t, sqlite, sqlite.newDSN(t), append(opts, testbroker.Virtual())...)
		e.db.SetMaxOpenConns(1)
		e.exec("CREATE TABLE invoices (order_id TEXT)")
		billing, err := consumer.NewPush(e.client, "billing", consumer.Subscribe("orders", selector.All(), handler(e.store)))
		require.NoError(t, err)
		e.cluster.Run(t, billing)
		shop, err := producer.New(e.cluster.Client(t))
		require.NoError(t, err)
		for _, id := range []string{"1001", "1002", "1003"} {
			_, err := shop.Send(t.Context(), &rocketmq.Message{Topic: "orders", Body: []byte(id)})
			require.NoError(t, err)
		}
		require.NoError(t, e.cluster.WaitIdle(t.Context()))
		e.ctx = t.Context() // that of newEnv ends too soon in virtual time
		n = e.count("invoices")
	})
	return n
}

// The same function passes a normal test, bills twice with Chaos, and once with Chaos and the inbox.
func TestChaosPassesWithInbox(t *testing.T) {
	t.Parallel()
	bill := func(ctx context.Context, tx *sql.Tx, m *rocketmq.MessageView) error {
		_, err := tx.ExecContext(ctx, `INSERT INTO invoices VALUES (?)`, string(m.Body))
		return err
	}
	withInbox := func(store *sqlmq.Store) consumer.Handler {
		inbox, err := sqlmq.NewInbox(store, "billing")
		require.NoError(t, err)
		return inbox.Each(bill)
	}
	require.Equal(t, 3, invoicesOf(t, withInbox, testbroker.Chaos(1)))
	require.Equal(t, 3, invoicesOf(t, withInbox, testbroker.Chaos(seed.Get(t)+1)))

	without := func(store *sqlmq.Store) consumer.Handler {
		return consumer.Each(func(ctx context.Context, m *rocketmq.MessageView) error {
			return store.Transact(ctx, func(ctx context.Context, tx *sql.Tx) error { return bill(ctx, tx, m) })
		})
	}
	require.Equal(t, 3, invoicesOf(t, without))
	require.Greater(t, invoicesOf(t, without, testbroker.Chaos(1)), 3)
}
