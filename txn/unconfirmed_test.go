package txn_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

func answering(s txn.State, err error) txn.Checker {
	return func(context.Context, *rocketmq.MessageView) (txn.State, error) { return s, err }
}

// commitOne commits a transaction that the broker does not confirm.
func commitOne(t *testing.T, cl *rocketmq.Client, check txn.Checker) (*txn.Producer, txn.Result) {
	p, err := txn.NewProducer(cl, "job", check)
	require.NoError(t, err)
	res, err := p.Send(t.Context(), order("1"), local(txn.Commit, nil))
	require.NoError(t, err)
	require.Error(t, res.Unconfirmed)
	return p, res
}

// A job that sends a transaction and exits has its message delivered, or learns that it has not.
func TestCloseSettlesUnconfirmedCommits(t *testing.T) {
	behindProxy := []testbroker.Option{
		testbroker.Proxy(), testbroker.TypedTopic("orders", 1, testbroker.TypeTransaction),
		testbroker.TransactionCheckAfter(6 * time.Second), testbroker.TransactionCheckEvery(30 * time.Second),
	}
	simulate(t, "the proxy drops the commit", func(t *testing.T, b *testbroker.Cluster) {
		cl := b.Client(t)
		commitOne(t, cl, answering(txn.Commit, nil))
		require.NoError(t, cl.Close(t.Context()))
		synctest.Wait()
		require.Len(t, b.Messages("orders"), 1)
	}, behindProxy...)

	simulate(t, "the broker refuses the commit", func(t *testing.T, b *testbroker.Cluster) {
		b.On(testbroker.EndTransaction).Times(1).Reply(rocketmq.CodeNoPermission, "")
		p, _ := commitOne(t, b.Client(t), answering(txn.Commit, nil))
		require.NoError(t, p.Close(t.Context()))
		require.Len(t, b.Messages("orders"), 1)
	}, testbroker.Topic("orders", 1))

	simulate(t, "no time to wait", func(t *testing.T, b *testbroker.Cluster) {
		p, res := commitOne(t, b.Client(t), answering(txn.Commit, nil))
		err := p.Close(within(t, time.Second))
		left, ok := errors.AsType[*txn.UnconfirmedError](err)
		require.True(t, ok, err)
		require.Equal(t, []string{res.MessageID}, left.IDs)
		require.ErrorIs(t, err, txn.ErrUnknown)
		require.ErrorContains(t, err, res.MessageID)
	}, behindProxy...)

	simulate(t, "the client is closed afterwards", func(t *testing.T, b *testbroker.Cluster) {
		cl := b.Client(t)
		p, _ := commitOne(t, cl, answering(txn.Commit, nil))
		require.Error(t, p.Close(within(t, time.Second)))
		began := time.Now()
		_ = cl.Close(t.Context())
		require.Less(t, time.Since(began), time.Second)
	}, behindProxy...)

	simulate(t, "the broker has given up", func(t *testing.T, b *testbroker.Cluster) {
		p, res := commitOne(t, b.Client(t), answering(txn.Unknown, errors.New("the database is down")))
		time.Sleep(time.Hour)
		require.ErrorContains(t, p.Close(t.Context()), res.MessageID)
	}, behindProxy...)

	simulate(t, "another producer gets some checks", func(t *testing.T, b *testbroker.Cluster) {
		leaving, _ := commitOne(t, b.Client(t), answering(txn.Commit, nil))
		staying, _ := commitOne(t, b.Client(t), answering(txn.Commit, nil))
		for _, p := range []*txn.Producer{leaving, staying} {
			for range 40 {
				_, err := p.Send(t.Context(), order("2"), local(txn.Commit, nil))
				require.NoError(t, err)
			}
		}
		require.NoError(t, leaving.Close(t.Context()))
		require.Len(t, b.Messages("orders"), 82)
	}, behindProxy...)

	simulate(t, "the checker does not know", func(t *testing.T, b *testbroker.Cluster) {
		p, res := commitOne(t, b.Client(t), answering(txn.Unknown, nil))
		began := time.Now()
		require.ErrorContains(t, p.Close(t.Context()), res.MessageID)
		require.Less(t, time.Since(began), time.Minute)
	}, behindProxy...)
}

// A checker that cannot reach its database discards nothing, whatever state it returns with the error.
func TestCheckWithAnErrorDecidesNothing(t *testing.T) {
	simulate(t, "rollback", func(t *testing.T, b *testbroker.Cluster) {
		failed := make(chan struct{}, 1)
		p, err := txn.NewProducer(b.Client(t), "shop", func(context.Context, *rocketmq.MessageView) (txn.State, error) {
			select {
			case failed <- struct{}{}:
				return txn.Rollback, errors.New("connection refused")
			default:
				return txn.Commit, nil
			}
		})
		require.NoError(t, err)
		_, err = p.Send(t.Context(), order("1"), local(txn.Unknown, nil))
		require.ErrorIs(t, err, txn.ErrUnknown)
		time.Sleep(2 * time.Minute)
		require.Len(t, b.Messages("orders"), 1)
	}, testbroker.Topic("orders", 1))
}

func TestDefaultGroupsAreRefused(t *testing.T) {
	simulate(t, "groups", func(t *testing.T, b *testbroker.Cluster) {
		for _, group := range []string{"DEFAULT_PRODUCER", "DEFAULT_CONSUMER", wire.GroupGoProducer} {
			_, err := txn.NewProducer(b.Client(t), group, answering(txn.Rollback, nil))
			require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
			require.ErrorContains(t, err, "a group of its own")
		}
	})
}
