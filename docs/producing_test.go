package docs_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

func newProducer(t *testing.T, client *rocketmq.Client) *producer.Producer {
	p, err := producer.New(client)
	require.NoError(t, err)
	return p
}

func TestFirstSend(t *testing.T) {
	cluster, ctx := testbroker.New(t), t.Context()
	namesrv := cluster.NameServers()[0]
	require.NoError(t, admin.New(cluster.Client(t)).CreateTopic(ctx, admin.TopicConfig{Name: "orders", Queues: 4}))
	require.NoError(t, func() error {
		client, err := rocketmq.NewClient(rocketmq.WithNameServers(namesrv)) // such as "127.0.0.1:9876"
		if err != nil {
			return err
		}
		defer client.Close(ctx) // also closes the producer, and waits for its sends

		p, err := producer.New(client)
		if err != nil {
			return err
		}
		_, err = p.Send(ctx, &rocketmq.Message{
			Topic: "orders",
			Tag:   "paid",                 // consumers can filter by it
			Keys:  []string{"order-1001"}, // operators can search for them
			Body:  []byte(`{"ID": "1001", "Cents": 4200}`),
		})
		return err
	}())
	require.Equal(t, Order{"1001", 4200}, firstCharge(t, cluster.Client(t)))
}

type Order struct {
	ID    string
	Cents int
}

func TestSendValue(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Apache("5.5.0"), testbroker.Topic("orders", 1))
	ctx, p := t.Context(), newProducer(t, cluster.Client(t))
	_, err := p.SendValue(ctx, &rocketmq.Message{Topic: "orders", Tag: "paid"}, Order{ID: "1002", Cents: 1500})
	require.NoError(t, err)
	require.Equal(t, Order{"1002", 1500}, firstCharge(t, cluster.Client(t)))
}

func someOrders() (messages []*rocketmq.Message) {
	for i := range 3 {
		messages = append(messages, &rocketmq.Message{Topic: "orders", Body: fmt.Append(nil, "order ", i)})
	}
	return messages
}

func TestSendAsync(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Apache("5.5.0"), testbroker.Topic("orders", 4))
	ctx, p, messages := t.Context(), newProducer(t, cluster.Client(t)), someOrders()
	for _, m := range messages {
		p.SendAsync(ctx, m, func(_ rocketmq.SendResult, err error) {
			if err != nil {
				slog.Error("not sent", "keys", m.Keys, "err", err)
			}
		})
	}
	err := p.Flush(ctx) // waits for the callbacks, but does not return their errors
	require.NoError(t, err)
	require.Len(t, cluster.Messages("orders"), len(messages))
}

func TestSendBatch(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Apache("5.5.0"), testbroker.Topic("orders", 4))
	ctx, p, messages := t.Context(), newProducer(t, cluster.Client(t)), someOrders()
	cluster.On(testbroker.SendMessage).Reply(rocketmq.CodeNoPermission, "closed")
	var failed []*rocketmq.Message
	_, err := p.SendBatch(ctx, messages)
	if batch, ok := errors.AsType[producer.BatchError](err); ok {
		for i, err := range batch {
			if err != nil {
				failed = append(failed, messages[i])
			}
		}
	} else if err != nil {
		failed = messages
	}
	require.Equal(t, messages, failed)
}

func TestDuplicatesHaveOneID(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Apache("5.5.0"), testbroker.Topic("orders", 4))
	client := cluster.Client(t)
	p, err := producer.New(client, producer.WithTimeout(15*time.Second))
	require.NoError(t, err)
	m := someOrders()[0]
	cluster.On(testbroker.SendMessage).AfterApply().Times(1).Disconnect()
	first, err := p.Send(t.Context(), m)
	require.NoError(t, err)
	stored := cluster.Messages("orders")
	require.Len(t, stored, 2)
	require.Equal(t, stored[0].ID, stored[1].ID)

	second, err := p.Send(t.Context(), m)
	require.NoError(t, err)
	require.NotEqual(t, first.MessageID, second.MessageID, "another call makes another id")
}

