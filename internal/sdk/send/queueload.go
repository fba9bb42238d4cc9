package send

import (
	"context"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/remoting"
)

const (
	// requestGap is the part of a round trip for which a queue may have one more request on its way.
	// So a broker that keeps up gets 2,000 requests a second for each queue, at any distance, before a
	// send waits. If it falls behind, it gets fewer and larger ones.
	requestGap = 500 * time.Microsecond
	// crowd is the number of sends for each queue from which batches are worth their cost.
	crowd = 4
	// maxWait is the longest that a send waits for an answer to another one.
	maxWait = 5 * time.Millisecond

	// The largest message that waits, and the largest batch of them. Larger ones gain little.
	maxWaitingSize  = 16 << 10
	maxWaitingBatch = 128 << 10

	// refusedFor is how long sends do not wait after a broker has refused a batch.
	refusedFor = 10 * time.Second
	checkEvery = time.Second
)

// queueLoad counts the requests that are on their way to a queue. If many sends are in progress,
// those for the queue collect in one batch. It leaves as soon as the dispatcher gets to it, or, while the
// queue has enough requests, when the next one is answered.
type queueLoad struct {
	broker   *broker
	requests atomic.Int32
	waiting  atomic.Pointer[openBatch] // changed with the lock of Pipeline.backlog
	due      atomic.Bool               // Pipeline.dispatcher has it

	// Brokers check less in a batch; 4.9 does not even check the right to send to the topic. So a message
	// only shares a request if one of its kind has been stored alone, and one is sent alone now and then.
	checkAt      atomic.Int64 // as UnixNano
	kinds        atomic.Uint32
	refusedUntil atomic.Int64 // as UnixNano
}

// kindOf returns a bit for what a topic may demand of its messages or forbid: keys and a sharding key.
func kindOf(m *rocketmq.Message) uint32 {
	kind := uint32(1)
	if len(m.Keys) > 0 {
		kind <<= 1
	}
	if m.ShardingKey != "" {
		kind <<= 2
	}
	return kind
}

// noteAlone notes the answer in a to a request that only m was in, and that began at a time.
func (l *queueLoad) noteAlone(m *rocketmq.Message, a *attempt, began time.Time) {
	switch kind := kindOf(m); {
	case a.err != nil, a.code == rocketmq.CodeSystemBusy:
	case a.stored():
		l.checkAt.Store(began.Add(checkEvery).UnixNano())
		if l.kinds.Load()&kind == 0 {
			l.kinds.Or(kind)
		}
	case a.code == rocketmq.CodeMessageIllegal:
		l.kinds.And(^kind)
	default:
		l.kinds.Store(0)
	}
}

// accepts reports whether the broker has stored a message like m alone, and refused none since.
func (l *queueLoad) accepts(m *rocketmq.Message) bool { return l.kinds.Load()&kindOf(m) != 0 }

// checkDue reports whether the caller must send its message alone, so that the broker checks one again.
func (l *queueLoad) checkDue(now time.Time) bool {
	at := l.checkAt.Load()
	return now.UnixNano() > at && l.checkAt.CompareAndSwap(at, now.Add(checkEvery).UnixNano())
}

// noteRefused notes that the broker has refused a batch.
func (l *queueLoad) noteRefused(now time.Time) { l.refusedUntil.Store(now.Add(refusedFor).UnixNano()) }

// limit returns the number of requests from which sends wait.
func (l *queueLoad) limit() int32 { return 1 + int32(l.broker.roundTrip()/requestGap) }

func (l *queueLoad) busy() bool { return l.requests.Load() >= l.limit() }

// endRequest is called when a request for a queue has ended. It does not block.
func (p *Pipeline) endRequest(l *queueLoad) {
	l.requests.Add(-1)
	p.offer(l)
}

// offer has the batch that waits for a queue sent, if there is one and the queue is not busy.
func (p *Pipeline) offer(l *queueLoad) {
	if l.waiting.Load() != nil && !l.busy() && !l.due.Swap(true) {
		p.dispatcher.add(l)
	}
}

// sendWaiting sends the batch that waits for a queue. It first lets the senders run that are ready
// to, so that they can join.
func (p *Pipeline) sendWaiting(l *queueLoad) {
	runtime.Gosched()
	p.backlog.send(p.backlog.take(l), remoting.Try)
	l.due.Store(false)
	p.offer(l)
}

// mayWait reports whether the first attempt of a send with a combinable message may wait for a queue.
func (s *operation) mayWait(l *queueLoad, size int) bool {
	return size <= min(maxWaitingSize, s.p.backlog.limit/2) && len(s.failed) == 0 && s.tb != nil && s.tb.batchKey(s.m) == "" &&
		l.accepts(s.m) && l.refusedUntil.Load() < s.began.UnixNano()
}

func (x *async) mayWait(l *queueLoad) bool {
	return x.combinable && !x.collected && x.operation.mayWait(l, x.size)
}

// crowded reports whether so many sends are in progress that others will probably join this one.
func (s *operation) crowded() bool {
	return s.p.gate.Inside() > crowd*int64(len(s.tb.refs)) || s.r.load.requests.Load() >= crowd+s.r.load.limit()
}

// exchange sends the request in a, alone or in a batch, and waits for the answer. It returns nil
// if there is one, whatever its code.
func (s *operation) exchange(ctx context.Context, a *attempt, c *remoting.Conn, by time.Time) error {
	load := s.r.load
	if s.p.backlog != nil && s.crowded() && !load.checkDue(s.began) {
		if done, err := s.share(ctx, a); done {
			return err
		}
	}
	load.requests.Add(1)
	err := a.do(ctx, c, by)
	if err == nil {
		load.noteAlone(s.m, a, s.began)
	}
	s.p.endRequest(load)
	return err
}
