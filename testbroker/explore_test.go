package testbroker_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/grpcmq"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

// exploredTopics are the options of the clusters in these tests.
func exploredTopics(more ...testbroker.Option) []testbroker.Option {
	return append(more, testbroker.Topic("orders", 2), testbroker.Topic("timers", 2))
}

// exploreOutcomes returns how each run of a test has ended, by its name below t: "passed" or "skipped".
func exploreOutcomes(t *testing.T, test func(t *testing.T, cluster *testbroker.Cluster), opts ...testbroker.Option) map[string]string {
	outcomes := map[string]string{}
	prefix := t.Name() + "/"
	testbroker.Explore(t, func(t *testing.T, cluster *testbroker.Cluster) {
		name := strings.TrimPrefix(t.Name(), prefix)
		outcomes[name] = "skipped" // A run that does not return would otherwise fail t.
		test(t, cluster)
		outcomes[name] = "passed"
	}, exploredTopics(opts...)...)
	return outcomes
}

// journal has the tags of the messages that a handler has finished, in order.
type journal struct {
	mu   sync.Mutex
	tags []string
}

func (j *journal) handle(ctx context.Context, m *rocketmq.MessageView) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.tags = append(j.tags, m.Tag)
	return nil
}

func (j *journal) read() []string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(j.tags)
}

// sendTagged sends a message as a client does that tries again after an error.
func sendTagged(t *testing.T, p *producer.Producer, m *rocketmq.Message) {
	m.Body = []byte("1001")
	_, err := p.Send(t.Context(), m)
	if err != nil {
		_, err = p.Send(t.Context(), m)
	}
	require.NoError(t, err)
}

func TestExploreSkipsWhatTheTestDoesNotTolerate(t *testing.T) {
	outcomes := exploreOutcomes(t, func(t *testing.T, cluster *testbroker.Cluster) {
		var j journal
		cluster.Run(t, newPush(t, cluster.Client(t), "billing", "orders", j.handle))
		p := newProducer(t, cluster)
		for _, tag := range []string{"placed", "paid"} {
			_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "orders", Tag: tag, Body: []byte("1001")})
			if err != nil && tag == "paid" {
				panic(err)
			}
			require.NoError(t, err)
			require.NoError(t, cluster.WaitSettled(t.Context()))
			require.Contains(t, j.read(), tag)
		}
	}, testbroker.Virtual())

	want := map[string]string{"no-fault": "passed", "billing/orders/placed-1/overlaps-billing-orders": "skipped"}
	for _, message := range []string{"orders/placed-1/", "orders/paid-1/"} {
		for _, fault := range []string{"repeated", "repeated-later", "overtaken", "twice-at-once", "cancelled", "fails-at-1", "cancelled-at-1", "cancelled-after-1", "taken-over-at-1"} {
			want["billing/"+message+fault] = "passed"
		}
		want["send/"+message+"returns-late"] = "passed"
		want["send/"+message+"fails"] = "skipped"
		want["send/"+message+"stored-but-fails"] = "skipped"
	}
	want["billing/orders/placed-1/overtaken"] = "skipped" // The first check comes while the message is held back.
	require.Equal(t, want, outcomes)
}

func TestExploreKeepsTheOrderOfOrderedConsumersOnly(t *testing.T) {
	slow.Test(t)
	clocks := map[string]testbroker.Option{"virtual": testbroker.Virtual(), "manual": testbroker.ManualClock(time.Time{})}
	for clockName, clock := range clocks {
		for _, kind := range []string{"push", "pop", "grpc", "ordered", "ordered-pop", "ordered-grpc", "namespace"} {
			t.Run(clockName+"-"+kind, func(t *testing.T) {
				t.Parallel()
				reordered := false
				testbroker.Explore(t, func(t *testing.T, cluster *testbroker.Cluster) {
					var opts []rocketmq.Option
					if strings.HasSuffix(kind, "grpc") {
						opts = append(opts, grpcmq.Only())
					}
					if kind == "namespace" {
						opts = append(opts, rocketmq.WithNamespace("eu"))
						cluster.CreateTopic("eu%orders", 2)
					}
					client, err := rocketmq.NewClient(append(cluster.ClientOptions(), opts...)...)
					require.NoError(t, err)
					t.Cleanup(func() { require.NoError(t, client.Close(t.Context())) })
					var j journal
					cluster.Run(t, consumerOfKind(t, client, kind, consumer.Each(j.handle)))
					p, err := producer.New(client)
					require.NoError(t, err)
					for _, tag := range []string{"placed", "paid"} {
						sendTagged(t, p, &rocketmq.Message{Topic: "orders", Tag: tag, ShardingKey: "1001"})
						require.NoError(t, cluster.WaitSettled(t.Context()))
					}
					handled := slices.Compact(j.read())
					require.Subset(t, handled, []string{"placed", "paid"})
					if strings.HasSuffix(t.Name(), "placed-1/overtaken") {
						reordered = handled[0] == "paid"
					}
					if strings.HasPrefix(kind, "ordered") {
						require.Equal(t, []string{"placed", "paid"}, handled)
					}
				}, exploredTopics(clock, testbroker.OrderedGroup("ledger"))...)
				require.Equal(t, !strings.HasPrefix(kind, "ordered"), reordered)
			})
		}
	}
}

