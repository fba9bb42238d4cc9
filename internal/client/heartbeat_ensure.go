package client

import (
	"context"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// missingReplyTopics remembers which reply topics could not be found.
type missingReplyTopics struct {
	mu     sync.Mutex           // guards failed
	failed map[string]time.Time // by cluster: when its reply topic was asked for last
}

// EnsureKnown makes sure that replies to a request in this topic reach this client. A reply
// is sent to any broker of the cluster that has its reply topic, and that broker must know
// the client. EnsureKnown waits for heartbeats to the masters that do not know it yet. It
// returns no error: an unreachable broker is unlikely to get the reply, and receives its
// heartbeat in the background when it is back.
func (r *Runtime) EnsureKnown(ctx context.Context, topic string) {
	r.replies.first.Do(r.joinReplyGroup)
	r.ensureKnown(ctx, topic, true)
}

// EnsureKnownToMasters is like [Runtime.EnsureKnown], but only for the brokers of the topic:
// those that ask producers about transactions.
func (r *Runtime) EnsureKnownToMasters(ctx context.Context, topic string) {
	r.ensureKnown(ctx, topic, false)
}

func (r *Runtime) ensureKnown(ctx context.Context, topic string, replies bool) {
	rt, ok := r.CachedRoute(topic)
	if !ok {
		return
	}
	version := r.members.lastJoin()
	var unaware map[string]struct{}
	look := func(rt *Route) {
		for _, b := range rt.Brokers {
			if a := b.Master(); a != "" && !r.server(a).unresponsive.Load() && r.beats.unaware(a, version) {
				if unaware == nil {
					unaware = make(map[string]struct{})
				}
				unaware[a] = struct{}{}
			}
		}
	}
	look(rt)
	if replies {
		for _, b := range rt.Brokers {
			if x := r.replyRoute(ctx, b.Cluster); x != nil {
				look(x)
			}
		}
	}
	if unaware == nil {
		return
	}
	err := forEach(ctx, unaware, func(ctx context.Context, addr string, _ struct{}) error {
		ctx, stop := r.whileMaster(ctx, rt, addr)
		defer stop()
		err := r.sendHeartbeat(ctx, addr, version)
		switch {
		case err == nil, context.Cause(ctx) == ErrReplaced:
			return nil
		case ctx.Err() == nil:
			r.server(addr).note(err)
			r.server(addr).unresponsive.Store(true)
		case context.Cause(ctx) == context.DeadlineExceeded:
			r.server(addr).unresponsive.Store(true)
		}
		return err
	})
	if err != nil {
		effect := "they cannot ask it about transactions"
		if replies {
			effect = "replies through them are lost"
		}
		r.cfg.Logger.Log(ctx, r.LevelOf(err), "some brokers do not know this client yet, "+effect, "topic", topic, "err", err)
	}
}

// whileMaster returns a context that ends with [ErrReplaced] when addr stops being a master of rt's topic, even if
// that has happened since rt was read. It watches for one request timeout, and only an address that is a master in rt.
func (r *Runtime) whileMaster(ctx context.Context, rt *Route, addr string) (_ context.Context, stop func()) {
	if !rt.ListsMaster(addr) {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	until := time.Now().Add(r.cfg.RequestTimeout)
	r.group.Go(func(context.Context) {
		for r.AwaitRouteChange(ctx, rt.Topic, rt, until) {
			current, ok := r.routes.get(rt.Topic)
			if !ok {
				return
			}
			if !current.ListsMaster(addr) {
				cancel(ErrReplaced)
				return
			}
			rt = current
		}
	})
	return ctx, func() { cancel(nil) }
}

// replyRoute returns the route of a cluster's reply topic, nil if there is none. After a
// failure it does not ask the name servers again for a while.
func (r *Runtime) replyRoute(ctx context.Context, cluster string) *Route {
	if cluster == "" {
		return nil
	}
	topic := wire.ReplyTopic(cluster)
	if _, ok := r.CachedRoute(topic); ok {
		rt, _ := r.Route(ctx, topic)
		return rt
	}
	in := &r.missingReplyTopics
	in.mu.Lock()
	failed, ok := in.failed[cluster]
	in.mu.Unlock()
	if ok && time.Since(failed) < r.cfg.RouteRefresh {
		return nil
	}
	rt, err := r.FetchRoute(ctx, topic)
	if err == nil {
		return rt
	}
	in.mu.Lock()
	if in.failed == nil {
		in.failed = make(map[string]time.Time)
	}
	in.failed[cluster] = time.Now()
	in.mu.Unlock()
	r.cfg.Logger.Debug("no route of the topic of replies", "topic", topic, "err", err)
	return nil
}

// unaware reports whether the broker at addr does not know all current members.
func (h *heartbeats) unaware(addr string, version uint64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	l := h.brokers[addr]
	return l == nil || l.conn == nil || l.confirmedVersion < version
}
