package send

import (
	"context"
	"errors"
	"math"
	"runtime/debug"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
)

// wrapper runs asynchronous sends through the middleware. The outer send has the room in
// the window and the callback. Each call of next makes an inner send and waits for it.
type wrapper struct {
	lanes     lanes           // the send with the turn is in the middleware and has not called next yet
	runners   *workers[async] // one for each outer send, because middleware waits for the outcome
	callbacks *workers[async] // not the deliverer, or callbacks would delay inner sends
}

// idleRunners is the number of goroutines that are kept for the middleware.
const idleRunners = 64

func newWrapper(p *Pipeline) *wrapper {
	w := &wrapper{}
	w.runners = newWorkers(p.goroutines, math.MaxInt, idleRunners, w.run) // the window is the limit
	w.callbacks = newWorkers(p.goroutines, 1, 1, (*async).finish)
	w.lanes.resume = w.runners.add
	return w
}

// add runs x through the middleware when it is its turn. Waiting for that inside next
// would deadlock with middleware that holds a lock.
func (w *wrapper) add(x *async) {
	if id := laneOf(x); id != (laneID{}) {
		if _, turn := w.lanes.enter(id, x); !turn {
			return
		}
	}
	w.runners.add(x)
}

var errGoexit = errors.New("producer: the middleware called runtime.Goexit")

// run calls the middleware and completes x. A panic becomes the error of x.
func (w *wrapper) run(x *async) {
	c := &wrappedCall{p: x.p, opts: x.opts, lane: x.lane, flushes: x.flushes}
	x.start = time.Time{} // hooks and traces learn about the inner sends instead
	x.err = errGoexit
	defer func() {
		if v := recover(); v != nil {
			x.err = &rocketmq.PanicError{Value: v, Stack: debug.Stack()}
		}
		c.passTurn()
		w.callbacks.add(x)
	}()
	x.res, x.err = x.p.cfg.Middleware(c.send)(x.ctx, x.m)
}

// wrappedCall has what inner sends need of the outer one, which is pooled: middleware may
// return before next does.
type wrappedCall struct {
	p       *Pipeline
	opts    Options
	lane    *lane // may be nil
	flushes uint32
	passed  sync.Once
}

// passTurn lets the next send of the lane into the middleware.
func (c *wrappedCall) passTurn() {
	c.passed.Do(func() {
		if c.lane != nil {
			c.p.wrapper.lanes.leave(c.lane, laneHistory{})
		}
	})
}

// send makes an inner send and waits for its outcome.
func (c *wrappedCall) send(ctx context.Context, m *rocketmq.Message) (rocketmq.SendResult, error) {
	var out struct {
		ended sync.WaitGroup
		res   rocketmq.SendResult
		err   error
	}
	out.ended.Add(1)
	x := c.p.asyncs.Get().(*async)
	x.ctx, x.m, x.opts, x.flushes = ctx, m, c.opts, c.flushes
	x.opts.Accepted = true
	x.done = func(res rocketmq.SendResult, err error) {
		out.res, out.err = res, err
		out.ended.Done()
	}
	if x.accept() {
		x.launch()
	}
	c.passTurn()
	out.ended.Wait()
	return out.res, out.err
}
