package send

import (
	"context"
	"sync/atomic"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/remoting"
)

// standIn is the part of an async that takes the place of a synchronous send in a batch, for one
// attempt. It has a copy of the request, and never looks into the slices and maps of the message. So the
// caller may leave when its context ends.
type standIn struct {
	message rocketmq.Message
	ended   chan struct{} // has one slot, and is reused
	over    atomic.Bool   // set by the end or by the caller leaving; the second of them recycles the async
}

// share lets the attempt wait for its queue. If done is false, the message has not been stored, and
// the caller must send it alone.
func (s *operation) share(ctx context.Context, a *attempt) (done bool, _ error) {
	p, size := s.p, batchedSize(s.m)
	if !s.combinable(size) || !s.mayWait(s.r.load, size) {
		return false, nil
	}
	x := p.standIns.Get().(*async)
	in := x.standIn
	x.operation, x.ctx, x.size, x.combinable, x.flushes = *s, ctx, size, true, p.flushes.Load()
	in.message, x.m = *s.m, &in.message
	x.a.copyRequest(a)
	if !p.backlog.wait(x, remoting.Try) {
		x.recycle()
		return false, nil
	}
	select {
	case <-in.ended:
	case <-ctx.Done():
		if !in.over.Swap(true) {
			return true, unanswered(ctx)
		}
		<-in.ended
	}
	defer x.recycle()
	if !x.stored && !x.unsettled {
		if ctx.Err() != nil {
			return true, unanswered(ctx)
		}
		return false, nil
	}
	s.last, s.r = x.last, x.r // the route may have changed
	a.adopt(x.a)
	if x.stored {
		a.setPlace(x.a.queueID, x.a.offset, x.a.offsetID)
	}
	return true, a.err
}

// copyRequest makes a the same request as from.
func (a *attempt) copyRequest(from *attempt) {
	a.op, a.flag, a.head = from.op, from.flag, from.head
	a.ids, a.props = append(a.ids[:0], from.ids...), append(a.props[:0], from.props...)
	a.buf = append(a.buf[:0], from.body...)
	a.body, a.head.Properties = a.buf, a.props
}

// handBack ends a stand-in. It has an outcome if it is stored or unsettled.
func (x *async) handBack() {
	if x.standIn.over.Swap(true) {
		x.recycle()
		return
	}
	x.standIn.ended <- struct{}{}
}
