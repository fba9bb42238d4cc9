package send

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/fifo"
	"github.com/gorocketmq/rocketmq/internal/remoting"
)

const (
	// requestGap is the part of a round trip for which a queue may have one more request on its way.
	// So a broker that keeps up gets 2,000 requests a second for each queue, at any distance, before a
	// send waits. If it falls behind, it gets fewer and larger ones. A limit of one request would cost
	// each send half a round trip.
	requestGap = 500 * time.Microsecond
	// crowd is the number of sends for each queue from which batches are worth their cost.
	crowd = 4
	// maxWait is the longest that a send waits for an answer to another one.
	maxWait = 5 * time.Millisecond
	// maxBacklogWait replaces maxWait for asynchronous sends to any queue, if their broker has a long backlog.
	maxBacklogWait = 25 * time.Millisecond
	// busyQueues is the number of busy queues whose requests make their broker busy, too. That allows 8,000
	// requests a second at any distance, about what Apache's broker handles on two cores.
	busyQueues = 4
	// minBrokerLimit is the least number of requests that makes a broker busy. A nearby broker needs that many
	// to keep its threads at work, and to flush or replicate several messages at once.
	minBrokerLimit = 128
	// ownRequest is the number of records behind a key that are worth a request of their own.
	ownRequest = 32
)

// buffer holds an operation that has not begun, so that records can join it. These keep the turn of
// their keys, so no key is in two operations. Pipeline.mu guards the buffer and that operation.
//
// The operation leaves when it is full or its time is over. That of automatic records leaves earlier: as
// soon as the dispatcher gets to it. While the queue or its broker has enough requests, that takes a response.
type buffer struct {
	tb    *table
	to    *queue                    // nil: any queue of tb
	open  atomic.Pointer[operation] // nil if it is empty; may be read without the lock
	timer *time.Timer
}

// buffers is what concerns all buffers of a pipeline.
type buffers struct {
	dispatcher *workers[broker]
	lingering  map[*buffer]struct{} // those that are not empty; guarded by Pipeline.mu
	held       atomic.Int64         // records in these
	flushes    atomic.Uint32        // calls of flushLinger
}

// backlog lists the queues of one broker whose buffers are ready to leave, oldest first, so no topic starves.
// It only grows while the broker is busy. Further requests would then wait at the broker, where they cannot
// become batches. A queue stays listed if its buffer leaves for another reason.
type backlog struct {
	due    atomic.Bool  // the dispatcher has the broker
	length atomic.Int32 // queues.Len(), for readers without the lock

	mu     sync.Mutex // guards queues
	queues fifo.Queue[*queue]
}

func (l *backlog) push(q *queue) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.queues.Push(q)
	l.length.Store(int32(l.queues.Len()))
}

// pop removes the oldest queue, and returns it or nil.
func (l *backlog) pop() *queue {
	l.mu.Lock()
	defer l.mu.Unlock()
	q := l.queues.Pop()
	l.length.Store(int32(l.queues.Len()))
	return q
}

// othersWillJoin reports whether so many sends are in progress that others will probably join one for q, or that it
// would wait at the broker or for its turn at a proxy anyway.
func (p *Pipeline) othersWillJoin(q *queue) bool {
	n := p.gate.Inside()
	crowded := n > crowd*int64(len(q.tb.refs)) || q.requests.Load() >= crowd+q.broker.queueLimit()
	waitsAtProxy := n > remoting.MaxTurns && q.tb.route.Proxied
	return crowded || waitsAtProxy || q.broker.busy()
}

// worthBatching reports whether the first attempt of a synchronous send should wait for others.
func (s *operation) worthBatching() bool {
	r, q := s.records[0], s.to
	return r.shareable && len(s.failed) == 0 && s.p.othersWillJoin(q) && mayWait(r, q) && q.sharing.allows(r, s.began) && !q.sharing.checkDue(r, s.began)
}

// hold adds r to a buffer, with those that wait behind it. It returns false if r is better off with a
// request of its own, which is never the case if it lingers.
func (p *Pipeline) hold(b *buffer, r *record, now time.Time, mode remoting.Mode) bool {
	var before, full *operation
	k, lingers := r.order, r.way == lingering
	p.mu.Lock()
	s := b.open.Load()
	joins := s == nil || s.admits(r, b, now)
	if !lingers && (!joins || k != nil && k.waiting.Len() >= ownRequest) {
		p.mu.Unlock()
		return false
	}
	if s != nil && (!joins || s.bytes+r.size > s.maxBytes(b, now)) {
		before, s = p.take(b), nil
	}
	if s == nil {
		s = p.begin(b, r, now)
	}
	s.add(r, b)
	// Flush waits for a record that began before it, and a synchronous send for those of its key.
	awaited := lingers && (r.flushes != p.buffers.flushes.Load() || k != nil && len(k.watchers) > 0)
	if !b.fill(k, now) || awaited {
		full = p.take(b)
	}
	p.mu.Unlock()
	before.start(mode)
	full.start(mode)
	if lingers {
		p.flushIfBlocked(mode)
	} else {
		p.offer(b.to)
	}
	return true
}

// begin puts an empty operation for r into b. Close does not need to wait for the timer, because it waits for
// the records. p.mu is held.
func (p *Pipeline) begin(b *buffer, r *record, now time.Time) *operation {
	s, after := p.newOperation(now), maxWait
	s.tb, s.to = b.tb, b.to
	b.open.Store(s)
	switch {
	case r.way == lingering:
		after, p.buffers.lingering[b] = p.cfg.Linger, struct{}{}
	case r.async && p.anyQueue(r) && b.to.broker.busy(): // Neither a caller nor a key waits for r.
		after = backlogWait(b.to.broker.backlog.length.Load(), r.deadline.Sub(now))
		b.tb.topic.stickyUntil.Store(now.Add(stickyFor).UnixNano())
	}
	if b.timer == nil {
		b.timer = time.AfterFunc(after, func() { p.drain(b, remoting.Later) })
	} else {
		b.timer.Reset(after)
	}
	return s
}

