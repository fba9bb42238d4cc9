package txn_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

// A commit that is slow in the background holds up later ones of its key, and no others.
func TestBackgroundCommitsKeepTheOrderOfAKey(t *testing.T) {
	for _, way := range []string{"Send", "Begin"} {
		synctest.Test(t, func(t *testing.T) {
			cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("orders", 1))
			p := newBackground(t, cluster.Client(t), neverCalled(t))
			keyed := func(body, key string) *rocketmq.Message {
				return &rocketmq.Message{Topic: "orders", ShardingKey: key, Body: []byte(body)}
			}
			cluster.On(testbroker.EndTransaction).Times(1).Reply(rocketmq.CodeSystemBusy, "busy")
			commit(t, p, keyed("first", "k"))
			synctest.Wait()
			commit(t, p, keyed("other", "o"))
			if way == "Send" {
				commit(t, p, keyed("second", "k"))
			} else {
				tx, err := p.Begin(t.Context(), keyed("second", "k"))
				require.NoError(t, err)
				require.NoError(t, tx.Commit(t.Context()))
			}
			require.NoError(t, p.Close(t.Context()))
			require.Equal(t, []string{"other", "first", "second"}, bodies(cluster, "orders"))
		})
	}
}

// The broker discards a transaction that stays undecided, and tells no producer.
func TestWarningBeforeTheBrokerGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, log := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("orders", 1)), &logtest.Log{}
		p := newProducer(t, cluster.Client(t, rocketmq.WithLogger(log.Logger(slog.LevelInfo))), func(context.Context, *rocketmq.MessageView) (txn.State, error) { return txn.Unknown, nil })
		sendUndecided(t, p, order("a"))
		for checks := 1; checks <= 10; checks++ {
			require.Equal(t, 1, cluster.CheckTransactions())
			synctest.Wait()
			require.Equal(t, checks == 10, strings.Contains(log.String(), "still undecided"), "after %d checks", checks)
		}
	})
}

func TestWarningAboutLongImmunity(t *testing.T) {
	for immunity, warned := range map[time.Duration]bool{time.Minute: false, 10 * time.Minute: true} {
		log := &logtest.Log{}
		newProducer(t, newCluster(t).Client(t, rocketmq.WithLogger(log.Logger(slog.LevelInfo))), neverCalled(t), txn.WithImmunity(immunity))
		require.Equal(t, warned, strings.Contains(log.String(), "transactionCheckMax"))
	}
}
