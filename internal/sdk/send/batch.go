package send

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
)

// batch is a call of SendBatch. It is pooled. Its caller runs its operations, one after another.
type batch struct {
	call
	memory  []record
	records []*record
	pending []*operation // have been split from the one that is running
}

// maxKeptRecords is the number of records of the largest batch that goes back to the pool.
const maxKeptRecords = 4096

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
	results = make([]rocketmq.SendResult, len(ms))
	b, err := p.newBatch(ctx, ms, &o, results)
	defer p.recycleBatch(b)
	if err != nil {
		return nil, nil, p.Reject(ctx, err, ms...)
	}
	if _, err := p.awaitEarlier(&p.keys, &b.call, ms...); err != nil {
		return nil, nil, p.Reject(ctx, p.notSent(ms[0], err), ms...)
	}
	if o.Fixed || !slices.ContainsFunc(ms, hasKey) {
		p.sendPart(b, b.records)
	} else if parts, err := p.byQueue(b); err != nil {
		return nil, nil, p.Reject(ctx, err, ms...)
	} else {
		p.sendParts(b, parts)
	}
	for i, r := range b.records {
		if r.err != nil {
			if errs == nil {
				errs = make([]error, len(ms))
			}
			errs[i] = r.err
		}
	}
	return results, errs, nil
}

// validateBatch reports what brokers would reject.
func (p *Pipeline) validateBatch(ms []*rocketmq.Message) error {
	if len(ms) == 0 {
		return fmt.Errorf("%w: the batch is empty", rocketmq.ErrInvalidMessage)
	}
	for i, m := range ms {
		if err := p.validate(m); err != nil {
			return inBatch(i, err)
		}
		if p.rt.Unwrap(m.Topic) != p.rt.Unwrap(ms[0].Topic) {
			return inBatch(i, fmt.Errorf("%w: its topic is %q, that of the first is %q; a batch has one topic", rocketmq.ErrInvalidMessage, m.Topic, ms[0].Topic))
		}
	}
	return nil
}

func inBatch(i int, err error) error { return fmt.Errorf("message %d of the batch: %w", i, err) }

// newBatch returns a batch that must be recycled, also with an error.
func (p *Pipeline) newBatch(ctx context.Context, ms []*rocketmq.Message, o *Options, results []rocketmq.SendResult) (*batch, error) {
	b, _ := p.pools.batches.Get().(*batch)
	if b == nil {
		b = new(batch)
	}
	b.way, b.batch, b.memory = given, b, slices.Grow(b.memory, len(ms))[:len(ms)]
	b.begin(ctx, o, time.Now(), p.cfg.Total)
	for i, m := range ms {
		r := &b.memory[i]
		r.call, r.m, r.res = &b.call, m, &results[i]
		if err := p.encode(r, i); err != nil {
			return b, inBatch(i, err)
		}
		b.records = append(b.records, r)
	}
	return b, nil
}

func (p *Pipeline) recycleBatch(b *batch) {
	if len(b.memory) <= maxKeptRecords {
		clear(b.memory)
		*b = batch{memory: b.memory[:0], records: b.records[:0]}
		p.pools.batches.Put(b)
	}
}

// byQueue groups the records by the queues of their sharding keys, and behind a proxy by the keys.
// Those without a key form one part.
func (p *Pipeline) byQueue(b *batch) ([][]*record, error) {
	s := p.newOperation(time.Now(), b.records[0])
	defer s.recycle()
	s.setDeadline()
	err := s.route(b.ctx)
	for _, r := range b.records {
		if err == nil && hasKey(r.m) {
			err = p.choose(s.tb, r, nil, s.began)
		}
	}
	if err != nil {
		return nil, s.sendError(b.records[0], err)
	}
	type part struct {
		to  *queue
		key string
	}
	return groupBy(b.records, func(r *record) part { return part{r.to, s.tb.batchKey(r.m)} }), nil
}

// sendParts sends the parts of a batch, so that a broker that is down costs its timeout once, and if possible last.
func (p *Pipeline) sendParts(b *batch, parts [][]*record) {
	var now, later [][]*record
	for _, part := range parts {
		if part[0].to.isDown() {
			later = append(later, part)
		} else {
			now = append(now, part)
		}
	}
	failedAt := map[string]error{} // by broker
	for _, part := range append(now, later...) {
		q := part[0].to // nil if the part has no keys
		if q != nil && failedAt[q.Broker] != nil {
			for _, r := range part {
				r.to, r.err = nil, p.notSent(r.m, failedAt[q.Broker])
				p.report(r)
			}
			continue
		}
		p.sendPart(b, part)
		if first := part[0]; q != nil && !q.isLink() && first.notStored() && mayMove(causeOf(first.err)) {
			failedAt[q.Broker] = causeOf(first.err)
		}
	}
}

// sendPart sends some records in operations of the largest size that a broker may accept. If their order
// matters, it stops at the first that fails: the caller could not repeat that one without breaking the order.
func (p *Pipeline) sendPart(b *batch, part []*record) {
	var failed error
	for len(part) > 0 {
		rs := part[:fitting(part, p.cfg.MaxBody, func(*record) bool { return true })]
		part = part[len(rs):]
		start := time.Now()
		b.pending = append(b.pending, p.newOperation(start, rs...))
		for i := 0; i < len(b.pending); i++ {
			s := b.pending[i]
			if b.start = start; i > 0 {
				s.began = time.Now()
			}
			b.renew(s.began, p.cfg.Total) // the timeouts apply to each request
			if failed != nil {
				s.skip(failed)
			}
			s.run(s.prepare())
			for _, r := range rs {
				if ordered(r) && r.res.Status == rocketmq.SendUnknown {
					failed = cmp.Or(failed, r.err)
				}
			}
		}
		b.pending = b.pending[:0]
		for _, r := range rs {
			p.report(r)
		}
	}
}

// skip ends the records of s because an earlier one has failed.
func (s *operation) skip(earlier error) {
	if len(s.records) == 0 {
		return
	}
	err := s.p.notSent(s.records[0].m, behindFailure(earlier))
	s.failed, s.to = nil, nil
	s.remove(time.Time{}, func(_ int, r *record) bool {
		r.to, r.err = nil, err
		return true
	})
}
