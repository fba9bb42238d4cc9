package txn_test

import (
	"context"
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

func TestUnprefixedGroupSettlesTheOtherClientsTransactions(t *testing.T) {
	open := func(context.Context, txn.Tx) (txn.State, error) { return txn.Unknown, nil }
	answer := func(s txn.State) txn.Checker {
		return func(context.Context, *rocketmq.MessageView) (txn.State, error) { return s, nil }
	}
	simulate(t, "namespace", func(t *testing.T, b *testbroker.Cluster) {
		ctx := within(t, 10*time.Minute)
		b.CreateTopic("ns%T", 1)
		b.CreateTopic("other%T", 1)
		// The official Go client puts the namespace before topics only.
		theirs, err := txn.NewProducer(b.Client(t), "shop", answer(txn.Unknown))
		require.NoError(t, err)
		for _, topic := range []string{"ns%T", "other%T"} {
			_, err = theirs.Send(ctx, &rocketmq.Message{Topic: topic, Body: []byte("m")}, open)
			require.ErrorIs(t, err, txn.ErrUnknown)
		}

		var warnings logtest.Log
		cl := b.Client(t, rocketmq.WithNamespace("ns"), rocketmq.WithLogger(warnings.Logger(slog.LevelWarn)))
		_, err = txn.NewProducer(cl, "shop", answer(txn.Rollback))
		require.NoError(t, err)
		warnings.Await(t, time.Hour, "txn.WithUnprefixedGroup")
		warnings.Take() // The next warning must be a later one.
		require.NoError(t, theirs.Close(ctx))

		_, err = txn.NewProducer(cl, "shop", answer(txn.Commit), txn.WithUnprefixedGroup())
		require.NoError(t, err)
		warnings.Await(t, time.Hour, "another namespace")
		time.Sleep(time.Minute)
		require.Len(t, b.Messages("ns%T"), 1)
		require.Empty(t, b.Messages("other%T"))
		require.Equal(t, 1, b.Undecided())
	})
}

// simulate runs f with a cluster that has the topic T with one queue, in virtual time.
func simulate(t *testing.T, name string, f func(t *testing.T, b *testbroker.Cluster), opts ...testbroker.Option) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			f(t, testbroker.New(t, append(opts, testbroker.Virtual(), testbroker.Topic("T", 1))...))
		})
	})
}

func within(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}
