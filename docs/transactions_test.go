package docs_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

// Shop stands in for a database with a table of outcomes, which admits one row for each id.
type Shop struct{ outcomes sync.Map }

// insertOrder stands for your transaction. It writes the outcome together with the order.
func (s *Shop) insertOrder(_ context.Context, txID, order string) error {
	if _, exists := s.outcomes.LoadOrStore(txID, txn.Commit); exists {
		return errors.New("a check has aborted order " + order)
	}
	return nil
}

// check writes Rollback unless there is an outcome, and returns the one that is there then.
func (s *Shop) check(_ context.Context, half *rocketmq.MessageView) (txn.State, error) {
	outcome, _ := s.outcomes.LoadOrStore(half.TransactionID, txn.Rollback)
	return outcome.(txn.State), nil
}

func newShop(t *testing.T) (*testbroker.Cluster, *Shop, *txn.Producer) {
	cluster := testbroker.New(t, testbroker.Apache("5.5.0"), testbroker.Topic("orders", 4), testbroker.ManualClock(time.Time{}))
	client, shop := cluster.Client(t), new(Shop)
	p, err := txn.NewProducer(client, "shop", shop.check, txn.WithTopics("orders"))
	require.NoError(t, err)
	return cluster, shop, p
}

func placed(order string) *rocketmq.Message {
	return &rocketmq.Message{Topic: "orders", ShardingKey: "customer-7", Body: []byte(order)}
}

func TestTransactionSend(t *testing.T) {
	cluster, shop, p := newShop(t)
	ctx := t.Context()
	message := &rocketmq.Message{Topic: "orders", Body: []byte("order 1001")}
	_, err := p.Send(ctx, message, func(ctx context.Context, tx txn.Tx) (txn.State, error) {
		if err := shop.insertOrder(ctx, tx.ID, "1001"); err != nil {
			return txn.Unknown, err // the database may have committed all the same
		}
		return txn.Commit, nil
	})
	require.NoError(t, err)
	require.Len(t, cluster.Messages("orders"), 1)
}

func TestTransactionCannotCommitAfterItsCheck(t *testing.T) {
	cluster, shop, p := newShop(t)
	tx, err := p.Begin(t.Context(), placed("1001"))
	require.NoError(t, err)
	cluster.Advance(time.Minute)
	require.NoError(t, cluster.WaitDecided(t.Context()))
	require.Error(t, shop.insertOrder(t.Context(), tx.ID, "1001"))
	require.Empty(t, cluster.Messages("orders"))
}

func TestTransactionWithLostCommitIsOvertaken(t *testing.T) {
	cluster, shop, p := newShop(t)
	send := func(order string) txn.Result {
		res, err := p.Send(t.Context(), placed(order), func(ctx context.Context, tx txn.Tx) (txn.State, error) {
			return txn.Commit, shop.insertOrder(ctx, tx.ID, order)
		})
		require.NoError(t, err)
		return res
	}
	lost := cluster.On(testbroker.EndTransaction).Reply(rocketmq.CodeSystemError, "lost")
	require.Error(t, send("1001").Unconfirmed)
	lost.Remove()
	require.NoError(t, send("1002").Unconfirmed)
	cluster.Advance(time.Minute)
	require.NoError(t, cluster.WaitDecided(t.Context()))

	stored := cluster.Messages("orders")
	require.Len(t, stored, 2)
	require.Equal(t, stored[0].Queue, stored[1].Queue)
	require.Equal(t, []string{"1002", "1001"}, []string{string(stored[0].Body), string(stored[1].Body)})
}
