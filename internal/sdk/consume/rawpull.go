package consume

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/compress"
	"github.com/gorocketmq/rocketmq/internal/filter"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
	"github.com/gorocketmq/rocketmq/internal/sdk/offset"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
)

// answerDelay is how late Apache's brokers can answer a waiting pull: they check waiting pulls
// every 5 s (PullRequestHoldService).
const answerDelay = 5 * time.Second

// Puller makes single requests about queues in the name of a group. It has no goroutines and is
// not a member of the group.
type Puller struct {
	rt      *client.Runtime
	group   string // with the namespace
	inflate compress.Inflater

	mu     sync.Mutex // guards source
	source map[rocketmq.Queue]int64

	committed sync.Map // its keys are the queues in which it has committed
}

// NewPuller does no I/O.
func NewPuller(rt *client.Runtime, group string) *Puller {
	return &Puller{rt: rt, group: rt.Wrap(group), source: make(map[rocketmq.Queue]int64)}
}

// Fetch is what one pull asks for.
type Fetch struct {
	Queue  rocketmq.Queue
	Offset int64
	Max    int
	Wait   time.Duration // how long the broker may wait for messages
	Expr   selector.Expr
}

// Fetched is what one pull brought.
type Fetched struct {
	Messages       []*rocketmq.MessageView
	Next, Min, Max int64
	Code           int32 // of the answer
}

// Pull makes one pull. An offset outside of the queue is a [*rocketmq.OffsetError], a message that
// cannot be read a [*BodyError]. The result is valid with both, and Next is the offset to continue
// with.
func (p *Puller) Pull(ctx context.Context, f Fetch) (Fetched, error) {
	unanswered := Fetched{Next: f.Offset}
	f.Queue.Topic = p.rt.Unwrap(f.Queue.Topic)
	route, err := p.rt.Route(ctx, p.rt.Wrap(f.Queue.Topic))
	if err != nil {
		return unanswered, p.rt.WhyNotFound(ctx, f.Queue.Topic, err)
	}
	p.mu.Lock()
	from := p.source[f.Queue]
	p.mu.Unlock()
	broker := route.Brokers[route.Host(f.Queue.Broker, int32(f.Queue.ID))]
	addr := broker.Addrs[from]
	if from == client.MasterID || addr == "" || p.rt.Down(addr) {
		addr = p.rt.Reader(broker)
	}
	if addr == "" {
		return unanswered, noBroker(f.Queue)
	}
	tags, err := filter.ParseFor(f.Expr.Type(), f.Expr.String())
	if err != nil {
		return unanswered, err
	}
	limit := p.rt.RequestTimeout()
	if f.Wait > 0 {
		limit += f.Wait + answerDelay
	}
	h := wire.PullRequest{
		Group: []byte(p.group), Topic: []byte(route.Topic), QueueID: int32(f.Queue.ID), BrokerName: []byte(broker.Name),
		Offset: f.Offset, MaxMsgs: int32(f.Max),
		SysFlag: wire.PullSubscription, Subscription: []byte(f.Expr.String()), ExpressionType: []byte(f.Expr.Type()),
	}
	if f.Wait > 0 {
		h.SysFlag |= wire.PullSuspend
		h.SuspendMillis = max(f.Wait.Milliseconds(), 1)
	}
	frame, err := p.rt.ExchangeWithin(ctx, limit, addr, &wire.Command{Code: wire.ReqPullMessage, Ext: &h})
	if err != nil {
		p.setSource(f.Queue, client.MasterID) // in case this was a replica
		return unanswered, err
	}
	return p.decode(f, addr, frame, tags.Match)
}

