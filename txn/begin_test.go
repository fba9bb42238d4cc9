package txn_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

// undecided leaves each transaction to its check, which commits it.
type undecided struct{}

func (undecided) ExecuteLocalTransaction(ctx context.Context, _ *rocketmq.Message, tx *txn.Tx) (txn.State, error) {
	return txn.Unknown, tx.Commit(ctx)
}

func (undecided) CheckLocalTransaction(context.Context, *rocketmq.MessageView) (txn.State, error) {
	return txn.Commit, nil
}

func TestBegin(t *testing.T) {
	cluster, ctx := newCluster(t), t.Context()
	p := newProducer(t, cluster.Client(t), undecided{}.CheckLocalTransaction)
	begin := func(id string) *txn.Tx {
		tx, err := p.Begin(ctx, order(id))
		require.NoError(t, err)
		return tx
	}
	committed, rolledBack, unanswered, checked := begin("1"), begin("2"), begin("3"), begin("4")
	delivered := func() []*rocketmq.MessageView { return cluster.Messages(committed.Queue.Topic) }
	require.Empty(t, delivered())

	told := cluster.On(testbroker.EndTransaction).Observe(func(*testbroker.Call) {})
	for range 2 {
		require.NoError(t, committed.Commit(ctx))
		require.NoError(t, rolledBack.Rollback(ctx))
	}
	require.ErrorIs(t, committed.Rollback(ctx), txn.ErrDecided)
	require.ErrorIs(t, rolledBack.Commit(ctx), txn.ErrDecided)
	require.Equal(t, 2, told.Hits())
	require.Len(t, delivered(), 1)
	require.Equal(t, committed.ID, delivered()[0].ID)
	told.Remove()

	cluster.On(testbroker.EndTransaction).Times(1).Reply(rocketmq.CodeNoPermission, "no")
	require.ErrorIs(t, unanswered.Commit(ctx), txn.ErrUnknown)
	cluster.CheckTransactions()
	require.NoError(t, cluster.WaitDecided(ctx))
	require.Len(t, delivered(), 3)
	require.ErrorIs(t, checked.Rollback(ctx), txn.ErrDecided)

	late := begin("5")
	require.NoError(t, p.Close(ctx))
	require.NoError(t, late.Commit(ctx), "the client is still open")
	_, err := p.Begin(ctx, order("6"))
	require.ErrorIs(t, err, rocketmq.ErrClosed)
}

func TestListener(t *testing.T) {
	cluster := newCluster(t)
	p, err := txn.NewListenerProducer(cluster.Client(t), "G", undecided{})
	require.NoError(t, err)
	res, err := p.SendMessageInTransaction(t.Context(), order("1"))
	require.ErrorIs(t, err, txn.ErrUnknown)
	require.ErrorContains(t, err, "not from Begin")
	cluster.CheckTransactions()
	require.NoError(t, cluster.WaitDecided(t.Context()))
	require.Len(t, cluster.Messages(res.Queue.Topic), 1)
}

func TestHalfMessageHasNoPriority(t *testing.T) {
	c := testbroker.New(t, testbroker.Topic("T", 1))
	p := newProducer(t, c.Client(t), always(txn.Commit))
	_, err := p.Begin(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("x"), Priority: rocketmq.PriorityLevel(0)})
	require.ErrorIs(t, err, rocketmq.ErrInvalidMessage)
	require.ErrorContains(t, err, "priority")
}
