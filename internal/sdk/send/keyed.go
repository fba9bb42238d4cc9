package send

import (
	"fmt"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
)

// While a broker is down, keys and selectors go on choosing from the queues that a topic had before,
// so that they wait for that broker instead of moving. These queues are the keyed table of a table.

// Forever is the Config.KeepQueues with which keys only move when a broker is retired.
const Forever = 100 * 365 * 24 * time.Hour

// addKeyed sets tb.keyed during an outage.
func (p *Pipeline) addKeyed(tb *table, name string) {
	queues, until := tb.route.KeyedWithin(p.cfg.KeepQueues, tb.made)
	if until.IsZero() {
		return
	}
	keyed := &table{topic: tb.topic, route: tb.route, until: until}
	keyed.queues, keyed.refs = p.build(tb, name, queues)
	keyed.lineUp(tb.route.KeyedListed)
	tb.keyed = keyed
	p.hadOutage.Store(true)
}

// forKeys returns the table from which keys and selectors choose now.
func (tb *table) forKeys() *table {
	if tb.keyed != nil && time.Now().Before(tb.keyed.until) {
		return tb.keyed
	}
	return tb
}

// downBroker returns a broker of tb that is down, or "".
func (tb *table) downBroker() string {
	if len(tb.route.Down) > 0 {
		for _, q := range tb.refs {
			if _, down := tb.route.Down[q.Broker]; down {
				return q.Broker
			}
		}
	}
	return ""
}

// isDown reports whether the route of q has its broker only for the sake of keys. q may be nil.
func (q *queue) isDown() bool {
	if q == nil {
		return false
	}
	_, down := q.tb.route.Down[q.Broker]
	return down
}

// leaveRoomToOthers refuses an asynchronous send whose key waits for a broker that has been down for longer than a
// send takes, if the window is half full. Such sends would fill it, and hold up those for all other brokers.
func (p *Pipeline) leaveRoomToOthers(m *rocketmq.Message) error {
	if !p.hadOutage.Load() || !hasKey(m) {
		return nil
	}
	tb := p.knownTable(m.Topic)
	if tb == nil || tb.forKeys() == tb || !p.window.halfFull() {
		return nil
	}
	broker := p.BrokerOf(m)
	if outage, down := tb.route.Down[broker]; !down || time.Since(outage.Since) < p.cfg.Total {
		return nil
	}
	return withAdvice(fmt.Errorf("%w: broker %q is down, and many sends are in flight", rocketmq.ErrUnavailable, broker), tb.route, broker)
}

// KeyedQueues returns the queues over which the keys of a topic are distributed, in the order in which
// the name servers list their brokers. It returns nil if they are not known without waiting, or cannot change in an outage.
func (p *Pipeline) KeyedQueues(topic string) (brokers []client.BrokerQueues) {
	tb := p.knownTable(topic)
	if tb == nil || tb.route.KeyedListed == nil {
		return nil
	}
	for _, q := range tb.forKeys().listed.queues {
		if n := len(brokers); n == 0 || brokers[n-1].Broker != q.Broker {
			brokers = append(brokers, client.BrokerQueues{Broker: q.Broker})
		}
		brokers[len(brokers)-1].Queues++
	}
	return brokers
}

// explainWaiting adds to the error of a record why it has not gone to another broker, and what would let it.
func (s *operation) explainWaiting(r *record, cause error) error {
	if len(s.failed) == 0 || !mayMove(cause) || r.opts.Fixed || s.p.anyQueue(r) {
		return cause
	}
	rt, ok := s.p.rt.CachedRoute(s.tb.topic.wire)
	if !ok {
		return cause
	}
	broker := s.failed[len(s.failed)-1].Queue.Broker
	if _, down := rt.Down[broker]; !down || !slices.ContainsFunc(rt.Keyed, func(q client.Queue) bool { return q.Broker != broker }) {
		return cause
	}
	return withAdvice(cause, rt, broker)
}

// withAdvice adds to an error how to retire a broker that is down.
func withAdvice(cause error, rt *client.Route, broker string) error {
	retire := fmt.Sprintf("run \"rmq cluster forget %s\"", broker)
	switch {
	case rt.Proxied: // A proxy does not show what the name servers have noted.
		retire = "restart the producer, or give the relay of an outbox producer.WithKeepQueues"
	case rt.Down[broker].Closed:
		retire = "stop it and " + retire + ", and otherwise give it back its write permission"
	case rt.Brokers[broker].Replicated():
		retire = "stop all its servers and " + retire
	}
	return fmt.Errorf("%w; keys stay with %s, because at another broker their messages could overtake earlier ones; if %[2]s is gone for good, %s",
		cause, broker, retire)
}
