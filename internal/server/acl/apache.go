package acl

import (
	"bytes"
	"cmp"

	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// What Apache 5.3.3 demands, for [Settings.LikeApache]. It checks nothing for requests that are missing here.
var apacheRules = map[int32]rule{
	wire.ReqGetRouteInfoByTopic: apacheRoute, // only at its proxy

	// Producers.
	wire.ReqSendMessage:            apacheSend("topic", "group"), // not producerGroup, so the topic decides
	wire.ReqSendMessageV2:          apacheSend("b", "a"),
	wire.ReqSendBatchMessage:       apacheSend("b", "a"),
	wire.ReqRecallMessage:          apacheTopic(Pub),
	wire.ReqEndTransaction:         apacheTopic(Pub),
	wire.ReqResumeCheckHalfMessage: needs(Update, topicField),

	// Consumers.
	wire.ReqPullMessage:                apacheConsumer(Sub),
	wire.ReqQueryConsumerOffset:        apacheConsumer(Sub | Get),
	wire.ReqUpdateConsumerOffset:       apacheConsumer(Sub | Update),
	wire.ReqHeartBeat:                  body(wire.DecodeHeartbeat, apacheHeartbeat),
	wire.ReqLockBatchMQ:                body(wire.DecodeLockBody, apacheLock),
	wire.ReqUnlockBatchMQ:              body(wire.DecodeLockBody, apacheLock),
	wire.ReqConsumerSendMsgBack:        needs(Sub, groupField),
	wire.ReqUnregisterClient:           needs(Sub, consumerField),
	wire.ReqGetConsumerListByGroup:     needs(Sub|Get, consumerField),
	wire.ReqPopMessage:                 needs(Sub, consumerField, topicField),
	wire.ReqAckMessage:                 needs(Sub, consumerField, topicField),
	wire.ReqChangeMessageInvisibletime: needs(Sub, consumerField, topicField),
	wire.ReqNotification:               needs(Sub, consumerField, topicField),
	wire.ReqPeekMessage:                needs(Sub, topicField, consumerField),
	wire.ReqPollingInfo:                needs(Get, consumerField, topicField),

	// Messages.
	wire.ReqQueryMessage:           apacheTopic(Sub | Get),
	wire.ReqViewMessageByID:        needs(Get, topicField),
	wire.ReqConsumeMessageDirectly: needs(Sub, consumerField, topicField),

	// Topics.
	wire.ReqUpdateAndCreateTopic:    needs(Create, topicField),
	wire.ReqDeleteTopicInBroker:     needs(Delete, topicField),
	wire.ReqGetTopicConfig:          needs(Get, topicField),
	wire.ReqGetTopicStatsInfo:       needs(Get, topicField),
	wire.ReqGetMinOffset:            needs(Get, topicField),
	wire.ReqGetMaxOffset:            needs(Get, topicField),
	wire.ReqSearchOffsetByTimestamp: needs(Get, topicField),
	wire.ReqGetEarliestMsgStoretime: needs(Get, topicField),
	wire.ReqQueryTopicConsumeByWho:  needs(Get, topicField),
	wire.ReqQueryConsumeQueue:       needs(Get, topicField, consumerField),

	// Groups.
	wire.ReqDeleteSubscriptiongroup:         needs(Delete, nameField{Group, "groupName"}),
	wire.ReqInvokeBrokerToResetOffset:       needs(Update, groupField, topicField),
	wire.ReqUpdateAndGetGroupForbidden:      needs(Update, groupField, topicField),
	wire.ReqCloneGroupOffset:                needs(Update, nameField{Group, "destGroup"}, topicField),
	wire.ReqGetSubscriptiongroupConfig:      needs(Get, groupField),
	wire.ReqQueryTopicsByConsumer:           needs(Get, groupField),
	wire.ReqQuerySubscriptionByConsumer:     needs(Get, groupField, topicField),
	wire.ReqInvokeBrokerToGetConsumerStatus: needs(Get, topicField, groupField),
	wire.ReqQueryConsumeTimeSpan:            needs(Get, topicField, groupField),
	wire.ReqGetConsumerConnectionList:       needs(Get, consumerField),
	wire.ReqGetConsumerRunningInfo:          needs(Get, consumerField),
	wire.ReqGetConsumeStats:                 both(needs(Get, consumerField, topicField), apacheTopicList),

	// The cluster. Changes need a super user here anyway.
	wire.ReqGetBrokerConsumeStats:     apacheCluster,
	wire.ReqGetProducerConnectionList: apacheCluster,
	wire.ReqGetAllProducerInfo:        apacheCluster,
	wire.ReqViewBrokerStatsData:       apacheCluster,
	wire.ReqAuthGetUser:               apacheCluster,
	wire.ReqAuthGetACL:                apacheCluster,
}

// nameField is a header field that names a resource.
type nameField struct {
	kind Kind
	key  string
}

var (
	topicField    = nameField{Topic, "topic"}
	groupField    = nameField{Group, "group"}
	consumerField = nameField{Group, "consumerGroup"}
)

// authorizeAsApache returns nil for requests of the gRPC proxy, which are not those of its clients.
func (e *Engine) authorizeAsApache(c Caller, f *wire.Frame) *Denial {
	if d := refusedToAll(e.settings.Release, f); d != nil {
		return d
	}
	check := apacheRules[f.Code]
	if check == nil || c.Super() || bytes.HasPrefix(field(f, tokenField), []byte(proxiedPrefix)) {
		return nil
	}
	return check(request{c, f, e.cluster})
}

// refusedToAll returns the denial of a request that a release does not even allow its super users.
func refusedToAll(imitated release.Release, f *wire.Frame) *Denial {
	switch {
	case f.Code == wire.ReqPullMessage && !imitated.Has(release.ToolsPullRetries):
		topic := f.Text("topic")
		if wire.IsRetryTopic(topic) && topic != wire.RetryTopic(f.Text("consumerGroup")) {
			return &Denial{Action: Sub, Resource: Resource{Topic, []byte(topic)}.String(), reason: "it is the retry topic of another group"}
		}
	case f.Code == wire.ReqHeartBeat && !imitated.Has(release.EmptyHeartbeats):
		hb, err := wire.DecodeHeartbeat(f.Body)
		if err == nil && len(hb.Producers)+len(hb.Consumers) == 0 {
			return &Denial{Action: Sub, reason: "the request names no resource"}
		}
	}
	return nil
}

// literally is like [Caller.Check] without special names.
func (r request) literally(a Action, kind Kind, name []byte) *Denial {
	res := Resource{kind, name}
	if r.user.entries.allow(a, res, r.from) {
		return nil
	}
	d := &Denial{Action: a, Resource: res.String(), reason: "no matched policies"}
	if r.user.entries.find(a, res, r.from) != nil {
		d.reason = "the decision is deny"
	}
	return d
}

// owner checks a resource, or the group in place of a retry topic. The rest of the name counts as the
// group, even in the retry topics of POP.
func (r request) owner(a Action, kind Kind, name []byte) *Denial {
	if group, ok := bytes.CutPrefix(name, []byte(wire.RetryPrefix)); ok {
		kind, name = Group, group
	}
	return r.literally(a, kind, name)
}

func (r request) unlessRetry(a Action, topic string) *Denial {
	if wire.IsRetryTopic(topic) {
		return nil
	}
	return r.literally(a, Topic, []byte(topic))
}

// needs checks those of the fields that a request has. An empty field of a binary header is absent.
func needs(a Action, fields ...nameField) rule {
	return func(r request) *Denial {
		return firstDenial(fields, func(f nameField) *Denial {
			name, ok := r.Lookup(f.key)
			if !ok || len(name) == 0 && r.Encoding == wire.Binary {
				return nil
			}
			return r.owner(a, f.kind, name)
		})
	}
}

// apacheTopic makes no exception for retry topics. Clients of 4.x leave the topic out of some requests.
func apacheTopic(a Action) rule {
	return func(r request) *Denial {
		if topic := field(r.Frame, "topic"); len(topic) > 0 {
			return r.literally(a, Topic, topic)
		}
		return nil
	}
}

func apacheCluster(r request) *Denial { return r.literally(Get, Cluster, r.cluster.Name) }

func apacheRoute(r request) *Denial {
	if wire.IsRetryTopic(r.Text("topic")) {
		return r.owner(Sub|Get, Topic, field(r.Frame, "topic"))
	}
	return r.literally(Pub|Sub|Get, Topic, field(r.Frame, "topic"))
}

func apacheTopicList(r request) *Denial {
	topics := bytes.FieldsFunc(field(r.Frame, "topicList"), func(c rune) bool { return c == ';' })
	return firstDenial(topics, func(topic []byte) *Denial { return r.owner(Get, Topic, topic) })
}

// apacheSend treats the producer group of a copy to a retry topic as a consumer group.
func apacheSend(topicKey, groupKey string) rule {
	return func(r request) *Denial {
		if topic := r.Text(topicKey); wire.IsRetryTopic(topic) {
			return r.owner(Sub, Group, []byte(cmp.Or(r.Text(groupKey), topic)))
		}
		return r.literally(Pub, Topic, field(r.Frame, topicKey))
	}
}

func apacheConsumer(a Action) rule {
	return func(r request) *Denial {
		return cmp.Or(r.unlessRetry(a, r.Text("topic")), r.owner(a, Group, field(r.Frame, "consumerGroup")))
	}
}

func apacheHeartbeat(r request, hb wire.Heartbeat) *Denial {
	return firstDenial(hb.Consumers, func(c wire.ConsumerData) *Denial {
		return cmp.Or(r.owner(Sub, Group, []byte(c.Group)),
			firstDenial(c.Subscriptions, func(s wire.Subscription) *Denial { return r.unlessRetry(Sub, s.Topic) }))
	})
}

func apacheLock(r request, b wire.LockBody) *Denial {
	return cmp.Or(r.owner(Sub, Group, []byte(b.Group)),
		firstDenial(b.Queues, func(q wire.MessageQueue) *Denial { return r.unlessRetry(Sub, q.Topic) }))
}

// apacheRejection returns Apache's remark for credentials that are not valid. Unlike ours, it tells
// strangers which users exist.
func apacheRejection(why error, user string) string {
	switch why {
	case errUnsigned:
		return "username cannot be null."
	case errUnknown:
		return wire.SubjectPrefix + user + " is not found."
	case errDisabled:
		return wire.SubjectPrefix + user + " is disabled."
	}
	return "check signature failed."
}
