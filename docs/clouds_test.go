package docs_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/grpcmq"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// closeClient checks that the options on the page are valid, and closes the client.
func closeClient(t *testing.T, client *rocketmq.Client, err error) {
	require.NoError(t, err)
	require.NoError(t, client.Close(t.Context()))
}

func TestGRPCPort(t *testing.T) {
	client, err := rocketmq.NewClient(rocketmq.WithNameServers("proxy.example.com:8081"), grpcmq.Enable())
	closeClient(t, client, err)
}

func TestAlibaba5(t *testing.T) {
	client, err := rocketmq.NewClient(
		rocketmq.WithNameServers("rmq-cn-abc123.cn-hangzhou.rmq.aliyuncs.com:8080"),
		rocketmq.WithCredentials(rocketmq.StaticCredentials("instance-user", "instance-password")),
	)
	closeClient(t, client, err)
}

func TestAlibaba4(t *testing.T) {
	client, err := rocketmq.NewClient(
		rocketmq.WithNameServers("MQ_INST_123456_abcdef.cn-hangzhou.mq-internal.aliyuncs.com:8080"),
		rocketmq.WithNamespace("MQ_INST_123456_abcdef"),
		rocketmq.WithCredentials(rocketmq.StaticCredentials("access-key", "secret-key")),
	)
	closeClient(t, client, err)
}

func TestTencent(t *testing.T) {
	client, err := rocketmq.NewClient(
		rocketmq.WithNameServers("rocketmq-abc123.rocketmq.ap-guangzhou.public.tencenttdmq.com:9876"),
		rocketmq.WithNamespace("rocketmq-abc123|orders"),
		rocketmq.WithCredentials(rocketmq.StaticCredentials("eyJrZXlJZCI6", "role-name")),
	)
	closeClient(t, client, err)
}

func TestHuawei(t *testing.T) {
	roots := x509.NewCertPool()
	client, err := rocketmq.NewClient(
		rocketmq.WithNameServers("192.168.0.10:8100;192.168.0.11:8100"),
		rocketmq.WithCredentials(rocketmq.StaticCredentials("user", "secret-key")),
		rocketmq.WithTLS(&tls.Config{RootCAs: roots}), // if the instance uses SSL
	)
	closeClient(t, client, err)
}

// Messages can be sent with the namespaces that the services use.
func TestNamespaces(t *testing.T) {
	for _, ns := range []string{"MQ_INST_123456_abcdef", "rocketmq-abc123|orders"} {
		cluster := testbroker.New(t, testbroker.Topic(ns+"%orders", 1))
		address := cluster.NameServers()[0]
		client, err := rocketmq.NewClient(
			rocketmq.WithNameServers("http://cloud.example:9876"),
			rocketmq.WithNamespace(ns),
			rocketmq.WithCredentials(rocketmq.StaticCredentials("access-key", "secret-key")),
			rocketmq.WithDialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
				if addr == "cloud.example:9876" {
					addr = address
				}
				return (&net.Dialer{}).DialContext(ctx, network, addr)
			}),
		)
		require.NoError(t, err)
		p, err := producer.New(client)
		require.NoError(t, err)
		_, err = p.Send(t.Context(), &rocketmq.Message{Topic: "orders", Body: []byte("order 1001")})
		require.NoError(t, err)
		require.NoError(t, client.Close(t.Context()))
	}
}
