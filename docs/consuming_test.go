package docs_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/grpcmq"
	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/rebalance"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// withMessages starts a cluster that has messages with the tag paid in the only queue of a topic.
func withMessages(t *testing.T, topic string, bodies ...string) (*testbroker.Cluster, *rocketmq.Client) {
	cluster := testbroker.New(t, testbroker.Apache("5.5.0"), testbroker.Topic(topic, 1))
	client := cluster.Client(t)
	p := newProducer(t, client)
	for _, body := range bodies {
		_, err := p.Send(t.Context(), &rocketmq.Message{Topic: topic, Tag: "paid", Body: []byte(body)})
		require.NoError(t, err)
	}
	return cluster, client
}

var succeed = consumer.Each(func(context.Context, *rocketmq.MessageView) error { return nil })

func TestByKey(t *testing.T) {
	cluster, client := withMessages(t, "orders", "1001")
	handler := succeed
	c, err := consumer.NewOrdered(client, "billing",
		consumer.Subscribe("orders", selector.All(), handler, consumer.ByKey()),
		consumer.WithBackoff(time.Second, time.Minute), consumer.WithMaxAttempts(10))
	require.NoError(t, err)
	cluster.Run(t, c)
	require.NoError(t, cluster.WaitConsumed(t.Context(), "billing", "orders", 1))
}

func TestPerKey(t *testing.T) {
	cluster, client := withMessages(t, "webhooks", "1001")
	cluster.CreateTopic("webhooks-overflow", 16)
	handler := succeed
	c, err := consumer.NewPush(client, "senders",
		consumer.Subscribe("webhooks", selector.All(), handler,
			consumer.Concurrency(100), consumer.PerKey(2), consumer.Overflow("webhooks-overflow")))
	require.NoError(t, err)
	cluster.Run(t, c)
	require.NoError(t, cluster.WaitConsumed(t.Context(), "senders", "webhooks", 1))
}

func TestHealth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for want, bodies := range map[string][]string{"slow handler": {"1001"}, "stuck": {"1001", "1002"}} {
			cluster := testbroker.New(t, testbroker.Apache("5.5.0"), testbroker.Topic("orders", 1), testbroker.Virtual())
			client := cluster.Client(t)
			p := newProducer(t, client)
			for _, body := range bodies {
				_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "orders", Body: []byte(body)})
				require.NoError(t, err)
			}
			release := make(chan struct{})
			hang := consumer.Each(func(context.Context, *rocketmq.MessageView) error { <-release; return nil })
			c, err := consumer.NewOrdered(client, "billing", consumer.Subscribe("orders", selector.All(), hang))
			require.NoError(t, err)
			cluster.Run(t, c)
			time.Sleep(2 * time.Minute) // virtual time

			var out strings.Builder
			log := slog.New(slog.NewJSONHandler(&out, nil))
			for _, q := range c.Health().Queues {
				if q.Stuck != "" {
					log.Error("stuck", "queue", q.Queue, "reason", q.Stuck, "lag", q.Lag, "err", q.LastError)
				} else if !q.BusySince.IsZero() && time.Since(q.BusySince) > time.Minute {
					log.Error("slow handler", "queue", q.Queue)
				}
			}
			close(release)
			require.Equal(t, 1, strings.Count(out.String(), "\n"), out.String())
			require.Contains(t, out.String(), `"msg":"`+want+`"`)
		}
	})
}

func TestPop(t *testing.T) {
	cluster, client := withMessages(t, "images", "cat.png")
	handler := succeed
	c, err := consumer.NewPop(client, "thumbnails",
		consumer.Subscribe("images", selector.All(), handler, consumer.Concurrency(4)),
		consumer.WithHandlerTimeout(time.Hour), consumer.WithStuckAfter(time.Hour))
	require.NoError(t, err)
	cluster.Run(t, c)
	require.NoError(t, cluster.WaitConsumed(t.Context(), "thumbnails", "images", 1))
}

func TestPush(t *testing.T) {
	cluster, client := withMessages(t, "orders", `{"ID": "1001", "Cents": 4200}`)
	require.Equal(t, Order{"1001", 4200}, firstCharge(t, client))
	require.Zero(t, cluster.Lag("billing", "orders"))
}

