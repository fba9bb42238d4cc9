package consumer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/guard"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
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
type Combined struct {
	runCtx  atomic.Pointer[context.Context] // of Run; nil before
	stopped context.Context                 // its cause is the first failure, or ErrClosed
	stop    context.CancelCauseFunc

	mu     sync.Mutex // guards all below, and the setting of runCtx
	parts  []*part
	faults []error
}

type part struct {
	Runner
	input  bool
	result atomic.Pointer[error] // nil until Run has returned
}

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

// Run runs all runners at the same time, and returns when all have returned. It can be called once.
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
	ctx = bridge.WithStartGate(ctx, c.awaitConsumers)
	forOthers := ctx
	if slices.ContainsFunc(parts, func(p *part) bool { return p.input }) {
		forOthers = context.WithoutCancel(ctx)
	}
	inputs := run.NewGroup(ctx)
	others := run.NewGroup(forOthers)
	ended := make(chan error, len(parts))
	var running atomic.Int64
	running.Store(int64(len(parts)))
	for _, p := range parts {
		g := others
		if p.input {
			g = inputs
		}
		g.Go(func(ctx context.Context) {
			err := p.run(ctx)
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

// awaitConsumers is the [bridge.StartGate] of the service.
func (c *Combined) awaitConsumers(ctx context.Context) error {
	for _, p := range c.currentParts() {
		var err error
		switch r := p.Runner.(type) {
		case *Combined:
			err = r.awaitConsumers(ctx)
		case interface{ Info() Info }:
			if err = p.awaitStart(ctx); err != nil {
				err = fmt.Errorf("group %s: %w", r.Info().Group, err)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// healthyStartWait is how long a relay waits for a consumer that reaches its brokers. One that takes longer waits
// for the previous owner of a queue, so its group is not new.
const healthyStartWait = 10 * time.Second

// awaitStart waits until a consumer is ready. After healthyStartWait it only goes on while the consumer has a problem.
func (p *part) awaitStart(ctx context.Context) error {
	for {
		soon, cancel := context.WithTimeout(ctx, healthyStartWait)
		err := p.Ready(soon)
		timedOut := soon.Err() != nil
		cancel()
		switch {
		case err == nil, errors.Is(err, rocketmq.ErrClosed):
			return nil
		case !timedOut:
			<-ctx.Done() // After a failure the service stops, and its relay must not send before that.
			return err
		case ctx.Err() != nil, p.health().Problem == nil:
			return err
		}
	}
}

func (p *part) run(ctx context.Context) error {
	err := guard.Call[rocketmq.PanicError](func() error { return p.Run(ctx) })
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
