package link

import (
	"context"
	"crypto/rand"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
)

// keepSessions sends heartbeats, and the settings of sessions that the proxy has lost or whose stream is stale.
func (l *link) keepSessions(context.Context) {
	tick := time.NewTicker(heartbeatEvery)
	defer tick.Stop()
	for {
		select {
		case <-l.life.Done():
			return
		case <-tick.C:
		case <-l.renew:
		}
		all := l.allSessions()
		if len(all) == 0 || l.cfg.BeforeCall(l.life) != nil {
			continue
		}
		run.Each(l.life, all, func(ctx context.Context, s *session) error {
			err := l.keepSession(ctx, s)
			if err != nil && err != errLeft && ctx.Err() == nil && !l.retired.Load() {
				l.cfg.Logger.Warn("heartbeats failed, will retry", "addr", l.cfg.Addr, "group", s.Group, "err", err)
			}
			return nil
		})
		clock.Sleep(l.life, clock.Real(), renewPause)
	}
}

// renewSessions moves the streams off a connection that drains. The next connection may lead to another proxy.
func (l *link) renewSessions() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.sessions {
		s.stale = true
	}
	run.Kick(l.renew)
}

func (l *link) keepSession(ctx context.Context, s *session) error {
	ctx, cancel := l.limited(ctx)
	defer cancel()
	err := l.heartbeat(ctx, s)
	if hasStatus(err, pb.Code_UNRECOGNIZED_CLIENT_TYPE) {
		l.lost(s.Name)
	} else if err != nil {
		return err
	}
	_, err = l.change(ctx, s, "", nil)
	return err
}

func (l *link) heartbeat(ctx context.Context, s *session) error {
	req := &pb.HeartbeatRequest{ClientType: clientTypes[s.Kind]}
	if s.Kind != client.ProducerSession {
		req.Group = l.resource(s.Group)
	}
	_, err := call(ctx, l, l.methods.heartbeat, s.id, req)
	return err
}

// affinityProbes is how many heartbeats checkAffinity sends. Of two proxies, one gets all by chance once in 256 times.
const affinityProbes = 8

// checkAffinity begins a session, and warns if one of its heartbeats reaches a proxy that does not know it.
// The session is a producer without topics, which needs no permission. A consumer would not do, because Apache's
// proxies copy its settings to each other.
func (l *link) checkAffinity(context.Context) {
	ctx, cancel := l.limited(l.life)
	defer cancel()
	producer := client.Session{Name: "affinity-" + rand.Text(), Kind: client.ProducerSession}
	s := &session{Session: producer, id: l.idOf(producer)}
	st, _, err := l.announce(ctx, s, nil)
	if err != nil {
		l.checkedAffinity.Store(false) // check again when a session next sends its settings
		return
	}
	errs := run.Each(ctx, slices.Repeat([]*session{s}, affinityProbes), l.heartbeat)
	if slices.ContainsFunc(errs, func(err error) bool { return hasStatus(err, pb.Code_UNRECOGNIZED_CLIENT_TYPE) }) {
		l.cfg.Logger.Warn("a balancer gives the calls of one client to several proxies, so commits can wait for a check, and exclusive lite topics can have two members; "+
			"balance by the header x-mq-client-id, in nginx with: hash $http_x_mq_client_id consistent;", "addr", l.cfg.Addr)
	}
	_ = l.terminate(ctx, s, st) // a session without topics holds nothing up
	context.AfterFunc(ctx, st.cancel)
	l.handleCommands(s, st)
}