// The first consumer must also work for a reader who has only a gRPC port.
func TestPushAtAGRPCPort(t *testing.T) {
	slow.Test(t) // the consumer waits for its polls
	cluster := testbroker.New(t, testbroker.Apache("5.5.0"), testbroker.Proxy(), testbroker.Topic("orders", 1))
	paid := &rocketmq.Message{Topic: "orders", Tag: "paid", Body: []byte(`{"ID": "1001", "Cents": 4200}`)}
	_, err := newProducer(t, cluster.Client(t)).Send(t.Context(), paid)
	require.NoError(t, err)
	require.Equal(t, Order{"1001", 4200}, firstCharge(t, cluster.Client(t, rocketmq.WithNameServers(cluster.Endpoints()), grpcmq.Enable())))
}

// firstCharge runs the first consumer of the guides until it has charged an order.
// A reader runs it on what the previous guide has sent, so it must handle that.
func firstCharge(t *testing.T, client *rocketmq.Client) (charged Order) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var first sync.Once
	charge := func(_ context.Context, id string, cents int) error {
		first.Do(func() { charged = Order{id, cents} })
		cancel()
		return nil
	}
	require.NoError(t, func() error {
		handler := consumer.Typed(func(ctx context.Context, o *Order, m *rocketmq.MessageView) error {
			return charge(ctx, o.ID, o.Cents)
		})
		c, err := consumer.NewPush(client, "billing",
			consumer.Subscribe("orders", selector.Tags("paid"), handler))
		if err != nil {
			return err
		}
		ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
		defer stop()
		return c.Run(ctx) // until a signal arrives
	}())
	return charged
}

func TestOrderedWithStrategy(t *testing.T) {
	cluster, client := withMessages(t, "orders", "order 1001")
	handler := succeed
	c, err := consumer.NewOrdered(client, "billing",
		consumer.Subscribe("orders", selector.All(), handler),
		consumer.WithStrategy(rebalance.ConsistentHash(0)))
	require.NoError(t, err)
	cluster.Run(t, c)
	require.NoError(t, cluster.WaitConsumed(t.Context(), "billing", "orders", 1))
}

var errUnknownAddress, errClosed = errors.New("unknown address"), errors.New("closed")

func deliver(_ context.Context, order string) error {
	return map[string]error{"unknown": errUnknownAddress, "closed": errClosed}[order]
}

func ship(ctx context.Context, m *rocketmq.MessageView) error {
	err := deliver(ctx, string(m.Body))
	switch {
	case errors.Is(err, errUnknownAddress):
		return consumer.DeadLetter(err) // a retry would not help
	case errors.Is(err, errClosed):
		return consumer.RetryAfter(time.Hour, err)
	}
	return err
}

func TestRetries(t *testing.T) {
	cluster, client := withMessages(t, "orders", "unknown", "closed", "1001")
	c, err := consumer.NewPush(client, "shipping", consumer.StartFrom(rocketmq.Earliest()),
		consumer.Subscribe("orders", selector.All(), consumer.Each(ship)))
	require.NoError(t, err)
	cluster.Run(t, c)
	require.NoError(t, cluster.WaitConsumed(t.Context(), "shipping", "orders", 3))
	require.Len(t, cluster.DeadLetters("shipping"), 1)
	require.Equal(t, 1, cluster.Delayed())
}

var schedule = []time.Duration{time.Minute, time.Hour, 6 * time.Hour, 24 * time.Hour}

func notify(ctx context.Context, m *rocketmq.MessageView) error {
	err := deliver(ctx, string(m.Body))
	switch {
	case err == nil:
		return nil
	case m.Attempt > len(schedule):
		return consumer.DeadLetter(err)
	}
	return consumer.RetryAfter(schedule[m.Attempt-1], err)
}

