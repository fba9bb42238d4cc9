package broker

import (
	"slices"

	"github.com/gorocketmq/rocketmq/internal/broker/clients"
	"github.com/gorocketmq/rocketmq/internal/broker/store"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// The state of a broker, for its own process.

// Addr returns the host:port under which clients reach the broker.
func (b *Broker) Addr() string { return b.addr }

// Name returns the name of the broker.
func (b *Broker) Name() string { return b.cfg.Name }

// Store returns the message store, for reading messages without a client. It must not be
// used after the broker was closed.
func (b *Broker) Store() *store.Store { return b.store }

// Topic returns a topic's configuration.
func (b *Broker) Topic(name string) (wire.TopicConfig, bool) {
	if t := b.topics.Lookup(name); t != nil {
		return t.TopicConfig, true
	}
	return wire.TopicConfig{}, false
}

// Topics returns the names of all topics, including system topics, sorted.
func (b *Broker) Topics() []string { return b.topics.Names() }

// Group returns a consumer group's configuration.
func (b *Broker) Group(name string) (wire.SubscriptionGroup, bool) {
	if g := b.groups.Lookup(name); g != nil {
		return *g, true
	}
	return wire.SubscriptionGroup{}, false
}

// Offset returns a group's committed offset of a queue.
func (b *Broker) Offset(group, topic string, queueID int32) (int64, bool) {
	return b.offsets.Offset([]byte(group), []byte(topic), queueID)
}

// Members returns the members of a consumer group, sorted by client id.
func (b *Broker) Members(group string) []clients.Client {
	g, _ := b.clients.Group(group)
	return g.Members
}

// Held returns the number of pulls and POPs that wait for messages.
func (b *Broker) Held() int { return b.polls.Len() + b.pop.Waiting() }

// ConsumerGroups returns the consumer groups that have members or offsets, sorted.
func (b *Broker) ConsumerGroups() []string {
	return slices.DeleteFunc(b.groups.Names(), func(name string) bool {
		_, online := b.clients.Group(name)
		return !online && len(b.offsets.Topics(name)) == 0
	})
}

// ConsumerGroup returns the state of a consumer group, or false if it has no members.
func (b *Broker) ConsumerGroup(name string) (clients.Group, bool) { return b.clients.Group(name) }

// ReleasePops answers all POPs that wait for messages, as if their time were up.
func (b *Broker) ReleasePops() { b.pop.ExpireWaits() }

// ReleasePulls answers the pulls of a group that wait for messages of a topic, as if their time
// were up. The next pulls commit offsets that consumers would otherwise commit seconds later.
func (b *Broker) ReleasePulls(group, topic string) { b.polls.Expire(topic, group) }
