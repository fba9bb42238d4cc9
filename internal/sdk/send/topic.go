package send

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/chance"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
)

// topics has the topics that messages were sent to.
type topics struct {
	m sync.Map // *topic by name without the namespace
}

// topic is one of them.
type topic struct {
	wire  string // with the namespace
	bytes []byte // wire as bytes
	table atomic.Pointer[table]
	turn  atomic.Uint32 // counter for round-robin
	// stickyUntil is the time, as UnixNano, until which round-robin stays with each queue for stickyRun turns.
	// An asynchronous send that has to wait for a busy broker sets it, so that the next sends join its batch.
	stickyUntil atomic.Int64

	sharing  sync.Map // *sharing by *broker; it outlasts tables
	warnings warnings

	random         *rand.Rand
	selectorVaries atomic.Bool // it has chosen two queues for one message; see BrokerOf
}

// table has the queues of a topic, prepared for sending. Only its buffers change.
type table struct {
	topic  *topic
	route  *client.Route
	queues []rocketmq.Queue // for selectors, with the topic name without the namespace
	refs   []*queue         // one for each of queues
	links  []*queue         // likewise, if the proxy can be reached over gRPC; see grpc.go
	// brokerLiveness and linkLiveness have one element for each broker and each link.
	brokerLiveness, linkLiveness []*client.Liveness
	// listed and reversed have the same queues for selector.InRouteOrder and InReverseRouteOrder.
	listed, reversed lineup
	// borrowed is set if the route is the default topic's, because the topic
	// itself does not exist yet.
	borrowed bool
	made     time.Time

	keyed *table    // see keyed.go; usually nil
	until time.Time // for which a keyed table applies

	lingering buffer // of records for any queue
}

// lineup has the queues of a table in the order in which a selector gets them.
type lineup struct {
	queues []rocketmq.Queue
	refs   []*queue // one for each of queues
}

// lineUp sets listed and reversed. Without names of brokers, the queues keep their order.
func (tb *table) lineUp(brokers []string) {
	if len(brokers) < 2 {
		tb.listed = lineup{tb.queues, tb.refs}
		tb.reversed = tb.listed
		return
	}
	place := make(map[string]int, len(brokers))
	for i, name := range brokers {
		place[name] = i
	}
	sorted := func(sign int) lineup {
		l := lineup{make([]rocketmq.Queue, len(tb.refs)), slices.Clone(tb.refs)}
		slices.SortStableFunc(l.refs, func(a, b *queue) int { return sign * (place[a.Broker] - place[b.Broker]) })
		for i, q := range l.refs {
			l.queues[i] = q.Queue
		}
		return l
	}
	tb.listed, tb.reversed = sorted(1), sorted(-1)
}

// routeOrdered is what selector.InRouteOrder and selector.InReverseRouteOrder return.
type routeOrdered interface {
	RouteOrder() (inner selector.QueueSelector, reverse bool)
}

// lineupFor returns the selector to call in place of sel, and the queues to call it with.
func (tb *table) lineupFor(sel selector.QueueSelector) (selector.QueueSelector, lineup) {
	o, ok := sel.(routeOrdered)
	if !ok {
		return sel, lineup{tb.queues, tb.refs}
	}
	inner, reverse := o.RouteOrder()
	if reverse {
		return inner, tb.reversed
	}
	return inner, tb.listed
}

// queue is a queue of a table, with what waits for it.
type queue struct {
	rocketmq.Queue
	tb       *table // that the topic has or had, also if the queue is in its keyed table
	broker   *broker
	liveness *client.Liveness
	sharing  *sharing
	name     []byte // of the broker that hosts it, which a static topic does not show
	addr     string // of its master

	requests  atomic.Int32 // that are on their way
	due       atomic.Bool  // it is in the backlog of its broker, or being dispatched
	waiting   buffer       // of automatic records
	lingering buffer
}

func (t *topics) find(name string) *topic {
	v, _ := t.m.Load(name)
	x, _ := v.(*topic)
	return x
}

func (t *topics) add(name, wireName string) *topic {
	x := &topic{wire: wireName, bytes: []byte(wireName), random: chance.New()}
	x.turn.Store(x.random.Uint32N(1 << 16)) // producers begin with different queues
	v, _ := t.m.LoadOrStore(name, x)
	return v.(*topic)
}

// routeChanged drops the table of a topic, and the tables that borrow its route.
func (p *Pipeline) routeChanged(wireName string, _, _ *client.Route) {
	if x := p.topics.find(p.rt.Unwrap(wireName)); x != nil {
		x.table.Store(nil)
	}
	if wireName != wire.TopicDefault {
		return
	}
	p.topics.m.Range(func(_, v any) bool {
		if tb := v.(*topic).table.Load(); tb != nil && tb.borrowed {
			v.(*topic).table.Store(nil)
		}
		return true
	})
}

// borrowedFor is how long a borrowed route is used before the producer asks for the
// topic's own: the broker creates the topic with the first message.
const borrowedFor = time.Second

