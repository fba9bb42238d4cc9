package send

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// bundle is one request for several sends. It is only their transport: each
// has its own id, deadline and attempts, and after a failure each returns to its lane.
type bundle struct {
	a       *attempt
	members []*async // the first has chosen the queue
	bytes   int

	shortest, longest time.Duration // of the times that the members have for the attempt
}

// maxBundle is the size in bytes up to which sends that wait in a lane share a request.
const maxBundle = maxKeptBatch

// newBundle returns a bundle with x, which has chosen its queue.
func (p *Pipeline) newBundle(x *async, now time.Time) *bundle {
	b := p.bundles.Get().(*bundle)
	x.encode()
	b.members, b.bytes = append(b.members, x), x.encodedSize()
	b.shortest = x.timeForAttempt(now)
	b.longest = b.shortest
	return b
}

func (b *bundle) recycle() {
	b.a.release()
	clear(b.members)
	b.members = b.members[:0]
	b.a.p.bundles.Put(b)
}

// add adds m if that does not change its outcome.
func (b *bundle) add(m *async, now time.Time) bool {
	x := b.members[0]
	if !m.combinable || len(b.members) == x.maxShared || !x.tb.mayShare(x.m, m.m) || !m.collected && !x.r.load.accepts(m.m) || !m.follow(x) {
		return false
	}
	// The request has the earliest deadline, and none may lose more than half of its time.
	left := m.timeForAttempt(now)
	shortest, longest := min(b.shortest, left), max(b.longest, left)
	if shortest < longest/2 {
		return false
	}
	m.encode()
	size := b.bytes + m.encodedSize()
	if size > x.p.maxBundle || m.a.head.SysFlag != x.a.head.SysFlag { // the flags apply to all bodies
		return false
	}
	b.members, b.bytes, b.shortest, b.longest = append(b.members, m), size, shortest, longest
	return true
}

// deadline returns the earliest of the members.
func (b *bundle) deadline() time.Time {
	return slices.MinFunc(b.members, func(x, y *async) int { return x.deadline.Compare(y.deadline) }).deadline
}

// timeForAttempt returns the timeout of an attempt that begins now.
func (x *async) timeForAttempt(now time.Time) time.Duration {
	return min(x.deadline.Sub(now), x.p.attemptTimeout(x.tries))
}

// encodedSize is batchedSize with the body as it is sent.
func (x *async) encodedSize() int { return x.size - len(x.m.Body) + len(x.a.body) }

// follow chooses the queue of x, and reports whether it is that of first.
func (x *async) follow(first *async) bool {
	x.t, x.tb = first.t, first.tb
	if x.anyQueue() {
		x.last, x.r = first.last, first.r
		return true
	}
	return x.tryChoose() && x.last == first.last
}

// gather bundles x with what waits behind it. Sends that have failed together with x may have
// to pause, so they are only taken if mayBlock is set.
func (x *async) gather(mayBlock bool) {
	// Brokers check less in a batch. So a lane's own requests begin with a single message, and continue
	// with one after a refusal.
	if x.lane == nil || !x.combinable || !x.collected && (!x.ahead.stored || x.p.backlog == nil || !x.r.load.accepts(x.m)) {
		return
	}
	lanes := &x.p.lanes
	m := lanes.takeWaiting(x.lane)
	if m == nil {
		return
	}
	now := time.Now()
	b := x.p.newBundle(x, now)
	for ; m != nil; m = lanes.takeWaiting(x.lane) {
		if m.unsettled && mayBlock {
			again := m.settle()
			if now = time.Now(); !again {
				continue
			}
		} else if !m.unsettled && m.endIfLate(now) {
			continue
		}
		if m.unsettled || !b.add(m, now) {
			lanes.putBack(m)
			break
		}
	}
	b.seal(now)
}

// sendTogether sends messages that a collector has held in one request. If it would block, or if they
// no longer belong together, their lanes take over.
func (p *Pipeline) sendTogether(xs []*async, mode remoting.Mode) {
	now := time.Now()
	xs = slices.DeleteFunc(xs, func(x *async) bool { return x.endIfLate(now) })
	if len(xs) == 0 {
		return
	}
	x := xs[0]
	x.began = now
	c := x.connected()
	if c == nil {
		p.disband(xs)
		return
	}
	b := p.newBundle(x, now)
	for _, m := range xs[1:] {
		if !b.add(m, now) {
			b.recycle()
			p.disband(xs)
			return
		}
	}
	b.seal(now)
	x.startOn(c, mode)
}

// seal makes b the request of its first member, unless that is the only one.
func (b *bundle) seal(now time.Time) {
	x := b.members[0]
	if len(b.members) == 1 {
		b.recycle()
		return
	}
	a := b.a
	a.beginBatch(len(b.members), b.bytes)
	for _, m := range b.members {
		m.began, m.unsent, m.collected = now, false, x.collected
		a.ids = append(a.ids, m.a.ids...)
		a.buf = wire.AppendBatchItem(a.buf, 0, m.a.body, m.a.props)
	}
	a.endBatch(x.t, x.tb.batchKey(x.m), x.start)
	a.head.SysFlag, a.head.AutoBatch = x.a.head.SysFlag, x.p.linger == nil || x.piled
	x.bundle = b
}

// unpack passes the outcome of the request to the members.
func (b *bundle) unpack() {
	defer b.recycle()
	a, x, now := b.a, b.members[0], time.Now()
	x.bundle = nil
	for _, m := range b.members {
		m.a.adopt(a)
	}
	switch {
	case a.err == nil && a.stored():
		x.noteSuccess(now)
		offsetIDs := a.offsetID // if there is just one, it is that of the first message
		for i, m := range b.members {
			var id []byte
			id, offsetIDs, _ = bytes.Cut(offsetIDs, []byte(","))
			m.a.setPlace(a.queueID, a.offset+int64(i), id)
			if m.stored = true; statusOf(a.code) != rocketmq.SendOK {
				m.err = m.operation.stored(m.a)
			}
			m.complete(now)
		}
		return
	case a.refusedAsBatch():
		x.r.load.noteRefused(now)
		// Halving finds a bad message, or the size that the broker accepts.
		for _, m := range b.members {
			m.maxShared = (len(b.members) + 1) / 2
		}
	default:
		for _, m := range b.members {
			m.unsettled, m.failedAt = true, now
		}
	}
	a.p.disband(b.members)
}

// refusedAsBatch reports whether a batch was not stored for a reason that need not apply to each
// of its messages.
func (a *attempt) refusedAsBatch() bool {
	if a.err != nil {
		return errors.Is(a.err, remoting.ErrFrameTooLarge)
	}
	// Apache's broker has no code for a batch that exceeds its maxMessageSize.
	return a.code == rocketmq.CodeMessageIllegal || a.code == rocketmq.CodeNotSupported ||
		a.code == rocketmq.CodeSystemError && strings.Contains(a.remark, "size exceeded")
}

// disband lets the members of a batch continue without it. They return to their lanes, and those without
// one get a common lane. Singly go those that have only waited for their queue and have not failed, and
// retries that a selector may spread over the queues.
func (p *Pipeline) disband(members []*async) {
	p.lanes.putBack(slices.DeleteFunc(members, func(x *async) bool {
		switch {
		case x.standIn != nil:
			x.handBack()
		case x.lane == nil && (x.piled && !x.unsettled || x.unsettled && x.hasSelector()):
			p.starter.add(x)
		default:
			return false
		}
		return true
	})...)
}
