package consumer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/guard"
	"github.com/gorocketmq/rocketmq/internal/base/run"
)

// Runner is something that works until it is stopped, such as a [Push], an [Ordered] or a [Combined].
type Runner interface {
	// Run works until ctx ends. Then it finishes what it has begun, and returns.
	Run(ctx context.Context) error
	// Ready waits until Run has started up. It returns the error of Run if that has failed.
	Ready(ctx context.Context) error
}

// Combined runs the parts of a service as one: consumers, relays and servers. Package servicehttp has probes for it.
// All methods are safe for concurrent use.
//
// # Start
//
// Consumers start at once. All other parts start when the consumers are ready, so that these miss nothing that the
// others cause: a consumer with [Broadcast] hears of each change after a part has filled its cache.
// If the service stops before that, their Run is not called.
//
// The wait for a broadcast has no limit. Another consumer is awaited for 10 s. If it would start a new group at the end,
// because of [StartFrom] or over gRPC, it is awaited for up to 3 min while it has a problem, such as a broker that does not
// respond. Then it logs a warning.
//
// A consumer is a part with the method Info of [Push]. A part that has to run earlier, such as a server for probes, can
// implement [Holder].
type Combined struct {
	outerReady <-chan struct{} // see Hold; nil unless it is a part of another Combined

	runCtx  atomic.Pointer[context.Context] // of Run; nil before
	stopped context.Context                 // its cause is the first failure, or ErrClosed
	stop    context.CancelCauseFunc

	mu     sync.Mutex // guards all below, and the setting of runCtx
	parts  []*part
	faults []error
}

// A Holder is a part that a [Combined] starts at once, because it holds back its work by itself.
type Holder interface {
	// Hold is called before Run. The channel is closed when the consumers are ready, and never if the service stops before.
	Hold(consumersReady <-chan struct{})
}

type part struct {
	Runner
	input   bool
	waiting atomic.Bool           // for the consumers
	result  atomic.Pointer[error] // nil until Run has returned
}

// consumerPart is a consumer, or a type that wraps one.
type consumerPart interface{ Info() Info }

// Combine returns a [Runner] that runs all runners until one of them fails. It starts nothing.
func Combine(runners ...Runner) *Combined {
	c := new(Combined)
	c.stopped, c.stop = context.WithCancelCause(context.Background())
	for _, r := range runners {
		c.Add(r, nil)
	}
	return c
}

// Add adds a part before Run; a later call makes Run fail.
// It takes the results of a constructor, so that one check of [Combined.Err] covers all parts:
//
//	service.Add(consumer.NewPush(client, "billing", subscription))
func (c *Combined) Add(r Runner, err error) { c.add(&part{Runner: r}, err) }

// AddInput is like [Combined.Add] for a part that gives work to the others, such as an HTTP server. The others
// are only stopped when it has returned.
func (c *Combined) AddInput(r Runner, err error) { c.add(&part{Runner: r, input: true}, err) }

func (c *Combined) add(p *part, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case err != nil:
	case p.Runner == nil:
		err = fmt.Errorf("%w: Combine: runner %d is nil", rocketmq.ErrInvalidOption, len(c.parts)+len(c.faults))
	case c.runCtx.Load() != nil:
		err = fmt.Errorf("%w: Combine: a part was added after the start of Run", rocketmq.ErrInvalidOption)
	default:
		c.parts = append(c.parts, p)
		return
	}
	c.faults = append(c.faults, err)
	c.stop(err)
}

// Err returns the errors of all parts that could not be added. Run fails with them, too.
func (c *Combined) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.parts)+len(c.faults) == 0 {
		return fmt.Errorf("%w: Combine: no runner; at least one is needed", rocketmq.ErrInvalidOption)
	}
	return errors.Join(c.faults...)
}

func (c *Combined) currentParts() []*part {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.parts
}

// Run starts the consumers and then the other parts, and returns when all have returned. It can be called once.
//
// When ctx ends or a runner fails, the contexts of all are cancelled, inputs first, so consumers wait for their
// handlers and commit as usual. A runner that returns nil, for example because it was closed, does not
// stop the others. A runner that panics fails with a [*rocketmq.PanicError].
//
// The error joins those of all runners in the order in which they ended, so errors.As finds a
// [*DrainError] after another failure, too. It leaves out the bare error of a runner's context. Without
// runners, or with a nil one, it is [rocketmq.ErrInvalidOption].
func (c *Combined) Run(ctx context.Context) error {
	c.mu.Lock()
	first := c.runCtx.CompareAndSwap(nil, new(ctx))
	c.mu.Unlock()
	if !first {
		return fmt.Errorf("combined consumers: Run was called before: %w", rocketmq.ErrClosed)
	}
	if err := c.Err(); err != nil {
		return err
	}
	defer c.stop(rocketmq.ErrClosed)
	parts := c.currentParts()
	forOthers := ctx
	if slices.ContainsFunc(parts, func(p *part) bool { return p.input }) {
		forOthers = context.WithoutCancel(ctx)
	}
	inputs := run.NewGroup(ctx)
	others := run.NewGroup(forOthers)
	consumersReady := c.outerReady
	if consumersReady == nil {
		ready := make(chan struct{})
		consumersReady = ready
		inputs.Go(func(ctx context.Context) {
			c.awaitConsumers(ctx)
			if ctx.Err() == nil && c.stopped.Err() == nil {
				close(ready)
			}
		})
	}
	ended := make(chan error, len(parts))
	var running atomic.Int64
	running.Store(int64(len(parts)))
	for _, p := range parts {
		g := others
		if p.input {
			g = inputs
		}
		g.Go(func(ctx context.Context) {
			err := p.run(ctx, consumersReady)
			ended <- err
			if running.Add(-1) == 0 || err != nil {
				c.stop(cmp.Or(err, rocketmq.ErrClosed))
			}
		})
	}
	select {
	case <-ctx.Done():
	case <-c.stopped.Done():
	}
	for _, g := range []*run.Group{inputs, others} {
		g.Cancel(context.Cause(ctx))
		g.Stop()
	}
	errs := []error{c.Err()}
	for range parts {
		errs = append(errs, <-ended)
	}
	return errors.Join(errs...)
}

