package testbroker_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	sdksend "github.com/gorocketmq/rocketmq/internal/sdk/send"
	"github.com/gorocketmq/rocketmq/internal/test/knob"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// eachSeed runs a test with several seeds, in virtual time and on sockets. CHAOS_SEEDS sets how many. All
// runs together must have had the given kinds of faults.
func eachSeed(t *testing.T, kinds []string, test func(t *testing.T, c *testbroker.Cluster), opts ...testbroker.Option) {
	slow.Test(t)
	seeds, _ := strconv.Atoi(os.Getenv("CHAOS_SEEDS"))
	var faults []string
	for seed := range uint64(max(seeds, 6)) {
		run := func(t *testing.T, network testbroker.Option) {
			c := testbroker.New(t, append([]testbroker.Option{testbroker.Chaos(seed), testbroker.Topic("T", 4), testbroker.Strict(), network}, opts...)...)
			began := time.Now()
			test(t, c)
			if network != nil {
				require.Less(t, time.Since(began), 5*time.Second, "no fault waits for a long timeout")
			}
			faults = append(faults, c.Faults()...)
		}
		t.Run(fmt.Sprint("virtual ", seed), func(t *testing.T) { synctest.Test(t, func(t *testing.T) { run(t, testbroker.Virtual()) }) })
		if seed%3 == 0 {
			t.Run(fmt.Sprint("sockets ", seed), func(t *testing.T) { run(t, nil) })
		}
	}
	for _, kind := range kinds {
		require.True(t, slices.ContainsFunc(faults, func(f string) bool { return strings.HasPrefix(f, kind+":") }), kind)
	}
}

// closing closes a producer or consumer at the end of the test, as Strict demands.
func closing[T interface{ Close(context.Context) error }](t *testing.T, role T) T {
	t.Cleanup(func() { require.NoError(t, role.Close(sdksend.WithoutChecks(context.Background()))) })
	return role
}

func (b *bodies) calls() (n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, times := range b.seen {
		n += times
	}
	return n
}

// Even a single message is handled twice.
func TestChaosRepeatsOneMessage(t *testing.T) {
	eachSeed(t, []string{"rebalance", "lost offset"}, func(t *testing.T, c *testbroker.Cluster) {
		got := newBodies()
		c.Run(t, newPush(t, c.Client(t), "G", "T", got.handle))
		send(t, closing(t, newProducer(t, c)), "T", "m", 1)
		require.NoError(t, c.WaitIdle(t.Context()))
		require.Greater(t, got.calls(), 1)
	})
}

// No send fails and WaitConsumed does not return early, also if producer and consumer share connections.
func TestChaosPush(t *testing.T) {
	for name, opts := range map[string][]testbroker.Option{
		"one broker": nil, "TLS and slaves": {testbroker.TLS(), testbroker.Replicas(1)},
		"elected":     {testbroker.Elected(3)},
		"two brokers": {testbroker.Brokers(2), knob.Reorder(), testbroker.ManualClock(time.Time{})},
	} {
		t.Run(name, func(t *testing.T) {
			eachSeed(t, []string{"duplicate", "lost answer", "lost offset"}, func(t *testing.T, c *testbroker.Cluster) {
				got, cl := newBodies(), c.Client(t)
				c.Run(t, consumer.Combine(newPush(t, cl, "G", "T", got.handle), newPush(t, c.Client(t), "G", "T", got.handle)))
				p := closing(t, must(producer.New(cl, patient()...)))
				send(t, p, "T", "m", 10)
				errs := make(chan error, 200)
				for i := range cap(errs) {
					p.SendAsync(t.Context(), &rocketmq.Message{Topic: "T", Body: fmt.Append(nil, i)}, func(_ rocketmq.SendResult, err error) { errs <- err })
				}
				for range cap(errs) {
					require.NoError(t, <-errs)
				}
				require.NoError(t, c.WaitConsumed(t.Context(), "G", "T", 210))
				require.Equal(t, 210, got.count())
				require.Greater(t, got.calls(), 210)
				require.Zero(t, c.Lag("G", "T"))
			}, opts...)
		})
	}
}

// Messages of a key come again, but none is skipped.
func TestChaosOrdered(t *testing.T) {
	eachSeed(t, []string{"duplicate", "lost answer", "lost offset"}, func(t *testing.T, c *testbroker.Cluster) {
		var mu sync.Mutex
		next := map[string]int{}
		handler := consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
			mu.Lock()
			defer mu.Unlock()
			if step := must(strconv.Atoi(string(m.Body))); step == next[m.ShardingKey] {
				next[m.ShardingKey]++
			} else if step > next[m.ShardingKey] {
				t.Errorf("key %s skips to step %d", m.ShardingKey, step)
			}
			return nil
		})
		cl := c.Client(t)
		c.Run(t, must(consumer.NewOrdered(cl, "G", consumer.Subscribe("T", selector.All(), handler))))
		p := closing(t, must(producer.New(cl, patient()...)))
		for i := range 30 {
			must(p.Send(t.Context(), &rocketmq.Message{Topic: "T", ShardingKey: strconv.Itoa(i % 3), Body: fmt.Append(nil, i/3)}))
		}
		require.NoError(t, c.WaitIdle(t.Context()))
		mu.Lock()
		defer mu.Unlock()
		require.Equal(t, map[string]int{"0": 10, "1": 10, "2": 10}, next)
	})
}

