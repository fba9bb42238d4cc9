package sqlmq_test

import (
	"database/sql"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/sqlmq"
)

func TestInvalidOptions(t *testing.T) {
	invalid := func(err error, texts ...string) {
		t.Helper()
		require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
		for _, text := range texts {
			require.ErrorContains(t, err, text)
		}
	}
	_, err := sqlmq.New(nil, nil, 0, nil, sqlmq.WithRetention(time.Hour), sqlmq.WithIsolation(99), sqlmq.WithMiddleware(nil))
	invalid(err, "client is nil", "database is nil", "Dialect(0)", "WithRetention", "WithIsolation", "WithMiddleware")
	for _, prefix := range []string{"", "A", "1a", "a;", `a"`, "a b", "a\n", "a.", ".a", "a.b.c", strings.Repeat("a", 41)} {
		_, err = sqlmq.DDL(sqlmq.PostgreSQL, sqlmq.WithTablePrefix(prefix))
		invalid(err, "WithTablePrefix")
	}
	_, err = sqlmq.DDL(sqlmq.SQLite, sqlmq.WithTablePrefix("a.b"))
	invalid(err, "has a schema")
	_, err = sqlmq.NewInbox(nil, "", sqlmq.WithKey(nil))
	invalid(err, "store is nil", "group", "WithKey")
	_, err = sqlmq.NewProducer(nil, "g")
	invalid(err, "store is nil")
	_, err = sqlmq.NewRelay(nil, sqlmq.WithPollInterval(0))
	invalid(err, "store is nil", "WithPollInterval")

	client, err := rocketmq.NewClient(rocketmq.WithNameServers("127.0.0.1:1"))
	require.NoError(t, err)
	defer client.Close(t.Context())
	store, err := sqlmq.New(client, new(sql.DB), sqlmq.MySQL)
	require.NoError(t, err)
	_, err = sqlmq.NewRelay(store, sqlmq.WithPollInterval(5), sqlmq.WithProducer(producer.WithRetries(-1)))
	invalid(err, "did you mean", "WithRetries")
	_, err = sqlmq.NewRelay(store, sqlmq.WithProducer(producer.WithMiddleware(func(next producer.SendFunc) producer.SendFunc { return next })))
	invalid(err, "sqlmq.WithMiddleware")
	invalid(store.Transact(t.Context(), nil), "function is nil")
	invalid(store.Add(t.Context(), nil), "transaction is nil")

	relay, err := sqlmq.NewRelay(store)
	require.NoError(t, err)
	require.NoError(t, relay.Close(t.Context()))
	require.ErrorIs(t, relay.Run(t.Context()), rocketmq.ErrClosed)
	require.ErrorContains(t, relay.Run(t.Context()), "called before")
}
