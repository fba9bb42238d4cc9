package proxy

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/grpc/pb"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	maxClientID = 200
	maxIdle     = 40 * time.Second // clients send a heartbeat at least every 30 s
	maxSilence  = 15 * time.Second // after Telemetry has ended; Python goes on without it, and calls every 10 s
	upkeepEvery = 5 * time.Second
)

// sessionKey includes the user, because anybody can claim any client id.
type sessionKey struct {
	id     string
	signer wire.Signer
	// usesTemplate is set for the client of this module. It starts without a route, and decides itself whether to
	// create a topic: it then asks for the route of TBW102, and sends. None of its other calls creates a topic.
	usesTemplate bool
}

// headerTemplate is how a client announces [sessionKey.usesTemplate].
const headerTemplate = "X-Mq-Topic-Template"

// session represents one gRPC client in the cluster. Any call creates it.
type session struct {
	p      *Proxy
	key    sessionKey
	rt     *client.Runtime
	share  *share
	log    *slog.Logger
	life   context.Context
	end    context.CancelFunc
	closed chan struct{}

	holders    atomic.Int32 // one for the goroutine keep, and one for each running call
	lastCall   atomic.Int64 // ms since 1970
	hungUp     atomic.Int64 // when Telemetry ended, in ms since 1970; 0 if a call has begun since
	nextQueue  atomic.Uint32
	configured atomic.Bool            // settings have arrived
	stream     atomic.Pointer[stream] // the one with the latest settings
	receptions *run.Gate
	leases     leases
	types      cache[pb.MessageType] // by topic
	servers    sync.Map              // the addresses that it has dialed

	liteFarewell atomic.Pointer[wire.LiteChange] // removes its lite topics; nil if it has followed none
	liteConns    sync.Map                        // by broker: the *remoting.Conn of its last poll for lite topics

	// Only with Config.Apache.
	last       atomic.Pointer[lastSettings]
	overtaking overtaking

	mu      sync.Mutex
	members map[string]*member // by group
}

// enter returns the session of a call. The caller must leave it.
func (p *Proxy) enter(ctx context.Context, h http.Header, peer string) (*session, error) {
	key := sessionKey{id: h.Get("X-Mq-Client-Id"), usesTemplate: h.Get(headerTemplate) != ""}
	if key.id == "" || len(key.id) > maxClientID {
		return nil, failf(pb.Code_CLIENT_ID_REQUIRED, "the header x-mq-client-id must have 1 to %d bytes", maxClientID)
	}
	key.signer, _ = ctx.Value(signerKey{}).(wire.Signer)
	p.mu.RLock()
	s := p.enterLocked(key)
	p.mu.RUnlock()
	if s != nil {
		return s, nil
	}
	from, _ := netip.ParseAddrPort(peer) // peers without an IP address count as one host
	s, err := p.open(key, remoting.Host(from.Addr()))
	if errors.Is(err, errQuota) {
		p.cfg.Logger.Warn("gRPC clients use too much memory, rejecting a new one", "addr", peer)
	}
	return s, err
}

func (p *Proxy) enterLocked(key sessionKey) *session {
	s := p.sessions[key]
	if s != nil {
		s.holders.Add(1)
		s.hungUp.Store(0)
	}
	return s
}

func (s *session) leave() {
	s.lastCall.Store(s.now())
	if s.holders.Add(-1) == 0 { // not earlier: a stream keeps a closed session in memory
		s.share.close()
	}
}

func (s *session) now() int64 { return s.p.cfg.Now().UnixMilli() }

func (p *Proxy) open(key sessionKey, from netip.Addr) (*session, error) {
	s, err := p.newSession(key)
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if first := p.enterLocked(key); first != nil {
		return first, nil
	}
	if s.share, err = p.quota.open(from); err != nil {
		return nil, err
	}
	s.leases = leases{share: s.share, held: map[string]*lease{}, latest: map[source]*response{}, cutOff: map[*response]bool{}, replaced: map[string]int64{}}
	s.life, s.end = context.WithCancel(p.tasks.Context())
	s.holders.Store(2) // keep and the caller
	if !p.tasks.Go(s.keep) {
		return nil, client.ErrClosed
	}
	p.sessions[key] = s
	return s, nil
}

