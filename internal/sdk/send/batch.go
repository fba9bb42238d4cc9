package send

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// recordRoom is the size in bytes of a stored record without topic, body and the
// properties of the application: its fixed fields, and the properties that the library
// and the broker add.
const recordRoom = 384

// batchedSize returns the size of m in a batch, as the broker computes it.
func batchedSize(m *rocketmq.Message) int {
	n := recordRoom + len(m.Topic) + len(m.Body) + len(m.Tag) + len(m.ShardingKey)
	for _, k := range m.Keys {
		n += len(k) + 1
	}
	for k, v := range m.Properties {
		n += len(k) + len(v) + 2
	}
	return n
}

// maxBatched is the number of messages in a batch that Apache's broker can count.
const maxBatched = math.MaxInt16

// batchable reports whether brokers accept m in a batch.
func batchable(m *rocketmq.Message) bool {
	return m.Delay.IsZero() && m.ReplyTo == nil && !wire.IsRetryTopic(m.Topic) && len(m.Topic) <= wire.MaxTopicV1
}

// propLiteTopic is the property with which Apache 5.5 copies a message to a light queue.
const propLiteTopic = "__LITE_TOPIC"

// combinable reports whether brokers treat m in a batch as they would on its own. size is its
// batchedSize.
func combinable(m *rocketmq.Message, size int) bool {
	if !batchable(m) || size-len(m.Body)+len(m.ShardingKey) > wire.MaxProperties { // the key may be stored twice
		return false
	}
	// Brokers look for these in the header of a request only.
	if _, prioritized := m.Priority.Level(); prioritized {
		return false
	}
	return len(m.Properties) == 0 ||
		m.Properties[wire.PropPriority] == "" && m.Properties[wire.PropInnerMultiDispatch] == "" && m.Properties[propLiteTopic] == ""
}

// batchKey returns the sharding key for the header of a batch that begins with m. Apache's proxy
// takes the type of all messages from there.
func (tb *table) batchKey(m *rocketmq.Message) string {
	if tb.route.Proxied {
		return m.ShardingKey
	}
	return ""
}

// mayShare reports whether two messages for one queue may be in one batch. Brokers up to 5.3
// write the key in the header over that of each message.
func (tb *table) mayShare(a, b *rocketmq.Message) bool { return tb.batchKey(a) == tb.batchKey(b) }

// Combinable reports whether m means the same in a batch as on its own.
func Combinable(m *rocketmq.Message) bool { return combinable(m, batchedSize(m)) }

// SendBatch sends messages of one topic with as few requests as they fit into.
// It returns a result and an error for each message; errs is nil if none has failed.
// Invalid messages are found before anything is sent: they are the last error.
func (p *Pipeline) SendBatch(ctx context.Context, ms []*rocketmq.Message, o Options) (results []rocketmq.SendResult, errs []error, err error) {
	if !p.admit(&o) {
		return nil, nil, rocketmq.ErrClosed
	}
	defer p.gate.Leave()
	if err := p.validateBatch(ms); err != nil {
		return nil, nil, p.Reject(ctx, err, ms...)
	}
	b := batching{p: p, opts: o, ids: slices.Clone(o.IDs), results: make([]rocketmq.SendResult, len(ms))}
	if err := b.send(ctx, part{ms: ms}); err != nil {
		return nil, nil, err
	}
	return b.results, b.errs, nil
}

