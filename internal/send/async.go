package send

import (
	"context"
	"fmt"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// async is an asynchronous send. It has no goroutine of its own, but passes from one to
// the next:
//
//	caller     validates, waits for room in the window, and makes the first attempt if nothing blocks it
//	reader     receives the answer (Done)
//	helpers    do everything that blocks: routes, connections, further attempts
//	deliverer  runs the callback
//
// A batch of linger is an async with members. It has no callback; the members have.
type async struct {
	sending
	ctx       context.Context
	a         *attempt
	attempted bool // an attempt was made; its outcome is in a
	done      func(rocketmq.SendResult, error)
	bytes     int // reserved in the window
	epoch     *epoch
	late      bool   // the pipeline was already closed
	flushes   uint32 // Pipeline.flushes when the send began

	outer   bool                // it runs through the middleware, see wrapper
	wrapped rocketmq.SendResult // what the middleware returned

	lane        lane
	place       uint64 // in the lane; earlier sends have lower ones
	leads       bool   // it was made the leader of its lane
	steppedBack bool   // it is prepared, but a has no outcome; see startInOrder
	lingered    bool   // linger has passed it on
	members     []*async

	// partsDone counts the two events after which x can be passed on: the request was
	// sent, and the answer or an error has arrived. The second may come first, because
	// a call can time out while its frame is being encoded.
	partsDone atomic.Int32

	stored bool
	err    error
}

var _ remoting.Exchange = (*async)(nil)

// overhead is the approximate memory in bytes that a message takes in addition to its
// body.
const overhead = 512

// SendAsync sends a message without waiting for the answer. It calls done exactly once.
func (p *Pipeline) SendAsync(ctx context.Context, m *rocketmq.Message, o Options, done func(rocketmq.SendResult, error)) {
	x := p.asyncs.Get().(*async)
	x.ctx, x.m, x.opts, x.done = ctx, m, o, done
	x.outer, x.flushes = p.wrapper != nil, p.flushes.Load()
	if !x.accept() {
		return
	}
	bytes := len(m.Body) + overhead
	if !p.window.tryAcquire(bytes) {
		if err := p.window.acquire(ctx, bytes, x.deadline, p.unblockSenders); err != nil {
			x.end(x.fail(err))
			return
		}
		x.began = time.Now()
	}
	x.bytes = bytes
	if x.outer {
		p.wrapper.add(x)
		return
	}
	x.launch()
}

// accept begins x. If the pipeline is closed or the message is invalid, it ends x and
// returns false.
func (x *async) accept() bool {
	p := x.p
	x.epoch = p.inProgress.enter()
	if !p.admit(&x.opts) {
		x.late = true
		x.end(rocketmq.ErrClosed)
		return false
	}
	if !x.outer || x.m == nil { // middleware may complete a message
		if err := p.validate(x.m); err != nil {
			x.end(p.Reject(x.ctx, err, x.m))
			return false
		}
	}
	x.begin(x.ctx, time.Now())
	x.lane = laneOf(x)
	return true
}

// unblockSenders sends delayed messages if they are all that fills the window.
func (p *Pipeline) unblockSenders() {
	if p.linger != nil {
		p.linger.flushIfBlocked()
	}
}

// Join makes Flush and Close wait until leave is called.
func (p *Pipeline) Join() (leave func(), err error) {
	if !p.gate.Enter() {
		return nil, rocketmq.ErrClosed
	}
	epoch := p.inProgress.enter()
	return func() {
		p.gate.Leave()
		p.inProgress.leave(epoch)
	}, nil
}

// launch passes x to linger or to a connection, unless an earlier send of its lane is
// still waiting. It leaves to the helpers what would block. Only a full output buffer of
// the connection blocks it.
func (x *async) launch() {
	l := x.lanes()
	if x.ordered() {
		x.place, x.leads = l.places.Add(1), false
	}
	if l.follow(x.lane, x) || x.proceed() {
		return
	}
	if l.lead(x.lane, x) {
		x.p.helpers.add(x)
	}
}

// lanes returns the lanes for the next step of x.
func (x *async) lanes() *lanes {
	if x.lingered {
		return &x.p.linger.lanes
	}
	return &x.p.lanes
}

// lingers reports whether the next step of x is linger.
func (x *async) lingers() bool {
	return x.p.linger != nil && !x.lingered && !x.attempted && batchable(x.m)
}

// proceed takes the next step if that does not block. If it returns true, x must not be
// used any more.
func (x *async) proceed() (gone bool) {
	if x.lingers() {
		return x.p.linger.add(x)
	}
	return !x.attempted && x.firstAttempt()
}

// firstAttempt makes the first attempt if that does not block. If it returns true, x
// must not be used any more, because the answer may have arrived.
func (x *async) firstAttempt() (gone bool) {
	defer func() { x.recoverSelector(recover(), &gone) }()
	p := x.p
	if !x.known() || x.ctx.Err() != nil {
		return false
	}
	if err := x.choose(); err != nil || x.r.addr == "" {
		return false
	}
	c := p.rt.Connected(x.ctx, x.r.addr)
	if c == nil || x.ordered() && !x.joinFlight(c) {
		return false
	}
	p.announce()
	x.prepare(x.a)
	x.a.aim(&x.r)
	return x.startOn(c, x.until())
}

// startOn passes the request to c. If it returns false, the reason is in x.a.err. If x has a
// lane, it must have joined the flight.
func (x *async) startOn(c *remoting.Conn, deadline time.Time) (gone bool) {
	x.attempted = true
	if _, err := c.Start(x, deadline, remoting.Later); err != nil {
		if x.ordered() {
			x.r.flight.leave()
		}
		x.a.err = err
		return false
	}
	x.partDone()
	return true
}

// AppendFrame implements [remoting.Appender].
func (x *async) AppendFrame(dst []byte, opaque int32) []byte { return x.a.AppendFrame(dst, opaque) }

// Done implements [remoting.Exchange].
func (x *async) Done(f *wire.Frame, err error) {
	x.a.receive(f, err)
	x.partDone()
}

// partDone passes x on when both events of partsDone have happened.
func (x *async) partDone() {
	if x.partsDone.Add(1) < 2 || x.ordered() && x.leaveFlight() {
		return
	}
	if x.a.err == nil && statusOf(x.a.code) == rocketmq.SendOK {
		x.stored = true
		x.noteSuccess(time.Now())
		x.p.deliverer.add(x)
		return
	}
	x.failedAt = time.Now()
	x.p.helpers.add(x)
}

// help runs on a goroutine of the helpers. x either leads its lane, or its first request
// has failed.
func (x *async) help() {
	if x.partsDone.Load() > 0 {
		x.retry()
		return
	}
	p, l, k := x.p, x.lanes(), x.lane
	if x.lingers() {
		defer p.linger.flush() // waiting for the route may have used up the time to linger
	}
	if err := x.proceedBlocking(); err != nil {
		x.end(err)
	}
	for next := l.next(k); next != nil; next = l.next(k) {
		if !next.attempted {
			next.began = time.Now()
		}
		if !next.proceed() {
			p.helpers.add(next) // other lanes get their turn first
			return
		}
	}
}

// proceedBlocking is like proceed, but waits for the route and tries until a connection
// has accepted the request. If it returns nil, x must not be used any more.
func (x *async) proceedBlocking() (err error) {
	defer func() { x.failOnPanic(recover(), &err) }()
	if !x.attempted {
		x.began = time.Now()
		if err := x.findRoute(x.ctx); err != nil {
			return err
		}
		if x.lingers() && x.p.linger.add(x) {
			return nil
		}
		if err := x.setUp(x.ctx, x.a); err != nil {
			return err
		}
		if x.connectAndStart() {
			return nil
		}
	}
	for {
		if x.steppedBack {
			if err := x.resume(); err != nil {
				return x.fail(err)
			}
		} else if _, again, err := x.nextStep(x.ctx, x.a, x.a.err); !again {
			return err
		}
		if x.connectAndStart() {
			return nil
		}
	}
}

// connectAndStart is startOn with a connection that it waits for.
func (x *async) connectAndStart() (gone bool) {
	c, by, err := x.connect(x.ctx, x.a)
	if err != nil {
		x.a.err = err
		return false
	}
	if x.ordered() {
		return x.startInOrder(c, by)
	}
	return x.startOn(c, by)
}

// retry makes the attempts after the first request and completes x.
func (x *async) retry() {
	defer x.p.deliverer.add(x)
	defer func() { x.failOnPanic(recover(), &x.err) }()
	again := false
	if x.stored, again, x.err = x.nextStep(x.ctx, x.a, x.a.err); again {
		x.stored, x.err = x.try(x.ctx, x.a)
	}
}

// failOnPanic turns the recovered panic v of a selector into an error.
func (x *async) failOnPanic(v any, err *error) {
	if v != nil {
		*err = x.fail(&rocketmq.PanicError{Value: v, Stack: debug.Stack()})
	}
}

// recoverSelector sets ok to false if a selector has panicked. A helper calls the selector
// again and reports the panic.
func (x *async) recoverSelector(panicked any, ok *bool) {
	if panicked != nil {
		x.attempted, *ok = false, false
	}
}

// end completes a send that failed before a connection accepted it.
func (x *async) end(err error) {
	x.stored, x.err = false, err
	if x.outer {
		x.p.wrapper.callbacks.add(x)
		return
	}
	x.p.deliverer.add(x)
}

// deliver runs the callback. It is called on the goroutine of the deliverer.
func (x *async) deliver() {
	if x.members != nil {
		x.unpack()
		return
	}
	var res rocketmq.SendResult
	if x.stored {
		res = x.a.result(x.last)
	}
	x.finish(x.a, 0, res, x.err)
}

// unpack completes the members of a batch, each with its own result.
func (x *async) unpack() {
	give := func(i int, res rocketmq.SendResult) {
		m := x.members[i]
		m.last, m.r, m.failed = x.last, x.r, x.failed
		m.finish(x.a, i, res, x.err)
	}
	if x.stored {
		x.a.results(x.last, len(x.members), give)
	} else {
		for i := range x.members {
			give(i, rocketmq.SendResult{})
		}
	}
	x.recycle()
}

// finish releases the room in the window and runs the callback. The message was the
// i-th of the request in a.
func (x *async) finish(a *attempt, i int, res rocketmq.SendResult, err error) {
	p := x.p
	if x.bytes > 0 {
		p.window.release(x.bytes)
		p.unblockSenders()
	}
	x.reportEnd(x.ctx, x.m, a, i, res, err)
	done, epoch, late := x.done, x.epoch, x.late
	x.recycle()
	p.call(done, res, err)
	if !late {
		p.gate.Leave()
	}
	p.inProgress.leave(epoch)
}

// call runs a callback. It logs panics, so that they do not affect other sends.
func (p *Pipeline) call(done func(rocketmq.SendResult, error), res rocketmq.SendResult, err error) {
	defer func() {
		if v := recover(); v != nil {
			p.log.Error("panic in the callback of an asynchronous send", "panic", fmt.Sprint(v), "stack", string(debug.Stack()))
		}
	}()
	done(res, err)
}

// recycle returns x to the pool.
func (x *async) recycle() {
	x.a.release()
	*x = async{sending: sending{p: x.p}, a: x.a}
	x.p.asyncs.Put(x)
}