// A message whose acknowledgement is lost comes again long before its invisible time ends.
func TestChaosPOP(t *testing.T) {
	for _, limit := range []int{1, 32} {
		t.Run(fmt.Sprint("limit ", limit), func(t *testing.T) {
			eachSeed(t, []string{"duplicate", "lost ack"}, func(t *testing.T, c *testbroker.Cluster) {
				s := closing(t, must(consumer.NewSimple(c.Client(t), "G", consumer.FromTopic("T", selector.All()), consumer.StartFrom(rocketmq.Earliest()))))
				p, got, again := closing(t, newProducer(t, c)), newBodies(), false
				ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
				defer cancel()
				for round := range 2 { // two requests, of which one is hit
					send(t, p, "T", fmt.Sprint("round ", round), 5)
					for got.count() < 5*(round+1) || round == 1 && !again {
						ms := must(s.Receive(ctx, limit, time.Hour))
						for _, m := range ms {
							require.NoError(t, got.handle(ctx, m.MessageView))
							again = again || m.Attempt > 1
						}
						require.NoError(t, s.AckAll(ctx, ms...))
					}
				}
			})
		})
	}
}

// Signed requests can be copied, and handlers that fail get their retries.
func TestChaosWithUsersAndRetries(t *testing.T) {
	user := testbroker.User{Name: "operator", Password: "operator-secret", Super: true}
	eachSeed(t, []string{"duplicate", "lost offset"}, func(t *testing.T, c *testbroker.Cluster) {
		got, cl := newBodies(), c.Client(t, user.Credentials())
		c.Run(t, newPush(t, cl, "G", "T", func(ctx context.Context, m *rocketmq.MessageView) error {
			if m.Attempt == 1 {
				return errors.New("not yet")
			}
			return got.handle(ctx, m)
		}))
		send(t, closing(t, must(producer.New(cl, patient()...))), "T", "m", 6)
		require.NoError(t, c.WaitIdle(t.Context()))
		c.Advance(time.Minute)
		require.NoError(t, c.WaitIdle(t.Context()))
		require.Equal(t, 6, got.count())
	}, testbroker.Users(user), testbroker.ManualClock(time.Time{}))
}

// Faults that are under way do not keep a service from surviving the restart of its broker.
func TestChaosWithRestart(t *testing.T) {
	slow.Test(t)
	for seed := range uint64(6) {
		synctest.Test(t, func(t *testing.T) {
			c := testbroker.New(t, testbroker.Chaos(seed), testbroker.Topic("T", 4), testbroker.Virtual())
			got, l := newBodies(), &ledger{outcomes: map[string]txn.State{}}
			c.Run(t, newPush(t, c.Client(t), "G", "T", got.handle))
			p := must(txn.NewProducer(c.Client(t), "shop", l.check))
			for i := range 6 {
				must(p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: fmt.Append(nil, i)}, l.commit))
			}
			c.Kill("broker-a")
			c.Restart("broker-a")
			require.NoError(t, c.WaitDecided(t.Context()))
			require.NoError(t, c.WaitIdle(t.Context()))
			require.Equal(t, 6, got.count())
		})
	}
}

// ledger is a database with the outcomes of transactions.
type ledger struct {
	mu       sync.Mutex
	outcomes map[string]txn.State
	careless bool // a check that finds nothing does not keep the transaction from committing
}

func (l *ledger) commit(_ context.Context, tx txn.Tx) (txn.State, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, ok := l.outcomes[tx.ID]; !ok {
		l.outcomes[tx.ID] = txn.Commit
	}
	return l.outcomes[tx.ID], nil
}

func (l *ledger) check(_ context.Context, half *rocketmq.MessageView) (txn.State, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if s, ok := l.outcomes[half.ID]; ok {
		return s, nil
	}
	if !l.careless {
		l.outcomes[half.ID] = txn.Rollback
	}
	return txn.Rollback, nil
}

// transact runs transactions in the first of several instances. It returns how many have committed
// without their message being delivered.
func transact(t *testing.T, c *testbroker.Cluster, l *ledger, instances int, opts ...txn.Option) (lost int) {
	l.outcomes = map[string]txn.State{}
	var all []*txn.Producer
	for range instances {
		p := closing(t, must(txn.NewProducer(c.Client(t), "shop", l.check, append(opts, txn.WithProducer(patient()...))...)))
		all = append(all, p)
		require.NoError(t, must(p.Begin(t.Context(), &rocketmq.Message{Topic: "hello", Body: []byte("x")})).Rollback(t.Context())) // the broker knows it now
	}
	for range 30 {
		_, err := all[0].Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("x")}, l.commit)
		if !errors.Is(err, txn.ErrRolledBack) && (!l.careless || !errors.Is(err, txn.ErrLost)) {
			require.NoError(t, err)
		}
	}
	require.NoError(t, c.WaitDecided(t.Context()))
	l.mu.Lock()
	missing := maps.Clone(l.outcomes)
	l.mu.Unlock()
	maps.DeleteFunc(missing, func(_ string, s txn.State) bool { return s != txn.Commit })
	stored := c.Messages("T")
	for _, m := range stored {
		require.Contains(t, missing, m.ID, "only committed messages are delivered")
	}
	for _, m := range stored {
		delete(missing, m.ID)
	}
	return len(missing)
}

