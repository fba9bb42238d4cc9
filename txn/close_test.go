package txn_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/test/eventually"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

// Close waits for running transactions and checks.
func TestCloseWaits(t *testing.T) {
	cluster := newCluster(t)
	asked, answer := make(chan struct{}), make(chan struct{})
	p := newProducer(t, cluster.Client(t), func(context.Context, *rocketmq.MessageView) (txn.State, error) {
		close(asked)
		<-answer
		return txn.Commit, nil
	})
	sendUndecided(t, p, order("checked"))
	require.Equal(t, 1, cluster.CheckTransactions())
	<-asked
	started, finish, sent := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	go func() {
		_, err := p.Send(t.Context(), order("sent"), func(context.Context, txn.Tx) (txn.State, error) {
			close(started)
			<-finish
			return txn.Commit, nil
		})
		sent <- err
	}()
	<-started
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	closed := make(chan error, 1)
	go func() { closed <- p.Close(t.Context()) }()
	eventually.Require(t, "closing", func() bool {
		_, err := p.Send(t.Context(), order("late"), local(txn.Rollback, nil))
		return errors.Is(err, rocketmq.ErrClosed)
	})
	require.Empty(t, closed)
	close(finish)
	require.NoError(t, <-sent)
	require.Empty(t, closed, "the check is still running")
	close(answer)
	require.NoError(t, <-closed)
	require.NoError(t, p.Close(canceled), "a second call returns the result of the first")
	require.Equal(t, []string{"checked", "sent"}, sorted(bodies(cluster, "orders")))
	require.Zero(t, cluster.CheckTransactions())
}

// Close cancels running checks and returns an error when its context ends.
func TestCloseCancelsChecks(t *testing.T) {
	cluster := newCluster(t)
	asked, causes := make(chan struct{}), make(chan error, 1)
	p := newProducer(t, cluster.Client(t), func(ctx context.Context, _ *rocketmq.MessageView) (txn.State, error) {
		close(asked)
		<-ctx.Done()
		causes <- context.Cause(ctx)
		return txn.Unknown, ctx.Err()
	})
	sendUndecided(t, p, order("a"))
	cluster.CheckTransactions()
	<-asked
	canceled, cancel := context.WithCancel(t.Context())
	closed := make(chan error, 1)
	go func() { closed <- p.Close(canceled) }()
	eventually.Require(t, "closing", func() bool {
		_, err := p.Send(t.Context(), order("late"), local(txn.Rollback, nil))
		return errors.Is(err, rocketmq.ErrClosed)
	})
	cancel()
	require.ErrorContains(t, <-closed, "checks are still running")
	require.ErrorIs(t, <-causes, rocketmq.ErrClosed)
}

// Closing the client ends a transaction whose local transaction is running. Other
// producers of the group will check it.
func TestClientClosesProducers(t *testing.T) {
	slow.Test(t)
	cluster := newCluster(t)
	cl := cluster.Client(t)
	p := newProducer(t, cl, neverCalled(t))
	res, err := p.Send(t.Context(), order("a"), func(context.Context, txn.Tx) (txn.State, error) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		require.Error(t, cl.Close(ctx), "the transaction is still running")
		return txn.Commit, nil
	})
	require.NoError(t, err)
	require.ErrorIs(t, res.Unconfirmed, rocketmq.ErrClosed)
	_, err = p.Send(t.Context(), order("b"), local(txn.Commit, nil))
	require.ErrorIs(t, err, rocketmq.ErrClosed)
	require.Equal(t, 1, cluster.Undecided())
}

// A transaction whose message is in the middleware when Close begins is carried out.
func TestCloseWaitsForMiddleware(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("orders", 1))
		slow := producer.WithMiddleware(func(next producer.SendFunc) producer.SendFunc {
			return func(ctx context.Context, m *rocketmq.Message) (rocketmq.SendResult, error) {
				time.Sleep(time.Millisecond)
				return next(ctx, m)
			}
		})
		p := newProducer(t, cluster.Client(t), neverCalled(t), txn.WithProducer(slow))
		sent := make(chan error, 1)
		go func() {
			_, err := p.Send(t.Context(), order("a"), local(txn.Commit, nil))
			sent <- err
		}()
		synctest.Wait()
		require.NoError(t, p.Close(t.Context()))
		require.NoError(t, <-sent)
		require.Equal(t, []string{"a"}, bodies(cluster, "orders"))
	})
}
