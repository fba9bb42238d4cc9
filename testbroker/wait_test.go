package testbroker_test

import (
	"context"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// WaitConsumed makes consumers commit immediately.
func TestWaitConsumed(t *testing.T) { synctest.Test(t, waitConsumed) }

func waitConsumed(t *testing.T) {
	c := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 4), testbroker.Brokers(2))
	got := newBodies()
	stop := consume(t, c.Client(t), "G", "T", got)
	p := newProducer(t, c)
	for round := range 3 {
		began := time.Now()
		send(t, p, "T", string(rune('a'+round)), 40)
		require.NoError(t, c.WaitConsumed(t.Context(), "G", "T", 40*(round+1)))
		require.Equal(t, 40*(round+1), got.count())
		require.Less(t, time.Since(began), 4*time.Second, "consumers commit every 5 s")
	}
	require.Zero(t, c.Lag("G", "T"))
	require.NoError(t, c.WaitIdle(t.Context()))
	stop()
}

func TestWaitConsumedGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 1))
		got := newBodies()
		stop := consume(t, c.Client(t), "G", "T", got)
		send(t, newProducer(t, c), "T", "m", 2)
		require.NoError(t, c.WaitConsumed(t.Context(), "G", "T", 2))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err := c.WaitConsumed(ctx, "G", "T", 3)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.EqualError(t, err, "testbroker: group G has finished 2 of 3 messages of T: context deadline exceeded")
		stop()
	})
}

// If a handler fails, WaitIdle does not wait until the retry is due, but it waits for a
// retry that is due.
func TestWaitIdle(t *testing.T) { synctest.Test(t, waitIdle) }

func waitIdle(t *testing.T) {
	c := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 1), testbroker.ManualClock(start))
	var handled atomic.Int32
	gate := make(chan struct{})
	con, err := consumer.NewPush(c.Client(t), "G", consumer.StartFrom(rocketmq.Earliest()),
		consumer.Subscribe("T", selector.All(), consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
			<-gate
			handled.Add(1)
			if m.Attempt == 1 {
				return context.Canceled
			}
			return nil
		})))
	require.NoError(t, err)
	ended := make(chan error, 1)
	go func() { ended <- con.Run(context.Background()) }()
	require.NoError(t, con.Ready(t.Context()))
	require.Equal(t, []string{"G"}, c.Groups())
	require.Len(t, c.Members("G"), 1)
	require.Equal(t, []string{"T"}, c.Members("G")[0].Topics)
	require.Empty(t, c.Members("H"))
	send(t, newProducer(t, c), "T", "m", 1)
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	err = c.WaitIdle(ctx)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.ErrorContains(t, err, "group G has not finished 1 messages of T")
	gate <- struct{}{}
	require.NoError(t, c.WaitIdle(t.Context()))
	require.EqualValues(t, 1, handled.Load())
	require.Equal(t, 1, c.Delayed())
	_, err = c.AdvanceToNext(t.Context())
	require.NoError(t, err)
	close(gate)
	require.NoError(t, c.WaitIdle(t.Context()))
	require.EqualValues(t, 2, handled.Load())
	require.NoError(t, con.Close(context.Background()))
	require.NoError(t, <-ended)
	require.Equal(t, []string{"G"}, c.Groups(), "its offsets are there")
	require.Empty(t, c.Members("G"))
}

// Groups are read in the order of their names. So the member of "z" can send to "a" after that group was found
// idle, and commit before its own group is read. The idle groups between them make that likely.
func TestWaitIdleSeesWhatConsumersSend(t *testing.T) {
	slow.Test(t)
	c := testbroker.New(t, testbroker.Topic("orders", 1), testbroker.Topic("invoices", 1), testbroker.Topic("idle", 256))
	client := c.Client(t)
	p := newProducer(t, c)
	run := func(group, topic string, f func(context.Context, *rocketmq.MessageView) error) {
		c.Run(t, must(consumer.NewPush(client, group, consumer.Subscribe(topic, selector.All(), consumer.Each(f)))))
	}
	var invoices atomic.Int32
	run("a", "invoices", func(context.Context, *rocketmq.MessageView) error {
		time.Sleep(5 * time.Millisecond) // work that an early return would miss
		invoices.Add(1)
		return nil
	})
	for i := range 8 {
		run("m"+strconv.Itoa(i), "idle", func(context.Context, *rocketmq.MessageView) error { return nil })
	}
	z := must(consumer.NewLitePull(client, "z", consumer.FromTopic("orders", selector.All()), consumer.WithManualCommit()))
	defer z.Close(t.Context())
	for sent := 1; sent <= 50; sent++ {
		send(t, p, "orders", "m", 1)
		require.Len(t, must(z.Poll(t.Context())), 1)
		var forwarder sync.WaitGroup
		forwarder.Go(func() {
			time.Sleep(time.Duration(sent) * 100 * time.Microsecond) // to meet each phase of the wait
			_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "invoices", Body: []byte("m")})
			assert.NoError(t, err)
			assert.NoError(t, z.Commit(t.Context()))
		})
		err := c.WaitIdle(t.Context())
		handled := invoices.Load()
		forwarder.Wait()
		require.NoError(t, err)
		require.EqualValues(t, sent, handled)
	}
}

// WaitConsumed also makes ordered consumers commit immediately.
func TestWaitConsumedInOrder(t *testing.T) { synctest.Test(t, waitConsumedInOrder) }

