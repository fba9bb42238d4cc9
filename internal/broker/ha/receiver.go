package ha

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/base/run"
)

// ReceiverConfig configures a [Receiver]. Log, Dial and Master are required.
type ReceiverConfig struct {
	Log  ReplicaLog
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// Master returns the address of the master's replication port. It is called before each
	// connection, and again after an error.
	Master func(ctx context.Context) (addr string, err error)
	// Check compares the end of the log with the master's. It is called before each
	// connection, because the protocol does not notice all logs that differ. After an error,
	// which may be a [*DivergedError], the receiver does not connect, and checks again later.
	// Default: no check.
	Check func(ctx context.Context) error
	// TLS, if not nil, encrypts the connections of Dial.
	TLS *tls.Config
	// FirstFile returns the start of the oldest file of the master's log. An empty replica then
	// begins there. Default: it begins with the newest file, like a replica of Apache.
	FirstFile func(ctx context.Context) (pos int64, err error)

	// Clock is the clock of store times. Default: the system's clock.
	Clock clock.Clock
	// Liveness is used for timeouts and pauses. Default: Clock.
	Liveness clock.Clock
	Logger   *slog.Logger // default: no log
	// Timeout is the silence after which a connection is closed, and the maximum time for
	// connecting (haHousekeepingInterval). Default: 20 s.
	Timeout time.Duration
}

// DivergedError means that the log of a replica is not the beginning of the master's log.
// Replicating would leave both with different messages at the same positions.
type DivergedError struct {
	Position int64  // where the logs differ
	Reason   string // what is different
}

// Error implements error.
func (e *DivergedError) Error() string {
	return fmt.Sprintf("the logs of this replica and its master differ at position %d: %s; keep the better log, and empty the store of the other broker",
		e.Position, e.Reason)
}

// ReceiverState describes what a [Receiver] does.
type ReceiverState struct {
	Master      string    // address of the master; empty if none is known
	Connected   bool      // there is a connection
	Position    int64     // end of the log here
	LastContact time.Time // when the master has last sent something
	// Delay is how old the newest messages were when they arrived here. While the replica
	// is catching up, that is how far it is behind.
	Delay    time.Duration
	Problem  error // why it does not replicate; nil if it does, or tries for the first time
	Failures int64 // failed attempts and lost connections
}

// Pauses between attempts to replicate. They start again with the shortest after a
// connection that lasted longer than the longest. They are short, because producers of a new
// master may wait for this replica.
var pauses = retry.Policy{Min: 50 * time.Millisecond, Max: 400 * time.Millisecond}

// Receiver appends the log of a master to the log of a replica. It connects again whenever
// the connection ends. All methods are safe for concurrent use, except that Start and Stop
// must not run at the same time.
type Receiver struct {
	cfg ReceiverConfig
	g   *run.Group // nil if it is stopped

	mu     sync.Mutex // guards the fields below
	state  ReceiverState
	ended  chan struct{} // closed when the present connection has ended
	logged []string      // failures since it last replicated
}

// NewReceiver returns a receiver that is stopped.
func NewReceiver(cfg ReceiverConfig) *Receiver {
	def(&cfg.Timeout, DefaultTimeout)
	clocks(&cfg.Clock, &cfg.Liveness)
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	return &Receiver{cfg: cfg}
}

// Start starts to replicate in the background. It does nothing if the receiver is running.
func (r *Receiver) Start() {
	if r.g == nil {
		r.g = run.NewGroup(context.Background())
		r.g.Go(r.run)
	}
}

// Stop closes the connection and waits until nothing more is appended to the log. The
// receiver can be started again, for example because there is a new master.
func (r *Receiver) Stop() {
	if r.g != nil {
		r.g.Stop()
		r.g = nil
	}
}

// State returns what the receiver does at the moment.
func (r *Receiver) State() ReceiverState {
	r.mu.Lock()
	s := r.state
	r.mu.Unlock()
	s.Position = r.cfg.Log.LogRange().End
	return s
}

// Finish waits until the present connection ends, or ctx does. Then everything has been received
// that a master has sent which is gone.
func (r *Receiver) Finish(ctx context.Context) {
	r.mu.Lock()
	connected, ended := r.state.Connected, r.ended
	r.mu.Unlock()
	if !connected {
		return
	}
	select {
	case <-ended:
	case <-ctx.Done():
	}
}

