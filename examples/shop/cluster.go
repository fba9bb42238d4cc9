package main

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/testbroker"
	"github.com/gorocketmq/rocketmq/topology"
)

// startCluster starts a name server and a broker in this process. The broker
// acknowledges a message when it is on disk.
func startCluster(ctx context.Context, dir string, plan topology.Plan) (*testbroker.Cluster, error) {
	return testbroker.Start(ctx, testbroker.Apache("5.3.2"), testbroker.Dir(dir), testbroker.SyncFlush(), testbroker.Declare(plan))
}

func noChaos(context.Context, *atomic.Int64) error { return nil }

// asking makes the broker ask about undecided transactions every 3 s until ctx ends.
// By default it does that every 30 s.
func asking(ctx context.Context, c *testbroker.Cluster) {
	for ctx.Err() == nil {
		pause(ctx, 3*time.Second)
		c.CheckTransactions()
	}
}

// chaos kills the broker twice while orders are placed.
type chaos struct {
	*testbroker.Cluster
	*settings
	tl *timeline
}

func (c chaos) run(ctx context.Context, placed *atomic.Int64) error {
	name := c.Brokers()[0]
	for _, percent := range []int{35, 70} {
		for placed.Load() < int64(c.n*percent/100) {
			if pause(ctx, time.Millisecond); ctx.Err() != nil {
				return nil
			}
		}
		c.tl.say("chaos", "the broker is killed after %d orders", placed.Load())
		c.Kill(name)
		pause(ctx, 700*time.Millisecond)
		c.Restart(name)
		c.tl.say("chaos", "the broker is up again")
	}
	return nil
}
