package rocketmq_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

func TestContextPropertyReachesHandlersFromEveryWayToSend(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Topic("T", 1))
	client := cluster.Client(t, rocketmq.WithMiddleware(rocketmq.ContextProperty("tenant", tenantKey{})))
	p, err := producer.New(client)
	require.NoError(t, err)
	halves, err := txn.NewProducer(client, "halves", func(context.Context, *rocketmq.MessageView) (txn.State, error) { return txn.Commit, nil })
	require.NoError(t, err)
	as := func(tenant string) (context.Context, *rocketmq.Message) {
		return context.WithValue(t.Context(), tenantKey{}, tenant), &rocketmq.Message{Topic: "T", Body: []byte(tenant)}
	}

	ctx, m := as("sync")
	_, err = p.Send(ctx, m)
	require.NoError(t, err)
	require.Nil(t, m.Properties)
	ctx, m = as("batch")
	_, err = p.SendBatch(ctx, []*rocketmq.Message{m})
	require.NoError(t, err)
	ctx, m = as("oneway")
	require.NoError(t, p.SendOneway(ctx, m))
	ctx, m = as("half")
	_, err = halves.Send(ctx, m, func(context.Context, txn.Tx) (txn.State, error) { return txn.Commit, nil })
	require.NoError(t, err)
	_, err = p.Send(ctx, &rocketmq.Message{Topic: "T", Body: []byte("own"), Properties: map[string]string{"tenant": "own"}})
	require.NoError(t, err)
	_, err = p.Send(context.WithValue(ctx, tenantKey{}, 7), m)
	require.ErrorIs(t, err, rocketmq.ErrInvalidMessage)

	seen := make(chan [2]any, 5)
	c, err := consumer.NewPush(client, "G", consumer.StartFrom(rocketmq.Earliest()),
		consumer.Subscribe("T", selector.All(), consumer.Each(func(ctx context.Context, m *rocketmq.MessageView) error {
			seen <- [2]any{string(m.Body), ctx.Value(tenantKey{})}
			return nil
		}), consumer.Batch(8)))
	require.NoError(t, err)
	cluster.Run(t, c)
	for range 5 {
		pair := <-seen
		require.Equal(t, pair[0], pair[1])
	}
}

type countingMiddleware struct {
	rocketmq.Middleware
	sends atomic.Int32
}

func (m *countingMiddleware) OnSend(context.Context, rocketmq.SendInfo) { m.sends.Add(1) }

func TestMiddlewareIsAHookOnce(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Topic("T", 1))
	m := &countingMiddleware{Middleware: rocketmq.ContextProperty("tenant", tenantKey{})}
	for i, opts := range [][]rocketmq.Option{{rocketmq.WithMiddleware(m)}, {rocketmq.WithMiddleware(m), rocketmq.WithHooks(m)}} {
		p, err := producer.New(cluster.Client(t, opts...))
		require.NoError(t, err)
		_, err = p.Send(t.Context(), &rocketmq.Message{Topic: "T", Body: []byte("x")})
		require.NoError(t, err)
		require.EqualValues(t, i+1, m.sends.Load())
	}
}

func TestInvalidMiddleware(t *testing.T) {
	for _, m := range []rocketmq.Middleware{
		nil, rocketmq.ContextProperty("", tenantKey{}), rocketmq.ContextProperty("TAGS", tenantKey{}),
		rocketmq.ContextProperty("tenant", nil), rocketmq.ContextProperty("tenant", []int{}),
	} {
		_, err := rocketmq.NewClient(rocketmq.WithNameServers("127.0.0.1:1"), rocketmq.WithMiddleware(m))
		require.ErrorIs(t, err, rocketmq.ErrInvalidOption)
	}
}
