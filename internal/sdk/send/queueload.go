package send

import (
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
	// maxWait is the longest that a send waits for an answer to another one.
	maxWait = 5 * time.Millisecond

	// The largest message that waits, and the largest batch of them. Larger ones gain little.
	maxWaitingSize  = 16 << 10
	maxWaitingBatch = 128 << 10

	// refusedFor is how long sends do not wait after a broker has refused a batch.
	refusedFor = 10 * time.Second
)

// queueLoad counts the requests that are on their way to a queue. While there are enough of them,
// further sends wait in one batch, which takes the place of the next request that is answered.
type queueLoad struct {
	broker   *broker
	requests atomic.Int32
	waiting  atomic.Pointer[openBatch] // changed with the lock of Pipeline.backlog

	// Brokers check less in a batch. So a message only waits if one of its kind has been stored alone.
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

// noteAlone notes the answer in a to a request that only m was in.
func (l *queueLoad) noteAlone(m *rocketmq.Message, a *attempt) {
	if a.err != nil {
		return
	}
	switch kind := kindOf(m); {
	case a.code == rocketmq.CodeMessageIllegal:
		l.kinds.And(^kind)
	case a.stored() && l.kinds.Load()&kind == 0:
		l.kinds.Or(kind)
	}
}

// noteRefused notes that the broker has refused a batch.
func (l *queueLoad) noteRefused(now time.Time) { l.refusedUntil.Store(now.Add(refusedFor).UnixNano()) }

// limit returns the number of requests from which sends wait.
func (l *queueLoad) limit() int32 { return 1 + int32(l.broker.roundTrip()/requestGap) }

func (l *queueLoad) busy() bool { return l.requests.Load() >= l.limit() }

// endRequest is called when a request for a queue has ended. It does not block.
func (p *Pipeline) endRequest(l *queueLoad) {
	if l.waiting.Load() != nil && l.requests.Load() <= l.limit() && p.succeed(l) {
		return
	}
	// A batch that has been opened meanwhile may not have seen this.
	if l.requests.Add(-1) < l.limit() && l.waiting.Load() != nil {
		l.requests.Add(1)
		p.endRequest(l)
	}
}

// succeed gives the place of a request to the batch that waits, and reports whether there is one. The
// starter sends it, because that may call selectors.
func (p *Pipeline) succeed(l *queueLoad) bool {
	b := p.backlog.take(l)
	if b == nil {
		return false
	}
	x := b.members[0]
	x.successor = b
	p.starter.add(x)
	return true
}

// sendSuccessor sends a batch from succeed.
func (x *async) sendSuccessor() {
	p, b, l := x.p, x.successor, x.successor.load
	x.successor = nil
	p.backlog.send(b, remoting.Try)
	p.endRequest(l)
}

// mayWait reports whether the first attempt of a send with a combinable message may wait for a queue.
func (s *operation) mayWait(l *queueLoad, size int) bool {
	return size <= min(maxWaitingSize, s.p.backlog.limit/2) && len(s.failed) == 0 && s.tb != nil && s.tb.batchKey(s.m) == "" &&
		l.kinds.Load()&kindOf(s.m) != 0 && l.refusedUntil.Load() < s.began.UnixNano()
}

func (x *async) mayWait(l *queueLoad) bool {
	return x.combinable && !x.collected && x.operation.mayWait(l, x.size)
}
