package send

import (
	"context"
	"math"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/guard"
)

// Forwarding returns the option that leaves out the middleware of the client. O is producer.Option.
func Forwarding[O ~func(C), C interface{ SetForwarding() }]() O {
	return func(c C) { c.SetForwarding() }
}

// wrapper runs asynchronous sends through the middleware. The outer record has the room in
// the window and the callback. Each call of next makes an inner record and waits for it.
type wrapper struct {
	p       *Pipeline
	keys    keyOrders        // the record with the turn is in the middleware and has not called next yet
	runners *workers[record] // one for each outer record, because middleware waits for the outcome

	// last has a channel for each key, which is closed when its latest record is complete. Pipeline.mu guards it.
	last map[orderID]chan struct{}
}

// idleRunners is the number of goroutines that are kept for the middleware.
const idleRunners = 64

func newWrapper(p *Pipeline) *wrapper {
	w := &wrapper{p: p, last: map[orderID]chan struct{}{}}
	w.runners = newWorkers(p.goroutines, math.MaxInt, idleRunners, w.run) // the window is the limit
	w.keys = keyOrders{p: p, resume: w.runners.add, mu: &p.mu, byID: map[orderID]*keyOrder{}}
	return w
}

// add runs r through the middleware when it is its turn. Waiting for that inside next
// would deadlock with middleware that holds a lock.
func (w *wrapper) add(r *record) {
	turn := true
	if id := w.p.orderOf(r.m, &r.opts); id != (orderID{}) {
		w.keys.mu.Lock()
		_, turn = w.keys.enter(id, r)
		w.keys.mu.Unlock()
	}
	if turn {
		w.runners.add(r)
	}
}

// AwaitMiddleware waits until earlier asynchronous sends with the keys of ms, or with the given queue, have
// passed the middleware. A synchronous call does that before it enters the middleware, for the same reason as add.
func (p *Pipeline) AwaitMiddleware(ctx context.Context, o Options, ms ...*rocketmq.Message) error {
	var c call
	c.begin(ctx, &o, time.Now(), p.cfg.Total)
	if _, err := p.awaitEarlier(&p.wrapper.keys, &c, ms...); err != nil {
		for _, m := range ms {
			if m != nil {
				return p.Reject(ctx, p.notSent(m, err), ms...)
			}
		}
	}
	return nil
}

var errGoexit = &rocketmq.PanicError{Value: guard.Exited}

// run calls the middleware and completes r. A panic becomes the error of r.
func (w *wrapper) run(r *record) {
	c := &wrappedCall{p: w.p, opts: r.opts, flushes: r.flushes}
	c.order.Store(r.order)
	if r.behind != nil {
		c.behind.Store(new(r.behind))
	}
	c.opts.Accepted = true
	r.reported, r.err = true, errGoexit // hooks and traces learn about the inner records instead
	complete := w.completeInTurn(r)
	defer func() {
		w.p.noteUnreported(r)
		w.passTurn(c.takeTurn(), r.err)
		complete()
	}()
	r.err = guard.Inline[rocketmq.PanicError](func() (err error) {
		*r.res, err = w.p.cfg.Middleware(c.send)(r.ctx, r.m)
		return err
	})
}

// completeInTurn returns a function that completes r after the earlier records of its key. Their middleware
// returns in any order, and an application that repeats failed sends relies on the order of the callbacks.
func (w *wrapper) completeInTurn(r *record) (complete func()) {
	p := w.p
	if r.order == nil {
		return func() { p.complete(r) }
	}
	own := make(chan struct{})
	p.mu.Lock()
	id := r.order.id
	before := w.last[id]
	w.last[id] = own
	p.mu.Unlock()
	return func() {
		if before != nil {
			<-before
		}
		p.complete(r)
		close(own)
		p.mu.Lock()
		defer p.mu.Unlock()
		if w.last[id] == own {
			delete(w.last, id)
		}
	}
}

// wrappedCall has what inner records need of the outer one, which is pooled: middleware may
// return before next does.
type wrappedCall struct {
	p       *Pipeline
	opts    Options
	order   atomic.Pointer[keyOrder] // nil if there is none, or it has been taken
	flushes uint32
	behind  atomic.Pointer[error] // why it must not be sent, also if the middleware tries again
}

// takeTurn returns the order in which the call has the turn, once. The caller must pass it on.
func (c *wrappedCall) takeTurn() *keyOrder { return c.order.Swap(nil) }

// passTurn lets the next record of a key into the middleware. k may be nil. With an error, the message has not
// reached the pipeline.
func (w *wrapper) passTurn(k *keyOrder, err error) {
	if k == nil {
		return
	}
	if err != nil {
		w.p.mu.Lock()
		if k.causeOfTurn() == nil {
			cause := behindFailure(err)
			k.failAll(cause)
			w.p.blocked.fail(k.id, cause)
		}
		w.p.mu.Unlock()
	}
	w.keys.leave(time.Time{}, k)
}

// send sends an inner record and waits for its outcome.
func (c *wrappedCall) send(ctx context.Context, m *rocketmq.Message) (rocketmq.SendResult, error) {
	p := c.p
	if !p.admit(&c.opts) {
		return rocketmq.SendResult{}, rocketmq.ErrClosed
	}
	defer p.gate.Leave()
	defer p.inProgress.leave(p.inProgress.enter())
	if err := p.validate(m); err != nil {
		return rocketmq.SendResult{}, p.Reject(ctx, err, m)
	}
	r := p.newRecord(ctx, m, &c.opts)
	defer p.recycle(r)
	r.async, r.awaited, r.flushes = true, true, c.flushes
	turn := c.takeTurn()
	r.outer = turn
	if cause := c.behind.Load(); cause != nil {
		r.behind = *cause
	}
	p.wrapper.passTurn(turn, p.launch(r, r.start))
	<-r.ended
	p.window.adapt(r.quick())
	p.report(r)
	if isBehindFailure(r.err) {
		c.behind.Store(new(causeOf(r.err)))
	}
	return *r.res, r.err
}
