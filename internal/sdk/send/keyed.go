package send

import (
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq/internal/client"
)

// While a broker is down, keys and selectors can go on choosing from the queues that a topic had before,
// so that they wait for that broker instead of moving. These queues are the keyed table of a table.

// addKeyed sets tb.keyed during an election, and during an outage with Config.KeepQueues.
func (p *Pipeline) addKeyed(tb *table, name string, now time.Time) {
	rt := tb.route
	keyed := &table{topic: tb.topic, route: rt, publish: rt.Keyed, brokers: rt.KeyedListed, until: rt.KeyedUntil}
	if last := tb.topic.chosenFrom.Load(); last != nil && !last.borrowed && slices.ContainsFunc(last.publish, func(q client.Queue) bool { return isDown(rt, q) }) {
		until := last.until
		if !now.Before(until) { // it is another outage, or none has been noticed yet
			until = rt.Since.Add(p.cfg.KeepQueues)
		}
		if until.After(keyed.until) {
			keyed.publish, keyed.brokers, keyed.until = last.publish, last.brokers, until
		}
	}
	if len(keyed.publish) > 0 {
		keyed.queues, keyed.refs = p.build(tb, name, keyed.publish)
		keyed.lineUp(keyed.brokers)
		tb.keyed = keyed
	}
}

// isDown reports whether a queue takes no messages because its broker has no master, or has left the route.
func isDown(rt *client.Route, q client.Queue) bool {
	_, listed := rt.Brokers[q.Broker]
	return !rt.Static() && (!listed || slices.Contains(rt.Masterless, q.Broker))
}

// forKeys returns the table from which keys and selectors choose now.
func (p *Pipeline) forKeys(tb *table) *table {
	if tb.keyed != nil && time.Now().Before(tb.keyed.until) {
		tb = tb.keyed
	}
	if p.cfg.KeepQueues > 0 && tb.topic.chosenFrom.Load() != tb {
		tb.topic.chosenFrom.Store(tb)
	}
	return tb
}
