package testbroker

import (
	"context"

	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/base/run"
)

// Runner is a consumer that calls handlers, such as consumer.Push, or a
// service that contains some.
type Runner interface {
	Run(ctx context.Context) error
	// Ready waits until the consumer has its queues. It returns the error of Run if
	// that has failed.
	Ready(ctx context.Context) error
}

// Run runs a consumer until the test ends. It returns when the consumer has
// its queues. If the consumer cannot start or ends with an error, the test
// fails. Errors at the end are only logged while a server is down or a rule
// interferes. If the test has failed, running handlers are waited for only a second.
func (c *Cluster) Run(tb TB, r Runner) {
	tb.Helper()
	ctx, cancel := context.WithCancel(context.WithoutCancel(tb.Context()))
	g := run.NewGroup(ctx)
	ended := make(chan error, 1)
	g.Go(func(ctx context.Context) { ended <- r.Run(ctx) })
	limited, stop := c.bounded(ctx)
	defer stop()
	if err := r.Ready(limited); err != nil {
		cancel()
		abandon(r, g)
		tb.Fatalf("testbroker: the consumer did not get its queues: %v", err)
		return
	}
	tb.Cleanup(func() {
		report := c.reporter(tb)
		cancel()
		if failed(tb) && !abandon(r, g) {
			report("testbroker: the consumer is still running")
			return
		}
		if err := <-ended; err != nil {
			report("testbroker: the consumer has ended: %v", err)
		}
		g.Stop()
	})
}

// abandon waits briefly for a runner whose context has ended, and reports whether it has returned.
// The consumers inside a service are left to their client.
func abandon(r Runner, g *run.Group) bool {
	ctx, cancel := context.WithTimeout(context.Background(), failedLimit)
	defer cancel()
	switch r := r.(type) {
	case *consumer.Push:
		_ = r.Close(ctx) // Run returns the same error
	case *consumer.Pop:
		_ = r.Close(ctx)
	case *consumer.Ordered:
		_ = r.Close(ctx)
	default:
		return g.WaitContext(ctx) == nil
	}
	g.Stop()
	return true
}
