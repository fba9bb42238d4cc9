package ha

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// The defaults are those of Apache's MessageStoreConfig, except for DefaultBatchBytes.
const (
	DefaultHeartbeat  = 5 * time.Second
	DefaultTimeout    = 20 * time.Second
	DefaultMaxLag     = 256 << 20
	DefaultBatchBytes = 256 << 10
	// maxBatchBytes is far below 4 MiB: a larger frame makes a replica of Apache 5.3.3 hang
	// forever.
	maxBatchBytes = 1 << 20
)

var (
	// ErrClosed is the error of a [Sender] that has been closed.
	ErrClosed       = errors.New("ha: the sender is closed")
	errClosedByPeer = errors.New("the peer closed the connection")
	errNotMaster    = errors.New("the broker is no longer the master")
)

// SenderConfig configures a [Sender]. Only Log is required.
type SenderConfig struct {
	Log MasterLog
	// TLS, if not nil, is required of replicas.
	TLS *tls.Config
	// Clock is the clock of store times. Default: the system's clock.
	Clock clock.Clock
	// Liveness is used for heartbeats and timeouts. Default: Clock.
	Liveness clock.Clock
	Logger   *slog.Logger // default: no log
	// OnLeave is called when the connection of a replica has ended. It must not block.
	OnLeave func()

	// FromFirstFile gives the whole log to an empty replica that names no position, as Apache's do.
	// By default it gets the newest file.
	FromFirstFile bool
	// BatchBytes is how much of the log is sent at once to a replica that lags
	// (haTransferBatchSize). Default: 256 KiB; at most 1 MiB.
	BatchBytes int
	// Heartbeat is how long nothing is sent before a heartbeat is (haSendHeartbeatInterval).
	// Default: 5 s.
	Heartbeat time.Duration
	// Timeout is the silence after which a connection is closed (haHousekeepingInterval).
	// Default: 20 s.
	Timeout time.Duration
	// MaxLag is how many bytes a replica may be behind before that is logged
	// (haMaxGapNotInSync). Default: 256 MiB.
	MaxLag int64
}

func (c SenderConfig) withDefaults() SenderConfig {
	def(&c.BatchBytes, DefaultBatchBytes)
	def(&c.Heartbeat, DefaultHeartbeat)
	def(&c.Timeout, DefaultTimeout)
	def(&c.MaxLag, DefaultMaxLag)
	c.BatchBytes = min(c.BatchBytes, maxBatchBytes)
	clocks(&c.Clock, &c.Liveness)
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}

func def[T int | int64 | time.Duration](v *T, d T) {
	if *v <= 0 {
		*v = d
	}
}

func clocks(c, liveness *clock.Clock) {
	if *c == nil {
		*c = clock.Real()
	}
	if *liveness == nil {
		*liveness = *c
	}
}

// Sender sends the log of a master to all replicas that connect. Each has goroutines of its
// own, so a slow one does not delay the others.
type Sender struct {
	cfg   SenderConfig
	g     *run.Group
	peers peers

	mu        sync.Mutex // guards the fields below
	listeners []net.Listener
	replicas  []*replica    // in the order in which they connected
	advanced  chan struct{} // closed when a replica has advanced; nil if nobody waits

	publishing bool // a goroutine is in publish
	changed    bool // and has to do it again
	acked      []int64
}

// NewSender returns a sender. Call [Sender.Serve] to accept replicas.
func NewSender(cfg SenderConfig) *Sender {
	cfg = cfg.withDefaults()
	return &Sender{cfg: cfg, g: run.NewGroup(context.Background()), peers: peers{logged: map[string][]string{}, ahead: map[logEnd]struct{}{}}}
}

// maxConnections limits the connections of a listener.
const maxConnections = 128

// Serve accepts replicas on ln in the background. It can be called for several listeners.
// The sender closes ln. If the sender is already closed, Serve returns [ErrClosed].
func (s *Sender) Serve(ln net.Listener) error {
	s.mu.Lock()
	s.listeners = append(s.listeners, ln)
	s.mu.Unlock()
	guard := remoting.NewGuard(remoting.Limits{Connections: maxConnections})
	accept := func(ctx context.Context) {
		remoting.Accept(ctx, ln, s.cfg.Liveness, s.cfg.Logger, func(c net.Conn) {
			leave, ok := guard.Admit(c, s.cfg.Logger)
			if ok && !s.g.Go(func(ctx context.Context) { defer leave(); s.serve(ctx, c) }) {
				_ = c.Close()
			}
		})
	}
	if !s.g.Go(accept) {
		_ = ln.Close()
		return ErrClosed
	}
	return nil
}

