package txn_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/test/eventually"
	"github.com/gorocketmq/rocketmq/internal/test/logtest"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

// A slow check and one that panics do not delay the others.
func TestCheckHandlerMisbehaves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testbroker.New(t, testbroker.Topic("orders", 2), testbroker.Virtual())
		var log logtest.Log
		var mu sync.Mutex
		asked := map[string]int{}
		p := newProducer(t, cluster.Client(t, rocketmq.WithLogger(log.Logger(slog.LevelInfo))), func(_ context.Context, half *rocketmq.MessageView) (txn.State, error) {
			id := string(half.Body)
			mu.Lock()
			asked[id]++
			mu.Unlock()
			switch id {
			case "1":
				time.Sleep(10 * time.Second)
			case "2":
				panic("poison")
			}
			return txn.Commit, nil
		}, txn.WithCheckConcurrency(4))
		for i := range 50 {
			sendUndecided(t, p, order(fmt.Sprint(i+1)))
		}
		require.Equal(t, 50, cluster.CheckTransactions())
		began := time.Now()
		eventually.Require(t, "3 to 50", func() bool { return cluster.Undecided() == 2 })
		require.Less(t, time.Since(began), time.Second)
		require.Len(t, cluster.Messages("orders"), 48)
		require.Contains(t, log.String(), "poison")
		require.Contains(t, log.String(), "checks_test.go", "the log line has the stack")

		require.Equal(t, 2, cluster.CheckTransactions(), "undecided transactions are checked again")
		eventually.Require(t, "the panic", func() bool { return strings.Count(log.String(), "panic in a transaction check") == 2 })
		mu.Lock()
		require.Equal(t, 1, asked["1"], "checks of one message never overlap")
		mu.Unlock()
		time.Sleep(10 * time.Second)
		eventually.Require(t, "1", func() bool { return cluster.Undecided() == 1 })
	})
}

// The number of waiting checks is limited. The broker repeats those that were dropped.
func TestTooManyChecks(t *testing.T) {
	slow.Test(t)
	cluster := newCluster(t)
	var log logtest.Log
	cl := cluster.Client(t, rocketmq.WithLogger(log.Logger(slog.LevelInfo)))
	hang, hanging := make(chan struct{}), make(chan struct{})
	var once sync.Once
	p := newProducer(t, cl, func(context.Context, *rocketmq.MessageView) (txn.State, error) {
		once.Do(func() { close(hanging) })
		<-hang
		return txn.Rollback, nil
	}, txn.WithCheckConcurrency(1))
	const n, size = 70, 1 << 20
	large := &rocketmq.Message{Topic: order("").Topic, Body: make([]byte, size)}
	_, _ = rand.Read(large.Body)
	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() {
			for range n / 2 {
				if _, err := p.Send(t.Context(), large, local(txn.Unknown, nil)); !errors.Is(err, txn.ErrUnknown) {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	cluster.CheckTransactions()
	<-hanging
	eventually.Require(t, "dropped", func() bool {
		cluster.CheckTransactions() // repeats checks that did not fit into the output of the connection
		return strings.Contains(log.String(), "dropping some")
	})
	close(hang)
	eventually.Require(t, "all but the dropped", func() bool { return cluster.Undecided() <= n-64 })
	eventually.Require(t, "all", func() bool {
		cluster.CheckTransactions()
		return cluster.Undecided() == 0
	})
}

func TestCheckTimeout(t *testing.T) {
	cluster := newCluster(t)
	causes := make(chan error, 1)
	p := newProducer(t, cluster.Client(t), func(ctx context.Context, _ *rocketmq.MessageView) (txn.State, error) {
		<-ctx.Done()
		causes <- context.Cause(ctx)
		return txn.Commit, nil // the state counts although the context has ended
	}, txn.WithCheckTimeout(10*time.Millisecond))
	sendUndecided(t, p, order("a"))
	cluster.CheckTransactions()
	require.ErrorIs(t, <-causes, context.DeadlineExceeded)
	eventually.Require(t, "committed", func() bool { return cluster.Undecided() == 0 })
}

func TestCheckWithErrorIsUnknown(t *testing.T) {
	cluster := newCluster(t)
	var log logtest.Log
	p := newProducer(t, cluster.Client(t, rocketmq.WithLogger(log.Logger(slog.LevelInfo))), func(context.Context, *rocketmq.MessageView) (txn.State, error) {
		return txn.Commit, errors.New("database away")
	})
	sendUndecided(t, p, order("a"))
	cluster.Advance(6 * time.Second)
	require.Contains(t, log.String(), "database away")
	require.Equal(t, 1, cluster.Undecided())
}

// A new producer checks the transactions of others before it has sent anything.
func TestNewProducerReceivesChecks(t *testing.T) {
	for name, opts := range map[string][]txn.Option{"all brokers": nil, "by topic": {txn.WithTopics("orders")}} {
		t.Run(name, func(t *testing.T) {
			cluster := newCluster(t, testbroker.Brokers(2))
			dead := &process{}
			p := newProducer(t, cluster.Client(t, rocketmq.WithDialer(dead.dial)), neverCalled(t))
			for range 4 { // both brokers have some
				sendUndecided(t, p, order("a"))
			}
			dead.die()
			cluster.Advance(time.Hour)
			require.Equal(t, 4, cluster.Undecided(), "without a producer, the broker does not count checks")
			newProducer(t, cluster.Client(t), always(txn.Commit), opts...)
			eventually.Require(t, "all of them", func() bool { return cluster.Undecided() == 0 })
			require.Len(t, cluster.Messages("orders"), 4)
		})
	}
}

// A producer without transactions has the same group name. It ignores the checks that
// the broker sends it. That delays the outcome by one interval and loses no message.
func TestGroupMemberWithoutTransactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testbroker.New(t, testbroker.Topic("orders", 2), testbroker.Virtual())
		silent, err := producer.New(cluster.Client(t), producer.WithGroup("shop"))
		require.NoError(t, err)
		_, err = silent.Send(t.Context(), order("plain"))
		require.NoError(t, err)
		p := newProducer(t, cluster.Client(t), always(txn.Commit))
		const n = 10
		for range n {
			sendUndecided(t, p, order("a"))
		}
		time.Sleep(40 * time.Second)
		require.Zero(t, cluster.Undecided())
		require.Len(t, cluster.Messages("orders"), 1+n)
	})
}

