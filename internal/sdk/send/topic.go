package send

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/chance"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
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

	random chance.Sequence
}

// table has the queues of a topic, prepared for sending. It is immutable.
type table struct {
	route  *client.Route
	queues []rocketmq.Queue // for selectors, with the topic name without the namespace
	refs   []ref            // one for each of queues
	// borrowed is set if the route is the default topic's, because the topic
	// itself does not exist yet.
	borrowed bool
	made     time.Time
	keyed    *table // of route.Keyed; usually nil
}

// ref is what an attempt needs to know about a queue.
type ref struct {
	broker *broker
	load   *queueLoad
	name   []byte // of the broker
	addr   string // of its master
	id     int32
}

func (t *topics) find(name string) *topic {
	v, _ := t.m.Load(name)
	x, _ := v.(*topic)
	return x
}

func (t *topics) add(name, wireName string) *topic {
	x := &topic{wire: wireName, bytes: []byte(wireName)}
	x.turn.Store(chance.N[uint32](1 << 16)) // producers begin with different queues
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

// table returns a topic and its queues, of which there is at least one. It asks a name
// server only if no route is known, or the known one has no queue.
func (p *Pipeline) table(ctx context.Context, name string) (*topic, *table, error) {
	name = p.rt.Unwrap(name)
	if t := p.topics.find(name); t != nil {
		if tb := t.table.Load(); tb != nil && (!tb.borrowed || time.Since(tb.made) < borrowedFor) && p.rt.Use(tb.route) {
			return t, tb, nil
		}
	}
	return p.makeTable(ctx, name)
}

func (p *Pipeline) makeTable(ctx context.Context, name string) (*topic, *table, error) {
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
			return nil, nil, fmt.Errorf("no broker creates topics: %w", defErr)
		}
		rt, err, borrowed = def, nil, true
	}
	if err != nil {
		return nil, nil, err
	}
	t := p.topics.add(name, wireName)
	for {
		tb := p.build(t, name, rt, rt.Publish, borrowed)
		if len(rt.Keyed) > 0 && !borrowed {
			tb.keyed = p.build(t, name, rt, rt.Keyed, false)
		}
		if len(rt.Publish) == 0 && len(rt.Masterless) > 0 && !borrowed {
			return p.makeTable(ctx, name) // the master has gone meanwhile
		}
		if len(tb.queues) == 0 {
			return nil, nil, fmt.Errorf("%w: no broker of topic %q takes messages", rocketmq.ErrNoQueue, name)
		}
		t.table.Store(tb)
		// Had the route changed before the line above, the note that it did may
		// have come too early to drop this table.
		now, ok := p.rt.CachedRoute(wireName)
		if borrowed && !ok || now == rt {
			return t, tb, nil
		}
		rt, borrowed = now, false
	}
}

func (p *Pipeline) build(t *topic, name string, rt *client.Route, queues []client.Queue, borrowed bool) *table {
	tb := &table{route: rt, borrowed: borrowed, made: time.Now()}
	for _, q := range queues {
		if borrowed && q.ID >= p.autoQueues {
			continue // the broker will create only the requested number of queues
		}
		tb.queues = append(tb.queues, rocketmq.Queue{Topic: name, Broker: q.Broker, ID: int(q.ID)})
		tb.refs = append(tb.refs, p.ref(t, rt, rt.Host(q.Broker, q.ID), q.ID))
	}
	return tb
}

func (p *Pipeline) ref(t *topic, rt *client.Route, brokerName string, id int32) ref {
	addr := rt.MasterOf(brokerName)
	b := p.faults.broker(master{brokerName, addr})
	return ref{broker: b, load: &queueLoad{broker: b}, name: []byte(brokerName), addr: addr, id: id}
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
