package rmqcontainer_test

import (
	"context"
	"crypto/tls"
	"flag"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/testcontainers/testcontainers-go"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	rmqcontainer "github.com/gorocketmq/rocketmq/contrib/testcontainers"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
	"github.com/gorocketmq/rocketmq/testbroker"
)

var image = flag.String("image", "", "the image that make image has built")

func TestContainer(t *testing.T) {
	if *image == "" {
		t.Skip("needs a container engine and -image")
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c, err := rmqcontainer.Run(ctx, *image, rmqcontainer.WithTopic("orders", 4))
	testcontainers.CleanupContainer(t, c)
	require.NoError(t, err)
	sendAndReceive(ctx, t, c)

	endpoints, err := c.Endpoints(ctx)
	require.NoError(t, err)
	conn, err := tls.Dial("tcp", endpoints, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}})
	require.NoError(t, err)
	defer conn.Close()
	require.Equal(t, "h2", conn.ConnectionState().NegotiatedProtocol)
}

// mappedCluster maps the ports of a container to a cluster in this process.
type mappedCluster struct {
	testcontainers.Container
	namesrv      string
	brokerMapped atomic.Bool
}

func (m *mappedCluster) PortEndpoint(_ context.Context, port, _ string) (string, error) {
	if port == "9876/tcp" {
		return m.namesrv, nil
	}
	m.brokerMapped.Store(true)
	return net.JoinHostPort("127.0.0.1", strings.TrimSuffix(port, "/tcp")), nil
}

func TestClientsUseMappedPorts(t *testing.T) {
	cluster := testbroker.New(t, testbroker.Topic("orders", 4))
	m := &mappedCluster{namesrv: cluster.NameServers()[0]}
	sendAndReceive(t.Context(), t, &rmqcontainer.Container{Container: m})
	require.True(t, m.brokerMapped.Load())
}

func sendAndReceive(ctx context.Context, t *testing.T, c *rmqcontainer.Container) {
	client, err := rocketmq.NewClient(c.ClientOptions()...)
	require.NoError(t, err)
	defer client.Close(ctx)
	p, err := producer.New(client)
	require.NoError(t, err)
	_, err = p.Send(ctx, &rocketmq.Message{Topic: "orders", Tag: "new", Body: []byte("hello")})
	require.NoError(t, err)
	s, err := consumer.NewSimple(client, "billing", consumer.FromTopic("orders", selector.Tags("new")), consumer.StartFrom(rocketmq.Earliest()))
	require.NoError(t, err)
	got, err := s.Receive(ctx, 1, time.Minute)
	require.NoError(t, err)
	require.Equal(t, "hello", string(got[0].Body))
}