// A process dies at some step of a transaction, and another process of its group finds
// the outcome in the database.
func TestProducerDeathAtEachStep(t *testing.T) {
	slow.Test(t)
	for _, outcome := range []txn.State{txn.Commit, txn.Rollback} {
		for _, c := range []struct {
			step   string
			stored bool // whether the database has the outcome
			cut    func(cluster *testbroker.Cluster, p *process)
		}{
			{"before the half message arrives", false, func(c *testbroker.Cluster, _ *process) { c.On(testbroker.SendMessage).Times(1).Disconnect() }},
			{"before the answer to the half message", false, func(c *testbroker.Cluster, _ *process) {
				c.On(testbroker.SendMessage).AfterApply().Times(1).Disconnect()
			}},
			{"before the local transaction", false, nil},
			{"after the local transaction", true, nil},
			{"before the decision arrives", true, func(c *testbroker.Cluster, _ *process) { c.On(testbroker.EndTransaction).Times(1).Disconnect() }},
			{"before the answer to the decision", true, func(c *testbroker.Cluster, _ *process) {
				c.On(testbroker.EndTransaction).AfterApply().Times(1).Disconnect()
			}},
		} {
			t.Run(outcome.String()+" "+c.step, func(t *testing.T) {
				cluster := newCluster(t)
				var mu sync.Mutex
				database := map[string]txn.State{}
				process1 := &process{}
				first := newProducer(t, cluster.Client(t, rocketmq.WithDialer(process1.dial)), neverCalled(t), txn.WithProducer(producer.WithRetries(0)))
				if c.cut != nil {
					c.cut(cluster, process1)
				}
				begun := false
				res, err := first.Send(t.Context(), order("a"), func(_ context.Context, tx txn.Tx) (txn.State, error) {
					begun = true
					require.Empty(t, cluster.Messages("orders"))
					if c.step == "before the local transaction" {
						process1.die()
						return outcome, nil
					}
					mu.Lock()
					database[tx.ID] = outcome
					mu.Unlock()
					if c.step == "after the local transaction" {
						process1.die()
					}
					return outcome, nil
				})
				if begun && outcome == txn.Commit {
					require.NoError(t, err)
					require.Error(t, res.Unconfirmed)
				} else {
					require.Error(t, err)
				}
				process1.die()
				newProducer(t, cluster.Client(t), func(_ context.Context, half *rocketmq.MessageView) (txn.State, error) {
					mu.Lock()
					defer mu.Unlock()
					if s := database[half.TransactionID]; s != txn.Unknown {
						return s, nil
					}
					return txn.Rollback, nil
				})
				eventually.Require(t, "decided", func() bool {
					cluster.Advance(6 * time.Second)
					return cluster.Undecided() == 0
				})
				want := []string{}
				if c.stored && outcome == txn.Commit {
					want = append(want, "a")
				}
				require.Equal(t, want, bodies(cluster, "orders"))
			})
		}
	}
}

// A broker that was killed still has its undecided transactions after a restart.
func TestBrokerRestartDuringTransaction(t *testing.T) {
	cluster := newCluster(t)
	p := newProducer(t, cluster.Client(t), always(txn.Commit))
	sendUndecided(t, p, order("b"))
	_, err := p.Send(t.Context(), order("c"), local(txn.Rollback, nil))
	require.ErrorIs(t, err, txn.ErrRolledBack)
	_, err = p.Send(t.Context(), order("a"), func(context.Context, txn.Tx) (txn.State, error) {
		cluster.Kill("broker-a")
		cluster.Restart("broker-a")
		require.Equal(t, 2, cluster.Undecided())
		return txn.Commit, nil
	})
	require.NoError(t, err)
	eventually.Require(t, "checked", func() bool {
		cluster.Advance(6 * time.Second)
		return cluster.Undecided() == 0
	})
	require.Equal(t, []string{"a", "b"}, sorted(bodies(cluster, "orders")))
}

// Transactions are not checked while their local transaction is running: the checker
// would not find them in the database yet.
func TestSlowLocalTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testbroker.New(t, testbroker.Topic("orders", 1), testbroker.Virtual())
		var db sync.Map
		p := newProducer(t, cluster.Client(t), func(_ context.Context, half *rocketmq.MessageView) (txn.State, error) {
			if _, ok := db.Load(half.TransactionID); ok {
				return txn.Commit, nil
			}
			return txn.Rollback, nil
		})
		_, err := p.Send(t.Context(), order("a"), func(_ context.Context, tx txn.Tx) (txn.State, error) {
			time.Sleep(50 * time.Second)
			db.Store(tx.ID, true)
			return txn.Commit, nil
		})
		require.NoError(t, err)
		require.Equal(t, []string{"a"}, bodies(cluster, "orders"))
	})
}
