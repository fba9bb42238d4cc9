// Package rmqcontainer runs the image of rmqbroker with Testcontainers for Go.
//
// Use it if the code under test runs in containers, too. Package testbroker needs no
// container engine, starts faster and can inject faults.
package rmqcontainer

import (
	"context"
	"fmt"
	"net"
	"strings"

	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/wait"

	"github.com/gorocketmq/rocketmq"
)

// Ports inside the container.
const (
	grpcPort    = "8081/tcp"
	namesrvPort = "9876/tcp"
	brokerPort  = "10911/tcp"
)

// Container is a name server and a broker that also serves gRPC clients.
type Container struct {
	testcontainers.Container
}

// Run starts an image that "make image" has built, and blocks until the broker is ready and
// has its topics. [testcontainers.WithCmdArgs] passes any flags of rmqbroker. A container
// that is returned with an error must be terminated, too.
func Run(ctx context.Context, image string, opts ...testcontainers.ContainerCustomizer) (*Container, error) {
	defaults := []testcontainers.ContainerCustomizer{
		testcontainers.WithExposedPorts(grpcPort, namesrvPort, brokerPort),
		// The data of a test need not survive a power failure, so sends need not wait for the disk.
		testcontainers.WithFiles(testcontainers.ContainerFile{
			Reader: strings.NewReader("flushDiskType=ASYNC_FLUSH\n"), ContainerFilePath: "/test.conf", FileMode: 0o644,
		}),
		testcontainers.WithCmdArgs("-c", "/test.conf"),
		testcontainers.WithWaitStrategy(
			wait.ForLog("rmqbroker ready"),
			wait.ForListeningPort(grpcPort).SkipInternalCheck(), // the image has no shell
		),
	}
	started, err := testcontainers.Run(ctx, image, append(defaults, opts...)...)
	var c *Container
	if started != nil {
		c = &Container{started}
	}
	if err != nil {
		return c, fmt.Errorf("running rmqbroker: %w", err)
	}
	return c, nil
}

// WithTopic creates a topic.
func WithTopic(name string, queues int) testcontainers.ContainerCustomizer {
	return testcontainers.WithCmdArgs("-topic", fmt.Sprintf("%s:%d", name, queues))
}

// Endpoints returns the address for the gRPC clients of RocketMQ 5, as host:port. It accepts
// plain connections and TLS.
func (c *Container) Endpoints(ctx context.Context) (string, error) {
	return c.PortEndpoint(ctx, grpcPort, "")
}

// ClientOptions returns the options for [rocketmq.NewClient]. They include a dialer, because
// routes name the broker by its address inside the container.
func (c *Container) ClientOptions() []rocketmq.Option {
	return []rocketmq.Option{rocketmq.WithNameServers("127.0.0.1:9876"), rocketmq.WithDialer(c.dial)}
}

// dial connects to the mapping of a port. It asks for that each time, since a restart changes it.
func (c *Container) dial(ctx context.Context, network, inside string) (net.Conn, error) {
	_, port, err := net.SplitHostPort(inside)
	if err != nil {
		return nil, err
	}
	outside, err := c.PortEndpoint(ctx, port+"/tcp", "")
	if err != nil {
		return nil, fmt.Errorf("looking up port %s of the container: %w", port, err)
	}
	return new(net.Dialer).DialContext(ctx, network, outside)
}
