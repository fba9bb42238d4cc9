package send

import (
	"context"
	"errors"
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
//	starter    makes that attempt instead if the send had to wait for its turn in a lane
//	dispatcher makes the request of a batch in which the send has waited for its queue
//	reader     receives the answer (Done)
//	helpers    do everything that blocks: routes, connections, pauses between attempts
//	deliverer  runs the callback
type async struct {
	operation
	ctx     context.Context
	a       *attempt
	done    func(rocketmq.SendResult, error)
	bytes   int // reserved in the window
	epoch   *epoch
	late    bool   // the pipeline was already closed
	flushes uint32 // Pipeline.flushes when the send began
	outer   bool   // it runs through the middleware, see wrapper

	lane   *lane         // in which it has the turn
	place  uint64        // in the lane; earlier sends have lower ones
	ahead  laneHistory   // when it got the turn
	waited time.Duration // by how much renew has moved start
	latest time.Time     // the deadline of ctx, if it has one

	combinable bool     // it may share a request
	size       int      // batchedSize, if combinable
	maxShared  int      // most messages in a request that it leads; 0: no limit
	collected  bool     // it has been in a batch of a collector
	bundle     *bundle  // the request that it leads, if that is shared
	standIn    *standIn // nil unless it is part of a synchronous send

	// piled is set from when it waits for a busy queue until an attempt fails. Alone it would have been
	// sent at once, so a cancelled context does not keep it from that attempt.
	piled bool

	selectedIn *table         // the queue has been chosen from this table, and is not chosen again
	congested  *remoting.Conn // the request is ready, but this connection had no room for it
	answered   chan struct{}  // is closed when the request has ended; usually nil
	unsettled  bool           // an attempt has failed, and nextStep has not seen its outcome in a

	// partsDone counts the two events after which x can be passed on: the request was
	// sent, and the answer or an error has arrived. The second may come first, because
	// a call can time out while its frame is being encoded.
	partsDone atomic.Int32

	stored bool
	res    rocketmq.SendResult // from the middleware; otherwise it is in a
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
	x.latest, _ = x.ctx.Deadline()
	return true
}

// unblockSenders sends delayed messages if they are all that fills the window.
func (p *Pipeline) unblockSenders() {
	if p.linger != nil {
		p.linger.flushIfBlocked(remoting.Later)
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

// launch passes x to a collector or to a connection, unless it has to wait in its lane. It leaves to
// the helpers what would block. Only a full output buffer of the connection blocks it.
func (x *async) launch() {
	p, id := x.p, laneOf(x)
	if p.collector != nil {
		x.size = batchedSize(x.m)
		x.combinable = x.operation.combinable(x.size)
	}
	if id != (laneID{}) {
		if x.known() {
			x.encode() // callers compress in parallel, the starter would not
		}
		if ln, turn := p.lanes.enter(id, x); !turn {
			if p.collector != nil {
				p.collector.extend(ln)
			}
			return
		}
	}
	x.proceed(remoting.Later)
}

// takeTurn continues a send that has waited in its lane. It runs on the starter, which serves
// all lanes and so must not block.
func (x *async) takeTurn() {
	if x.unsettled {
		x.p.helpers.add(x)
	} else if now := time.Now(); !x.endIfLate(now) {
		x.began = now
		x.proceed(remoting.Try)
	}
}

// renew restarts the total timeout of a send whose lane has moved, so that a long line alone
// fails no send. Its patience for an election starts again, too.
func (x *async) renew() {
	moved := x.ahead.moved
	if !moved.After(x.start) {
		return
	}
	x.waited += moved.Sub(x.start)
	x.start, x.deadline = moved, moved.Add(x.p.cfg.Total)
	if !x.latest.IsZero() && x.latest.Before(x.deadline) {
		x.deadline = x.latest
	}
}

var errWaitedTooLong = fmt.Errorf("%w: the message was still waiting to be sent", rocketmq.ErrTimeout)

// endIfLate ends a send that has waited beyond its context or its deadline.
func (x *async) endIfLate(now time.Time) (gone bool) {
	switch {
	case x.cancelled():
		x.abandon()
	case now.Before(x.deadline):
		return false
	case x.ahead.failure != nil:
		x.endUnheard(fmt.Errorf("%w, behind one that failed: %w", errWaitedTooLong, x.ahead.failure))
	default:
		x.endUnheard(errWaitedTooLong)
	}
	return true
}

// cancelled reports whether the context keeps x from its next attempt.
func (x *async) cancelled() bool { return (!x.piled || x.standIn != nil) && x.ctx.Err() != nil }

// attemptContext returns the context in which x waits for a route or a connection.
func (x *async) attemptContext() context.Context {
	if x.piled {
		return context.WithoutCancel(x.ctx) // x.deadline still applies
	}
	return x.ctx
}

// abandon ends a waiting send whose context has ended.
func (x *async) abandon() {
	if x.unsettled {
		x.settle() // records the attempt, and gives up
		return
	}
	x.endUnheard(contextError(x.ctx))
}

// endUnheard ends a waiting send. That says nothing about the broker, so the history of the
// lane stays as it is.
func (x *async) endUnheard(cause error) {
	x.err = x.fail(cause)
	x.passOn(laneHistory{})
}

// lingers reports whether the next step of x is linger.
func (x *async) lingers() bool {
	return x.p.linger != nil && x.combinable && !x.collected && x.size <= x.p.linger.limit
}

// combinable reports whether the message, whose batchedSize is given, may share a request with others.
func (s *operation) combinable(size int) bool {
	return combinable(s.m, size) && s.opts.Extra == nil && s.opts.SysFlag == 0
}

// anyQueue reports whether the message is distributed round-robin.
func (s *operation) anyQueue() bool {
	return !s.opts.Fixed && s.m.ShardingKey == "" && !s.hasSelector()
}

func (s *operation) hasSelector() bool { return s.opts.Selector != nil || s.p.cfg.Selector != nil }

// proceed takes the next step, or leaves it to the helpers if it would block.
func (x *async) proceed(mode remoting.Mode) {
	if x.lingers() {
		if x.p.linger.linger(x, mode) {
			return
		}
	} else if c := x.connected(); c != nil {
		if x.combinable && !x.collected && x.r.load.checkDue(x.began) {
			x.startOn(c, mode)
		} else if !x.waitIfCrowded(mode) {
			x.gather(false)
			x.startOn(c, mode)
		}
		return
	}
	x.p.helpers.add(x)
}

// waitIfCrowded passes x to the backlog if others will probably join it, and reports whether it has.
func (x *async) waitIfCrowded(mode remoting.Mode) bool {
	p := x.p
	if p.backlog == nil || p.linger != nil || !x.crowded() || !x.mayWait(x.r.load) || x.lane != nil && p.lanes.needsOwnRequest(x.lane) {
		return false
	}
	x.encode()
	return p.backlog.wait(x, mode)
}

// connected chooses the queue and returns the connection for it, or nil if that would block.
func (x *async) connected() *remoting.Conn {
	if !x.known() || x.cancelled() || !x.tryChoose() || x.r.addr == "" {
		return nil
	}
	x.p.announce()
	x.unsent = false
	c := x.p.rt.Connected(x.ctx, x.r.addr)
	if c != nil && isTimer(x.m) && !x.p.versions.of(x.r.addr, c).timers.Load() {
		return nil
	}
	return c
}

// tryChoose chooses the queue and reports whether there is one. If not, a helper tries again and
// reports the error or the panic. A selector is asked once, because it may have a state.
func (x *async) tryChoose() (ok bool) {
	if x.selectedIn == x.tb {
		return true
	}
	if x.standIn != nil {
		return false // a selector would need the caller's message
	}
	defer func() { ok = recover() == nil && ok }()
	if x.choose() != nil {
		return false
	}
	if x.hasSelector() {
		x.selectedIn = x.tb
	}
	return true
}

// encode prepares the message as it would be part of a bundle.
func (x *async) encode() {
	x.a.prepare(x.m, &x.opts, x.t, x.start)
	if x.p.linger == nil {
		x.a.compress()
	}
}

// request returns the request that x is about to send, or has sent.
func (x *async) request() *attempt {
	if x.bundle != nil {
		return x.bundle.a
	}
	return x.a
}

// startOn passes the request to c. Afterwards x must not be used any more.
func (x *async) startOn(c *remoting.Conn, mode remoting.Mode) {
	by, deadline := x.until(), x.deadline
	if x.bundle != nil {
		by, deadline = x.began.Add(x.bundle.shortest), x.bundle.deadline()
	} else if err := x.prepare(x.a); err != nil { // only before the first attempt
		x.end(x.fail(err))
		return
	}
	x.request().setQueue(&x.r, x.patience(deadline))
	x.partsDone.Store(0)
	if x.congested == nil {
		x.r.load.requests.Add(1)
	}
	x.congested = nil
	if _, err := c.Start(x, by, mode); mode == remoting.Try && errors.Is(err, remoting.ErrBusy) {
		x.congested = c
		x.p.helpers.add(x)
		return
	} else if err != nil {
		x.Done(nil, err)
	}
	x.partDone()
}

// AppendFrame implements [remoting.Appender].
func (x *async) AppendFrame(dst []byte, opaque int32) []byte {
	return x.request().AppendFrame(dst, opaque)
}

// Latest implements [remoting.Patient].
func (x *async) Latest() time.Time { return x.request().Latest() }

// Done implements [remoting.Exchange].
func (x *async) Done(f *wire.Frame, err error) {
	x.request().receive(f, err)
	x.partDone()
}

// partDone passes x on when both events of partsDone have happened.
func (x *async) partDone() {
	if x.partsDone.Add(1) < 2 {
		return
	}
	if x.answered != nil {
		close(x.answered)
		x.answered = nil
	}
	defer x.p.endRequest(x.r.load) // last, so that what the answer releases can still join the batch
	if x.bundle == nil {
		x.r.load.noteAlone(x.m, x.a, x.began)
	}
	switch {
	case x.bundle != nil:
		x.bundle.unpack()
	case x.a.err == nil && statusOf(x.a.code) == rocketmq.SendOK:
		now := time.Now()
		x.stored = true
		x.noteSuccess(now)
		x.complete(now)
	case x.standIn != nil:
		x.stored, x.unsettled = x.a.err == nil && x.a.stored(), true
		x.handBack()
	default:
		x.unsettled, x.failedAt = true, time.Now()
		x.p.helpers.add(x)
	}
}

// help runs on a goroutine of the helpers. It takes x as far as its next request.
func (x *async) help() {
	if c := x.congested; c != nil {
		x.startOn(c, remoting.Later)
		return
	}
	if !x.unsettled && !x.awaitRoute() {
		return
	}
	for !x.unsettled || x.settle() {
		var c *remoting.Conn
		if err := x.guard(func() error {
			c, _, x.a.err = x.connect(x.attemptContext(), x.a)
			return nil
		}); err != nil {
			x.end(err)
			return
		}
		if x.a.err == nil {
			x.gather(true)
			x.startPaced(c)
			return
		}
		x.unsettled = true
	}
}

// startPaced is startOn for helpers. After a busy broker has refused x, the helper waits for the
// answer, which limits how many retries the broker gets at once.
func (x *async) startPaced(c *remoting.Conn) {
	if n := len(x.failed); n > 0 && errors.Is(x.failed[n-1].Err, rocketmq.ErrBusy) {
		answered := make(chan struct{})
		x.answered = answered
		defer func() { <-answered }()
	}
	x.startOn(c, remoting.Later)
}

// awaitRoute waits for the route and chooses the queue. It returns false if x has ended or
// lingers.
func (x *async) awaitRoute() (ready bool) {
	x.began = time.Now()
	err := x.findRoute(x.attemptContext())
	if err == nil {
		if l := x.p.linger; x.lingers() && l.linger(x, remoting.Later) {
			l.flush(remoting.Later) // waiting for the route may have used up the time to linger
			return false
		}
		err = x.guard(func() error { return x.setUp(x.attemptContext(), x.a) })
	}
	if err != nil {
		x.end(err)
	}
	return err == nil
}

// settle decides what follows a failed attempt, and may pause. It returns false if x has ended.
func (x *async) settle() (again bool) {
	x.unsettled, x.piled, x.selectedIn = false, false, nil
	x.collected = x.collected || x.p.linger != nil // a retry is not delayed
	x.err = x.guard(func() (err error) {
		x.stored, again, err = x.nextStep(x.ctx, x.a, x.a.err)
		return err
	})
	if !again {
		x.complete(time.Now())
	} else if x.hasSelector() {
		x.selectedIn = x.tb
	}
	return again
}

// guard calls f, and turns the panic of a selector into the error of the send.
func (x *async) guard(f func() error) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = x.fail(&rocketmq.PanicError{Value: v, Stack: debug.Stack()})
		}
	}()
	return f()
}