// knownTable returns the queues of a topic, or nil if that would block.
func (p *Pipeline) knownTable(name string) *table {
	if t := p.topics.find(p.rt.Unwrap(name)); t != nil {
		if tb := t.table.Load(); tb != nil && !tb.borrowed && p.rt.Use(tb.route) {
			return tb
		}
	}
	return nil
}

// table returns the queues of a topic, of which there is at least one. It asks a name
// server only if no route is known, or the known one has no queue.
func (p *Pipeline) table(ctx context.Context, name string) (*table, error) {
	name = p.rt.Unwrap(name)
	if t := p.topics.find(name); t != nil {
		if tb := t.table.Load(); tb != nil && (!tb.borrowed || time.Since(tb.made) < borrowedFor) && p.rt.Use(tb.route) {
			return tb, nil
		}
	}
	return p.makeTable(ctx, name)
}

func (p *Pipeline) makeTable(ctx context.Context, name string) (*table, error) {
	wireName := p.rt.Wrap(name)
	rt, err := p.rt.AwaitRoute(ctx, wireName)
	if err == nil && len(rt.Publish) == 0 {
		rt, err = p.rt.AwaitMaster(ctx, rt)
		if errors.Is(err, context.DeadlineExceeded) && len(rt.Publish) == 0 && len(rt.Masterless) > 0 {
			err = &noMasterError{rt.Masterless, p.rt.NameServerOutage()}
		}
	}
	borrowed := false
	if err != nil && p.cfg.AutoCreate > 0 && errors.Is(err, rocketmq.ErrTopicNotFound) {
		def, defErr := p.rt.Route(ctx, wire.TopicDefault)
		if defErr != nil {
			return nil, fmt.Errorf("no broker creates topics: %w", defErr)
		}
		rt, err, borrowed = def, nil, true
	}
	if err != nil {
		return nil, err
	}
	t := p.topics.add(name, wireName)
	for {
		tb := &table{topic: t, route: rt, borrowed: borrowed, made: time.Now()}
		tb.lingering.tb = tb
		tb.queues, tb.refs = p.build(tb, name, rt.Publish)
		tb.lineUp(rt.Listed)
		if !borrowed {
			p.addKeyed(tb, name)
		}
		p.addLinks(tb, name)
		if len(rt.Publish) == 0 && len(rt.Masterless) > 0 && !borrowed {
			return p.makeTable(ctx, name) // the master has gone meanwhile
		}
		if len(tb.queues) == 0 {
			return nil, fmt.Errorf("%w: no broker of topic %q takes messages", rocketmq.ErrNoQueue, name)
		}
		t.table.Store(tb)
		// Had the route changed before the line above, the note that it did may
		// have come too early to drop this table.
		now, ok := p.rt.CachedRoute(wireName)
		if borrowed && !ok || now == rt {
			return tb, nil
		}
		rt, borrowed = now, false
	}
}

// build prepares queues of the route of tb for sending.
func (p *Pipeline) build(tb *table, name string, from []client.Queue) (public []rocketmq.Queue, queues []*queue) {
	for _, in := range from {
		if tb.borrowed && in.ID >= p.encoder.autoQueues {
			continue // the broker will create only the requested number of queues
		}
		host := tb.route.Host(in.Broker, in.ID)
		q := p.newQueue(tb, rocketmq.Queue{Topic: name, Broker: in.Broker, ID: int(in.ID)}, host, tb.route.KeyedMaster(host))
		public, queues = append(public, q.Queue), append(queues, q)
	}
	return public, queues
}

func (p *Pipeline) newQueue(tb *table, public rocketmq.Queue, host, addr string) *queue {
	q := &queue{Queue: public, tb: tb, name: []byte(host), addr: addr, broker: p.faults.broker(master{host, addr})}
	q.liveness = p.rt.Liveness(addr, host)
	if q.isLink() {
		tb.linkLiveness = append(tb.linkLiveness, q.liveness)
	} else if !slices.Contains(tb.brokerLiveness, q.liveness) {
		tb.brokerLiveness = append(tb.brokerLiveness, q.liveness)
	}
	shared, _ := tb.topic.sharing.LoadOrStore(q.broker, new(sharing))
	q.sharing = shared.(*sharing)
	q.waiting.tb, q.waiting.to, q.lingering.tb, q.lingering.to = tb, q, tb, q
	return q
}

// noMasterError is returned by a send that has waited in vain for a master of these brokers.
type noMasterError struct {
	brokers []string
	outage  error // of all name servers; nil if one answers
}

// Error implements error.
func (e *noMasterError) Error() string {
	if e.outage != nil {
		return fmt.Sprintf("no master in time: the master of %s cannot be looked up: %v", strings.Join(e.brokers, ", "), e.outage)
	}
	return fmt.Sprintf("no master in time: the master of %s is down, and replicas take no messages; start the master again, or promote a replica; "+
		"an elected group has no master until a majority of its members can reach each other",
		strings.Join(e.brokers, ", "))
}

// Unwrap says that the broker is unavailable, and that the send has waited until its deadline.
func (e *noMasterError) Unwrap() []error {
	if e.outage != nil {
		return []error{rocketmq.ErrUnavailable, rocketmq.ErrTimeout, e.outage}
	}
	return []error{rocketmq.ErrUnavailable, rocketmq.ErrTimeout}
}