func TestShardingKey(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Apache("5.5.0"), testbroker.Topic("orders", 4))
	ctx, p := t.Context(), newProducer(t, cluster.Client(t))
	for range 2 {
		_, err := p.SendValue(ctx, &rocketmq.Message{Topic: "orders", Tag: "paid", ShardingKey: "order-1003"}, Order{ID: "1003", Cents: 900})
		require.NoError(t, err)
	}
	stored := cluster.Messages("orders")
	require.Equal(t, stored[0].Queue, stored[1].Queue)
	require.Equal(t, Order{"1003", 900}, firstCharge(t, cluster.Client(t)))
}

func TestSelector(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Apache("5.5.0"), testbroker.Topic("orders", 2))
	client := cluster.Client(t)
	p, err := producer.New(client, producer.WithSelector(selector.MachineRoom("east")))
	require.NoError(t, err)
	for range 2 {
		_, err := p.Send(t.Context(), &rocketmq.Message{Topic: "orders", ShardingKey: "order-1001", Body: []byte("paid")})
		require.NoError(t, err)
	}
	stored := cluster.Messages("orders")
	require.Equal(t, stored[0].Queue, stored[1].Queue, "the key decides")
}

func TestDelay(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Apache("5.5.0"), testbroker.BrokerConf("recallMessageEnable=true"),
		testbroker.Topic("reminders", 4), testbroker.ManualClock(time.Time{}))
	ctx, p := t.Context(), newProducer(t, cluster.Client(t))
	require.NoError(t, func() error {
		reminder := &rocketmq.Message{Topic: "reminders", Delay: rocketmq.DelayFor(30 * time.Minute), Body: []byte("pay order 1001")}
		res, err := p.Send(ctx, reminder)
		if err != nil {
			return err
		}
		_, err = p.Recall(ctx, "reminders", res.RecallHandle) // the order was paid in time
		return err
	}())
	cluster.Advance(time.Hour)
	require.Empty(t, cluster.Messages("reminders"))
}

func TestPriority(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Apache("5.5.0"), testbroker.TypedTopic("jobs", 4, testbroker.TypePriority))
	ctx, p := t.Context(), newProducer(t, cluster.Client(t))
	_, err := p.Send(ctx, &rocketmq.Message{Topic: "jobs", Priority: rocketmq.PriorityLevel(3), Body: []byte("refund order 1001")})
	require.NoError(t, err)
	require.Equal(t, 3, cluster.Messages("jobs")[0].Queue.ID)
}

func TestRequest(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Apache("5.5.0"), testbroker.Topic("prices", 1))
	ctx, p, other := t.Context(), newProducer(t, cluster.Client(t)), cluster.Client(t)
	prices := newProducer(t, other)
	c, err := consumer.NewPush(other, "prices", consumer.Subscribe("prices", selector.All(),
		consumer.Each(func(ctx context.Context, m *rocketmq.MessageView) error {
			answer, err := rocketmq.NewReply(m, []byte("4200"))
			if err != nil {
				return err
			}
			_, err = prices.Send(ctx, answer)
			return err
		})))
	require.NoError(t, err)
	cluster.Run(t, c)

	reply, err := p.Request(ctx, &rocketmq.Message{Topic: "prices", Body: []byte("book-17")})
	require.NoError(t, err)
	require.Equal(t, "4200", string(reply.Body))
}

func TestNamespacePrefix(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Apache("5.5.0"), testbroker.Topic("staging%orders", 1))
	namesrv := cluster.NameServers()[0]
	client, err := rocketmq.NewClient(rocketmq.WithNameServers(namesrv), rocketmq.WithNamespace("staging"))
	require.NoError(t, err)
	defer func() { require.NoError(t, client.Close(t.Context())) }()
	_, err = newProducer(t, client).Send(t.Context(), someOrders()[0])
	require.NoError(t, err)
	require.Len(t, cluster.Messages("staging%orders"), 1)
}

func TestProductionClient(t *testing.T) {
	const password = "secret"
	client, err := rocketmq.NewClient(
		rocketmq.WithNameServers("ns1.example.com:9876", "ns2.example.com:9876"),
		rocketmq.WithCredentials(rocketmq.StaticCredentials("shop", password)),
		rocketmq.WithTLS(nil), // trusts the system's certificate authorities
	)
	closeClient(t, client, err)
}
