package proxy

import (
	"context"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/proxy/pb"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

const (
	maxClientID = 200
	maxIdle     = 40 * time.Second // clients send a heartbeat at least every 30 s
	upkeepEvery = 5 * time.Second
)

// sessionKey includes the user, because anybody can claim any client id.
type sessionKey struct {
	id     string
	signer wire.Signer
}

// session represents one gRPC client in the cluster. Any call creates it.
type session struct {
	p      *Proxy
	key    sessionKey
	rt     *client.Runtime
	log    *slog.Logger
	life   context.Context
	end    context.CancelFunc
	closed chan struct{}

	calls      atomic.Int32 // in progress, including Telemetry
	lastCall   atomic.Int64 // ms since 1970
	nextQueue  atomic.Uint32
	configured atomic.Bool            // settings have arrived
	stream     atomic.Pointer[stream] // the one with the latest settings
	leases     leases
	types      cache[pb.MessageType] // by topic

	mu      sync.Mutex
	members map[string]*member // by group
}

// enter returns the session of a call. The caller must leave it.
func (p *Proxy) enter(ctx context.Context, h http.Header) (*session, error) {
	key := sessionKey{id: h.Get("X-Mq-Client-Id")}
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
	p.makeRoom()
	return p.open(key)
}

func (p *Proxy) enterLocked(key sessionKey) *session {
	s := p.sessions[key]
	if s != nil {
		s.calls.Add(1)
	}
	return s
}

func (s *session) leave() {
	s.lastCall.Store(s.now())
	s.calls.Add(-1)
}

func (s *session) now() int64 { return s.p.cfg.Now().UnixMilli() }

// makeRoom closes the session that has been idle longest, if the table is full.
func (p *Proxy) makeRoom() {
	var oldest *session
	p.mu.Lock()
	if len(p.sessions) >= p.cfg.MaxClients {
		for _, s := range p.sessions {
			if s.calls.Load() == 0 && (oldest == nil || s.lastCall.Load() < oldest.lastCall.Load()) {
				oldest = s
			}
		}
	}
	if oldest != nil {
		oldest.removeLocked()
	}
	p.mu.Unlock()
	if oldest != nil {
		<-oldest.closed
	}
}

func (p *Proxy) open(key sessionKey) (*session, error) {
	log := p.cfg.Logger
	rt, err := client.New(client.Config{
		NameServers: p.cfg.NameServers, Dial: p.cfg.Dial, TLS: p.cfg.TLS, Signer: key.signer, InstanceName: key.id,
		RouteRefresh: p.cfg.Refresh, Encoding: wire.Binary, Logger: log, BrokerError: newRefusal, RouteError: routeError,
	}) // it holds nothing until it is used
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if s := p.enterLocked(key); s != nil {
		return s, nil
	}
	if len(p.sessions) >= p.cfg.MaxClients {
		return nil, failf(pb.Code_TOO_MANY_REQUESTS, "the proxy has reached its limit of %d clients", p.cfg.MaxClients)
	}
	s := &session{p: p, key: key, rt: rt, log: log, closed: make(chan struct{}), members: map[string]*member{}}
	s.life, s.end = context.WithCancel(p.tasks.Context())
	s.leases.held = map[string]*lease{}
	s.nextQueue.Store(uint32(wire.JavaHash(key.id)))
	if !p.tasks.Go(s.keep) {
		return nil, client.ErrClosed
	}
	p.sessions[key] = s
	return p.enterLocked(key), nil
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
	now := s.now()
	s.p.mu.Lock()
	defer s.p.mu.Unlock()
	if s.calls.Load() == 0 && now-s.lastCall.Load() > maxIdle.Milliseconds() {
		s.removeLocked()
	}
}

// removeLocked ends the session. The caller holds the lock of the proxy.
func (s *session) removeLocked() {
	if s.p.sessions[s.key] == s {
		delete(s.p.sessions, s.key)
	}
	s.end()
}

func (s *session) close(ctx context.Context) {
	defer close(s.closed)
	s.release(ctx, s.leases.drain())
	ctx, cancel := context.WithTimeout(ctx, s.rt.RequestTimeout())
	defer cancel()
	if err := s.rt.Close(ctx); err != nil {
		s.log.Debug("gRPC client not unregistered", "client", s.key.id, "err", err) // brokers notice the closed connection
	}
}

func (s *session) terminate(context.Context, *pb.NotifyClientTerminationRequest, *pb.NotifyClientTerminationResponse) error {
	s.p.mu.Lock()
	s.removeLocked()
	s.p.mu.Unlock()
	<-s.closed
	return nil
}

// heartbeat only keeps the session alive. The runtime sends its own heartbeats to the brokers.
func (s *session) heartbeat(context.Context, *pb.HeartbeatRequest, *pb.HeartbeatResponse) error {
	if !s.configured.Load() {
		return failf(pb.Code_UNRECOGNIZED_CLIENT_TYPE, "the client is unknown; send its settings with Telemetry")
	}
	return nil
}

func (*session) syncLite(context.Context, *pb.SyncLiteSubscriptionRequest, *pb.SyncLiteSubscriptionResponse) error {
	return errLite
}
