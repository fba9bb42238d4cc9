package send

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/remoting"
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
	b := batching{p: p, opts: o, results: make([]rocketmq.SendResult, len(ms))}
	groups, err := p.divide(ctx, ms, o)
	switch {
	case err != nil:
		return nil, nil, err
	case groups == nil:
		b.send(ctx, ms, nil)
	}
	for _, at := range groups {
		part := make([]*rocketmq.Message, len(at))
		for k, i := range at {
			part[k] = ms[i]
		}
		b.send(ctx, part, at)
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
		case m.Topic != ms[0].Topic:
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

// divide groups a batch by the queues of the sharding keys. It returns the indexes of
// the messages of each group. Messages without a key form one group. It returns nil if
// there is nothing to divide: no message has a key, or the caller chose the queue.
func (p *Pipeline) divide(ctx context.Context, ms []*rocketmq.Message, o Options) ([][]int, error) {
	keyed := slices.ContainsFunc(ms, func(m *rocketmq.Message) bool { return m.ShardingKey != "" })
	if !keyed || o.Fixed {
		return nil, nil
	}
	s := sending{p: p, m: ms[0], opts: o}
	s.begin(ctx, time.Now())
	if err := s.route(ctx); err != nil {
		return nil, s.fail(err)
	}
	at := map[rocketmq.Queue]int{}
	var groups [][]int
	for i, m := range ms {
		var way rocketmq.Queue // any queue if there is no key
		if m.ShardingKey != "" {
			s.m = m
			if err := s.choose(); err != nil {
				return nil, s.fail(err)
			}
			way = s.last
		}
		g, ok := at[way]
		if !ok {
			g = len(groups)
			at[way], groups = g, append(groups, nil)
		}
		groups[g] = append(groups[g], i)
	}
	return groups, nil
}

// batching is a call of SendBatch.
type batching struct {
	p       *Pipeline
	opts    Options
	results []rocketmq.SendResult
	errs    []error // nil until a message fails
}

// send sends messages in as few requests as possible. at has their indexes in the
// batch, or is nil if they are the whole batch.
func (b *batching) send(ctx context.Context, ms []*rocketmq.Message, at []int) {
	for first := 0; first < len(ms); {
		n := fitting(ms[first:], b.p.cfg.MaxBody)
		b.request(ctx, ms[first:first+n], func(k int) int {
			if at == nil {
				return first + k
			}
			return at[first+k]
		})
		first += n
	}
}

// fitting returns how many of the messages fit into one request, at least one. Brokers
// limit the total size of the records of a batch as they limit the body of a message.
func fitting(ms []*rocketmq.Message, limit int) int {
	size := 0
	for n, m := range ms {
		if size += batchedSize(m); size > limit {
			return max(n, 1)
		}
	}
	return len(ms)
}

// request sends one request. A single message is not sent as a batch, so it may be
// larger and is compressed. index returns the index of a message in the batch.
func (b *batching) request(ctx context.Context, ms []*rocketmq.Message, index func(k int) int) {
	p := b.p
	s := sending{p: p, m: ms[0], opts: b.opts}
	if len(ms) > 1 {
		s.batch = ms
	}
	s.begin(ctx, time.Now())
	a := p.attempts.Get().(*attempt)
	stored, err := s.run(ctx, a)
	if err != nil && b.errs == nil {
		b.errs = make([]error, len(b.results))
	}
	if stored {
		a.results(s.last, len(ms), func(k int, r rocketmq.SendResult) {
			b.results[index(k)] = r
			s.reportEnd(ctx, ms[k], a, k, r, err)
		})
	}
	for k, m := range ms {
		if err != nil {
			b.errs[index(k)] = err
		}
		if !stored {
			s.reportEnd(ctx, m, a, k, rocketmq.SendResult{}, err)
		}
	}
	a.release()
	p.attempts.Put(a)
}

// SendOneway sends a message without waiting for an answer.
func (p *Pipeline) SendOneway(ctx context.Context, m *rocketmq.Message, o Options) error {
	if !p.admit(&o) {
		return rocketmq.ErrClosed
	}
	defer p.gate.Leave()
	if err := p.validate(m); err != nil {
		return p.Reject(ctx, err, m)
	}
	s := sending{p: p, m: m, opts: o}
	s.begin(ctx, time.Now())
	a := p.attempts.Get().(*attempt)
	err := s.oneway(ctx, a)
	s.reportEnd(ctx, m, a, 0, rocketmq.SendResult{Queue: s.last}, err)
	a.release()
	p.attempts.Put(a)
	return err
}

// oneway tries other brokers until a connection has accepted the request.
func (s *sending) oneway(ctx context.Context, a *attempt) error {
	if ctx.Err() != nil {
		return s.fail(contextError(ctx))
	}
	if err := s.route(ctx); err != nil {
		return s.fail(err)
	}
	s.p.announce()
	s.prepare(a)
	a.flag = wire.FlagOneway
	if err := s.pick(ctx); err != nil {
		return s.fail(err)
	}
	for {
		err := s.handOver(ctx, a)
		if err == nil {
			return nil
		}
		if _, again, err := s.nextStep(ctx, a, err); !again {
			return err
		}
	}
}

// handOver passes the request to a connection.
func (s *sending) handOver(ctx context.Context, a *attempt) error {
	c, by, err := s.connect(ctx, a)
	if err != nil {
		return err
	}
	return c.Oneway(a, by, remoting.Later)
}