func TestScheduleOfRetries(t *testing.T) {
	start := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	cluster := testbroker.New(t, testbroker.Topic("webhooks", 1), testbroker.ManualClock(start))
	client := cluster.Client(t)
	p, err := producer.New(client)
	require.NoError(t, err)
	_, err = p.Send(t.Context(), &rocketmq.Message{Topic: "webhooks", Body: []byte("closed")})
	require.NoError(t, err)
	c, err := consumer.NewPush(client, "notifier", consumer.Subscribe("webhooks", selector.All(), consumer.Each(notify)))
	require.NoError(t, err)
	cluster.Run(t, c)
	require.NoError(t, cluster.WaitFinished(t.Context()))
	require.Len(t, cluster.DeadLetters("notifier"), 1)
	require.Equal(t, 31*time.Hour+time.Minute, cluster.DeadLetters("notifier")[0].StoredAt.Sub(start))
}

func resize([]byte) error { return nil }

func TestSimple(t *testing.T) {
	_, client := withMessages(t, "images", "image")
	ctx := t.Context()
	require.NoError(t, func() error {
		c, err := consumer.NewSimple(client, "thumbnails", consumer.FromTopic("images", selector.All()))
		if err != nil {
			return err
		}
		msgs, err := c.Receive(ctx, 16, time.Minute) // other members do not see them for a minute
		if err != nil {
			return err
		}
		for _, m := range msgs {
			if resize(m.Body) == nil {
				err = errors.Join(err, m.Ack(ctx))
			}
		}
		return err
	}())
}

func TestLitePull(t *testing.T) {
	cluster, client := withMessages(t, "orders", "order 1001", "order 1002")
	ctx, errFull := t.Context(), errors.New("full")
	archive := func(m *rocketmq.MessageView) error { return map[int64]error{1: errFull}[m.Offset] }
	require.ErrorIs(t, func() error {
		c, err := consumer.NewLitePull(client, "archive", consumer.FromTopic("orders", selector.All()))
		if err != nil {
			return err
		}
		defer c.Close(ctx)
		for m, err := range c.Messages(ctx) { // each iteration confirms the previous message
			if err != nil {
				return err
			}
			if err := archive(m); err != nil {
				return err
			}
		}
		return nil
	}(), errFull)
	require.EqualValues(t, 1, cluster.Lag("archive", "orders"), "the failed message is not committed")
}

func TestCombine(t *testing.T) {
	cluster, client := withMessages(t, "orders", "order 1001")
	billing, err := consumer.NewPush(client, "billing", consumer.Subscribe("orders", selector.All(), succeed))
	require.NoError(t, err)
	shipping, err := consumer.NewPush(client, "shipping", consumer.Subscribe("orders", selector.All(), succeed))
	require.NoError(t, err)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	run := func() error {
		return consumer.Combine(billing, shipping).Run(ctx)
	}
	done := make(chan error, 1)
	go func() { done <- run() }()
	require.NoError(t, cluster.WaitConsumed(ctx, "billing", "orders", 1))
	require.NoError(t, cluster.WaitConsumed(ctx, "shipping", "orders", 1))
	stop()
	require.NoError(t, <-done)
}

func TestHandlerForBatches(t *testing.T) {
	cluster, client := withMessages(t, "orders", "1001", "1002", "1003")
	sizes := make(chan int, 3)
	insertAll := func(_ context.Context, msgs []*rocketmq.MessageView) error {
		sizes <- len(msgs)
		return nil
	}
	handler := consumer.HandlerFunc(func(ctx context.Context, msgs []*rocketmq.MessageView) error {
		return insertAll(ctx, msgs)
	})
	c, err := consumer.NewPush(client, "archive",
		consumer.Subscribe("orders", selector.All(), handler, consumer.Batch(32), consumer.Rate(5000)))
	require.NoError(t, err)
	cluster.Run(t, c)
	require.Equal(t, 3, <-sizes)
}

