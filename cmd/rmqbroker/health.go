package main

import (
	"context"
	"fmt"
	"io"
	"net"

	"github.com/gorocketmq/rocketmq/admin"
)

const healthUsage = `rmqbroker health checks running servers, for example in a container.

Usage:
  rmqbroker health [flags] [ADDR...]

The exit status is 0 if the name servers know a broker, all their brokers
answer, and each ADDR, such as that of -grpc, accepts connections. Otherwise
it is 1.
`

func parseHealth(addrs []string) (action, error) {
	return func(ctx context.Context, a *admin.Client, stdout io.Writer) error {
		for _, addr := range addrs {
			c, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
			if err != nil {
				return err
			}
			_ = c.Close()
		}
		if _, err := a.Cluster(ctx); err != nil {
			return err
		}
		fmt.Fprintln(stdout, "healthy")
		return nil
	}, nil
}
