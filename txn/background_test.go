package txn_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/send"
	"github.com/gorocketmq/rocketmq/internal/test/eventually"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

// unconfirmed is a hook that passes on what it is told.
type unconfirmed chan rocketmq.UnconfirmedInfo

func (u unconfirmed) OnUnconfirmed(_ context.Context, i rocketmq.UnconfirmedInfo) { u <- i }

// newBackground returns a producer that commits in the background and outwaits held requests.
func newBackground(t *testing.T, cl *rocketmq.Client, check txn.Checker, opts ...producer.Option) *txn.Producer {
	t.Helper()
	return newProducer(t, cl, check, txn.WithBackgroundCommit(),
		txn.WithProducer(producer.WithTimeout(time.Minute), producer.WithAttemptTimeout(time.Minute)), txn.WithProducer(opts...))
}

// commit sends a transaction that commits.
func commit(t *testing.T, p *txn.Producer, m *rocketmq.Message) txn.Result {
	t.Helper()
	res, err := p.Send(t.Context(), m, local(txn.Commit, nil))
	require.NoError(t, err)
	return res
}

// Send returns before the broker has the outcome and says so. The outcome is retried after the
// context has ended, and Close waits for it.
func TestBackgroundCommit(t *testing.T) {
	for _, closer := range []string{"producer", "client"} {
		t.Run(closer, func(t *testing.T) {
			cluster, hook := newCluster(t), make(unconfirmed, 3)
			cl := cluster.Client(t, rocketmq.WithHooks(hook))
			p := newBackground(t, cl, neverCalled(t))
			cluster.On(testbroker.EndTransaction).Times(2).Reply(rocketmq.CodeSystemBusy, "busy")
			held := cluster.On(testbroker.EndTransaction).Hold()
			for s, want := range map[txn.State]error{txn.Commit: nil, txn.Rollback: txn.ErrRolledBack} {
				ctx, cancel := context.WithCancel(t.Context())
				res, err := p.Send(ctx, order(s.String()), local(s, nil))
				cancel()
				require.Equal(t, want, err)
				require.Equal(t, s, res.State)
				require.Error(t, res.Unconfirmed)
			}
			require.NoError(t, held.Wait(t.Context(), 2))
			closed := make(chan error, 1)
			go func() {
				closed <- map[string]func(context.Context) error{"producer": p.Close, "client": cl.Close}[closer](t.Context())
			}()
			eventually.Require(t, "closing", func() bool {
				_, err := p.Send(t.Context(), nil, local(txn.Rollback, nil))
				return errors.Is(err, rocketmq.ErrClosed)
			})
			require.Empty(t, closed)
			held.Release()
			require.NoError(t, <-closed)
			require.Equal(t, []string{"commit"}, bodies(cluster, "orders"))
			require.Zero(t, cluster.Undecided())
			require.Empty(t, hook)
		})
	}
}

