package client

import (
	"cmp"
	"slices"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// makeRoute reads a name server's answer, as MQClientInstance does in
// topicRouteData2TopicPublishInfo and topicRouteData2TopicSubscribeInfo.
func makeRoute(topic string, d *wire.RouteData) *Route {
	rt := &Route{Topic: topic, Brokers: make(map[string]Broker, len(d.Brokers))}
	for _, b := range d.Brokers {
		addrs := make(map[int64]string, len(b.Addrs))
		for id, a := range b.Addrs {
			if a != "" {
				addrs[id] = a
			}
		}
		if len(addrs) > 0 {
			rt.Brokers[b.BrokerName] = Broker{Name: b.BrokerName, Cluster: b.Cluster, Addrs: addrs}
		}
	}
	if len(d.Static) > 0 {
		rt.addStaticQueues(d.Static)
		rt.Keyed = rt.Publish
		return rt
	}
	acting := actingMasters(d)
	for _, q := range d.Queues {
		b, ok := rt.Brokers[q.BrokerName]
		if !ok {
			continue
		}
		if d.OrderTopicConf == "" {
			rt.Listed = append(rt.Listed, q.BrokerName)
		}
		if q.Perm&wire.PermRead != 0 {
			rt.Readable = appendQueues(rt.Readable, topic, q.BrokerName, int(q.ReadQueues))
		}
		switch {
		case q.Perm&wire.PermWrite == 0 && acting[q.BrokerName] && q.WriteQueues > 0:
			rt.Masterless = append(rt.Masterless, q.BrokerName)
		case q.Perm&wire.PermWrite == 0 || d.OrderTopicConf != "":
		case b.Master() != "":
			rt.Publish = appendQueues(rt.Publish, topic, q.BrokerName, int(q.WriteQueues))
		case q.WriteQueues > 0:
			rt.Masterless = append(rt.Masterless, q.BrokerName)
		}
	}
	if d.OrderTopicConf != "" {
		rt.Publish = orderQueues(rt, d)
	} else {
		slices.SortFunc(rt.Publish, compareQueues)
	}
	slices.SortFunc(rt.Readable, compareQueues)
	slices.Sort(rt.Masterless)
	rt.setKeyed(d.Queues)
	return rt
}

// setKeyed sets Keyed to Publish and the queues of brokers of which only replicas are listed.
func (r *Route) setKeyed(all []wire.QueueData) {
	r.Keyed, r.KeyedListed = r.Publish, r.Listed
	if len(r.Masterless) == 0 || r.Listed == nil {
		return
	}
	r.Keyed = slices.Clone(r.Publish)
	for _, q := range all {
		if slices.Contains(r.Masterless, q.BrokerName) {
			r.Keyed = appendQueues(r.Keyed, r.Topic, q.BrokerName, int(q.WriteQueues))
		}
	}
	slices.SortFunc(r.Keyed, compareQueues)
}

// actingMasters returns the brokers whose listed master may be a replica that acts for it
// (enableSlaveActingMaster). Name servers then move the first replica to id 0, and make its queues
// read-only.
func actingMasters(d *wire.RouteData) map[string]bool {
	acting := make(map[string]bool)
	for _, b := range d.Brokers {
		if b.EnableActingMaster && b.Addrs[MasterID+1] == "" {
			acting[b.BrokerName] = true
		}
	}
	return acting
}

// addStaticQueues adds the queues of a static topic, named and ordered as in Java's client. If two
// brokers claim a queue, the later epoch counts. A queue stays in Publish while it has no master,
// because the purpose of a static topic is that keys never change their queue.
func (r *Route) addStaticQueues(mappings []wire.QueueMapping) {
	slices.SortStableFunc(mappings, func(a, b wire.QueueMapping) int { return cmp.Compare(a.Epoch, b.Epoch) })
	r.hosts = make(map[Queue]string)
	totals := make(map[string]int32)
	for _, m := range mappings {
		name := wire.StaticBrokerName(m.Scope)
		totals[name] = max(totals[name], m.Total)
		for _, id := range m.QueueIDs {
			r.hosts[Queue{r.Topic, name, id}] = m.BrokerName
		}
	}
	for name, total := range totals {
		r.Readable = appendQueues(r.Readable, r.Topic, name, int(total))
	}
	slices.SortFunc(r.Readable, compareQueues)
	r.Publish = r.Readable
}

func appendQueues(dst []Queue, topic, broker string, n int) []Queue {
	n = min(n, maxQueues)
	for i := range n {
		dst = append(dst, Queue{topic, broker, int32(i)})
	}
	return dst
}

// orderQueues reads "broker-a:4;broker-b:4", which fixes the queues of ordered
// topics whatever brokers are up. They stay in the order of the configuration, as
// in Java: sharding keys go by their place. A queue whose broker has no master
// cannot be sent to; it stays in the list so that keys keep their queue.
func orderQueues(rt *Route, d *wire.RouteData) []Queue {
	var qs []Queue
	for broker, n := range d.OrderQueues() {
		qs = appendQueues(qs, rt.Topic, broker, n)
	}
	return qs
}