func TestChaosTransactions(t *testing.T) {
	run := func(name string, kinds []string, test func(t *testing.T, c *testbroker.Cluster)) {
		t.Run(name, func(t *testing.T) {
			eachSeed(t, kinds, test, testbroker.Topic("hello", 1), testbroker.ManualClock(time.Time{}))
		})
	}
	run("a correct checker loses nothing", []string{"duplicate", "lost commit", "early check"}, func(t *testing.T, c *testbroker.Cluster) {
		require.Zero(t, transact(t, c, &ledger{}, 2))
	})
	run("nor with one instance and background commits", []string{"lost commit"}, func(t *testing.T, c *testbroker.Cluster) {
		require.Zero(t, transact(t, c, &ledger{}, 1, txn.WithBackgroundCommit()))
	})
	run("a careless checker loses messages", []string{"early check"}, func(t *testing.T, c *testbroker.Cluster) {
		require.Positive(t, transact(t, c, &ledger{careless: true}, 2))
	})
	run("unless it has immunity", []string{"lost commit"}, func(t *testing.T, c *testbroker.Cluster) {
		require.Zero(t, transact(t, c, &ledger{careless: true}, 2, txn.WithImmunity(time.Minute)))
	})
	run("a producer that closes at once loses nothing", []string{"lost commit"}, func(t *testing.T, c *testbroker.Cluster) {
		l := &ledger{outcomes: map[string]txn.State{}}
		for range 8 {
			p := must(txn.NewProducer(c.Client(t), "shop", l.check, txn.WithImmunity(time.Minute), txn.WithProducer(patient()...)))
			must(p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("x")}, l.commit))
			require.NoError(t, p.Close(t.Context()))
		}
		require.NoError(t, c.WaitDecided(t.Context()))
		ids := map[string]bool{}
		for _, m := range c.Messages("T") {
			ids[m.ID] = true
		}
		require.Len(t, ids, 8)
	})
}

// A group with one producer gets early checks for transactions that take a while.
func TestChaosChecksTheOnlyProducer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, testbroker.Chaos(1), testbroker.Topic("T", 1), testbroker.Virtual())
		l := &ledger{outcomes: map[string]txn.State{}}
		p, rolledBack := must(txn.NewProducer(c.Client(t), "shop", l.check)), 0
		for range 10 {
			tx := must(p.Begin(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("x")}))
			time.Sleep(time.Second)
			if must(l.commit(t.Context(), *tx)) == txn.Rollback {
				rolledBack++
			} else {
				require.NoError(t, tx.Commit(t.Context()))
			}
		}
		require.Positive(t, rolledBack)
	})
}

// The same seed hits the same sends, and the environment replaces it.
func TestChaosSeed(t *testing.T) {
	stored := func(seed uint64) (all []string) {
		synctest.Test(t, func(t *testing.T) {
			c := testbroker.New(t, testbroker.Chaos(seed), testbroker.Topic("T", 1), testbroker.Virtual())
			send(t, newProducer(t, c), "T", "m", 30)
			for _, m := range c.Messages("T") {
				all = append(all, string(m.Body))
			}
		})
		return all
	}
	t.Setenv("TESTBROKER_SEED", "")
	first := stored(1)
	require.Equal(t, first, stored(1))
	require.NotEqual(t, first, stored(2))
	t.Setenv("TESTBROKER_SEED", "1")
	require.Equal(t, first, stored(2))

	t.Setenv("TESTBROKER_SEED", "one")
	_, err := testbroker.Start(t.Context(), testbroker.Chaos(1), testbroker.Proxy())
	require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
	require.ErrorContains(t, err, "TESTBROKER_SEED=one")
	require.ErrorContains(t, err, "Proxy")
}

// failedTest pretends to have failed, and keeps its log.
type failedTest struct {
	*testing.T
	log *strings.Builder
}

func (failedTest) Failed() bool                      { return true }
func (f failedTest) Logf(format string, args ...any) { fmt.Fprintf(f.log, format, args...) }

func TestChaosFailureNamesTheSeed(t *testing.T) {
	t.Setenv("TESTBROKER_SEED", "")
	var log strings.Builder
	var faults []string
	t.Run("inner", func(t *testing.T) {
		c := testbroker.New(failedTest{t, &log}, testbroker.Chaos(42), testbroker.Topic("T", 1))
		send(t, newProducer(t, c), "T", "m", 2)
		faults = c.Faults()
	})
	require.NotEmpty(t, faults)
	require.Contains(t, log.String(), faults[0])
	require.Contains(t, log.String(), "TESTBROKER_SEED=42 go test -count=20 -run '^TestChaosFailureNamesTheSeed$'")
}
