package grpcmq_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/grpcmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/txn"
)

func commit(context.Context, *rocketmq.MessageView) (txn.State, error) { return txn.Commit, nil }

// Although the bundled broker creates topics, it must not create a misspelt one for this client.
func TestMissingTopicIsNotCreated(t *testing.T) {
	b := testbroker.New(t, testbroker.AutoCreate(true))
	c, ctx := b.Client(t, grpcmq.Only()), limited(t)
	p := newProducer(t, c)
	m := func() *rocketmq.Message { return &rocketmq.Message{Topic: "odrers", Body: []byte("x")} }

	_, err := p.Send(ctx, m())
	require.ErrorIs(t, err, rocketmq.ErrTopicNotFound)
	_, err = p.SendBatch(ctx, []*rocketmq.Message{m(), m()})
	require.ErrorIs(t, err, rocketmq.ErrTopicNotFound)
	require.ErrorIs(t, p.SendOneway(ctx, m()), rocketmq.ErrTopicNotFound)
	keyed := m()
	keyed.ShardingKey = "7"
	_, err = p.Send(ctx, keyed)
	require.ErrorIs(t, err, rocketmq.ErrTopicNotFound)
	transactional, err := txn.NewProducer(c, "shop", commit)
	require.NoError(t, err)
	_, err = transactional.Begin(ctx, m())
	require.ErrorIs(t, err, rocketmq.ErrTopicNotFound)

	// Nor may a consumer create it, or the next send would succeed.
	s, err := consumer.NewSimple(c, "billing", consumer.FromTopic("odrers", selector.Expr{}))
	require.NoError(t, err)
	_, err = s.Receive(ctx, 1, time.Minute)
	require.ErrorIs(t, err, rocketmq.ErrTopicNotFound)

	_, err = admin.New(b.Client(t)).Topic(ctx, "odrers")
	require.ErrorIs(t, err, rocketmq.ErrTopicNotFound)
}

func TestWithAutoCreate(t *testing.T) {
	b := testbroker.New(t, testbroker.AutoCreate(true))
	c := b.Client(t, grpcmq.Only())
	send(t, newProducer(t, c, producer.WithAutoCreate(4)), "orders", "", "first", "second")
	require.Len(t, b.Messages("orders"), 2)
	_, err := newProducer(t, c).Send(t.Context(), &rocketmq.Message{Topic: "odrers", Body: []byte("x")})
	require.ErrorIs(t, err, rocketmq.ErrTopicNotFound, "another producer of the same client")

	transactional, err := txn.NewProducer(c, "shop", commit, txn.WithProducer(producer.WithAutoCreate(4)))
	require.NoError(t, err)
	_, err = transactional.Begin(t.Context(), &rocketmq.Message{Topic: "payments", Body: []byte("x")})
	require.NoError(t, err)

	strict := testbroker.New(t).Client(t, grpcmq.Only())
	_, err = newProducer(t, strict, producer.WithAutoCreate(4)).Send(t.Context(), &rocketmq.Message{Topic: "orders", Body: []byte("x")})
	require.ErrorIs(t, err, rocketmq.ErrTopicNotFound)
}