// validateBatch reports what brokers would reject.
func (p *Pipeline) validateBatch(ms []*rocketmq.Message) error {
	bad := func(i int, err error) error {
		return fmt.Errorf("message %d of the batch: %w", i, err)
	}
	if len(ms) == 0 {
		return fmt.Errorf("%w: the batch is empty", rocketmq.ErrInvalidMessage)
	}
	for i, m := range ms {
		if err := p.validate(m); err != nil {
			return bad(i, err)
		}
		var why error
		switch {
		case p.rt.Unwrap(m.Topic) != p.rt.Unwrap(ms[0].Topic):
			why = fmt.Errorf("its topic is %q, that of the first is %q; a batch has one topic", m.Topic, ms[0].Topic)
		case !m.Delay.IsZero():
			why = errors.New("it is delayed; brokers take no delayed messages in a batch")
		case !batchable(m):
			why = fmt.Errorf("brokers take no messages for the topic %q in a batch", m.Topic)
		}
		if why != nil {
			return bad(i, fmt.Errorf("%w: %w", rocketmq.ErrInvalidMessage, why))
		}
	}
	return nil
}

// batching is a call of SendBatch.
type batching struct {
	p       *Pipeline
	opts    Options
	results []rocketmq.SendResult
	errs    []error  // nil until a message fails
	ids     []string // of messages that were divided again after an attempt; usually nil
}

// part is some of the messages of a batch.
type part struct {
	ms []*rocketmq.Message
	at []int // their indexes in the batch; nil if they are consecutive

	first int // index of ms[0] if at is nil

	// Set if messages of the batch have sharding keys.
	tb      *table
	divided time.Time
}

// index returns the index of ms[k] in the batch.
func (pt part) index(k int) int {
	if pt.at == nil {
		return pt.first + k
	}
	return pt.at[k]
}

// cut returns the first n messages and the others.
func (pt part) cut(n int) (head, rest part) {
	head, rest = pt, pt
	head.ms, rest.ms, rest.first = pt.ms[:n], pt.ms[n:], pt.first+n
	if pt.at != nil {
		head.at, rest.at = pt.at[:n], pt.at[n:]
	}
	return head, rest
}

// send divides messages by their queues and sends them. After an error it has sent nothing.
func (b *batching) send(ctx context.Context, all part) error {
	if !slices.ContainsFunc(all.ms, func(m *rocketmq.Message) bool { return m.ShardingKey != "" }) {
		b.sendPart(ctx, all)
		return nil
	}
	parts, err := b.divide(ctx, all)
	for _, pt := range parts {
		b.sendPart(ctx, pt)
	}
	return err
}

// divide groups messages by the queues of their sharding keys, and behind a proxy by the keys.
// Messages without a key form one part, and so do all if the caller chose the queue.
func (b *batching) divide(ctx context.Context, all part) ([]part, error) {
	s := operation{p: b.p, m: all.ms[0], opts: b.opts}
	s.begin(ctx, time.Now())
	if err := s.route(ctx); err != nil {
		return nil, s.fail(err)
	}
	all.tb, all.divided = s.tb, time.Now()
	if b.opts.Fixed {
		return []part{all}, nil
	}
	type way struct {
		queue rocketmq.Queue // any queue if there is no key
		key   string
	}
	at := map[way]int{}
	var parts []part
	for k, m := range all.ms {
		w := way{key: s.tb.batchKey(m)}
		if m.ShardingKey != "" {
			s.m = m
			if err := s.choose(); err != nil {
				return nil, s.fail(err)
			}
			w.queue = s.last
		}
		i, ok := at[w]
		if !ok {
			i = len(parts)
			at[w], parts = i, append(parts, part{tb: all.tb, divided: all.divided})
		}
		parts[i].ms, parts[i].at = append(parts[i].ms, m), append(parts[i].at, all.index(k))
	}
	return parts, nil
}

// errKeysMoved says that the messages of a request no longer belong to one queue.
var errKeysMoved = errors.New("the sharding keys of a batch have moved to different queues")

// sendPart sends a part in as few requests as possible. If its order matters, it stops at the
// first that fails: the caller could not repeat that one without breaking the order.
func (b *batching) sendPart(ctx context.Context, pt part) {
	for len(pt.ms) > 0 {
		head, rest := pt.cut(pt.fitting(b.p.cfg.MaxBody))
		stored, err := b.request(ctx, head)
		switch {
		case err == errKeysMoved:
			if err := b.send(ctx, pt); err != nil {
				b.skip(ctx, pt, err)
			}
			return
		case !stored && (b.opts.Fixed || pt.ms[0].ShardingKey != ""):
			b.skip(ctx, rest, fmt.Errorf("not sent, because an earlier message for its queue has failed: %w", err))
			return
		}
		pt = rest
	}
}

