package admin_test

import (
	"context"
	"iter"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// env is a cluster of two brokers in virtual time. Its client has a namespace, in which there is
// the topic orders with two queues on each broker.
type env struct {
	*testbroker.Cluster
	t   *testing.T
	ctx context.Context
	cl  *rocketmq.Client
	a   *admin.Client

	clientOptions []rocketmq.Option
}

func virtual(t *testing.T, f func(t *testing.T, e *env), opts ...testbroker.Option) {
	synctest.Test(t, func(t *testing.T) {
		c := testbroker.New(t, append(opts, testbroker.Virtual(), testbroker.Brokers(2), testbroker.Topic("shop%orders", 2))...)
		e := &env{Cluster: c, t: t, ctx: t.Context()}
		e.cl = e.client()
		e.a = admin.New(e.cl)
		f(t, e)
	})
}

func (e *env) client() *rocketmq.Client {
	return e.Client(e.t, append(e.clientOptions, rocketmq.WithNamespace("shop"))...)
}

// sendEvery sends n messages to the queues in turn, with a pause after each. Their bodies
// count from 0, and all have the key k.
func (e *env) sendEvery(pause time.Duration, n int) (results []rocketmq.SendResult) {
	p, err := producer.New(e.client())
	require.NoError(e.t, err)
	for i := range n {
		r, err := p.Send(e.ctx, &rocketmq.Message{Topic: "orders", Keys: []string{"k"}, Body: []byte(strconv.Itoa(i))})
		require.NoError(e.t, err)
		results = append(results, r)
		time.Sleep(pause)
	}
	synctest.Wait()
	return results
}

// consume runs a member of a group with a client of its own.
func (e *env) consume(group string, filter selector.Expr, handle func(*rocketmq.MessageView) error, opts ...consumer.PushOption) (*consumer.Push, string) {
	cl := e.client()
	each := consumer.Each(func(_ context.Context, m *rocketmq.MessageView) error { return handle(m) })
	c, err := consumer.NewPush(cl, group, append(opts, consumer.Subscribe("orders", filter, each))...)
	run(e.t, c, err)
	return c, cl.ID()
}

func accept(*rocketmq.MessageView) error { return nil }

// must returns the result of a call that has to succeed.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func errOf[T any](_ T, err error) error { return err }

func all[T any](items iter.Seq2[T, error]) (list []T, _ error) {
	for item, err := range items {
		if err != nil {
			return list, err
		}
		list = append(list, item)
	}
	return list, nil
}

func bodies(msgs []*rocketmq.MessageView) string {
	var list []string
	for _, m := range msgs {
		list = append(list, string(m.Body))
	}
	return strings.Join(list, " ")
}
