package rocketmq_test

import (
	"bytes"
	"context"
	"net"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

type jsonSpy struct {
	net.Conn
	seen *atomic.Bool
}

func (s jsonSpy) Write(b []byte) (int, error) {
	if bytes.Contains(b, []byte(`{"code":310,`)) {
		s.seen.Store(true)
	}
	return s.Conn.Write(b)
}

func TestWithJSONHeaders(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Topic("orders", 1))
	for want, opts := range map[bool][]rocketmq.Option{false: nil, true: {rocketmq.WithJSONHeaders()}} {
		var seen atomic.Bool
		dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
			nc, err := new(net.Dialer).DialContext(ctx, network, addr)
			return jsonSpy{nc, &seen}, err
		}
		client, err := rocketmq.NewClient(append(opts, rocketmq.WithNameServers(cluster.NameServers()...), rocketmq.WithDialer(dial))...)
		require.NoError(t, err)
		p, err := producer.New(client)
		require.NoError(t, err)
		_, err = p.Send(t.Context(), &rocketmq.Message{Topic: "orders", Body: []byte("x")})
		require.NoError(t, err)
		require.NoError(t, client.Close(t.Context()))
		require.Equal(t, want, seen.Load())
	}
}

func TestNamespaceV2IsInEveryRequest(t *testing.T) {
	user := testbroker.User{Name: "shop", Password: "secret-123", Super: true}
	cluster := testbroker.New(t, testbroker.Topic("orders", 1), testbroker.Users(user))
	var without atomic.Int32
	requests := cluster.On().Observe(func(c *testbroker.Call) {
		ns, _ := c.Field("ns")
		named, _ := c.Field("nsd")
		if key, _ := c.Field("AccessKey"); key == user.Name && (ns != "rmq-1" || named != "true") {
			without.Add(1)
		}
	})
	client := cluster.Client(t, user.Credentials(), rocketmq.WithNamespaceV2("rmq-1"))
	p, err := producer.New(client)
	require.NoError(t, err)
	_, err = p.Send(t.Context(), &rocketmq.Message{Topic: "orders", Body: []byte("x")})
	require.NoError(t, err)
	c, err := consumer.NewPush(client, "billing", consumer.Subscribe("orders", selector.All(), consumer.Each(
		func(context.Context, *rocketmq.MessageView) error { return nil })))
	require.NoError(t, err)
	cluster.Run(t, c)
	require.NoError(t, cluster.WaitConsumed(t.Context(), "billing", "orders", 1), "names stay as they are")
	require.Positive(t, requests.Hits())
	require.Zero(t, without.Load())
}
