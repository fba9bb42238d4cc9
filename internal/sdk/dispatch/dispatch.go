// Package dispatch calls the handlers of a consumer. It does not know where messages come from: a source
// opens a [Feed], and pushes pages into it, each with an [Origin] that takes the results.
//
// Each subscription is a [Handler] with workers. Work waits in lanes, which take turns. Without order a feed
// has one lane for each handler, with many workers (parallel.go). With order a lane has one worker, and
// retries in place (ordered.go); it is then that of a feed, of a [cache.Page.Lane], or of a key (bykey.go).
// Without order, the lanes of a key can share a limit of calls (perkey.go, direct.go), and move their messages away (move.go).
//
// The result of a call becomes an [Outcome] for each message. outcome.go has the one place where that is completed by the
// origin, counted and shown to the hooks. postpone.go has messages that wait, and alone.go those that may end the process.
// fill.go lets a batch fill across feeds, and mixed.go has the call for it.
//
// Handler.mu guards the lanes. It is never held during a call of an origin or of the application.
package dispatch

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/compress"
	"github.com/gorocketmq/rocketmq/internal/sdk/pool"
)

// Config configures a [Dispatcher].
type Config struct {
	Group   string // for hooks
	Logger  *slog.Logger
	Hooks   []rocketmq.HookConsume
	Ordered bool
	// Classify returns what the error of a handler means for message i of its batch. A
	// panic is a *rocketmq.PanicError.
	Classify func(err error, i int) Outcome
	Timeout  time.Duration // of a call; 0: none
}

// A Dispatcher has the handlers of one consumer.
type Dispatcher struct {
	cfg       Config
	log       *slog.Logger
	inflate   compress.Inflater
	timers    *timers
	isolation *isolation
	handlers  atomic.Pointer[[]*Handler] // replaced and never changed

	// Set by Open.
	pool  *pool.Pool
	group *run.Group
}

// New makes a dispatcher. It starts nothing. Calls of Open, Add, Remove and [Handler.Tune] must not overlap.
func New(cfg Config) *Dispatcher {
	return &Dispatcher{cfg: cfg, log: cfg.Logger, timers: newTimers(), isolation: newIsolation()}
}

// Open makes the pool of workers, and starts goroutines in g.
func (d *Dispatcher) Open(g *run.Group) (err error) {
	d.pool, err = pool.New(max(d.Workers(), 1), func(v any, stack []byte) {
		d.log.Error("bug: the consumer itself panicked", "panic", fmt.Sprint(v), "stack", string(stack))
	})
	if err != nil {
		return err
	}
	d.group = g
	g.Go(d.timers.run)
	if d.cfg.Timeout > 0 && !d.cfg.Ordered {
		g.Go(d.failOverdueCalls)
	}
	return nil
}

// Close waits for the workers until ctx ends.
func (d *Dispatcher) Close(ctx context.Context) error { return d.pool.Close(ctx) }

// Running returns the number of workers.
func (d *Dispatcher) Running() int { return d.pool.Running() }

// Handlers returns those of all subscriptions, in the order in which they were added.
func (d *Dispatcher) Handlers() []*Handler {
	if p := d.handlers.Load(); p != nil {
		return *p
	}
	return nil
}

// HandlerOf returns the handler of a topic, nil if it has none.
func (d *Dispatcher) HandlerOf(topic string) *Handler {
	for _, h := range d.Handlers() {
		if h.sub.Topic == topic {
			return h
		}
	}
	return nil
}

// Add adds a subscription.
func (d *Dispatcher) Add(s Subscription, set Settings) *Handler {
	h := &Handler{d: d, sub: s, lanes: make(map[*Feed]*lane), keys: make(map[string]*keyCalls)}
	h.work, h.unblock = h.run, h.endWait
	all := append(slices.Clone(d.Handlers()), h)
	d.handlers.Store(&all)
	h.Tune(set)
	return h
}

// Remove removes a subscription. Its feeds go on until they are stopped. Without order, messages that
// it has got from other feeds and not begun fail as [retrypolicy.Unclaimed].
func (d *Dispatcher) Remove(h *Handler) {
	all := slices.DeleteFunc(slices.Clone(d.Handlers()), func(o *Handler) bool { return o == h })
	d.handlers.Store(&all)
	if !d.cfg.Ordered {
		h.close()
	}
	d.resizePool()
}

// Workers returns how many calls can run at a time.
func (d *Dispatcher) Workers() int {
	n := 0
	for _, h := range d.Handlers() {
		n += h.Load().Workers
	}
	return n
}

// resizePool gives the pool a place for each worker of all handlers.
func (d *Dispatcher) resizePool() {
	if d.pool != nil {
		d.pool.Resize(d.Workers())
	}
}

// Inflater returns the one that decompresses bodies for handlers.
func (d *Dispatcher) Inflater() *compress.Inflater { return &d.inflate }
