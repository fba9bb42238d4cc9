package consumer_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/test/knob"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// popKind starts a member of G that passes the messages of T to got. It returns when the member knows where to start.
type popKind func(t *testing.T, cl *rocketmq.Client, from rocketmq.Position, got *received) (stop func())

func popMember(form consumer.PopOption) popKind {
	return func(t *testing.T, cl *rocketmq.Client, from rocketmq.Position, got *received) func() {
		c := start(t, newPop(t, cl, form, consumer.StartFrom(from), subscribeT(got.handle)))
		return func() { require.NoError(t, c.stop()) }
	}
}

func simpleMember(t *testing.T, cl *rocketmq.Client, from rocketmq.Position, got *received) func() {
	s, err := consumer.NewSimple(cl, "G", fromT, consumer.StartFrom(from))
	require.NoError(t, err)
	g := run.NewGroup(t.Context())
	g.Go(func(ctx context.Context) {
		for ctx.Err() == nil {
			msgs, _ := s.Receive(ctx, 32, 30*time.Second)
			for _, m := range msgs {
				got.add(m.MessageView)
			}
			_ = s.AckAll(ctx, msgs...) // or they come again, which the tests notice
		}
	})
	stop := func() {
		g.Cancel(context.Canceled)
		require.NoError(t, g.WaitContext(context.Background()))
		require.NoError(t, s.Close(context.Background()))
	}
	t.Cleanup(stop)
	time.Sleep(2 * time.Second)
	return stop
}

// eachPopKind runs f for all consumers that use POP, at brokers of both kinds.
func eachPopKind(t *testing.T, queues int, f func(t *testing.T, b *testbroker.Cluster, join popKind), opts ...testbroker.Option) {
	for name, join := range map[string]popKind{"Pop": popMember(nil), "InOrder": popMember(consumer.InOrder()), "Simple": simpleMember} {
		t.Run(name, func(t *testing.T) {
			atBothBrokers(t, queues, func(t *testing.T, b *testbroker.Cluster) { f(t, b, join) }, opts...)
		})
	}
}

func atBothBrokers(t *testing.T, queues int, f func(t *testing.T, b *testbroker.Cluster), opts ...testbroker.Option) {
	t.Run("rmqbroker", func(t *testing.T) { virtual(t, queues, f, opts...) })
	t.Run("Apache", func(t *testing.T) { virtual(t, queues, f, append(opts, knob.ApachePOP())...) })
}
