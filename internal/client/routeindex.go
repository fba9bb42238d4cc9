package client

import (
	"context"
	"time"
)

// routeIndex finds topics by their brokers, so that a change of one route does not scan all
// others. routeCache.mu guards it.
type routeIndex struct {
	servers topicsBy[listing]
	leaders topicsBy[leader]
}

// listing is an address in a route.
type listing struct {
	addr               string
	master, replicated bool
}

// leader is a broker with the address of its master, "" if it has none.
type leader struct{ broker, master string }

type topicsBy[K comparable] map[K]map[string]struct{}

func (m topicsBy[K]) set(key K, topic string, has bool) {
	switch topics := m[key]; {
	case has && topics == nil:
		m[key] = map[string]struct{}{topic: {}}
	case has:
		topics[topic] = struct{}{}
	default:
		if delete(topics, topic); len(topics) == 0 {
			delete(m, key)
		}
	}
}

// set adds or removes a route.
func (x *routeIndex) set(rt *Route, has bool) {
	for name, b := range rt.Brokers {
		x.leaders.set(leader{name, rt.activeMaster(name)}, rt.Topic, has)
		for id, addr := range b.Addrs {
			x.servers.set(listing{addr, id == MasterID, b.Replicated()}, rt.Topic, has)
		}
	}
}

// addrs returns the addresses in all routes that match, each with one of its topics.
func (c *routeCache) addrs(match func(listing) bool) map[string]string {
	found := make(map[string]string)
	c.mu.Lock()
	defer c.mu.Unlock()
	for s, topics := range c.index.servers {
		if !match(s) {
			continue
		}
		for topic := range topics {
			found[s.addr] = topic
			break
		}
	}
	return found
}

// outdatedBy is called when a route has got another master. It reports whether that is the first
// such route, and returns the topics that have a different master, unless they are being refreshed.
func (c *routeCache) outdatedBy(now leader) (topics []string, first bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if first = len(c.index.leaders[now]) == 1; !first && len(c.backlog) > 0 {
		return nil, false
	}
	for l, set := range c.index.leaders {
		if l.broker == now.broker && l != now {
			for topic := range set {
				topics = append(topics, topic)
			}
		}
	}
	return topics, first
}

// backlogged reports whether many outdated routes are waiting for their refresh.
func (c *routeCache) backlogged() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.backlog) >= backlogStep
}

// dormantAfter is how long a route that nobody uses is still refreshed.
const dormantAfter = 5 * time.Minute

// Use notes that a route is in use. It returns false if the route is dormant, and so may be of any age.
// [Runtime.Route] then refreshes it.
func (r *Runtime) Use(rt *Route) bool {
	if rt.unused == nil || rt.unused.Load() == 0 {
		return true
	}
	if r.dormant(rt.unused.Load()) {
		return false
	}
	rt.unused.Store(0)
	return true
}

// wake refreshes a dormant route. Brokers must stay usable while the name servers are down, so it
// waits only for the attempt timeout.
func (r *Runtime) wake(ctx context.Context, rt *Route) *Route {
	ctx, cancel := context.WithTimeout(ctx, min(r.cfg.AttemptTimeout, r.limitFor(ctx)/2))
	defer cancel()
	_, _ = r.FetchRoute(ctx, rt.Topic)
	rt.unused.Store(0)
	rt, _ = r.routes.get(rt.Topic)
	return rt
}

func (r *Runtime) dormant(unused int64) bool {
	return unused > 1 && time.Duration(unused-1)*r.cfg.RouteRefresh >= dormantAfter
}

// routesInUse is called once for each periodic refresh, and returns its topics. A producer of
// transactions needs all its routes, because brokers only ask those whose heartbeats they get.
func (r *Runtime) routesInUse() (topics []string) {
	subscribed, all := r.subscribed(), r.members.snapshot().checks
	for topic, rt := range r.routes.all {
		if all || subscribed[topic] || !r.dormant(rt.unused.Add(1)) {
			topics = append(topics, topic)
		}
	}
	return topics
}

// topicAt returns a topic that has a broker at addr, "" if there is none.
func (r *Runtime) topicAt(addr string) string {
	return r.routes.addrs(func(s listing) bool { return s.addr == addr })[addr]
}

// topicLedBy returns a topic that has a master with replicas at addr, "" if there is none.
func (r *Runtime) topicLedBy(addr string) string { return r.replicatedMasters()[addr] }

// replicatedMasters returns the masters that have replicas, each with one of their topics.
func (r *Runtime) replicatedMasters() map[string]string {
	return r.routes.addrs(func(s listing) bool { return s.master && s.replicated })
}

// Replicated reports whether a broker has replicas in the known route of a topic.
func (r *Runtime) Replicated(topic, broker string) bool {
	rt, ok := r.CachedRoute(topic)
	return ok && rt.Brokers[broker].Replicated()
}