// decode converts the answer.
func (p *Puller) decode(f Fetch, addr string, frame *wire.Frame, keep func(string) bool) (Fetched, error) {
	if !answersPull(frame.Code) {
		return Fetched{Next: f.Offset}, p.rt.RefusedAbout(p.rt.Wrap(f.Queue.Topic), wire.ReqPullMessage, addr, frame)
	}
	var h wire.PullResponse
	if err := h.DecodeExt(frame); err != nil {
		return Fetched{Next: f.Offset}, fmt.Errorf("answer to a pull: %w", err)
	}
	p.setSource(f.Queue, h.SuggestBrokerID)
	out := Fetched{Next: h.NextOffset, Min: h.MinOffset, Max: h.MaxOffset, Code: frame.Code}
	switch frame.Code {
	case wire.RespPullOffsetMoved:
		return out, &rocketmq.OffsetError{Queue: f.Queue, Asked: f.Offset, Min: h.MinOffset, Max: h.MaxOffset}
	case wire.RespSuccess:
	default:
		if string(frame.Remark) == wire.RemarkDamaged {
			return out, &BodyError{cache.Damaged(f.Queue, h.NextOffset-1).Views[0], cache.ErrDamaged}
		}
		return out, nil
	}
	pg, resume, err := cache.Decode(f.Queue, frame.Body, cache.Range{From: f.Offset, Next: h.NextOffset, Min: h.MinOffset, Max: h.MaxOffset, Delta: h.OffsetDelta, Final: true}, p.rt.Unwrap, keep)
	if err != nil {
		out.Next = max(resume, f.Offset) // after the last message that could be read
		err = fmt.Errorf("messages of queue %s from offset %d on cannot be read: %w", f.Queue, out.Next, err)
	}
	size, limit := int64(0), p.rt.Budget().Limit()/2 // of the decompressed bodies
	fits := func(next int64) bool { return size == 0 || size+next <= limit }
	for i, v := range pg.Views {
		if !pg.NeedsDecoding(i) {
			continue
		}
		why := cache.ErrNoRoom
		if fits(0) {
			pg.Views[i], why = pg.Open(&p.inflate, i, v, fits)
		}
		if why == cache.ErrNoRoom {
			out.Messages, out.Next = pg.Views[:i], v.Offset
			return out, nil
		}
		if why != nil {
			out.Messages, out.Next = pg.Views[:i], v.Offset+1
			return out, &BodyError{v, why}
		}
		size += int64(cap(pg.Views[i].Body))
	}
	out.Messages = pg.Views
	return out, err
}

// setSource notes which of the queue's brokers to ask next.
func (p *Puller) setSource(q rocketmq.Queue, id int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if id == client.MasterID {
		delete(p.source, q)
	} else {
		p.source[q] = id
	}
}

func noBroker(q rocketmq.Queue) error {
	return fmt.Errorf("%w: the route of the topic has no broker of queue %s", rocketmq.ErrNoQueue, q)
}

// place returns where the offsets of a queue are kept.
func (p *Puller) place(ctx context.Context, q rocketmq.Queue) (client.Place, error) {
	route, err := p.rt.Route(ctx, p.rt.Wrap(q.Topic))
	if err != nil {
		return client.Place{}, p.rt.WhyNotFound(ctx, q.Topic, err)
	}
	host := route.Host(q.Broker, int32(q.ID))
	addr := p.rt.Reader(route.Brokers[host])
	if addr == "" {
		return client.Place{}, noBroker(q)
	}
	return client.Place{Addr: addr, Broker: host, Group: p.group, Topic: route.Topic, ID: int32(q.ID)}, nil
}

// Position returns the offset of a position. That is the end of the queue for both kinds of
// latest.
func (p *Puller) Position(ctx context.Context, q rocketmq.Queue, at rocketmq.Position) (int64, error) {
	place, err := p.place(ctx, q)
	if err != nil {
		return 0, err
	}
	off, err := offset.At(p.rt, place).Position(ctx, at)
	if err != nil {
		return 0, fmt.Errorf("offset of queue %s at %s: %w", q, at, err)
	}
	return off, nil
}

// Committed returns the group's offset of a queue. Brokers before 5.0 also answer 0 if the group
// has none and the queue begins at 0.
func (p *Puller) Committed(ctx context.Context, q rocketmq.Queue) (off int64, found bool, err error) {
	place, err := p.place(ctx, q)
	if err != nil {
		return 0, false, err
	}
	committed, err := offset.At(p.rt, place).Committed(ctx)
	if err != nil {
		return 0, false, fmt.Errorf("stored offset of queue %s: %w", q, err)
	}
	return max(committed.Offset, 0), committed.State != offset.Missing, nil
}

// Commit sets the group's offset of a queue, and waits for the broker.
func (p *Puller) Commit(ctx context.Context, q rocketmq.Queue, off int64) error {
	first, err := p.place(ctx, q)
	if err != nil {
		return err
	}
	return p.rt.AcrossElection(ctx, p.rt.Replicated(first.Topic, first.Broker), func() error { return p.commitOnce(ctx, q, off) })
}

func (p *Puller) commitOnce(ctx context.Context, q rocketmq.Queue, off int64) error {
	place, err := p.place(ctx, q)
	if err != nil {
		return err
	}
	if err := offset.At(p.rt, place).Commit(ctx, off); err != nil {
		return fmt.Errorf("commit of queue %s: %w", q, err)
	}
	if _, again := p.committed.Load(q); again {
		return nil
	}
	// The commit may be a reset of a stopped group, whose next member must then handle all messages from there on.
	if err := offset.At(p.rt, place).RemoveFinished(ctx); client.BrokerAway(err) { // A broker that refuses has no list.
		return fmt.Errorf("commit of queue %s: %w", q, err)
	}
	p.committed.Store(q, nil)
	return nil
}