// What the broker refuses reaches the hook and the log, and tells apart what a check will settle.
func TestBackgroundReports(t *testing.T) {
	const gone = "Find prepared transaction message failed"
	for name, c := range map[string]struct {
		state  txn.State
		code   rocketmq.Code
		remark string
		want   []error
		logged string
	}{
		"refused commit":        {txn.Commit, rocketmq.CodeNoPermission, "", []error{txn.ErrUnknown}, "level=WARN"},
		"refused rollback":      {txn.Rollback, rocketmq.CodeNoPermission, "", []error{txn.ErrUnknown}, "level=WARN"},
		"no half message":       {txn.Commit, rocketmq.CodeSystemError, gone, []error{txn.ErrLost}, "level=ERROR"},
		"a check rolled back":   {txn.Commit, rocketmq.Code(wire.RespTransactionShouldRollback), "", []error{txn.ErrLost, txn.ErrDecided}, "level=ERROR"},
		"a check has committed": {txn.Rollback, rocketmq.Code(wire.RespTransactionShouldCommit), "", []error{txn.ErrDecided}, "level=ERROR"},
	} {
		t.Run(name, func(t *testing.T) {
			cluster, hook, logs := newCluster(t, testbroker.Topic("ns%orders", 1)), make(unconfirmed, 2), &logtest.Log{}
			p := newBackground(t, cluster.Client(t, rocketmq.WithHooks(hook), rocketmq.WithNamespace("ns"), rocketmq.WithLogger(logs.Logger(slog.LevelInfo))), neverCalled(t))
			cluster.On(testbroker.EndTransaction).Reply(c.code, c.remark)
			res, _ := p.Send(t.Context(), order("a"), local(c.state, nil))
			got := <-hook
			require.NoError(t, p.Close(send.WithoutChecks(t.Context())))
			require.Empty(t, hook)
			require.Equal(t, rocketmq.UnconfirmedInfo{Group: "shop", Topic: "orders", MessageID: res.MessageID, Commit: c.state == txn.Commit, Err: got.Err}, got)
			var matches []error
			for _, e := range []error{txn.ErrUnknown, txn.ErrLost, txn.ErrDecided} {
				if errors.Is(got.Err, e) {
					matches = append(matches, e)
				}
			}
			require.Equal(t, c.want, matches)
			require.ErrorAs(t, got.Err, new(*rocketmq.BrokerError))
			require.Regexp(t, c.logged+".*"+res.MessageID, logs.String())
		})
	}
}

// A commit that was lost is not repeated, and a check delivers the message.
func TestCheckSettlesALostBackgroundCommit(t *testing.T) {
	slow.Test(t)
	cluster, hook := newCluster(t), make(unconfirmed, 1)
	p := newBackground(t, cluster.Client(t, rocketmq.WithHooks(hook)), always(txn.Commit), producer.WithAttemptTimeout(time.Second))
	cluster.On(testbroker.EndTransaction).Times(1).Drop()
	commit(t, p, order("a"))
	require.ErrorIs(t, (<-hook).Err, rocketmq.ErrTimeout)
	require.Equal(t, 1, cluster.CheckTransactions())
	require.NoError(t, cluster.WaitDecided(t.Context()))
	require.Equal(t, []string{"a"}, bodies(cluster, "orders"))
}

// A check does not commit a second time while the first commit is on its way.
func TestCheckDuringBackgroundCommit(t *testing.T) {
	cluster := newCluster(t)
	p := newBackground(t, cluster.Client(t), always(txn.Commit))
	held := cluster.On(testbroker.EndTransaction).Times(1).Hold()
	commit(t, p, order("a"))
	require.NoError(t, held.Wait(t.Context(), 1))
	answers := make(chan string, 2)
	cluster.On(testbroker.EndTransaction).Observe(func(c *testbroker.Call) {
		outcome, _ := c.Field("commitOrRollback")
		answers <- outcome
	})
	require.Equal(t, 1, cluster.CheckTransactions())
	require.Equal(t, "0", <-answers)
	held.Release()
	require.NoError(t, p.Close(t.Context()))
	require.Equal(t, []string{"a"}, bodies(cluster, "orders"))
}

// 1024 outcomes are on their way at once. The next Send waits for its own, until there is room again.
func TestBackgroundIsBounded(t *testing.T) {
	slow.Test(t)
	const limit = 1024
	cluster := newCluster(t)
	p := newBackground(t, cluster.Client(t), neverCalled(t))
	held := cluster.On(testbroker.EndTransaction).Times(limit).Hold()
	for range limit {
		require.Error(t, commit(t, p, order("a")).Unconfirmed)
	}
	require.NoError(t, held.Wait(t.Context(), limit))
	for range limit {
		require.NoError(t, commit(t, p, order("b")).Unconfirmed)
	}
	held.Release()
	eventually.Require(t, "room", func() bool {
		res, err := p.Send(t.Context(), order("c"), local(txn.Commit, nil))
		return err == nil && res.Unconfirmed != nil
	})
	require.NoError(t, p.Close(t.Context()))
	require.Zero(t, cluster.Undecided())
}

