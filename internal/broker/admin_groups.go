package broker

import (
	"errors"
	"fmt"
	"slices"

	"github.com/gorocketmq/rocketmq/internal/broker/clients"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Groups: UPDATE_AND_CREATE_SUBSCRIPTIONGROUP (200), GET_CONSUMER_CONNECTION_LIST (203),
// GET_PRODUCER_CONNECTION_LIST (204), DELETE_SUBSCRIPTIONGROUP (207),
// UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST (225), QUERY_TOPIC_CONSUME_BY_WHO (300),
// GET_SUBSCRIPTIONGROUP_CONFIG (352).
//
// Read: the body of 200 and 225, the fields of the wire headers for the others.
//
// Answers: 0; 1 malformed, 200 and 225: attributes, 204: no members; 26 352: no such group; 29 invalid
// group name or too many retry queues; 206 203: no members.
//
// 207 accepts both cleanOffset (5.x) and removeOffset (4.9).

func (b *Broker) handlePutGroup(r *remoting.Request) {
	g, err := wire.DecodeSubscriptionGroup(r.Frame().Body)
	if malformed(r, err) {
		return
	}
	b.replyGroupsPut(r, g)
}

func (b *Broker) handlePutGroups(r *remoting.Request) {
	list, err := wire.DecodeSubscriptionGroupList(r.Frame().Body)
	if malformed(r, err) {
		return
	}
	b.replyGroupsPut(r, list.Groups...)
}

// replyGroupsPut creates or replaces groups and answers the request.
func (b *Broker) replyGroupsPut(r *remoting.Request, list ...wire.SubscriptionGroup) {
	for i := range list {
		if err := b.applyGroupAttributes(&list[i]); err != nil {
			r.Reply(wire.RespSystemError, err.Error(), nil, nil)
			return
		}
	}
	if err := b.PutGroup(list...); unconfirmed(r, err) {
		return
	} else if err != nil {
		r.Reply(wire.RespInvalidParameter, err.Error(), nil, nil)
		return
	}
	r.Reply(wire.RespSuccess, "", nil, nil)
}

// PutGroup creates or replaces each of the consumer groups, or none if one is invalid. It
// returns after they are saved.
func (b *Broker) PutGroup(list ...wire.SubscriptionGroup) error {
	for _, g := range list {
		if err := wire.ValidateGroup(g.Name); err != nil {
			return err
		}
		if g.RetryQueues > wire.MaxQueues {
			return fmt.Errorf("group %s with %d retry queues: at most %d are allowed", g.Name, g.RetryQueues, wire.MaxQueues)
		}
		if err := b.claimGroup(g.Name); err != nil {
			return err
		}
	}
	for _, g := range list {
		b.log.With("group", g.Name).Info("consumer group set", "consume", g.ConsumeEnable, "retries", g.RetryMaxTimes)
		b.groups.Put(g)
	}
	return b.saveNow(b.ctx, b.groups)
}

func (b *Broker) handleGroupConfig(r *remoting.Request) {
	var req wire.SubscriptionGroupRequest
	if malformed(r, req.DecodeExt(r.Frame())) {
		return
	}
	g := b.groups.Lookup(req.Group)
	if g == nil {
		r.Reply(wire.RespSubscriptionGroupNotExist, "No group in this broker. group: "+req.Group, nil, nil)
		return
	}
	r.Reply(wire.RespSuccess, "", nil, g.AppendJSON(nil))
}

func (b *Broker) handleDeleteGroup(r *remoting.Request) {
	var req wire.DeleteGroupRequest
	if malformed(r, req.DecodeExt(r.Frame())) {
		return
	}
	if b.groups.Delete(req.Group) {
		b.log.With("group", req.Group).Info("consumer group deleted")
	}
	b.releaseGroup(req.Group)
	b.pop.GroupDeleted(req.Group)
	if req.CleanOffset && b.cfg.Has(release.DeletesOffsets) {
		b.offsets.RemoveGroup(req.Group)
		b.pop.OffsetsRemoved(req.Group)
	}
	if !unconfirmed(r, b.saveNow(b.ctx, b.groups, b.orders, b.offsets)) {
		r.Reply(wire.RespSuccess, "", nil, nil)
	}
}

func (b *Broker) handleConsumerConnections(r *remoting.Request) {
	var req wire.GroupRequest
	if malformed(r, req.DecodeExt(r.Frame())) {
		return
	}
	g, online := b.clients.Group(req.Group)
	if !online {
		r.Reply(wire.RespConsumerNotOnline, "the consumer group["+req.Group+"] not online", nil, nil)
		return
	}
	body := g.Describe()
	r.Reply(wire.RespSuccess, "", nil, body.AppendJSON(nil))
}

func (b *Broker) handleProducerConnections(r *remoting.Request) {
	var req wire.ProducerGroupRequest
	if malformed(r, req.DecodeExt(r.Frame())) {
		return
	}
	members := b.clients.Producers(req.Group)
	if len(members) == 0 {
		r.Reply(wire.RespSystemError, "the producer group["+req.Group+"] not exist", nil, nil)
		return
	}
	body := wire.ProducerConnection{Connections: clients.Connections(members)}
	r.Reply(wire.RespSuccess, "", nil, body.AppendJSON(nil))
}

func (b *Broker) handleTopicGroups(r *remoting.Request) {
	var req wire.TopicRequest
	if malformed(r, req.DecodeExt(r.Frame())) {
		return
	}
	names := append(b.clients.Subscribers(req.Topic), b.offsets.Groups(req.Topic)...)
	slices.Sort(names)
	body := wire.GroupList{Groups: slices.Compact(names)}
	r.Reply(wire.RespSuccess, "", nil, body.AppendJSON(nil))
}

// Keeping one group from reading one topic: UPDATE_AND_GET_GROUP_FORBIDDEN (353). Fields read:
// those of wire.GroupForbiddenRequest.
//
// Answers: 0 with the state, after a change is saved; 1 malformed, invalid name.
//
// Unlike Apache: the ban also holds for POP and for pulls that bring their own subscription, and
// lifting it leaves the group's other bans alone.

func (b *Broker) handleForbid(r *remoting.Request) {
	var req wire.GroupForbiddenRequest
	if malformed(r, req.DecodeExt(r.Frame())) || malformed(r, errors.Join(wire.ValidateGroup(req.Group), wire.ValidateTopic(req.Topic))) {
		return
	}
	if req.Change {
		b.groups.SetReadable(req.Group, req.Topic, req.Readable)
		b.log.With("group", req.Group, "topic", req.Topic).Info("permission of a consumer group set", "readable", req.Readable)
		if unconfirmed(r, b.saveNow(b.ctx, b.groups)) {
			return
		}
	}
	body := wire.GroupForbidden{Group: req.Group, Topic: req.Topic, Readable: b.groups.Readable(req.Group, req.Topic)}
	r.Reply(wire.RespSuccess, "", nil, body.AppendJSON(nil))
}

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