// newSession returns a session that need not be closed until it is used.
func (p *Proxy) newSession(key sessionKey) (s *session, err error) {
	s = &session{p: p, key: key, log: p.cfg.Logger, closed: make(chan struct{}), receptions: run.NewGate(), members: map[string]*member{}}
	s.nextQueue.Store(uint32(wire.JavaHash(key.id)))
	s.rt, err = client.New(client.Config{
		NameServers: p.cfg.NameServers, Dial: p.cfg.Dial, TLS: p.cfg.TLS, Signer: key.signer, InstanceName: key.id,
		RouteRefresh: p.cfg.Refresh, CallEncoding: wire.Binary, Logger: s.log, BrokerError: newRefusal, RouteError: routeError,
		Guard: p.cfg.Guard, OnConnect: s.countServer,
	})
	if err != nil {
		return nil, err
	}
	s.rt.OnLiteLoss(s.passLoss)
	s.rt.OnRouteChange(func(_ string, before, after *client.Route) { s.share.add(routeCost(after) - routeCost(before)) })
	return s, nil
}

func (s *session) countServer(addr string, _ time.Duration, _ error) {
	if _, known := s.servers.LoadOrStore(addr, true); !known {
		s.share.add(connectionCost)
	}
}

// keep renews the leases until the session ends, and then closes it.
func (s *session) keep(ctx context.Context) {
	ctx = context.WithoutCancel(ctx) // an interrupted renewal would lose the new handle
	defer s.close(ctx)
	tick := time.NewTicker(min(upkeepEvery, s.p.cfg.Refresh))
	defer tick.Stop()
	for {
		select {
		case <-s.life.Done():
			return
		case <-tick.C:
			s.renewLeases(ctx)
			s.expire()
		}
	}
}

func (s *session) expire() {
	if s.settings() != nil {
		return
	}
	now := s.now()
	s.p.mu.Lock()
	defer s.p.mu.Unlock()
	if s.holders.Load() == 1 && now-s.lastCall.Load() > maxIdle.Milliseconds() || s.vanished(now) {
		s.removeLocked()
	}
}

// vanished reports whether the client seems to have died. Its polls may still wait at brokers.
func (s *session) vanished(now int64) bool {
	at := s.hungUp.Load()
	return at != 0 && now-at > maxSilence.Milliseconds() && s.stream.Load() == nil
}

// removeLocked ends the session. The caller holds the lock of the proxy.
func (s *session) removeLocked() {
	if s.p.sessions[s.key] == s {
		delete(s.p.sessions, s.key)
	}
	s.end()
}

func (s *session) close(ctx context.Context) {
	left := sync.OnceFunc(func() { close(s.closed) })
	defer left()
	defer s.leave()
	if killed := s.p.likeApache() && s.p.tasks.Context().Err() != nil; !killed {
		s.removeLiteTopics(ctx)
		s.awaitReceptions(ctx)
		s.release(ctx, s.leases.drain())
		if s.p.likeApache() {
			s.serveAbandonedPolls(ctx, left)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, s.rt.RequestTimeout())
	defer cancel()
	if err := s.rt.Close(ctx); err != nil {
		s.log.Debug("gRPC client not unregistered", "client", s.key.id, "err", err) // brokers notice the closed connection
	}
}

// awaitReceptions gives POPs that have found messages the time to give them back. We cannot tell
// whether a POP has found messages, so the wait is short: 500 ms by default.
func (s *session) awaitReceptions(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, s.p.cfg.LongPoll/40)
	defer cancel()
	s.receptions.Shut()
	_ = s.receptions.Wait(ctx) // the rest ends with the connections
}

func (s *session) terminate(context.Context, *pb.NotifyClientTerminationRequest, *pb.NotifyClientTerminationResponse) error {
	s.p.mu.Lock()
	s.removeLocked()
	s.p.mu.Unlock()
	<-s.closed
	if s.p.likeApache() && s.settings() == nil {
		return errNoSettings
	}
	return nil
}

// heartbeat only keeps the session alive. The runtime sends its own heartbeats to the brokers.
func (s *session) heartbeat(ctx context.Context, _ *pb.HeartbeatRequest, _ *pb.HeartbeatResponse) error {
	if s.p.likeApache() {
		return s.heartbeatLikeApache(ctx)
	}
	if !s.configured.Load() {
		return failf(pb.Code_UNRECOGNIZED_CLIENT_TYPE, "the client is unknown; send its settings with Telemetry")
	}
	return nil
}