func consumerOfKind(t *testing.T, client *rocketmq.Client, kind string, h consumer.Handler) (c testbroker.Runner) {
	subscription := consumer.Subscribe("orders", selector.All(), h)
	var err error
	switch kind {
	case "pop", "namespace":
		c, err = consumer.NewPop(client, "billing", subscription)
	case "ordered", "ordered-grpc":
		c, err = consumer.NewOrdered(client, "ledger", subscription)
	case "ordered-pop":
		c, err = consumer.NewPop(client, "ledger", subscription, consumer.InOrder())
	default:
		c, err = consumer.NewPush(client, "billing", subscription)
	}
	require.NoError(t, err)
	return c
}

func TestExploreNumbersMessagesByTheirCause(t *testing.T) {
	slow.Test(t)
	struck := map[string]string{}
	exploreOutcomes(t, func(t *testing.T, cluster *testbroker.Cluster) {
		p := newProducer(t, cluster)
		cluster.Run(t, newPush(t, cluster.Client(t), "billing", "orders", func(ctx context.Context, m *rocketmq.MessageView) error {
			if string(m.Body) == "first" {
				time.Sleep(time.Second) // So the second order sends its message first.
			}
			_, err := p.Send(ctx, &rocketmq.Message{Topic: "timers", Body: m.Body})
			return err
		}))
		cluster.Run(t, newPush(t, cluster.Client(t), "mails", "timers", func(ctx context.Context, m *rocketmq.MessageView) error {
			if ctx.Err() != nil {
				struck[t.Name()[strings.Index(t.Name(), "mails/"):]] = string(m.Body)
			}
			return nil
		}))
		for _, body := range []string{"first", "second"} {
			_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "orders", Body: []byte(body)})
			require.NoError(t, err)
		}
		require.NoError(t, cluster.WaitSettled(t.Context()))
	}, testbroker.Virtual())
	require.Equal(t, "first", struck["mails/timers/message-1/cancelled"])
	require.Equal(t, "second", struck["mails/timers/message-2/cancelled"])
}

// A fault delays the handler that sets a timer, so the time that the test lets pass is too short.
func TestExploreWaitsForATimerThatAFaultHasDelayed(t *testing.T) {
	slow.Test(t)
	outcomes := exploreOutcomes(t, func(t *testing.T, cluster *testbroker.Cluster) {
		p := newProducer(t, cluster)
		cluster.Run(t, newPush(t, cluster.Client(t), "till", "orders", func(ctx context.Context, m *rocketmq.MessageView) error {
			_, err := p.Send(ctx, &rocketmq.Message{Topic: "timers", Tag: "due", Body: m.Body, Delay: rocketmq.DelayFor(24 * time.Hour)})
			return err
		}))
		var j journal
		cluster.Run(t, newPush(t, cluster.Client(t), "expiry", "timers", j.handle))
		sendTagged(t, p, &rocketmq.Message{Topic: "orders", Tag: "placed"})
		cluster.Advance(24 * time.Hour)
		require.NoError(t, cluster.WaitSettled(t.Context()))
		require.Contains(t, j.read(), "due")
	}, testbroker.ManualClock(time.Time{}))
	require.Equal(t, "passed", outcomes["till/orders/placed-1/send-timers-due-fails"])
}