// backlogWait returns how long a buffer may wait behind some queues at a busy broker, if its first record
// has the given time left. With maxWait alone, the timers of many topics would keep the broker overloaded.
func backlogWait(ahead int32, left time.Duration) time.Duration {
	return max(maxWait, min(time.Duration(ahead)*requestGap, maxBacklogWait, left/closeEnough))
}

// fill adds the records that wait behind a key, which may be nil. It returns false if the buffer is full
// or holds up a record. Pipeline.mu is held.
func (b *buffer) fill(k *keyOrder, now time.Time) bool {
	s := b.open.Load()
	return (k == nil || s.fill(k, b, now)) && s.bytes < s.maxBytes(b, now)
}

// fill adds the records that wait behind a key of s, and reports whether all of them fit. b is the buffer
// that s is in, or nil. Pipeline.mu is held.
func (s *operation) fill(k *keyOrder, b *buffer, now time.Time) bool {
	for k.waiting.Len() > 0 {
		limit := s.maxBytes(b, now)
		r := k.next(s.p.cfg.Total, func(r *record) bool { return s.bytes+r.size <= limit && s.admits(r, b, now) })
		if r == nil {
			break
		}
		s.add(r, b)
	}
	return k.waiting.Len() == 0
}

// add adds a record to s. b is the buffer that s is in, or nil; Pipeline.mu is held if it is not.
func (s *operation) add(r *record, b *buffer) {
	s.records, s.bytes = append(s.records, r), s.bytes+r.size
	if b == nil {
		return
	}
	if r.order != nil {
		r.order.buffer = b
	}
	if r.way == lingering {
		s.p.buffers.held.Add(1)
	} else {
		r.owed = r.async
	}
}

// take empties b. It returns the operation, which the caller must start, or nil. p.mu is held.
func (p *Pipeline) take(b *buffer) *operation {
	s := b.open.Swap(nil)
	if s == nil {
		return nil
	}
	b.timer.Stop()
	if s.records[0].way == lingering {
		delete(p.buffers.lingering, b)
		p.buffers.held.Add(-int64(len(s.records)))
	}
	for _, r := range s.records {
		if r.order != nil {
			r.order.buffer = nil
		}
	}
	return s
}

// drain sends what is in b.
func (p *Pipeline) drain(b *buffer, mode remoting.Mode) {
	p.mu.Lock()
	s := p.take(b)
	p.mu.Unlock()
	s.start(mode)
}

// queueLimit returns the number of requests for one queue of b from which sends to that queue wait.
func (b *broker) queueLimit() int32 { return 1 + int32(b.roundTrip()/requestGap) }

// busy reports whether b has so many requests that sends to all its queues wait.
func (b *broker) busy() bool {
	return b.requests.Load() >= max(minBrokerLimit, busyQueues*b.queueLimit())
}

// beginRequest counts a request for q until [Pipeline.endRequest].
func (q *queue) beginRequest() {
	q.requests.Add(1)
	q.broker.requests.Add(1)
}

// endRequest is called when a request for a queue has ended. It does not block.
func (p *Pipeline) endRequest(q *queue) {
	q.requests.Add(-1)
	q.broker.requests.Add(-1)
	p.offer(q)
}

// offer adds a queue to the backlog of its broker, if records wait for the queue and it is not busy.
func (p *Pipeline) offer(q *queue) {
	b := q.broker
	if q.waiting.open.Load() != nil && q.requests.Load() < b.queueLimit() && !q.due.Swap(true) {
		b.backlog.push(q)
	}
	p.offerBroker(b)
}

// offerBroker passes a broker to the dispatcher, if it has a backlog and is not busy.
func (p *Pipeline) offerBroker(b *broker) {
	if b.backlog.length.Load() > 0 && !b.busy() && !b.backlog.due.Swap(true) {
		p.buffers.dispatcher.add(b)
	}
}

// dispatch sends the records that wait for the oldest queue in the backlog of b. It first lets the senders
// run that are ready to, so that they can join.
func (p *Pipeline) dispatch(b *broker) {
	runtime.Gosched()
	if q := b.backlog.pop(); q != nil {
		p.drain(&q.waiting, remoting.Try)
		q.due.Store(false)
		p.offer(q)
	}
	b.backlog.due.Store(false)
	p.offerBroker(b)
}

// flushLinger sends the records that linger. Sends that have begun but not reached their buffer yet
// will not be delayed.
func (p *Pipeline) flushLinger() {
	p.buffers.flushes.Add(1)
	p.drainLingering(remoting.Later)
}

// unblockSenders is flushIfBlocked for goroutines that may block.
func (p *Pipeline) unblockSenders() { p.flushIfBlocked(remoting.Later) }

// flushIfBlocked sends the records that linger if a sender waits for room in the window and only these
// are in it. The sender would otherwise wait until their time is over.
func (p *Pipeline) flushIfBlocked(mode remoting.Mode) {
	if p.cfg.Linger > 0 && p.window.hasWaiters.Load() && p.window.count() <= p.buffers.held.Load() {
		p.drainLingering(mode)
	}
}

func (p *Pipeline) drainLingering(mode remoting.Mode) {
	p.mu.Lock()
	all := make([]*operation, 0, len(p.buffers.lingering))
	for b := range p.buffers.lingering {
		all = append(all, p.take(b))
	}
	p.mu.Unlock()
	for _, s := range all {
		s.start(mode)
	}
}
