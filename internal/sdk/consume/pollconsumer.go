package consume

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/fifo"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/compress"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// PollConfig is what every consumer that is polled needs.
type PollConfig struct {
	Config
	Manual bool // only the application commits
	// DrainTimeout is how long the application can still commit the messages of a revoked queue.
	DrainTimeout time.Duration
	// Adopt is called when the consumer opens, and release when it has closed.
	Adopt func() (release func(), err error)
}

// PollConsumer is what consumers that the application polls have in common. It is the
// [delivery] of its core. It connects with the first call that needs a broker.
type PollConsumer struct {
	*core
	manual  bool
	inflate compress.Inflater
	adopt   func() (release func(), err error)
	// openCore looks up the topics and starts the core.
	openCore func(ctx context.Context) error
	// expected reports whether a queue that is not assigned may be assigned soon. ready says
	// that the first rebalance is complete.
	expected func(key rocketmq.Queue, ready bool) bool

	life    context.Context // ends with Close
	end     context.CancelCauseFunc
	opening chan struct{} // one slot, for the call that opens, and at last for Close
	opened  atomic.Bool
	commits atomic.Bool // Commit has been called
	release func()      // set while opening
	closing run.Once
	leaving atomic.Bool // Close calls the listener, which may commit

	polls   atomic.Uint64 // the number of the latest poll, see polledState
	polling atomic.Bool   // Poll or Each is running
	wake    chan struct{} // one slot: line has something

	pollMu  sync.Mutex // guards all below, and polledState.place
	line    fifo.Queue[*cursor]
	paused  map[rocketmq.Queue]bool
	changed chan struct{} // closed with the next announcement; nil: no call waits for it
}

func newPollConsumer(cfg PollConfig, r role) *PollConsumer {
	r.consumeType, r.model = wire.ConsumeActively, wire.Clustering
	l := &PollConsumer{
		core: newCore(cfg.Config, r), manual: cfg.Manual, adopt: cfg.Adopt,
		opening: make(chan struct{}, 1), wake: make(chan struct{}, 1), paused: make(map[rocketmq.Queue]bool),
	}
	l.polls.Store(1)
	l.life, l.end = context.WithCancelCause(context.Background())
	l.delivery = l
	l.drainTimeout = cfg.DrainTimeout
	l.offsets = brokerOffsets{l.core, commitAgain}
	if l.manual {
		l.offsets = newManualOffsets(l.core)
	}
	return l
}

// bound derives a context that also ends when the consumer is closed.
func (l *PollConsumer) bound(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(l.life, func() { cancel(rocketmq.ErrClosed) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

// ended returns why a call cannot continue, nil if it can.
func (l *PollConsumer) ended(ctx context.Context) error {
	if l.life.Err() != nil {
		return rocketmq.ErrClosed
	}
	return ctx.Err()
}

// Open looks up the topics and starts the consumer, unless that has been done. After a failure
// another call tries again.
func (l *PollConsumer) Open(ctx context.Context) error {
	if l.life.Err() != nil {
		return rocketmq.ErrClosed
	}
	if l.opened.Load() {
		return nil
	}
	select {
	case l.opening <- struct{}{}:
	case <-l.life.Done():
		return rocketmq.ErrClosed
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-l.opening }()
	if l.opened.Load() {
		return nil
	}
	ctx, cancel := l.bound(ctx)
	defer cancel()
	release, err := l.adopt()
	if err != nil {
		return err
	}
	if err = l.openCore(ctx); err != nil {
		release()
		if l.life.Err() != nil {
			return rocketmq.ErrClosed
		}
		return err
	}
	l.every(stallCheckEvery, l.unloadPaused)
	l.release = release
	l.opened.Store(true)
	return nil
}

// Ready opens the consumer and waits until it is ready.
func (l *PollConsumer) Ready(ctx context.Context) error {
	if err := l.Open(ctx); err != nil {
		return err
	}
	select {
	case <-l.rebalancer.readiness():
		return nil
	case err := <-l.rebalancer.rejected:
		return err
	case <-l.life.Done():
		return rocketmq.ErrClosed
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Assignment returns the assigned queues, sorted.
func (l *PollConsumer) Assignment() []rocketmq.Queue {
	qs := l.queues()
	out := make([]rocketmq.Queue, len(qs))
	for i, q := range qs {
		out[i] = q.key
	}
	return sorted(out)
}

// Close ends all calls, commits what counts as done, leaves the group and ends the goroutines.
// Further calls wait for the first, until their ctx ends, and return the same.
func (l *PollConsumer) Close(ctx context.Context) error {
	ctx, cancel := run.Closing(ctx, l.closeTimeout())
	defer cancel()
	stopReports := l.reportWaiting(ctx)
	defer stopReports()
	return l.closing.Do(ctx, func() error {
		l.end(rocketmq.ErrClosed)
		l.opening <- struct{}{} // a call that is opening gives up
		if !l.opened.Load() {
			return nil
		}
		defer l.release()
		return l.shutDown(ctx)
	})
}

// closeTimeout is the time for a Close without a deadline.
func (l *PollConsumer) closeTimeout() time.Duration { return max(outageWait, l.requestTimeout()) }

// shutDown is bounded by ctx, and by closeTimeout unless the caller has set a deadline.
func (l *PollConsumer) shutDown(ctx context.Context) error {
	mine, _ := l.stopAll(0)
	qs := only[*queue](mine)
	limit := l.closeTimeout()
	if deadline, ok := run.Granted(ctx); ok {
		limit = time.Until(deadline)
	}
	last, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	l.leaving.Store(true)
	l.notifyLeaving(last, qs)
	l.leaving.Store(false)
	if l.manual {
		qs = slices.DeleteFunc(qs, (*queue).commitConfirmed)
	}
	errs := []error{l.leave(last, qs, nil)}
	join, stop := context.WithTimeout(context.WithoutCancel(ctx), joinTimeout)
	defer stop()
	if err := l.group.WaitContext(join); err != nil {
		errs = append(errs, fmt.Errorf("background work still runs: %w", err))
	}
	l.cancelHandlers(rocketmq.ErrClosed)
	return errors.Join(errs...)
}

// announce wakes the goroutines that wait for a poll, a commit or a new assignment.
func (l *PollConsumer) announce() {
	l.pollMu.Lock()
	if l.changed != nil {
		close(l.changed)
		l.changed = nil
	}
	l.pollMu.Unlock()
}

// announcement returns a channel that is closed with the next announcement.
func (l *PollConsumer) announcement() <-chan struct{} {
	l.pollMu.Lock()
	defer l.pollMu.Unlock()
	if l.changed == nil {
		l.changed = make(chan struct{})
	}
	return l.changed
}

var _ client.Consumer = (*PollConsumer)(nil)

// RunningInfo implements [client.Consumer].
func (l *PollConsumer) RunningInfo(_ context.Context, jstack bool) ([]byte, error) {
	var stacks []byte
	if jstack {
		stacks = allStacks()
	}
	return l.runningInfo(stacks, nil), nil
}

// ConsumeDirectly implements [client.Consumer].
func (l *PollConsumer) ConsumeDirectly(context.Context, string, []byte) ([]byte, error) {
	return nil, fmt.Errorf("group %s has no handler here, its application polls for messages", l.cfg.Group)
}
