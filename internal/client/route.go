package client

import (
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// Queue is one queue of a topic. ID counts from 0 on each broker.
type Queue struct {
	Topic, Broker string
	ID            int32
}

// MasterID is the broker id of a master.
const MasterID = 0

// Broker is a group of brokers of one name: a master and its replicas.
type Broker struct {
	Name, Cluster string
	Addrs         map[int64]string // by broker id
}

// Master returns the address of the master, "" if there is none.
func (b Broker) Master() string { return b.Addrs[MasterID] }

// Replicated reports whether the broker has replicas, one of which may become the master.
func (b Broker) Replicated() bool { return len(b.Addrs) > 1 || len(b.Addrs) == 1 && b.Master() == "" }

// Any returns an address to read from: that of the given id, else that of the master,
// else that of the lowest id.
func (b Broker) Any(id int64) string {
	if a := b.Addrs[id]; a != "" {
		return a
	}
	if a := b.Addrs[MasterID]; a != "" {
		return a
	}
	best, addr := int64(-1), ""
	for i, a := range b.Addrs {
		if a != "" && (best < 0 || i < best) {
			best, addr = i, a
		}
	}
	return addr
}

// Route lists the queues and brokers of a topic. It is immutable.
type Route struct {
	Topic    string
	Version  uint64    // increases with each change of any route
	Since    time.Time // when it replaced the one before
	Publish  []Queue   // writable, of brokers with a master, sorted by broker and id; or as the topic's order configuration has them
	Readable []Queue   // readable; sorted by broker and id
	Brokers  map[string]Broker
	// Listed has the names of the brokers in the order of the queues in the name server's answer. It
	// is nil if the topic is static or has an order configuration. Another order alone is no change.
	Listed []string
	// Proxied is true if the route came from Apache's proxy. All brokers then have the proxy's
	// address, and it forwards requests by the name of the broker.
	Proxied bool
	// GRPC is true if it came over gRPC. It is Proxied, too, but in local mode each broker has a proxy of its own.
	GRPC bool
	// Masterless has the names of brokers whose queues are not in Publish only because they
	// have no master.
	Masterless []string
	// Keyed has the queues from which sharding keys choose: those of Publish, and those of the brokers
	// in Down. See keyed.go.
	Keyed       []Queue
	KeyedListed []string // like Listed, but also with the brokers in Down
	Down        map[string]Outage
	// Missing and Unsure have the brokers that may have further queues, because they are not registered or
	// only their slaves are. Only package admin sets them, in a result of [Route.Registered].
	Missing []string
	Unsure  map[string]Broker

	unused *atomic.Int64        // periodic refreshes since the last use; shared by the versions of a route
	hosts  map[Queue]string     // of a static topic: the broker that has each queue now
	away   map[string]time.Time // brokers that the name servers no longer list, and since when; see keepAway

	retired, closed []string // brokers that have keyed queues in the previous route only; see findRetired
}

// MasterOf returns the address of a broker's master, "" if there is none.
func (r *Route) MasterOf(broker string) string { return r.Brokers[broker].Master() }

// Static reports whether the topic is static. Its queues are numbered across all brokers and can
// move between them, so their Broker is a name that no broker has; see [Route.Host].
func (r *Route) Static() bool { return r.hosts != nil }

// Host returns the name of the broker that has a queue now, "" if none does.
func (r *Route) Host(broker string, id int32) string {
	if r.hosts == nil {
		return broker
	}
	return r.hosts[Queue{r.Topic, broker, id}]
}

// BrokerNames returns the names of the brokers, sorted.
func (r *Route) BrokerNames() []string {
	names := make([]string, 0, len(r.Brokers))
	for n := range r.Brokers {
		names = append(names, n)
	}
	slices.Sort(names)
	return names
}

// activeMaster is like MasterOf, but returns "" for a broker that is away.
func (r *Route) activeMaster(broker string) string {
	if _, away := r.away[broker]; away {
		return ""
	}
	return r.MasterOf(broker)
}

// ListsMaster reports whether the name servers list a master at addr.
func (r *Route) ListsMaster(addr string) bool {
	return slices.ContainsFunc(r.BrokerNames(), func(broker string) bool { return r.activeMaster(broker) == addr })
}

// keepAway keeps a broker of the previous route that the name servers no longer list, if it does
// not answer either and has not been away for longer than limit. It is probably being
// restarted, and consumers need not give up its queues.
func (r *Route) keepAway(before *Route, now time.Time, limit time.Duration, silent func(addr string) bool) {
	for name, b := range before.Brokers {
		if _, listed := r.Brokers[name]; listed || !silent(b.Any(MasterID)) {
			continue
		}
		since, ok := before.away[name]
		if !ok {
			since = now
		}
		if now.Sub(since) >= limit {
			continue
		}
		if r.away == nil {
			r.away = make(map[string]time.Time)
		}
		r.away[name] = since
		r.Brokers[name] = b
		ofBroker := func(q Queue) bool { return q.Broker == name }
		for _, q := range before.Readable {
			if ofBroker(q) {
				r.Readable = append(r.Readable, q)
			}
		}
		if slices.ContainsFunc(before.Publish, ofBroker) || slices.Contains(before.Masterless, name) {
			r.Masterless = append(r.Masterless, name)
		}
	}
	if r.away != nil {
		slices.SortFunc(r.Readable, compareQueues)
		slices.Sort(r.Masterless)
		if r.Listed != nil {
			r.Listed = withPlaces(r.Listed, before.Listed, func(name string) bool { return !r.away[name].IsZero() })
		}
	}
}

// withPlaces returns a copy of listed with the kept names of before, each behind the one that it followed there.
func withPlaces(listed, before []string, kept func(name string) bool) []string {
	listed = slices.Clone(listed)
	next := 0
	for _, name := range before {
		if i := slices.Index(listed, name); i >= 0 {
			next = i + 1
		} else if kept(name) {
			listed = slices.Insert(listed, next, name)
			next++
		}
	}
	return listed
}

// Registered returns a copy without the brokers that are only kept while they are away.
func (r *Route) Registered() *Route {
	c := r.clone()
	away := func(name string) bool { return !r.away[name].IsZero() }
	maps.DeleteFunc(c.Brokers, func(name string, _ Broker) bool { return away(name) })
	if c.away = nil; len(r.away) > 0 {
		c.Readable = slices.DeleteFunc(slices.Clone(r.Readable), func(q Queue) bool { return away(q.Broker) })
		c.Listed, c.Masterless = slices.DeleteFunc(slices.Clone(r.Listed), away), slices.DeleteFunc(slices.Clone(r.Masterless), away)
	}
	return c
}

// clone returns a copy that can be published.
func (r *Route) clone() *Route {
	c := *r
	c.Brokers, c.away = maps.Clone(r.Brokers), maps.Clone(r.away)
	c.retired, c.closed = nil, nil
	return &c
}

func compareQueues(a, b Queue) int {
	if c := strings.Compare(a.Broker, b.Broker); c != 0 {
		return c
	}
	return int(a.ID) - int(b.ID)
}

// equal compares everything except the version, Since and the order of Listed.
func (r *Route) equal(o *Route) bool {
	if o == nil || r.Topic != o.Topic || r.Proxied != o.Proxied || (r.Listed == nil) != (o.Listed == nil) || !maps.Equal(r.hosts, o.hosts) || !slices.Equal(r.Publish, o.Publish) || !slices.Equal(r.Readable, o.Readable) || !slices.Equal(r.Masterless, o.Masterless) || len(r.Brokers) != len(o.Brokers) {
		return false
	}
	if !r.sameKeys(o) {
		return false
	}
	for name, b := range r.Brokers {
		c, ok := o.Brokers[name]
		if !ok || b.Cluster != c.Cluster || len(b.Addrs) != len(c.Addrs) {
			return false
		}
		for id, a := range b.Addrs {
			if c.Addrs[id] != a {
				return false
			}
		}
	}
	return true
}