// skip fails messages without sending them.
func (b *batching) skip(ctx context.Context, pt part, err error) {
	for k := range pt.ms {
		b.fail(pt.index(k), err)
	}
	_ = b.p.Reject(ctx, err, pt.ms...) // returns err
}

func (b *batching) fail(i int, err error) {
	if b.errs == nil {
		b.errs = make([]error, len(b.results))
	}
	b.errs[i] = err
}

// fitting returns how many of the messages fit into one request, at least one. Brokers
// limit the total size of the records of a batch as they limit the body of a message.
func (pt part) fitting(limit int) int {
	total := 0
	for n, m := range pt.ms {
		size := batchedSize(m)
		if total += size; total > limit || n == maxBatched || !combinable(m, size) || pt.tb != nil && !pt.tb.mayShare(pt.ms[0], m) {
			return max(n, 1)
		}
	}
	return len(pt.ms)
}

// request sends one request and records the outcome, unless that is errKeysMoved. A single
// message is not sent as a batch, so it may be larger and is compressed.
func (b *batching) request(ctx context.Context, pt part) (stored bool, err error) {
	p, ms := b.p, pt.ms
	s := operation{p: p, m: ms[0], opts: b.opts}
	if len(ms) > 1 {
		s.batch = ms
	}
	s.begin(ctx, time.Now())
	a := p.attempts.Get().(*attempt)
	defer func() {
		a.release()
		p.attempts.Put(a)
	}()
	if b.ids != nil {
		for k := range ms {
			a.earlierIDs = append(a.earlierIDs, b.ids[pt.index(k)])
		}
	}
	if stored, err = s.runPart(ctx, a, pt); err == errKeysMoved {
		if b.ids == nil {
			b.ids = make([]string, len(b.results))
		}
		for k := range ms {
			b.ids[pt.index(k)] = string(a.ids[k*idLen : (k+1)*idLen])
		}
		return false, err
	}
	if stored {
		a.results(s.last, len(ms), func(k int, r rocketmq.SendResult) {
			b.results[pt.index(k)] = r
			s.reportEnd(ctx, ms[k], a, k, r, err)
		})
	}
	for k, m := range ms {
		if err != nil {
			b.fail(pt.index(k), err)
		}
		if !stored {
			s.reportEnd(ctx, m, a, k, rocketmq.SendResult{}, err)
		}
	}
	return stored, err
}

// runPart is [operation.run] for messages that may have different sharding keys.
func (s *operation) runPart(ctx context.Context, a *attempt, pt part) (stored bool, err error) {
	if err := s.findRoute(ctx); err != nil {
		return false, err
	}
	if err := s.setUp(ctx, a); err != nil {
		return false, err
	}
	for again := true; again; {
		c, by, failure := s.connect(ctx, a)
		if failure == nil {
			if s.keysMoved(pt) {
				return false, errKeysMoved
			}
			failure = a.do(ctx, c, by)
		}
		stored, again, err = s.nextStep(ctx, a, failure)
	}
	return stored, err
}

// keysMoved reports whether a message of pt belongs to another queue than the first one by now.
func (s *operation) keysMoved(pt part) bool {
	if s.opts.Fixed || s.m.ShardingKey == "" {
		return false
	}
	if until := s.tb.route.KeyedUntil; s.tb == pt.tb && pt.divided.Before(until) == time.Now().Before(until) {
		return false
	}
	other := *s
	for _, other.m = range pt.ms[1:] {
		if other.m.ShardingKey != s.m.ShardingKey && (other.choose() != nil || other.last != s.last) {
			return true
		}
	}
	return false
}
