package docs_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

func newProducer(t *testing.T, client *rocketmq.Client) *producer.Producer {
	p, err := producer.New(client)
	require.NoError(t, err)
	return p
}

func TestOrdering(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Topic("orders", 4))
	client, ctx := cluster.Client(t), t.Context()
	p := newProducer(t, client)
	_, err := p.Send(ctx, &rocketmq.Message{Topic: "orders", ShardingKey: "order-1001", Body: []byte("paid")})
	require.NoError(t, err)

	handler := consumer.Each(func(context.Context, *rocketmq.MessageView) error { return nil })
	c, err := consumer.NewOrdered(client, "billing", consumer.Subscribe("orders", selector.All(), handler))
	require.NoError(t, err)
	cluster.Run(t, c)
	require.NoError(t, cluster.WaitConsumed(ctx, "billing", "orders", 1))
}

func TestDelay(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Topic("reminders", 4))
	ctx, p := t.Context(), newProducer(t, cluster.Client(t))
	require.NoError(t, func() error {
		reminder := &rocketmq.Message{Topic: "reminders", Delay: rocketmq.DelayFor(30 * time.Minute), Body: []byte("pay order 1001")}
		res, err := p.Send(ctx, reminder)
		if err != nil {
			return err
		}
		_, err = p.Recall(ctx, "reminders", res.RecallHandle)
		return err
	}())
}

type database map[string]bool

func (db database) insertOrder(_ context.Context, id string) (txn.State, error) {
	db[id] = true
	return txn.Commit, nil
}

func (db database) outcome(_ context.Context, id string) (txn.State, error) {
	if db[id] {
		return txn.Commit, nil
	}
	return txn.Rollback, nil
}

func TestTransaction(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Topic("orders", 4))
	ctx, client, db := t.Context(), cluster.Client(t), database{}
	message := &rocketmq.Message{Topic: "orders", Body: []byte("order 1001")}
	require.NoError(t, func() error {
		orders, err := txn.NewProducer(client, "shop", func(ctx context.Context, m *rocketmq.MessageView) (txn.State, error) {
			return db.outcome(ctx, m.TransactionID)
		})
		if err != nil {
			return err
		}
		_, err = orders.Send(ctx, message, func(ctx context.Context, tx txn.Tx) (txn.State, error) {
			return db.insertOrder(ctx, tx.ID)
		})
		return err
	}())
	require.Len(t, cluster.Messages("orders"), 1)
	require.Len(t, db, 1)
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
	cluster := testbroker.New(t, testbroker.Topic("orders", 4))
	client, ctx := cluster.Client(t), t.Context()
	p := newProducer(t, client)
	for _, order := range []string{"unknown", "closed", "1001"} {
		_, err := p.Send(ctx, &rocketmq.Message{Topic: "orders", Body: []byte(order)})
		require.NoError(t, err)
	}
	c, err := consumer.NewPush(client, "shipping", consumer.StartFrom(rocketmq.Earliest()),
		consumer.Subscribe("orders", selector.All(), consumer.Each(ship)))
	require.NoError(t, err)
	cluster.Run(t, c)
	require.NoError(t, cluster.WaitConsumed(ctx, "shipping", "orders", 3))
	require.Len(t, cluster.DeadLetters("shipping"), 1)
	require.Equal(t, 1, cluster.Delayed())
}

func resize([]byte) error { return nil }

func TestPOP(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Topic("images", 1))
	client, ctx := cluster.Client(t), t.Context()
	_, err := newProducer(t, client).Send(ctx, &rocketmq.Message{Topic: "images", Body: []byte("image")})
	require.NoError(t, err)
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

func TestReadingDeadLetters(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Topic("orders", 1))
	client, ctx := cluster.Client(t), t.Context()
	handler := consumer.Each(func(context.Context, *rocketmq.MessageView) error { return nil })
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
	_, err = newProducer(t, client).Send(ctx, &rocketmq.Message{Topic: "orders", Body: []byte("paid")})
	require.NoError(t, err)
	require.NoError(t, cluster.WaitConsumed(ctx, "billing-audit", "%DLQ%billing", 1))
}

func TestTypedMessages(t *testing.T) {
	type Order struct {
		ID    string
		Cents int
	}
	cluster := testbroker.New(t, testbroker.Topic("orders", 1))
	ctx, p := t.Context(), newProducer(t, cluster.Client(t))
	_, err := p.SendValue(ctx, &rocketmq.Message{Topic: "orders"}, Order{ID: "1001", Cents: 4200})
	require.NoError(t, err)

	charged := map[string]int{}
	charge := func(_ context.Context, id string, cents int) error {
		charged[id] += cents
		return nil
	}
	handler := consumer.Typed(func(ctx context.Context, o *Order, m *rocketmq.MessageView) error {
		return charge(ctx, o.ID, o.Cents)
	})
	require.NoError(t, handler.Handle(ctx, cluster.Messages("orders")))
	require.Equal(t, map[string]int{"1001": 4200}, charged)
}