// run replicates until ctx ends.
func (r *Receiver) run(ctx context.Context) {
	defer r.update(func(s *ReceiverState) { s.Connected, s.Problem = false, nil })
	pause := pauses.New()
	for {
		began := r.cfg.Liveness.Now()
		err := r.replicate(ctx)
		if ctx.Err() != nil {
			return
		}
		r.failed(err)
		if r.cfg.Liveness.Now().Sub(began) > pauses.Max {
			pause.Reset()
		}
		if !clock.Sleep(ctx, r.cfg.Liveness, pause.Next()) {
			return
		}
	}
}

// failure is why replication has ended.
type failure struct {
	text string // the same for the same reason
	err  error
}

// Error implements error.
func (f *failure) Error() string { return f.text + ": " + f.err.Error() }

// Unwrap returns the error behind the failure.
func (f *failure) Unwrap() error { return f.err }

// replicate makes one connection, and replicates until it ends.
func (r *Receiver) replicate(ctx context.Context) error {
	addr, err := r.cfg.Master(ctx)
	r.update(func(s *ReceiverState) { s.Master = addr })
	if err != nil {
		return &failure{"no master to replicate from", err}
	}
	if r.cfg.Check != nil {
		err := r.cfg.Check(ctx)
		if diverged := (*DivergedError)(nil); errors.As(err, &diverged) {
			return &failure{"the master's log was not accepted", err}
		}
		if err != nil {
			return &failure{"cannot follow the master", err}
		}
	}
	from := r.cfg.Log.LogRange().End // an incomplete record may be of another master
	if from == 0 && r.cfg.FirstFile != nil {
		if from, err = r.cfg.FirstFile(ctx); err != nil {
			return &failure{"the master did not say where its log begins", err}
		}
		from = max(from, firstByteKnown)
	}
	conn, err := r.dial(ctx, addr)
	if err != nil {
		return &failure{"cannot connect to the master", err}
	}
	ended := make(chan struct{})
	defer close(ended)
	r.update(func(s *ReceiverState) { s.Connected, r.ended = true, ended })
	st := newStream(r, newLink(ctx, conn, r.cfg.Liveness, r.cfg.Timeout), from)
	err = st.run()
	_ = st.l.close(err)
	r.update(func(s *ReceiverState) { s.Connected = false })
	return err
}

// dial connects to the master, with the receiver's timeout.
func (r *Receiver) dial(ctx context.Context, addr string) (net.Conn, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := r.cfg.Liveness.AfterFunc(r.cfg.Timeout, func() { cancel(context.DeadlineExceeded) })
	defer timer.Stop()
	conn, err := r.cfg.Dial(ctx, "tcp", addr)
	if err != nil || r.cfg.TLS == nil {
		return conn, err
	}
	cfg := r.cfg.TLS.Clone()
	if cfg.ServerName == "" {
		cfg.ServerName, _, _ = net.SplitHostPort(addr)
	}
	client := tls.Client(conn, cfg)
	if err := client.HandshakeContext(ctx); err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("TLS, which both brokers use if they require client certificates: %w", err)
	}
	return secured{client}, nil
}

func (r *Receiver) update(f func(s *ReceiverState)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f(&r.state)
}

// failed notes the end of a connection or attempt. Each reason is logged once until the
// receiver has replicated again.
func (r *Receiver) failed(err error) {
	f := &failure{"replication has failed", err}
	errors.As(err, &f)
	r.mu.Lock()
	r.state.Connected, r.state.Problem = false, err
	r.state.Failures++
	known := slices.Contains(r.logged, f.text)
	if !known {
		r.logged = append(r.logged, f.text)
	}
	master := r.state.Master
	r.mu.Unlock()
	if !known {
		r.cfg.Logger.With("master", master).Warn("replication interrupted: "+f.text, "err", f.err)
	}
}

// works notes that the master sends what this replica needs.
func (r *Receiver) works() {
	r.mu.Lock()
	r.logged, r.state.Problem = nil, nil
	master := r.state.Master
	r.mu.Unlock()
	r.cfg.Logger.With("master", master).Info("replicating", "position", r.cfg.Log.LogRange().End)
}