// end completes a send that failed before a connection accepted it.
func (x *async) end(err error) {
	x.stored, x.err = false, err
	x.complete(time.Now())
}

// complete ends a send that has its outcome.
func (x *async) complete(now time.Time) {
	h := laneHistory{moved: now, stored: x.stored}
	if x.lane != nil && !x.stored {
		var failed *rocketmq.SendError
		if x.ctx.Err() != nil {
			h = laneHistory{}
		} else if errors.As(x.err, &failed) && (rocketmq.IsRetryable(failed) || !now.Before(x.deadline)) {
			h = laneHistory{failure: failed.Cause}
		}
	}
	x.passOn(h)
}

// passOn gives x to the deliverer, and then its turn to the next send, so that the callbacks of a
// lane are in order.
func (x *async) passOn(h laneHistory) {
	p, ln := x.p, x.lane
	if x.standIn != nil {
		x.handBack()
		return
	}
	if x.outer {
		p.wrapper.callbacks.add(x)
		return
	}
	p.deliverer.add(x)
	if ln != nil {
		p.lanes.leave(ln, h)
	}
}

// deliver runs the callback. It is called on the goroutine of the deliverer.
func (x *async) deliver() {
	if x.stored {
		x.res = x.a.result(x.last)
	}
	x.finish()
}

// finish releases the room in the window and runs the callback.
func (x *async) finish() {
	p, res, err := x.p, x.res, x.err
	x.start = x.start.Add(-x.waited) // hooks and traces get the whole time
	if !x.outer {
		p.window.adapt(x.quick())
	}
	if x.bytes > 0 {
		p.window.release(x.bytes)
		p.unblockSenders()
	}
	x.reportEnd(x.ctx, x.m, x.a, 0, res, err)
	done, epoch, late := x.done, x.epoch, x.late
	x.recycle()
	p.call(done, res, err)
	if !late {
		p.gate.Leave()
	}
	p.inProgress.leave(epoch)
}

// quick reports whether a send has spent its time on the network rather than in some queue. One in a
// lane may have waited for a round trip.
func (x *async) quick() bool {
	return x.err == nil && x.r.broker != nil && time.Since(x.start) < 3*x.r.broker.roundTrip()+maxWait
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
	*x = async{operation: operation{p: x.p}, a: x.a, standIn: x.standIn}
	if in := x.standIn; in != nil {
		in.message = rocketmq.Message{}
		in.over.Store(false)
		x.p.standIns.Put(x)
		return
	}
	x.p.asyncs.Put(x)
}
