package txn_test

import (
	"context"
	"io"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

func TestChecksOutlastARestartOfTheProxy(t *testing.T) {
	for _, successor := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			user := testbroker.User{Name: "shop", Password: "shop-secret", Allow: map[string]string{"Topic:orders": "Pub"}}
			c := testbroker.New(t, testbroker.Virtual(), testbroker.Proxy(), testbroker.Users(user), testbroker.TransactionCheckEvery(5*time.Second),
				testbroker.TypedTopic("orders", 1, testbroker.TypeTransaction))
			var logs logtest.Log
			join := func(logs io.Writer, opts ...txn.Option) *txn.Producer {
				cl := c.Client(t, user.Credentials(), rocketmq.WithLogger(slog.New(slog.NewTextHandler(logs, nil))))
				p, err := txn.NewProducer(cl, "shop", func(context.Context, *rocketmq.MessageView) (txn.State, error) { return txn.Commit, nil }, opts...)
				require.NoError(t, err)
				return p
			}
			p := join(&logs)
			_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "orders", Body: []byte("1")}, func(context.Context, txn.Tx) (txn.State, error) { return txn.Commit, nil })
			require.NoError(t, err)
			synctest.Sleep(time.Second)
			require.Contains(t, logs.String(), "WithTopics")
			c.Kill("proxy")
			c.Restart("proxy")
			if successor {
				_ = p.Close(t.Context())
				join(io.Discard, txn.WithTopics("orders"))
			}
			time.Sleep(time.Minute)
			require.Len(t, c.Messages("orders"), 1)
			require.Zero(t, c.Undecided())
		})
	}
}