func waitConsumedInOrder(t *testing.T) {
	c := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 2), testbroker.Strict())
	con, err := consumer.NewOrdered(c.Client(t), "G", consumer.StartFrom(rocketmq.Earliest()),
		consumer.Subscribe("T", selector.All(), consumer.Each(func(context.Context, *rocketmq.MessageView) error { return nil })))
	require.NoError(t, err)
	ended := make(chan error, 1)
	go func() { ended <- con.Run(context.Background()) }()
	require.NoError(t, con.Ready(t.Context()))
	p := newProducer(t, c)
	began := time.Now()
	send(t, p, "T", "m", 20)
	require.NoError(t, c.WaitConsumed(t.Context(), "G", "T", 20))
	require.Less(t, time.Since(began), 4*time.Second)
	require.NoError(t, con.Close(context.Background()))
	require.NoError(t, <-ended)
	require.NoError(t, p.Close(t.Context()))
}

// A broker that has just been started does not know its consumers yet.
func TestWaitIdleAfterRestart(t *testing.T) {
	for _, end := range []string{"stop", "kill"} {
		t.Run(end, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 1))
				got := newBodies()
				stop := consume(t, c.Client(t), "G", "T", got)
				p := newProducer(t, c)
				for round := range 20 {
					send(t, p, "T", string(rune('a'+round)), 5)
					if end == "kill" {
						c.Kill("broker-a")
					}
					c.Restart("broker-a")
					require.NoError(t, c.WaitIdle(t.Context()))
					require.Equal(t, 5*(round+1), got.count())
				}
				stop()
			})
		})
	}
}

// WaitIdle waits for a consumer that was started in the background, even before it has
// connected to a broker.
func TestWaitIdleWaitsForTheFirstConsumer(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 1))
		send(t, newProducer(t, c), "T", "a", 1)
		got := newBodies()
		cl := c.Client(t)
		started := make(chan func())
		go func() {
			time.Sleep(time.Second)
			started <- consume(t, cl, "G", "T", got)
		}()
		require.NoError(t, c.WaitIdle(t.Context()))
		require.Equal(t, 1, got.count())
		(<-started)()
	})
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 1))
		require.ErrorContains(t, c.WaitIdle(t.Context()), "no consumer has joined")
	})
}

// WaitIdle does not wait for consumers that were closed while their broker was down.
func TestWaitIdleWithoutThoseWhoLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 1))
		got := newBodies()
		p := newProducer(t, c)
		cl := c.Client(t)
		_ = consume(t, cl, "G", "T", got)
		send(t, p, "T", "a", 1)
		require.NoError(t, c.WaitIdle(t.Context()))
		c.Kill("broker-a")
		require.Error(t, cl.Close(t.Context()), "nobody takes the offsets")
		c.Restart("broker-a")
		send(t, p, "T", "b", 1)
		began := time.Now()
		require.NoError(t, c.WaitIdle(t.Context()))
		require.Less(t, time.Since(began), 10*time.Second)
		require.Positive(t, c.Lag("G", "T"))
	})
}

// Without a deadline, a wait that cannot succeed fails long before go test's timeout and
// reports what is missing.
func TestWaitsEndWithoutADeadline(t *testing.T) {
	slow.Test(t)
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, testbroker.Virtual(), testbroker.Topic("T", 1), testbroker.ManualClock(start))
		got := newBodies()
		stop := consume(t, c.Client(t), "G", "T", got)
		send(t, newProducer(t, c), "T", "m", 1)
		_, err := c.AdvanceToNext(context.Background())
		require.EqualError(t, err, "testbroker: AdvanceToNext: no message is delayed or waits for a retry, and consumers have finished all others: "+
			"gave up after 10m0s, as the context has no deadline: context deadline exceeded")
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorContains(t, c.WaitConsumed(context.Background(), "G", "T", 2), "finished 1 of 2 messages of T: gave up")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorContains(t, c.WaitConsumed(ctx, "G", "t", 1), "of t (there is no such topic): context deadline exceeded")
		require.ErrorContains(t, c.WaitConsumed(ctx, "g", "T", 1), "(the group is not online)")
		h := c.On(testbroker.PopMessage).Optional().Drop()
		require.ErrorContains(t, h.Wait(context.Background(), 1), "0 of 1 requests")
		stop()
	})
}

func TestRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		got := newBodies()
		newPush := func(tb testbroker.TB, c *testbroker.Cluster, topic string) *consumer.Push {
			con, err := consumer.NewPush(c.Client(tb), "G", consumer.Subscribe(topic, selector.All(), consumer.Each(got.handle)))
			require.NoError(t, err)
			return con
		}
		f := &fakeTB{T: t}
		c := testbroker.New(f, testbroker.Virtual(), testbroker.Topic("T", 1))
		c.Run(f, newPush(f, c, "T"))
		require.Len(t, c.Members("G"), 1)
		c.Run(f, newPush(f, c, "Typo"))
		require.Len(t, f.fatal, 1)
		require.Contains(t, f.fatal[0], "the consumer did not get its queues: ")
		require.Contains(t, f.fatal[0], "Typo")
		f.end()
		require.Empty(t, f.errors)

		f = &fakeTB{T: t}
		c = testbroker.New(f, testbroker.Virtual(), testbroker.Topic("T", 1))
		c.Run(f, newPush(f, c, "T"))
		send(t, newProducer2(t, f, c), "T", "m", 1)
		got.await(t, 1)
		c.Kill("broker-a") // before the offset has been committed
		f.end()
		require.Empty(t, f.errors, "it was the test that killed the broker")
		require.Contains(t, strings.Join(f.log, "\n"), "commit of queue T/broker-a/0")
	})
}
