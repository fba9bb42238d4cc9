package client

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq/internal/client/roster"
)

// A sharding key selects one of a list of queues, so it moves if the list changes, and its new messages overtake
// the old ones. Name servers drop a broker as soon as it stops. Route.Keyed therefore keeps the queues of a broker
// until there is evidence that it is retired; see retired.go.

// An Outage describes a broker whose queues are in [Route.Keyed], but not in Publish.
type Outage struct {
	Since time.Time
	// Addr is the address of its last master, as long as this client stays connected to it. A name server that has
	// restarted lacks brokers that run.
	Addr string
	// Closed says that the broker runs, but takes no messages of any topic. Operators arrange that before a restart.
	Closed bool
}

// KeyedWithin returns Keyed without the brokers whose outage has lasted for limit, and until when that holds.
// An election is waited for in any case. The time is zero if the result is Publish.
func (r *Route) KeyedWithin(limit time.Duration, now time.Time) (queues []Queue, until time.Time) {
	if len(r.Down) == 0 {
		return r.Publish, time.Time{}
	}
	ends := make(map[string]time.Time, len(r.Down))
	for name, outage := range r.Down {
		ends[name] = outage.Since.Add(limit)
		if r.Brokers[name].Replicated() {
			ends[name] = outage.Since.Add(max(limit, ElectionLimit))
		}
	}
	for _, q := range r.Keyed {
		end, down := ends[q.Broker]
		if down && !now.Before(end) {
			continue
		}
		queues = append(queues, q)
		if end.After(until) {
			until = end
		}
	}
	return queues, until
}

// KeyedMaster returns where to send the messages of a keyed queue, or "" if they have to wait.
func (r *Route) KeyedMaster(broker string) string {
	outage, down := r.Down[broker]
	_, listed := r.Brokers[broker]
	switch {
	case down && r.readOnly(broker):
		return ""
	case listed || r.Proxied:
		return r.MasterOf(broker)
	}
	return outage.Addr
}

// readOnly reports whether a broker without queues in Publish is listed with a master.
func (r *Route) readOnly(broker string) bool {
	return slices.Contains(r.Listed, broker) && r.activeMaster(broker) != "" && !slices.Contains(r.Masterless, broker)
}

// lost returns the brokers that have keyed queues in before, and none in r.
func (r *Route) lost(before *Route) (names []string) {
	if before == nil || r.Listed == nil { // The queues of a static or configured topic do not depend on its brokers.
		return nil
	}
	for _, name := range before.KeyedListed {
		if hasQueueAt(before.Keyed, name) && !hasQueueAt(r.Keyed, name) {
			names = append(names, name)
		}
	}
	return names
}

func hasQueueAt(queues []Queue, broker string) bool {
	return slices.ContainsFunc(queues, func(q Queue) bool { return q.Broker == broker })
}

// keepKeys adds the keyed queues of before that r lacks, unless their broker is retired.
func (r *Route) keepKeys(before *Route) {
	kept := slices.DeleteFunc(r.lost(before), func(name string) bool { return slices.Contains(r.retired, name) })
	if len(kept) == 0 {
		return
	}
	r.Keyed = slices.Clone(r.Keyed) // it may share its memory with Publish
	for _, q := range before.Keyed {
		if slices.Contains(kept, q.Broker) {
			r.Keyed = append(r.Keyed, q)
		}
	}
	slices.SortFunc(r.Keyed, compareQueues)
	r.KeyedListed = withPlaces(r.KeyedListed, before.KeyedListed, func(name string) bool { return slices.Contains(kept, name) })
}

// noteOutages sets Down, and keeps the order of brokers meanwhile. before may be nil.
func (r *Route) noteOutages(before *Route, now time.Time, silent func(addr string) bool) {
	r.Down = nil
	if len(r.Keyed) == len(r.Publish) {
		return
	}
	if before == nil {
		before = new(Route)
	}
	if slices.Equal(slices.Sorted(slices.Values(r.KeyedListed)), slices.Sorted(slices.Values(before.KeyedListed))) {
		r.KeyedListed = before.KeyedListed // an outage can change the order at the name servers
	}
	r.Down = make(map[string]Outage)
	for _, name := range r.KeyedListed {
		if !hasQueueAt(r.Keyed, name) || hasQueueAt(r.Publish, name) {
			continue
		}
		outage, known := before.Down[name]
		if !known {
			outage = Outage{Since: now, Addr: before.MasterOf(name)}
		}
		outage.Closed = r.readOnly(name) && (outage.Closed || slices.Contains(r.closed, name))
		if outage.Addr != "" && (silent(outage.Addr) || outage.Closed && !r.Proxied) {
			outage.Addr = ""
		}
		r.Down[name] = outage
	}
}

// BrokerQueues is the number of keyed queues that a topic has at a broker. Package sqlmq stores it as JSON.
type BrokerQueues struct {
	Broker string `json:"name"`
	Queues int    `json:"queues"`
}

// ExpectQueues adds to the keyed queues of a topic those that another process saw at some time, as if this one had
// seen them. The brokers are in the order of Route.KeyedListed. It may wait for a running query of the route.
func (r *Runtime) ExpectQueues(ctx context.Context, topic string, brokers []BrokerQueues, seen time.Time) error {
	expected := new(Route)
	for _, b := range brokers {
		expected.Keyed = appendQueues(expected.Keyed, topic, b.Broker, b.Queues)
		expected.KeyedListed = append(expected.KeyedListed, b.Broker)
		r.Roster().Merge(roster.Entry{Name: b.Broker, Seen: seen})
	}
	c := &r.routes
	c.succeeding.Lock()
	c.expected[topic] = expected
	c.succeeding.Unlock()
	for c.lacksExpected(topic) {
		r.republish(ctx, topic)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if r.Closed() {
			return ErrClosed
		}
	}
	return nil
}

// lacksExpected reports whether a topic has a route that was made before its queues were expected, and lacks some.
func (c *routeCache) lacksExpected(topic string) bool {
	c.succeeding.Lock()
	defer c.succeeding.Unlock()
	known, ok := c.get(topic)
	if !ok {
		return false
	}
	if len(known.lost(c.expected[topic])) == 0 {
		delete(c.expected, topic)
		return false
	}
	return true
}

// sameKeys reports whether two routes have the same keyed queues and outages.
func (r *Route) sameKeys(o *Route) bool {
	return slices.Equal(r.Keyed, o.Keyed) && maps.Equal(r.Down, o.Down)
}