func TestExploreHoldsAMessageBeyondTheLongestDelayLevel(t *testing.T) {
	slow.Test(t)
	var order []string
	exploreOutcomes(t, func(t *testing.T, cluster *testbroker.Cluster) {
		var j journal
		cluster.Run(t, newPush(t, cluster.Client(t), "billing", "orders", j.handle))
		cluster.Run(t, newPush(t, cluster.Client(t), "expiry", "timers", j.handle))
		p := newProducer(t, cluster)
		sendTagged(t, p, &rocketmq.Message{Topic: "timers", Tag: "due", Delay: rocketmq.DelayFor(7 * time.Hour)})
		sendTagged(t, p, &rocketmq.Message{Topic: "orders", Tag: "paid"})
		require.NoError(t, cluster.WaitSettled(t.Context()))
		if strings.HasSuffix(t.Name(), "paid-1/late") {
			order = j.read()
		}
	}, testbroker.ManualClock(time.Time{}))
	require.Equal(t, []string{"due", "paid"}, order)
}

func TestExploreLeavesARetryThatTheTestExpects(t *testing.T) {
	slow.Test(t)
	exploreOutcomes(t, func(t *testing.T, cluster *testbroker.Cluster) {
		var j journal
		cluster.Run(t, newPush(t, cluster.Client(t), "billing", "orders", func(ctx context.Context, m *rocketmq.MessageView) error {
			if m.Tag == "refunded" && !slices.Contains(j.read(), "paid") {
				return errors.New("not paid yet")
			}
			return j.handle(ctx, m)
		}))
		p := newProducer(t, cluster)
		for _, tag := range []string{"refunded", "paid"} {
			sendTagged(t, p, &rocketmq.Message{Topic: "orders", Tag: tag})
			require.NoError(t, cluster.WaitSettled(t.Context()))
		}
		require.NoError(t, cluster.WaitFinished(t.Context()))
		require.Contains(t, j.read(), "refunded")
		require.Empty(t, cluster.DeadLetters("billing"))
	}, testbroker.ManualClock(time.Time{}))
}

func TestExploreMovesTheClockForATestThatWaitsForAChannel(t *testing.T) {
	slow.Test(t)
	t.Parallel()
	outcomes := exploreOutcomes(t, func(t *testing.T, cluster *testbroker.Cluster) {
		handled := make(chan struct{}, 10)
		cluster.Run(t, newPush(t, cluster.Client(t), "billing", "orders", func(context.Context, *rocketmq.MessageView) error {
			handled <- struct{}{}
			return nil
		}))
		sendTagged(t, newProducer(t, cluster), &rocketmq.Message{Topic: "orders", Tag: "placed"})
		<-handled
	}, testbroker.ManualClock(time.Time{}))
	require.Equal(t, "passed", outcomes["billing/orders/placed-1/overtaken"])
}

func TestExploreUsesNoLastAttemptAgainstTheService(t *testing.T) {
	outcomes := exploreOutcomes(t, func(t *testing.T, cluster *testbroker.Cluster) {
		succeed := func(context.Context, *rocketmq.MessageView) error { return nil }
		cluster.Run(t, newPush(t, cluster.Client(t), "billing", "orders", succeed, consumer.WithMaxAttempts(1)))
		sendTagged(t, newProducer(t, cluster), &rocketmq.Message{Topic: "orders", Tag: "placed"})
		require.NoError(t, cluster.WaitSettled(t.Context()))
		require.Empty(t, cluster.DeadLetters("billing"))
	}, testbroker.Virtual())
	require.Equal(t, "passed", outcomes["billing/orders/placed-1/repeated"])
	require.Equal(t, "skipped", outcomes["billing/orders/placed-1/repeated-later"])
	require.Equal(t, "skipped", outcomes["billing/orders/placed-1/overtaken"])
}

func TestExploreGivesACancelledCallItsAttemptAgain(t *testing.T) {
	var attempts []int
	exploreOutcomes(t, func(t *testing.T, cluster *testbroker.Cluster) {
		placeOrder(t, cluster, func(ctx context.Context, m *rocketmq.MessageView) error {
			if strings.HasSuffix(t.Name(), "/cancelled") {
				attempts = append(attempts, m.Attempt)
			}
			return ctx.Err()
		})
	}, testbroker.Virtual())
	require.Equal(t, []int{1, 1}, attempts)
}

