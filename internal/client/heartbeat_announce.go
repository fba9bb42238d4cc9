package client

import (
	"context"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/run"
)

// announceWait is the longest time that [Runtime.Announce] waits.
const announceWait = 300 * time.Millisecond

// Announce waits for the heartbeats after a consumer was registered, so that all brokers list it.
// It only waits for a short time: a broker that does not respond must not delay the
// others. The heartbeats run in g. The routes of topics are compared at once, others with the next refresh.
func (r *Runtime) Announce(ctx context.Context, g *run.Group, topics ...string) {
	r.compareSoon(topics...)
	sent := make(chan struct{})
	g.Go(func(ctx context.Context) {
		defer close(sent)
		if err := r.sendHeartbeats(ctx); err != nil {
			r.cfg.Logger.Debug("first heartbeat failed", "err", err) // it is repeated, with a warning
		}
	})
	limit := time.NewTimer(announceWait)
	defer limit.Stop()
	select {
	case <-sent:
	case <-limit.C:
		r.cfg.Logger.Debug("not all brokers have answered the first heartbeat yet") // one that fails gets a warning
	case <-ctx.Done():
	}
}

// Reannounce is [Runtime.Announce] for a consumer whose subscriptions have changed since it was registered.
func (r *Runtime) Reannounce(ctx context.Context, g *run.Group) {
	r.members.outdate()
	r.Announce(ctx, g)
}
