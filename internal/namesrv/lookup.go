package namesrv

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// route returns the encoded route of a topic, or nil if no broker has the topic. The result
// is shared and must not be changed.
func (t *tables) route(topic string, strict bool) []byte {
	k := routeKey{topic, strict}
	t.mu.RLock()
	b := t.encoded[k]
	t.mu.RUnlock()
	if b != nil {
		return b
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	d, ok := t.routeData(topic)
	if !ok {
		return nil
	}
	if strict {
		b = d.AppendStrictJSON(nil)
	} else {
		b = d.AppendJSON(nil)
	}
	t.encoded[k] = b
	return b
}

// zoneRoute is like [tables.route], but leaves out brokers of other zones. Brokers without a
// zone belong to all zones.
func (t *tables) zoneRoute(topic, zone string) []byte {
	t.mu.RLock()
	defer t.mu.RUnlock()
	d, ok := t.routeData(topic)
	if !ok {
		return nil
	}
	d.Brokers = slices.DeleteFunc(d.Brokers, func(b wire.BrokerData) bool {
		return b.ZoneName != "" && b.ZoneName != zone
	})
	d.Queues = slices.DeleteFunc(d.Queues, func(q wire.QueueData) bool {
		return !slices.ContainsFunc(d.Brokers, func(b wire.BrokerData) bool { return b.BrokerName == q.BrokerName })
	})
	return d.AppendJSON(nil)
}

// routeData returns the route of a topic, or false if no broker has the topic. The result
// shares memory with the tables. The caller must hold mu.
func (t *tables) routeData(topic string) (*wire.RouteData, bool) {
	queues := t.topics[topic]
	d := &wire.RouteData{OrderTopicConf: t.order[topic]}
	for _, name := range inHashMapOrder(slices.Collect(maps.Keys(queues))) {
		d.Queues = append(d.Queues, queues[name])
		if b := t.brokers[name]; b != nil {
			d.Brokers = append(d.Brokers, *b)
		}
	}
	return d, len(d.Brokers) > 0
}

// inHashMapOrder sorts names as Java iterates over a HashMap with these keys, and returns them.
// Clients that do not sort a route's brokers choose the queue of a key by this order.
func inHashMapOrder(names []string) []string {
	buckets := uint32(16)
	for len(names) > int(buckets/4*3) {
		buckets *= 2
	}
	bucket := func(name string) uint32 {
		h := uint32(wire.JavaHash(name))
		return (h ^ h>>16) % buckets
	}
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(cmp.Compare(bucket(a), bucket(b)), cmp.Compare(a, b)) })
	return names
}

// clusterInfo returns all clusters with their brokers.
func (t *tables) clusterInfo() *wire.ClusterInfo {
	t.mu.RLock()
	defer t.mu.RUnlock()
	info := &wire.ClusterInfo{
		Brokers:  make(map[string]wire.BrokerData, len(t.brokers)),
		Clusters: make(map[string][]string, len(t.clusters)),
	}
	for name, b := range t.brokers {
		info.Brokers[name] = brokerData(b)
	}
	for c, names := range t.clusters {
		info.Clusters[c] = slices.Sorted(maps.Keys(names))
	}
	return info
}

// member returns the addresses of a broker name. There are none if the cluster does not have
// the name.
func (t *tables) member(cluster, name string) wire.BrokerData {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if b := t.brokers[name]; b != nil && b.Cluster == cluster {
		return brokerData(b)
	}
	return wire.BrokerData{Cluster: cluster, BrokerName: name}
}

// topicNames returns the names of the topics for which keep returns true, sorted. keep gets
// the queues of a topic by broker name.
func (t *tables) topicNames(keep func(map[string]wire.QueueData) bool) []string {
	t.mu.RLock()
	defer t.mu.RUnlock()
	out := make([]string, 0, len(t.topics))
	for topic, queues := range t.topics {
		if keep(queues) {
			out = append(out, topic)
		}
	}
	slices.Sort(out)
	return out
}

// clusterTopics returns the topics of a cluster.
func (t *tables) clusterTopics(cluster string) []string {
	return t.topicNames(func(queues map[string]wire.QueueData) bool {
		for name := range queues {
			if _, ok := t.clusters[cluster][name]; ok { // under mu: topicNames holds it
				return true
			}
		}
		return false
	})
}

// systemTopics returns the names of all clusters and brokers, which are topics, too, and the
// address of one broker, as in Apache.
func (t *tables) systemTopics() (names []string, addr string) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, c := range slices.Sorted(maps.Keys(t.clusters)) {
		names = append(names, c)
		names = append(names, slices.Sorted(maps.Keys(t.clusters[c]))...)
	}
	for _, name := range slices.Sorted(maps.Keys(t.brokers)) {
		addrs := t.brokers[name].Addrs
		return names, addrs[lowest(addrs)]
	}
	return names, ""
}

func (t *tables) brokerAddr(name string, id int64) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if b := t.brokers[name]; b != nil {
		return b.Addrs[id]
	}
	return ""
}

// waitBroker blocks until a broker is registered.
func (t *tables) waitBroker(ctx context.Context, name string, id int64) error {
	for {
		t.mu.Lock()
		if b := t.brokers[name]; b != nil && b.Addrs[id] != "" {
			t.mu.Unlock()
			return nil
		}
		if t.news == nil {
			t.news = make(chan struct{})
		}
		news := t.news
		t.mu.Unlock()
		select {
		case <-news:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