func TestBroadcast(t *testing.T) {
	cluster, client := withMessages(t, "prices", "old")
	got := make(chan string, 4)
	handler := consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
		got <- string(m.Body)
		return nil
	})
	for _, client := range []*rocketmq.Client{client, cluster.Client(t)} {
		c, err := consumer.NewPush(client, "price-cache",
			consumer.Subscribe("prices", selector.All(), handler),
			consumer.Broadcast(consumer.MemoryOffsets()))
		require.NoError(t, err)
		cluster.Run(t, c)
	}
	_, err := newProducer(t, client).Send(t.Context(), &rocketmq.Message{Topic: "prices", Body: []byte("new")})
	require.NoError(t, err)
	require.Equal(t, []string{"new", "new"}, []string{<-got, <-got})
}

func TestSQLFilter(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Apache("5.5.0"), testbroker.BrokerConf("enablePropertyFilter=true"), testbroker.Topic("orders", 1))
	client := cluster.Client(t)
	regions := make(chan string, 4)
	handler := consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error {
		regions <- m.Properties.Get("region")
		return nil
	})
	c, err := consumer.NewPush(client, "customs",
		consumer.Subscribe("orders", selector.SQL("region <> 'eu' AND cents > 10000"), handler))
	require.NoError(t, err)
	cluster.Run(t, c)
	p := newProducer(t, client)
	for _, properties := range []map[string]string{
		{"region": "eu", "cents": "20000"},
		{"region": "uk", "cents": "900"},
		{"cents": "20000"},
		{"region": "us", "cents": "20000"},
	} {
		_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "orders", Properties: properties, Body: []byte("order")})
		require.NoError(t, err)
	}
	require.NoError(t, cluster.WaitConsumed(t.Context(), "customs", "orders", 4))
	require.Len(t, regions, 1)
	require.Equal(t, "us", <-regions)
}

func TestPostpone(t *testing.T) {
	errProviderDown := errors.New("the provider is down")
	decide := func(err error) error {
		if errors.Is(err, errProviderDown) {
			return consumer.Postpone(10*time.Second, err)
		}
		return err
	}
	outcome, delay := consumer.OutcomeOf(decide(errProviderDown))
	require.Equal(t, rocketmq.ConsumeUntried, outcome)
	require.Equal(t, 10*time.Second, delay)
}

func TestPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testbroker.New(t, testbroker.Apache("5.5.0"), testbroker.Topic("orders", 1), testbroker.Virtual())
		client := cluster.Client(t)
		c, err := consumer.NewPush(client, "billing", consumer.Subscribe("orders", selector.All(), succeed))
		require.NoError(t, err)
		cluster.Run(t, c)
		maintenanceOver := time.After(time.Minute)
		maintain := func() error {
			if err := c.Pause("orders"); err != nil {
				return err
			}
			<-maintenanceOver
			return c.Resume("orders")
		}
		done := make(chan error, 1)
		go func() { done <- maintain() }()
		synctest.Wait()

		_, err = newProducer(t, client).Send(t.Context(), &rocketmq.Message{Topic: "orders", Body: []byte("1001")})
		require.NoError(t, err)
		time.Sleep(30 * time.Second) // virtual time
		require.EqualValues(t, 1, cluster.Lag("billing", "orders"))
		require.NoError(t, <-done)
		require.NoError(t, cluster.WaitConsumed(t.Context(), "billing", "orders", 1))
	})
}

func TestMiddleware(t *testing.T) {
	cluster, client := withMessages(t, "orders", "1001")
	var out strings.Builder
	log := slog.New(slog.NewTextHandler(&out, nil))
	handler := succeed
	logged := consumer.PerMessage(func(ctx context.Context, m *rocketmq.MessageView, next func(context.Context) error) error {
		start := time.Now()
		err := next(ctx)
		outcome, _ := consumer.OutcomeOf(err)
		log.Info("handled", "group", consumer.InfoOf(ctx).Group, "id", m.ID, "outcome", outcome, "took", time.Since(start))
		return err
	})
	c, err := consumer.NewPush(client, "billing",
		consumer.Subscribe("orders", selector.All(), handler), consumer.WithMiddleware(logged))
	require.NoError(t, err)
	cluster.Run(t, c)
	require.NoError(t, cluster.WaitConsumed(t.Context(), "billing", "orders", 1))
	require.NoError(t, c.Close(t.Context()))
	require.Contains(t, out.String(), "outcome=done")
}
