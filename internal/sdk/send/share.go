package send

// All rules for sharing a request. They have one purpose: a batch never changes the outcome of a message.

import (
	"cmp"
	"errors"
	"math"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Which messages can be in a batch.

// batchable reports whether brokers accept m in a batch.
func batchable(m *rocketmq.Message) bool {
	return m.Delay.IsZero() && m.ReplyTo == nil && !wire.IsRetryTopic(m.Topic) && len(m.Topic) <= wire.MaxTopicV1
}

// combinable reports whether brokers treat m in a batch as they would on its own. size is its
// batchedSize.
func combinable(m *rocketmq.Message, size int) bool {
	if len(m.Body) == 0 { // it is sent compressed, and the bodies of a batch have no flags of their own
		return false
	}
	if !batchable(m) || size-len(m.Body)+len(m.ShardingKey) > wire.MaxProperties { // the key may be stored twice
		return false
	}
	// Brokers look for these in the header of a request only.
	if _, prioritized := m.Priority.Level(); prioritized || liteTopicOf(m) != "" {
		return false
	}
	return len(m.Properties) == 0 || m.Properties[wire.PropPriority] == "" && m.Properties[wire.PropInnerMultiDispatch] == ""
}

// Combinable reports whether m means the same in a batch as on its own.
func (p *Pipeline) Combinable(m *rocketmq.Message) bool {
	return combinable(m, batchedSize(m)) && (m.ShardingKey == "" || !p.rt.OnlyGRPC())
}

// classify sets the size of a record, and whether and in which way it shares requests. Half messages and requests do not,
// because their flags and properties count in the header only.
func (p *Pipeline) classify(r *record) {
	r.size = batchedSize(r.m)
	if r.oneway {
		return
	}
	r.kind = kindOf(r.m)
	r.shareable = combinable(r.m, r.size) && r.opts.Extra == nil && r.opts.SysFlag == 0
	switch {
	case r.way == given:
	case !r.async || p.cfg.Linger == 0:
		r.shareable = r.shareable && p.cfg.AutoBatch
	case r.shareable && r.size <= p.cfg.LingerBytes:
		r.way = lingering
	default:
		r.shareable = false
	}
}

// mayWait reports whether an automatic record may wait for others that go to q.
func mayWait(r *record, q *queue) bool {
	return r.size-len(r.body)+len(r.m.Body) <= maxWaitingSize && q.tb.batchKey(r.m) == "" && r.opts.OnWritten == nil
}

// How large a batch can be.

const (
	// recordRoom is the size in bytes of a stored record without topic, body and the
	// properties of the application: its fixed fields, and the properties that the library
	// and the broker add.
	recordRoom = 384
	// maxBatched is the number of messages in a batch that Apache's broker can count.
	maxBatched = math.MaxInt16

	// The largest message that waits for a queue, and the largest batch of them. Larger ones gain little.
	maxWaitingSize  = 16 << 10
	maxWaitingBatch = 128 << 10
	// maxKeyBatch is the largest batch of records that have waited behind a key.
	maxKeyBatch = 512 << 10
)

// batchedSize returns the size of m in a batch, as the broker computes it.
func batchedSize(m *rocketmq.Message) int {
	n := recordRoom + len(m.Topic) + len(m.Body) + len(m.Tag)
	if m.ShardingKey != "" {
		n += 2*len(m.ShardingKey) + len(wire.PropGoShardingKey) + 2
	}
	if v := m.Verbatim; v != nil {
		n += len(v.ID) + len(v.Properties)
	}
	for _, k := range m.Keys {
		n += len(k) + 1
	}
	for k, v := range m.Properties {
		n += len(k) + len(v) + 2
	}
	return n
}

// maxBytes returns the size up to which records join s. b is the buffer that s is in, or nil.
func (s *operation) maxBytes(b *buffer, now time.Time) int {
	limit := maxKeyBatch
	if s.records[0].way == lingering {
		limit = s.p.cfg.LingerBytes
	} else if b != nil {
		limit = maxWaitingBatch
	}
	if s.to != nil {
		limit = min(limit, s.to.sharing.maxBytes(now))
	}
	return min(limit, s.p.cfg.MaxBody)
}

// fitting returns how many of the first records fit into a request, at least one. Brokers limit the total
// size of the records of a batch as they limit the body of a message.
func fitting(rs []*record, limit int, may func(r *record) bool) int {
	total := 0
	for n, r := range rs {
		if total += r.size; total > limit || n == maxBatched || !r.shareable || !may(r) {
			return max(n, 1)
		}
	}
	return len(rs)
}

// Which records can be in the same batch.

// batchKey returns the sharding key for the header of a batch that begins with m. Apache's proxy
// takes the type of all messages from there.
func (tb *table) batchKey(m *rocketmq.Message) string {
	if tb.route.Proxied {
		return m.ShardingKey
	}
	return ""
}

// sameHeader reports whether one header is right for two records. Its flags say whether all bodies are
// compressed, and brokers up to 5.3 write its sharding key over that of each message. Over gRPC, the proxy
// ignores the key of a batch when it chooses the queue.
func (tb *table) sameHeader(a, b *record) bool {
	return a.sysFlag == b.sysFlag && tb.batchKey(a.m) == tb.batchKey(b.m) && (!tb.route.GRPC || a.m.ShardingKey == "")
}

// closeEnough is the part of its time that a record may lose without noticing a difference.
const closeEnough = 16

// admits reports whether r may join s, apart from its size. b is the buffer that s is in, or nil.
func (s *operation) admits(r *record, b *buffer, now time.Time) bool {
	first := s.records[0]
	if !r.shareable || r.way != first.way || !s.tb.sameHeader(first, r) {
		return false
	}
	// A request ends at the earliest deadline of its records.
	attempt := s.p.attemptTimeout(0)
	x, y := min(first.deadline.Sub(now), attempt), min(r.deadline.Sub(now), attempt)
	switch {
	case r.way == lingering:
		return first.deadline.Sub(r.deadline).Abs() <= min(x, y, s.p.cfg.Attempt)/2
	case b == nil: // otherwise r would have to wait for another round trip
		return (x-y).Abs() <= min(x, y)/2 && s.to.sharing.allows(r, now)
	}
	return (x-y).Abs() <= min(x, y)/closeEnough && s.to.sharing.allows(r, now) && mayWait(r, s.to)
}

// sharers returns how many of the first records of s are in its next request.
func (s *operation) sharers() int {
	if len(s.records) == 1 {
		return 1
	}
	first, now, signed := s.records[0], s.began, s.p.encoder.head.Signer != nil
	limit := min(cmp.Or(s.limit, math.MaxInt), s.to.sharing.maxBytes(now))
	return fitting(s.records, limit, func(r *record) bool {
		// Those who have asked for a batch only wait for a check that could fail.
		unchecked := r.way != automatic && r.kind == withKeys && !signed
		return r.to == s.to && s.tb.sameHeader(first, r) && (unchecked || s.to.sharing.allows(r, now))
	})
}

// What a broker has shown about batches.

const (
	// rememberFor is how long an answer says something about later requests.
	rememberFor = time.Minute
	// checkEvery is how often an automatic record goes alone although it could share a request.
	checkEvery = time.Second
	// refusedFor is how long no automatic batches are made after a broker has said that it takes none.
	refusedFor = 10 * time.Second
)

// sharing is what a broker has shown about the batches of a topic. Times are as UnixNano.
//
// Brokers check less in a batch. A compacted topic refuses a single message without keys, but takes it in
// a batch, and then nobody can read it. 4.9 does not check the right to send to the topic. So a message only
// shares a request if one of its kind has been stored alone.
type sharing struct {
	allowedUntil [kinds]atomic.Int64
	checkAt      [kinds]atomic.Int64
	refusedUntil atomic.Int64

	// Clients cannot ask for a broker's maxMessageSize, so they learn it from refusals.
	limit        atomic.Int64
	limitedUntil atomic.Int64
}

// The kinds of messages that a topic may treat differently.
const (
	withoutKeys = iota
	withKeys
	kinds
)

func kindOf(m *rocketmq.Message) uint8 {
	if keys := KeysOf(m); len(keys) > 0 && strings.TrimSpace(keys[0]) != "" { // Apache's broker takes blank keys for none
		return withKeys
	}
	return withoutKeys
}

// allows reports whether the broker has stored a message like that of r alone, and refused none since.
func (h *sharing) allows(r *record, now time.Time) bool {
	t := now.UnixNano()
	return t < h.allowedUntil[r.kind].Load() && (r.way != automatic || t >= h.refusedUntil.Load())
}

// checkDue reports whether r must go alone, so that the broker checks a message of its kind again.
func (h *sharing) checkDue(r *record, now time.Time) bool {
	at := h.checkAt[r.kind].Load()
	return now.UnixNano() > at && h.checkAt[r.kind].CompareAndSwap(at, now.Add(checkEvery).UnixNano())
}

// maxBytes returns the size of the largest batch that is worth trying.
func (h *sharing) maxBytes(now time.Time) int {
	if now.UnixNano() < h.limitedUntil.Load() {
		return int(h.limit.Load())
	}
	return math.MaxInt
}

// noteAlone notes the answer to a request that only r was in. refusal is nil if the broker has stored it.
func (h *sharing) noteAlone(r *record, refusal error, began time.Time) {
	switch {
	case refusal == nil:
		h.allowedUntil[r.kind].Store(began.Add(rememberFor).UnixNano())
		h.checkAt[r.kind].Store(began.Add(checkEvery).UnixNano())
	case errors.Is(refusal, rocketmq.ErrBusy):
	case refusedAsMessage(refusal):
		h.allowedUntil[r.kind].Store(0)
		h.limitedUntil.Store(0) // such a message may be why batches were refused
	default:
		for i := range h.allowedUntil {
			h.allowedUntil[i].Store(0)
		}
	}
}

// refusedAsMessage reports whether the failure of a single message is due to that message.
func refusedAsMessage(err error) bool {
	refused, _ := err.(*rocketmq.BrokerError)
	return refused != nil && refused.Code == rocketmq.CodeMessageIllegal || errors.Is(err, remoting.ErrFrameTooLarge)
}

// refusedAsBatch reports whether a batch was not stored for a reason that need not apply to each
// of its messages.
func refusedAsBatch(err error) bool {
	refused, _ := err.(*rocketmq.BrokerError)
	if refused != nil && refused.Code == rocketmq.CodeSystemError {
		return strings.Contains(refused.Remark, "size exceeded") // Apache 5.x has no code for a batch above its maxMessageSize
	}
	return refusedAsMessage(err) || refused != nil && refused.Code == rocketmq.CodeNotSupported
}

// halve makes the next requests half as large as the batch that was refused. That finds a bad
// message, or the size that the broker accepts.
func (s *operation) halve(refusal error, now time.Time) {
	size, h := 0, s.to.sharing
	for _, r := range s.records[:s.sent] {
		size += r.size
	}
	s.limit, s.began = size/2, now
	if refused, _ := refusal.(*rocketmq.BrokerError); refused != nil && refused.Code == rocketmq.CodeNotSupported {
		h.refusedUntil.Store(now.Add(refusedFor).UnixNano())
		return
	}
	h.limit.Store(int64(min(s.limit, h.maxBytes(now))))
	h.limitedUntil.Store(now.Add(rememberFor).UnixNano())
}

// What the messages of a batch need in addition.

// origin is what a broker says about itself in its answers. It is immutable.
//
// It also stores that in each single message, but Apache 5.5 and DLedger groups do not in those of a batch.
// Java's consumers write no trace of a message without a region, so the messages bring these properties along.
type origin struct {
	region  string
	traceOn bool
	props   []byte
}

// defaultRegion is that of a broker that has not answered yet, or names none.
const defaultRegion = "DefaultRegion"

func newOrigin(region string, traceOn bool) *origin {
	props := wire.AppendProperty(nil, wire.PropMsgRegion, cmp.Or(region, defaultRegion))
	return &origin{region, traceOn, wire.AppendProperty(props, wire.PropTraceOn, strconv.FormatBool(traceOn))}
}

// noteOrigin returns the origin for an answer of b.
func (b *broker) noteOrigin(region []byte, traceOn bool) *origin {
	o := b.origin.Load()
	if o.region != string(region) || o.traceOn != traceOn {
		o = newOrigin(string(region), traceOn)
		b.origin.Store(o)
	}
	return o
}