// A Close that runs out of time says so, and the hook has been told when the client is closed.
func TestCloseGivesUpOnBackgroundCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, hook := newCluster(t, testbroker.Virtual()), make(unconfirmed, 1)
		cl := cluster.Client(t, rocketmq.WithHooks(hook))
		p := newBackground(t, cl, neverCalled(t))
		cluster.On(testbroker.EndTransaction).Drop()
		commit(t, p, order("a"))
		for _, end := range []func(context.Context) error{p.Close, cl.Close} {
			require.Empty(t, hook)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			require.ErrorContains(t, end(ctx), "1 sends are still under way")
			cancel()
		}
		require.Len(t, hook, 1)
		require.ErrorIs(t, (<-hook).Err, txn.ErrUnknown)
	})
}

// The trace of an outcome has the keys of its own message, although the caller reuses that.
func TestMessageIsReusedAfterBackgroundCommit(t *testing.T) {
	cluster := newCluster(t, testbroker.Topic("traces", 1))
	p := newBackground(t, cluster.Client(t, rocketmq.WithTrace("traces")), neverCalled(t))
	const n = 20
	for range n {
		m := order("a")
		commit(t, p, m)
		m.Tag, m.Keys[0] = "reused", "reused"
	}
	require.NoError(t, p.Close(t.Context()))
	traces := strings.Join(bodies(cluster, "traces"), "")
	require.Equal(t, n, strings.Count(traces, "COMMIT_MESSAGE"))
	require.NotContains(t, traces, "reused")
}

// Only Send leaves outcomes to the background, and only those that a broker confirms.
func TestWhatStaysInTheForeground(t *testing.T) {
	cluster, hook := newCluster(t), make(unconfirmed, 1)
	p := newBackground(t, cluster.Client(t, rocketmq.WithHooks(hook)), neverCalled(t))
	tx, err := p.Begin(t.Context(), order("a"))
	require.NoError(t, err)
	cluster.On(testbroker.EndTransaction).Times(1).Reply(rocketmq.CodeNoPermission, "")
	require.ErrorIs(t, tx.Commit(t.Context()), txn.ErrUnknown)
	require.Len(t, hook, 1)

	res, err := p.Send(t.Context(), order("b"), local(txn.Unknown, nil))
	require.ErrorIs(t, err, txn.ErrUnknown)
	require.NoError(t, res.Unconfirmed)
}

// The proxy's answer is no confirmation in the background either.
func TestBackgroundCommitBehindTheProxy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Proxy(), testbroker.TypedTopic("orders", 1, testbroker.TypeTransaction))
		hook := make(unconfirmed, 1)
		commit(t, newBackground(t, cluster.Client(t, rocketmq.WithHooks(hook)), always(txn.Commit)), order("a"))
		require.ErrorIs(t, (<-hook).Err, rocketmq.ErrUnsupported)
		require.NoError(t, cluster.WaitDecided(t.Context()))
		require.Equal(t, []string{"a"}, bodies(cluster, "orders"))
	})
}

// A commit follows its broker to a new master.
func TestBackgroundCommitOutlastsAFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testbroker.New(t, testbroker.Virtual(), testbroker.Replicas(1), testbroker.SyncReplication(), testbroker.Topic("orders", 1))
		hook := make(unconfirmed, 1)
		p := newBackground(t, cluster.Client(t, rocketmq.WithHooks(hook)), neverCalled(t))
		_, err := p.Send(t.Context(), order("a"), func(context.Context, txn.Tx) (txn.State, error) {
			cluster.Kill("broker-a")
			synctest.Wait() // the client has seen its connection break
			return txn.Commit, nil
		})
		require.NoError(t, err)
		cluster.Failover("broker-a")
		require.NoError(t, p.Close(t.Context()))
		require.Empty(t, hook)
		require.Equal(t, []string{"a"}, bodies(cluster, "orders"))
	})
}
