package send

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/remoting"
)

// flight counts the unanswered requests of lanes, for one topic at one broker. They all use one
// connection, which keeps them in order. After a failure, and before another connection is
// used, all of them must have ended. By then those that have failed are back in their lanes,
// ahead of later sends.
type flight struct {
	count atomic.Int32
	conn  atomic.Pointer[remoting.Conn] // nil: no request may join
	// failing is set from a failure to the next success. Meanwhile a lane sends one request at a
	// time: a broker that is being elected could refuse the first and store the second.
	failing atomic.Bool

	mu      sync.Mutex    // guards drained, and setting conn to a connection
	drained chan struct{} // closed when count falls to 0; nil without waiters
}

// join counts a request over c and returns nil. If others have to end first, it returns a
// channel that is closed when it is worth trying again.
func (f *flight) join(c *remoting.Conn) <-chan struct{} {
	if f.conn.Load() == c {
		if f.count.Add(1); f.conn.Load() == c {
			return nil
		}
		f.leave()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.conn.Load() == c {
		f.count.Add(1)
		return nil
	}
	f.conn.Store(nil)
	if f.count.CompareAndSwap(0, 1) {
		f.conn.Store(c)
		f.wake()
		return nil
	}
	if f.drained == nil {
		f.drained = make(chan struct{})
	}
	return f.drained
}

// fail notes that a request has failed. It must still leave.
func (f *flight) fail() {
	f.failing.Store(true)
	f.conn.Store(nil)
}

func (f *flight) leave() {
	if f.count.Add(-1) > 0 || f.conn.Load() != nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.wake()
}

// wake wakes the sends that could not join. f.mu is held.
func (f *flight) wake() {
	if f.drained != nil {
		close(f.drained)
		f.drained = nil
	}
}

// ordered reports whether x has a lane.
func (x *async) ordered() bool { return x.lane != lane{} }

// joinFlight joins the flight over c, unless x has to wait for something.
func (x *async) joinFlight(c *remoting.Conn) bool {
	f := x.r.flight
	if f.failing.Load() || f.join(c) != nil {
		return false
	}
	if x.lanes().overtakes(x) {
		f.leave()
		return false
	}
	return true
}

// startInOrder is startOn for the leader of a lane. If it is not the turn of x yet, x returns to
// the lane.
func (x *async) startInOrder(c *remoting.Conn, by time.Time) (gone bool) {
	f := x.r.flight
	if drained := f.join(c); drained != nil {
		limit := time.NewTimer(time.Until(x.deadline))
		defer limit.Stop()
		select {
		case <-drained:
		case <-limit.C:
		case <-x.ctx.Done():
		}
		return x.stepBack()
	}
	switch {
	case x.lanes().overtakes(x):
		f.leave()
		return x.stepBack()
	case !f.failing.Load():
		return x.startOn(c, by)
	}
	f.leave() // the lane waits for x
	if x.a.err = x.a.do(context.WithoutCancel(x.ctx), c, by); x.a.err != nil || !x.a.stored() {
		return false
	}
	f.failing.Store(false)
	x.stored, x.err = true, x.sending.stored(x.a)
	x.p.deliverer.add(x)
	return true
}

// stepBack puts the leader of a lane among its followers.
func (x *async) stepBack() (gone bool) {
	x.attempted, x.steppedBack = true, true
	return x.lanes().follow(x.lane, x)
}

// resume chooses the queue again when it is the turn of a send that has stepped back.
func (x *async) resume() error {
	x.steppedBack = false
	if x.ctx.Err() != nil {
		return contextError(x.ctx)
	}
	if err := x.pick(x.ctx); err != nil {
		return err
	}
	if x.began = time.Now(); !x.began.Before(x.deadline) {
		return errNoTimeLeft
	}
	return nil
}

// leaveFlight is called when the request of x has ended. If the master may be gone, x returns to
// its lane and must not be used any more.
func (x *async) leaveFlight() (gone bool) {
	f := x.r.flight
	defer f.leave()
	if x.a.err == nil && !classifyCode(x.a.code).away || x.a.err != nil && !mayMove(x.a.err) {
		return false
	}
	f.fail()
	x.failedAt = time.Now()
	x.partsDone.Store(0)
	if x.lanes().lead(x.lane, x) {
		x.p.helpers.add(x)
	}
	return true
}
