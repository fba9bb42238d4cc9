package rocketmq_test

import (
	"bytes"
	"context"
	"net"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/producer"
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
