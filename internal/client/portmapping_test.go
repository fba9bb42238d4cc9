package client_test

import (
	"context"
	"net"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// innerAddr is where a proxy believes it is. Nothing listens there in a virtual network.
const innerAddr = "127.0.0.1:8080"

// sendAndConsume sends a message, and waits until the group G has consumed n.
func sendAndConsume(t *testing.T, b *testbroker.Cluster, cl *rocketmq.Client, n int) {
	t.Helper()
	sendOne(t, newProducer(t, cl), []byte("m"))
	require.NoError(t, b.WaitConsumed(within(t, time.Minute), "G", "T", n))
}

func runOrdered(t *testing.T, b *testbroker.Cluster, cl *rocketmq.Client) {
	c, err := consumer.NewOrdered(cl, "G", handleT, fromEarliest)
	require.NoError(t, err)
	b.Run(t, c)
}

func TestProxyBehindAPortMapping(t *testing.T) {
	for name, opts := range map[string][]testbroker.Option{
		"plain":    nil,
		"TLS":      {testbroker.TLS()},
		"replicas": {testbroker.Replicas(1)},
	} {
		simulate(t, name, func(t *testing.T, b *testbroker.Cluster) {
			cl := b.Client(t)
			runOrdered(t, b, cl)
			sendAndConsume(t, b, cl, 1)
			require.NoError(t, cl.Ping(t.Context()))
			route, err := admin.New(cl).Route(t.Context(), "T")
			require.NoError(t, err)
			for _, addr := range route.Brokers[0].Addrs {
				require.Equal(t, b.NameServers()[0], addr)
			}
		}, append(opts, testbroker.MappedProxy(innerAddr))...)
	}
}

// mappedPorts are addresses that lead to one server until they are closed.
type mappedPorts struct {
	mu   sync.Mutex
	open map[string][]net.Conn
}

func (m *mappedPorts) dialer(b *testbroker.Cluster, server string) rocketmq.Option {
	return rocketmq.WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := b.Dial(ctx, network, b.Addr(server))
		if err != nil {
			return nil, err
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		if _, ok := m.open[addr]; !ok {
			_ = c.Close()
			return nil, syscall.ECONNREFUSED
		}
		m.open[addr] = append(m.open[addr], c)
		return c, nil
	})
}

func (m *mappedPorts) close(addr string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, c := range m.open[addr] {
		_ = c.Close()
	}
	delete(m.open, addr)
}

// Proxies in containers all name the same address. The client turns to the next one when its own is gone.
func TestSeveralProxiesBehindPortMappings(t *testing.T) {
	simulate(t, "the one in use ends", func(t *testing.T, b *testbroker.Cluster) {
		ports := &mappedPorts{open: map[string][]net.Conn{"127.0.0.1:1": nil, "127.0.0.1:2": nil}}
		cl, err := rocketmq.NewClient(rocketmq.WithNameServers("127.0.0.1:1", "127.0.0.1:2"), ports.dialer(b, "proxy"))
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, cl.Close(context.Background())) })
		c, err := consumer.NewPush(cl, "G", handleT, fromEarliest)
		require.NoError(t, err)
		b.Run(t, c)
		sendAndConsume(t, b, cl, 1)
		route, err := admin.New(cl).Route(t.Context(), "T")
		require.NoError(t, err)
		ports.close(route.Brokers[0].Addrs[0])
		sendAndConsume(t, b, cl, 2)
	}, testbroker.MappedProxy(innerAddr), testbroker.Replicas(1))
}
