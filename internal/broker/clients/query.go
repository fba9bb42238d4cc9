package clients

import (
	"cmp"
	"maps"
	"slices"
)

// Find returns a group's subscription of a topic, or nil, and reports whether the group
// broadcasts and has members. It does not allocate.
func (m *Manager) Find(group, topic []byte) (s *Subscription, broadcasting, online bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	g := m.consumers[string(group)]
	if g == nil {
		return nil, false, false
	}
	return g.subs[string(topic)], g.model == "BROADCASTING", true
}

// Group returns a consumer group, or false if it has no members.
func (m *Manager) Group(name string) (Group, bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	g := m.consumers[name]
	if g == nil {
		return Group{}, false
	}
	out := Group{Name: name, ConsumeType: g.typ, Model: g.model, From: g.from, Members: sortedClients(g.members)}
	for _, s := range g.subs {
		out.Subscriptions = append(out.Subscriptions, s)
	}
	slices.SortFunc(out.Subscriptions, func(a, b *Subscription) int { return cmp.Compare(a.Topic, b.Topic) })
	return out, true
}

// ConsumerIDs returns the distinct client ids of a consumer group, sorted. All members need
// the same list to agree on who consumes which queue.
func (m *Manager) ConsumerIDs(group string) []string {
	m.mu.RLock()
	defer m.mu.RUnlock()
	g := m.consumers[group]
	if g == nil {
		return nil
	}
	ids := make([]string, 0, len(g.members))
	for _, c := range g.members {
		ids = append(ids, c.ID)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// Member returns the member of a group with the given client id. If several connections have
// that id, it returns the one with the latest heartbeat.
func (m *Manager) Member(group, id string) (Client, bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	g := m.consumers[group]
	if g == nil {
		return Client{}, false
	}
	var best *Client
	for _, c := range g.members {
		if c.ID == id && (best == nil || c.Updated.After(best.Updated)) {
			best = c
		}
	}
	if best == nil {
		return Client{}, false
	}
	return *best, true
}

// Producers returns the members of a producer group, sorted by client id.
func (m *Manager) Producers(group string) []Client {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return sortedClients(m.producers[group])
}

// ProducerGroups returns the names of the producer groups that have members, sorted.
func (m *Manager) ProducerGroups() []string {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return slices.Sorted(maps.Keys(m.producers))
}

// Sender returns the newest connection of a client that has a producer, or nil.
func (m *Manager) Sender(id []byte) Conn {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if list := m.senders[string(id)]; len(list) > 0 {
		return list[len(list)-1]
	}
	return nil
}

// Groups returns the names of the consumer groups that have members, sorted.
func (m *Manager) Groups() []string {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return slices.Sorted(maps.Keys(m.consumers))
}

// Subscribers returns the consumer groups with members that subscribe to a topic, sorted.
func (m *Manager) Subscribers(topic string) []string {
	m.mu.RLock()
	defer m.mu.RUnlock()
	var names []string
	for name, g := range m.consumers {
		if g.subs[topic] != nil {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
