package broker

import (
	"github.com/gorocketmq/rocketmq/internal/broker/clients"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// What groups use: GET_ALL_PRODUCER_INFO (328), QUERY_TOPICS_BY_CONSUMER (343),
// QUERY_SUBSCRIPTION_BY_CONSUMER (345).
//
// Fields read: those of wire.SubscriptionGroupRequest (343) and wire.GroupTopicRequest (345).
//
// Answers: 0, also for an unknown group; 1 malformed.

func (b *Broker) handleAllProducers(r *remoting.Request) {
	body := wire.ProducerTable{Groups: map[string][]wire.ProducerInfo{}}
	for _, group := range b.clients.ProducerGroups() {
		members := b.clients.Producers(group)
		for i, c := range clients.Connections(members) {
			body.Groups[group] = append(body.Groups[group], wire.ProducerInfo{Connection: c, LastHeartbeat: members[i].Updated.UnixMilli()})
		}
	}
	r.Reply(wire.RespSuccess, "", nil, body.AppendJSON(nil))
}

func (b *Broker) handleGroupTopics(r *remoting.Request) {
	var req wire.SubscriptionGroupRequest
	if malformed(r, req.DecodeExt(r.Frame())) {
		return
	}
	body := wire.TopicList{Topics: b.offsets.Topics(req.Group), BrokerAddr: b.addr}
	r.Reply(wire.RespSuccess, "", nil, body.AppendJSON(nil))
}

func (b *Broker) handleGroupSubscription(r *remoting.Request) {
	var req wire.GroupTopicRequest
	if malformed(r, req.DecodeExt(r.Frame())) {
		return
	}
	body := wire.GroupSubscription{Group: req.Group, Topic: req.Topic, Subscription: b.subscriptionOf(req.Group, req.Topic)}
	r.Reply(wire.RespSuccess, "", nil, body.AppendJSON(nil))
}

// subscriptionOf returns what the members of a group want from a topic, or nil.
func (b *Broker) subscriptionOf(group, topic string) *wire.Subscription {
	if s, _, _ := b.clients.Find([]byte(group), []byte(topic)); s != nil {
		return &s.Subscription
	}
	return nil
}