// Close closes all connections and waits for the goroutines of the sender. Call
// [Sender.Drain] before if the replicas shall have the whole log.
func (s *Sender) Close() {
	s.g.Cancel(ErrClosed)
	s.mu.Lock()
	listeners := slices.Clone(s.listeners)
	s.mu.Unlock()
	for _, ln := range listeners {
		_ = ln.Close()
	}
	s.g.Wait()
}

// Disconnect closes the connections of all replicas, because another broker is the master now.
// They may connect again.
func (s *Sender) Disconnect() {
	s.mu.Lock()
	replicas := slices.Clone(s.replicas)
	s.mu.Unlock()
	for _, r := range replicas {
		_ = r.l.close(errNotMaster)
	}
}

// Refused returns how many connections were closed because the peer was not a replica, or
// one whose log does not match.
func (s *Sender) Refused() int64 { return s.peers.refused.Load() }

// ReplicaState describes a connected replica.
type ReplicaState struct {
	Addr  string
	Since time.Time // when it connected
	Acked int64     // the position up to which it has the log
	Sent  int64     // the position up to which it was sent
	Lag   int64     // the bytes that it does not have
	// Age is how long ago the first message was stored that the replica does not have. It is
	// zero if it has all.
	Age time.Duration
}

// Replicas returns the state of the connected replicas. It reads the log to compute the age.
func (s *Sender) Replicas() []ReplicaState {
	s.mu.Lock()
	replicas := slices.Clone(s.replicas)
	s.mu.Unlock()
	states := make([]ReplicaState, 0, len(replicas))
	for _, r := range replicas {
		acked := r.acked.Load()
		states = append(states, ReplicaState{
			Addr: r.addr, Since: r.since, Acked: acked, Sent: r.sent.Load(), Lag: max(s.cfg.Log.LogRange().End-acked, 0), Age: s.age(acked),
		})
	}
	return states
}

// age returns how long ago the first record after pos was stored, 0 if there is none.
func (s *Sender) age(pos int64) time.Duration {
	// The search ends in the first file, or at the start of the next one.
	for range 2 {
		c, err := s.cfg.Log.ReadLog(pos, 16<<20) // more than the largest record
		if err != nil {
			return 0
		}
		ms, ok := wire.FirstStoreTime(c.Data, pos)
		pos += int64(len(c.Data))
		c.Release()
		if ok {
			return max(s.cfg.Clock.Now().Sub(time.UnixMilli(ms)), 0)
		}
	}
	return 0
}

// Drain waits until the connected replicas have everything that is in the log now, or ctx
// ends. Then it returns the cause.
func (s *Sender) Drain(ctx context.Context) error {
	end := s.cfg.Log.LogRange().End
	for {
		s.mu.Lock()
		if !slices.ContainsFunc(s.replicas, func(r *replica) bool { return r.acked.Load() < end }) {
			s.mu.Unlock()
			return nil
		}
		if s.advanced == nil {
			s.advanced = make(chan struct{})
		}
		advanced := s.advanced
		s.mu.Unlock()
		select {
		case <-advanced:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// serve serves one connection until it ends.
func (s *Sender) serve(ctx context.Context, conn net.Conn) {
	if s.cfg.TLS != nil {
		conn = secured{tls.Server(conn, s.cfg.TLS)}
	}
	l := newLink(ctx, conn, s.cfg.Liveness, s.cfg.Timeout)
	r := newReplica(s, l)
	err := r.begin()
	if err == nil {
		s.add(r)
		s.g.Go(func(context.Context) { _ = l.close(r.send()) })
		err = l.close(r.follow())
		s.remove(r)
		if s.cfg.OnLeave != nil {
			s.cfg.OnLeave()
		}
	}
	_ = l.close(err)
	if ctx.Err() == nil {
		s.peers.left(r, err)
	}
}

func (s *Sender) add(r *replica) {
	s.mu.Lock()
	s.replicas = append(s.replicas, r)
	s.mu.Unlock()
	s.publish()
}

func (s *Sender) remove(r *replica) {
	s.mu.Lock()
	s.replicas = slices.DeleteFunc(s.replicas, func(x *replica) bool { return x == r })
	s.mu.Unlock()
	s.publish()
}

// publish tells the store which positions the replicas have. If several goroutines call it at
// the same time, one of them does the work, so the store never gets an older list last.
func (s *Sender) publish() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changed = true
	if s.publishing {
		return
	}
	s.publishing = true
	for s.changed {
		s.changed = false
		s.acked = s.acked[:0]
		for _, r := range s.replicas {
			s.acked = append(s.acked, r.acked.Load())
		}
		if s.advanced != nil {
			close(s.advanced)
			s.advanced = nil
		}
		s.mu.Unlock()
		s.cfg.Log.SetReplicas(s.acked)
		s.mu.Lock()
	}
	s.publishing = false
}
