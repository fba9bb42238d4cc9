package docs_test

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/rebalance"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// withMessages starts a cluster that has messages with the tag paid in the only queue of a topic.
func withMessages(t *testing.T, topic string, bodies ...string) (*testbroker.Cluster, *rocketmq.Client) {
	cluster := testbroker.New(t, testbroker.Topic(topic, 1))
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
		consumer.Subscribe("orders", selector.All(), handler, consumer.ByKey(), consumer.Concurrency(256)),
		consumer.WithBackoff(time.Second, time.Minute), consumer.WithMaxAttempts(10))
	require.NoError(t, err)
	cluster.Run(t, c)
	require.NoError(t, cluster.WaitConsumed(t.Context(), "billing", "orders", 1))
}

func TestByKeyFunc(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testbroker.New(t, testbroker.Topic("orders", 1), testbroker.Virtual())
		client := cluster.Client(t)
		_, err := newProducer(t, client).Send(t.Context(), &rocketmq.Message{Topic: "orders", Body: []byte("x"), Properties: map[string]string{"order": "1001"}})
		require.NoError(t, err)
		byOrder := consumer.ByKeyFunc(func(m *rocketmq.MessageView) string {
			return cmp.Or(m.ShardingKey, m.Properties.Get("order"))
		})
		fail := consumer.Each(func(context.Context, *rocketmq.MessageView) error { return errClosed })
		stuck := make(chan rocketmq.StuckInfo, 1)
		c, err := consumer.NewOrdered(client, "billing", consumer.Subscribe("orders", selector.All(), fail, byOrder),
			consumer.WithBackoff(time.Second, time.Minute), consumer.OnStuck(func(s rocketmq.StuckInfo) { stuck <- s }))
		require.NoError(t, err)
		cluster.Run(t, c)
		require.Equal(t, "1001", (<-stuck).Key)
	})
}

func TestHealth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for want, bodies := range map[string][]string{"slow handler": {"1001"}, "stuck": {"1001", "1002"}} {
			cluster := testbroker.New(t, testbroker.Topic("orders", 1), testbroker.Virtual())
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
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var charged Order
	charge := func(_ context.Context, id string, cents int) error {
		charged = Order{id, cents}
		cancel()
		return nil
	}
	require.NoError(t, func() error {
		handler := consumer.Typed(func(ctx context.Context, o *Order, m *rocketmq.MessageView) error {
			return charge(ctx, o.ID, o.Cents)
		})
		c, err := consumer.NewPush(client, "billing",
			consumer.Subscribe("orders", selector.Tags("paid"), handler, consumer.Concurrency(8)),
			consumer.StartFrom(rocketmq.Earliest()))
		if err != nil {
			return err
		}
		ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
		defer stop()
		return c.Run(ctx) // until a signal arrives
	}())
	require.Equal(t, Order{"1001", 4200}, charged)
	require.Zero(t, cluster.Lag("billing", "orders"))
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

func TestReadingDeadLetters(t *testing.T) {
	cluster, client := withMessages(t, "orders", "order 1001")
	ctx, handler := t.Context(), succeed
	require.NoError(t, func() error {
		err := admin.New(client).CreateTopic(ctx, admin.TopicConfig{Name: "%DLQ%billing", Queues: 1})
		if err != nil {
			return err
		}
		c, err := consumer.NewPush(client, "billing-audit",
			consumer.Subscribe("%DLQ%billing", selector.All(), handler),
			consumer.StartFrom(rocketmq.Earliest()))
		if err == nil {
			cluster.Run(t, c)
		}
		return err
	}())

	billing, err := consumer.NewPush(client, "billing", consumer.Subscribe("orders", selector.All(),
		consumer.Each(func(context.Context, *rocketmq.MessageView) error { return consumer.DeadLetter(nil) })))
	require.NoError(t, err)
	cluster.Run(t, billing)
	require.NoError(t, cluster.WaitConsumed(ctx, "billing-audit", "%DLQ%billing", 1))
}

func resize([]byte) error { return nil }

func TestPOP(t *testing.T) {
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