func TestExploreFailsOneOperationAlone(t *testing.T) {
	call := func(ctx context.Context) error {
		select {
		case <-time.After(time.Millisecond):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	var results []error
	exploreOutcomes(t, func(t *testing.T, cluster *testbroker.Cluster) {
		placeOrder(t, cluster, func(ctx context.Context, _ *rocketmq.MessageView) error {
			for range 3 {
				if err := call(ctx); strings.HasSuffix(t.Name(), "/fails-at-2") {
					results = append(results, err)
				}
			}
			return nil
		})
	}, testbroker.Virtual())
	require.Equal(t, []error{nil, context.DeadlineExceeded, nil}, results)
}

func TestExploreRepeatsAMessageInItsBatch(t *testing.T) {
	var ids []string
	exploreOutcomes(t, func(t *testing.T, cluster *testbroker.Cluster) {
		handler := consumer.HandlerFunc(func(_ context.Context, batch []*rocketmq.MessageView) error {
			if strings.HasSuffix(t.Name(), "/repeated-in-batch") {
				ids = append(ids, batch[0].ID, batch[1].ID)
			}
			return nil
		})
		c, err := consumer.NewPush(cluster.Client(t), "billing", consumer.Subscribe("orders", selector.All(), handler, consumer.Batch(10)))
		require.NoError(t, err)
		cluster.Run(t, c)
		_, err = newProducer(t, cluster).Send(t.Context(), &rocketmq.Message{Topic: "orders", Body: []byte("1001")})
		require.NoError(t, err)
		require.NoError(t, cluster.WaitSettled(t.Context()))
	}, testbroker.Virtual())
	require.Len(t, ids, 2)
	require.Equal(t, ids[0], ids[1])
}

// Both handlers read a state and then write it, so only calls at the same time can both read it as open.
func TestExploreOverlapsAPaymentWithItsTimeout(t *testing.T) {
	slow.Test(t)
	var raced []string
	exploreOutcomes(t, func(t *testing.T, cluster *testbroker.Cluster) {
		var closed atomic.Bool
		var closedBy journal
		closeOrder := func(ctx context.Context, m *rocketmq.MessageView) error {
			if err := ctx.Err(); err != nil || closed.Load() {
				return err
			}
			if err := closedBy.handle(ctx, &rocketmq.MessageView{Tag: consumer.InfoOf(ctx).Group}); err != nil {
				return err
			}
			if ctx.Err() == nil {
				closed.Store(true)
			}
			return nil
		}
		cluster.Run(t, newPush(t, cluster.Client(t), "billing", "orders", closeOrder))
		cluster.Run(t, newPush(t, cluster.Client(t), "expiry", "timers", closeOrder))
		p := newProducer(t, cluster)
		sendTagged(t, p, &rocketmq.Message{Topic: "timers", Tag: "due", Delay: rocketmq.DelayFor(time.Minute)})
		sendTagged(t, p, &rocketmq.Message{Topic: "orders", Tag: "paid"})
		cluster.Advance(time.Hour)
		require.NoError(t, cluster.WaitSettled(t.Context()))
		if strings.HasSuffix(t.Name(), "billing/orders/paid-1/overlaps-expiry-timers") {
			raced = closedBy.read()
		}
	}, testbroker.ManualClock(time.Time{}))
	require.ElementsMatch(t, []string{"billing", "expiry"}, raced)
}

// How many calls fail differs from run to run, as it does during a deployment.
func TestExploreFindsTheRetryThatDoesTheWork(t *testing.T) {
	slow.Test(t)
	runs := 0
	var sendErr error
	exploreOutcomes(t, func(t *testing.T, cluster *testbroker.Cluster) {
		runs++
		failures := min(runs, 3)
		p := newProducer(t, cluster)
		cluster.Run(t, newPush(t, cluster.Client(t), "billing", "orders", func(ctx context.Context, m *rocketmq.MessageView) error {
			if m.Attempt <= failures {
				return consumer.RetryAfter(time.Second, nil)
			}
			_, err := p.Send(ctx, &rocketmq.Message{Topic: "timers", Body: m.Body})
			if err != nil && strings.HasSuffix(t.Name(), "/placed-1/retry/send-timers-fails") {
				sendErr = err
			}
			return err
		}))
		sendTagged(t, p, &rocketmq.Message{Topic: "orders", Tag: "placed"})
		require.NoError(t, cluster.WaitFinished(t.Context()))
	}, testbroker.Virtual())
	require.ErrorIs(t, sendErr, rocketmq.ErrUnavailable)
}

func TestExploreGivesAPollerItsTimeAgain(t *testing.T) {
	slow.Test(t)
	outcomes := exploreOutcomes(t, func(t *testing.T, cluster *testbroker.Cluster) {
		var j journal
		var polled atomic.Int32
		var poller sync.WaitGroup
		t.Cleanup(poller.Wait)
		poller.Go(func() {
			for t.Context().Err() == nil {
				time.Sleep(3 * time.Second)
				polled.Store(int32(len(j.read())))
			}
		})
		cluster.Run(t, newPush(t, cluster.Client(t), "billing", "orders", j.handle))
		p := newProducer(t, cluster)
		sendTagged(t, p, &rocketmq.Message{Topic: "orders", Tag: "placed"})
		time.Sleep(4 * time.Second)
		sendTagged(t, p, &rocketmq.Message{Topic: "timers"})
		require.NoError(t, cluster.WaitSettled(t.Context()))
		require.NotZero(t, polled.Load())
	}, testbroker.Virtual())
	require.Equal(t, "passed", outcomes["billing/orders/placed-1/overtaken"])
}

func TestExploreSkipsAFlowThatOutlastsTheTestsContext(t *testing.T) {
	outcomes := exploreOutcomes(t, func(t *testing.T, cluster *testbroker.Cluster) {
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		var j journal
		cluster.Run(t, newPush(t, cluster.Client(t), "billing", "orders", j.handle))
		_, err := newProducer(t, cluster).Send(ctx, &rocketmq.Message{Topic: "orders", Tag: "placed", Body: []byte("1001")})
		require.NoError(t, err)
		require.NoError(t, cluster.WaitSettled(ctx))
		require.NoError(t, ctx.Err(), "a query would fail")
	}, testbroker.Virtual())
	require.Equal(t, "skipped", outcomes["billing/orders/placed-1/overtaken"])
}

func TestExploreChecksHalfMessages(t *testing.T) {
	var checked []string
	exploreOutcomes(t, func(t *testing.T, cluster *testbroker.Cluster) {
		var local, delivered journal
		cluster.Run(t, newPush(t, cluster.Client(t), "billing", "orders", delivered.handle))
		fault := t.Name()[strings.LastIndex(t.Name(), "/")+1:]
		p, err := txn.NewProducer(cluster.Client(t), "shop", func(_ context.Context, m *rocketmq.MessageView) (txn.State, error) {
			checked = append(checked, fmt.Sprint(fault, " ", local.read()))
			switch {
			case len(local.read()) > 0:
				return txn.Commit, nil
			case time.Since(m.BornAt) > time.Minute:
				return txn.Rollback, nil
			}
			return txn.Unknown, nil
		})
		require.NoError(t, err)
		_, err = p.Send(t.Context(), &rocketmq.Message{Topic: "orders", Tag: "placed", Body: []byte("1001")}, func(ctx context.Context, _ txn.Tx) (txn.State, error) {
			return txn.Commit, local.handle(ctx, &rocketmq.MessageView{Tag: "placed"})
		})
		require.NoError(t, err)
		require.NoError(t, cluster.WaitSettled(t.Context()))
		require.Contains(t, delivered.read(), "placed")
	}, testbroker.Virtual())
	require.Equal(t, []string{"decision-lost [placed]", "checked-early []"}, checked)
}

func TestExploreRefusesMistakes(t *testing.T) {
	slow.Test(t)
	for name, want := range map[string]string{
		"chaos":     "with Chaos, a run would have more than one fault",
		"dir":       "with Dir",
		"no-runs":   "MaxRuns(0): at least 1",
		"no-test":   "the test is nil",
		"no-client": "nothing to explore",
	} {
		out := exploreInChild(t, "mistake-"+name)
		require.Contains(t, out, want)
		require.Contains(t, out, "--- FAIL: TestExploreChild/mistake-"+name+" ")
	}
}