// Hold implements [Holder], so that the parts of an inner Combined also wait for the consumers of the outer one.
func (c *Combined) Hold(consumersReady <-chan struct{}) { c.outerReady = consumersReady }

// awaitConsumers waits for all consumers, also inside of other Combineds, or until ctx ends.
func (c *Combined) awaitConsumers(ctx context.Context) {
	waits := run.NewGroup(ctx)
	defer waits.Stop()
	for _, p := range c.currentParts() {
		switch r := p.Runner.(type) {
		case interface{ awaitConsumers(context.Context) }:
			waits.Go(r.awaitConsumers)
		case consumerPart:
			waits.Go(func(ctx context.Context) { p.awaitReady(ctx, r.Info()) })
		}
	}
	waits.Wait()
}

const (
	// healthyStartWait is how long parts wait for a consumer that reaches its brokers. One that takes longer waits
	// for the previous owner of a queue, so its group is not new.
	healthyStartWait = 10 * time.Second
	// maxStartWait is the longest wait. Name servers drop a silent broker after two minutes, and a
	// consumer that cannot start must not hold up the work for all others.
	maxStartWait = 3 * time.Minute
)

// awaitReady waits until a consumer is ready or closed, until it has had its time, or until ctx ends.
func (p *part) awaitReady(ctx context.Context, info Info) {
	for began := time.Now(); ; {
		soon, cancel := context.WithTimeout(ctx, healthyStartWait)
		err := p.Ready(soon)
		timedOut := soon.Err() != nil
		cancel()
		switch {
		case err == nil, errors.Is(err, rocketmq.ErrClosed), ctx.Err() != nil:
			return
		case !timedOut:
			<-ctx.Done() // After a failure the service stops, and no part must start before that.
			return
		case info.Broadcast: // It may have no offsets, and would never get what is sent before its start.
		case p.missesNothing():
			return
		case p.health().Problem == nil, time.Since(began) >= maxStartWait:
			if m, ok := p.Runner.(interface{ logger() *slog.Logger }); ok {
				m.logger().Warn("the other parts of the service start before this consumer is ready; "+
					"if its group is new and starts at the end, it can miss their messages", "group", info.Group, "err", err)
			}
			return
		}
	}
}

// missesNothing reports whether a part is known to get the messages that are sent before its start.
func (p *part) missesNothing() bool {
	m, ok := p.Runner.(interface{ startsAtEarliest() bool })
	return ok && m.startsAtEarliest()
}

func (m *member) startsAtEarliest() bool { return m.earliest && !m.handle.Runtime.OnlyGRPC() }

func (s *Streams) startsAtEarliest() bool { return true }

func (m *member) logger() *slog.Logger { return m.handle.Logger }

// awaitTurn reports whether the part may run, after it has waited for the consumers if it has to.
func (p *part) awaitTurn(ctx context.Context, consumersReady <-chan struct{}) bool {
	switch r := p.Runner.(type) {
	case Holder:
		r.Hold(consumersReady)
		return true
	case consumerPart:
		return true
	}
	p.waiting.Store(true)
	defer p.waiting.Store(false)
	select {
	case <-consumersReady:
		return true
	case <-ctx.Done():
		return false
	}
}

func (p *part) run(ctx context.Context, consumersReady <-chan struct{}) error {
	err := guard.Call[rocketmq.PanicError](func() error {
		if !p.awaitTurn(ctx, consumersReady) {
			return nil
		}
		return p.Run(ctx)
	})
	if panicked, ok := err.(*rocketmq.PanicError); ok { // Nothing else would show where.
		err = fmt.Errorf("%w\n%s", err, panicked.Stack)
	}
	if err == ctx.Err() || err == context.Cause(ctx) { // not errors.Is: a DrainError may wrap them
		err = nil
	}
	p.result.Store(&err)
	return err
}

// Ready waits until all runners are ready. Run has to be called on another goroutine.
//
// Ready returns the first failure as soon as there is one, [rocketmq.ErrClosed] if a consumer shuts down,
// the context of Run has ended or Run has returned, and the error of ctx when ctx ends.
func (c *Combined) Ready(ctx context.Context) error {
	if cause := cmp.Or(c.Err(), context.Cause(c.stopped)); cause != nil {
		return cause
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	detach := context.AfterFunc(c.stopped, cancel)
	defer detach()
	var err error
	for _, r := range c.currentParts() {
		if err = r.Ready(ctx); err != nil {
			break
		}
	}
	if cause := context.Cause(c.stopped); cause != nil {
		return cause
	}
	if running := c.runCtx.Load(); running != nil && (*running).Err() != nil {
		return rocketmq.ErrClosed
	}
	return err
}
