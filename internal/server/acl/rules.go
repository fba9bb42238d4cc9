package acl

import "github.com/gorocketmq/rocketmq/internal/wire"

// inspect is enough to see the configuration and offsets of a topic or group: its producers and
// consumers need them.
const inspect = Pub | Sub | Get

// request is a request of an authenticated caller.
type request struct {
	Caller
	*wire.Frame
	cluster Resource
}

// rule returns nil if a request is allowed.
type rule func(request) *Denial

// isPublic reports whether a request needs no credentials. With these, clients find the brokers,
// whose users a name server may not know.
func isPublic(code int32) bool {
	return code == wire.ReqGetRouteInfoByTopic || code == wire.ReqGetBrokerClusterInfo
}

// listsForgotten reports whether a request asks which brokers are retired, which belongs to the list of brokers.
func listsForgotten(f *wire.Frame) bool {
	return f.Code == wire.ReqGetKvlistByNamespace && f.Text("namespace") == wire.NamespaceForgotten
}

// HasRule reports whether a request has a rule. Others need a super user. The tests of servers
// use it to find requests that were forgotten.
func HasRule(code int32) bool { return isPublic(code) || rules[code] != nil }

func (e *Engine) authorize(c Caller, f *wire.Frame) *Denial {
	if c.Super() {
		return nil
	}
	check := rules[f.Code]
	if check == nil {
		check = superOnly
	}
	return check(request{c, f, e.cluster})
}

// rules has the requests of brokers and name servers. Where a request does not name the topic of a message,
// the handler also calls [Caller.CheckMessage]; those are marked with "message".
var rules = map[int32]rule{
	// Producers.
	wire.ReqSendMessage:            send("topic", "properties"),
	wire.ReqSendReplyMessage:       send("topic", "properties"),
	wire.ReqSendMessageV2:          send("b", "i"),
	wire.ReqSendBatchMessage:       send("b", "i"),
	wire.ReqSendReplyMessageV2:     send("b", "i"),
	wire.ReqRecallMessage:          topic(Pub),
	wire.ReqEndTransaction:         anyUser, // message
	wire.ReqResumeCheckHalfMessage: anyUser, // message

	// Consumers.
	wire.ReqPullMessage:                pull,
	wire.ReqLitePullMessage:            pull,
	wire.ReqPopMessage:                 consumer(Sub),
	wire.ReqPopLiteMessage:             consumer(Sub),
	wire.ReqLiteSubscriptionCtl:        body(wire.DecodeLiteChanges, liteChanges),
	wire.ReqGetLiteTopicInfo:           parentTopic,
	wire.ReqPeekMessage:                consumer(Sub),
	wire.ReqNotification:               consumer(Sub),
	wire.ReqAckMessage:                 progress(Sub),
	wire.ReqChangeMessageInvisibletime: progress(Sub),
	wire.ReqUpdateConsumerOffset:       progress(Sub | Update),
	wire.ReqQueryConsumerOffset:        progress(Sub | Get | consuming),
	wire.ReqPollingInfo:                progress(Sub | Get),
	wire.ReqConsumerSendMsgBack:        group("group", Sub), // message
	wire.ReqBatchAckMessage:            body(wire.DecodeBatchAck, batchAck),
	wire.ReqHeartBeat:                  body(wire.DecodeHeartbeat, heartbeat),
	wire.ReqLockBatchMQ:                body(wire.DecodeLockBody, lock),
	wire.ReqUnlockBatchMQ:              body(wire.DecodeLockBody, lock),
	wire.ReqQueryAssignment:            body(wire.DecodeAssignmentRequest, assignment),
	wire.ReqSetMessageRequestMode:      body(wire.DecodeRequestMode, requestMode),
	wire.ReqGetConsumerListByGroup:     members,
	wire.ReqUnregisterClient:           anyUser, // only concerns its own connection
	wire.ReqCheckClientConfig:          anyUser,

	// Messages.
	wire.ReqQueryMessage:           query,                       // message
	wire.ReqViewMessageByID:        anyUser,                     // message
	wire.ReqConsumeMessageDirectly: group("consumerGroup", Sub), // message

	// Topics.
	wire.ReqUpdateAndCreateTopic:     topic(Create),
	wire.ReqUpdateAndCreateTopicList: body(wire.DecodeTopicConfigList, createTopics),
	wire.ReqDeleteTopicInBroker:      topic(Delete),
	wire.ReqDeleteTopicInNameServer:  topic(Delete),
	wire.ReqGetTopicConfig:           topic(inspect),
	wire.ReqGetTopicStatsInfo:        topic(inspect),
	wire.ReqGetMinOffset:             topic(inspect),
	wire.ReqGetMaxOffset:             topic(inspect),
	wire.ReqSearchOffsetByTimestamp:  topic(inspect),
	wire.ReqGetEarliestMsgStoretime:  topic(inspect),
	wire.ReqQueryTopicConsumeByWho:   topic(inspect),
	wire.ReqQueryConsumeQueue:        both(topic(inspect), each(Group, "consumerGroup", inspect)),
	wire.ReqGetAllTopicConfig:        overview(Topic),

	// Groups.
	wire.ReqUpdateAndCreateSubscriptiongroup: body(wire.DecodeSubscriptionGroup, createGroup),
	wire.ReqUpdateAndCreateGroupList:         body(wire.DecodeSubscriptionGroupList, createGroups),
	wire.ReqDeleteSubscriptiongroup:          group("groupName", Delete),
	wire.ReqInvokeBrokerToResetOffset:        both(group("group", Update), topic(Sub|Update)),
	wire.ReqUpdateAndGetGroupForbidden:       both(group("group", Update), topic(Update)),
	wire.ReqCloneGroupOffset:                 both(group("destGroup", Update), both(group("srcGroup", inspect), each(Topic, "topic", Sub|Update))),
	wire.ReqGetSubscriptiongroupConfig:       group("group", inspect),
	wire.ReqInvokeBrokerToGetConsumerStatus:  group("group", inspect),
	wire.ReqQueryTopicsByConsumer:            group("group", inspect),
	wire.ReqQuerySubscriptionByConsumer:      group("group", inspect),
	wire.ReqQueryConsumeTimeSpan:             both(group("group", inspect), topic(inspect)),
	wire.ReqGetConsumerConnectionList:        group("consumerGroup", inspect),
	wire.ReqGetConsumerRunningInfo:           group("consumerGroup", inspect),
	wire.ReqGetConsumeStats:                  both(group("consumerGroup", inspect), both(each(Topic, "topic", inspect), each(Topic, "topicList", inspect))),
	wire.ReqGetAllSubscriptiongroupConfig:    overview(Group),
	wire.ReqGetAllConsumerOffset:             overview(Group),
	wire.ReqGetAllMessageRequestMode:         overview(Group),
	wire.ReqGetBrokerConsumeStats:            overview(Group),

	// Lists of names.
	wire.ReqGetAllTopicListFromNameserver: anyUser,
	wire.ReqGetTopicsByCluster:            anyUser,
	wire.ReqGetSystemTopicListFromNS:      anyUser,
	wire.ReqGetSystemTopicListFromBroker:  anyUser,
	wire.ReqGetUnitTopicList:              anyUser,
	wire.ReqGetHasUnitSubTopicList:        anyUser,
	wire.ReqGetHasUnitSubUnunitTopicList:  anyUser,
	wire.ReqGetBrokerMemberGroup:          anyUser,

	// The cluster.
	wire.ReqGetBrokerConfig:           cluster(Get),
	wire.ReqGetBrokerRuntimeInfo:      cluster(Get),
	wire.ReqViewBrokerStatsData:       cluster(Get),
	wire.ReqGetProducerConnectionList: cluster(Get),
	wire.ReqGetAllProducerInfo:        cluster(Get),
	wire.ReqGetAllDelayOffset:         cluster(Get),
	wire.ReqGetTimerCheckPoint:        cluster(Get),
	wire.ReqGetTimerMetrics:           cluster(Get),
	wire.ReqGetBrokerHAStatus:         cluster(Get),
	wire.ReqGetElectionStatus:         cluster(Get),
	wire.ReqGetNameServerConfig:       cluster(Get),
	wire.ReqGetKVConfig:               cluster(Get),
	wire.ReqGetKvlistByNamespace:      cluster(Get),
	wire.ReqPutKVConfig:               cluster(Update),
	wire.ReqDeleteKVConfig:            cluster(Update),
	wire.ReqWipeWritePermOfBroker:     cluster(Update),
	wire.ReqAddWritePermOfBroker:      cluster(Update),
	wire.ReqCleanExpiredConsumeQueue:  cluster(Update),
	wire.ReqCleanUnusedTopic:          cluster(Update),
	wire.ReqDeleteExpiredCommitLog:    cluster(Update),
	wire.ReqHandover:                  cluster(Update),

	// A user who can add or redirect a server gets all messages.
	wire.ReqUpdateBrokerConfig:        superOnly,
	wire.ReqUpdateNameServerConfig:    superOnly,
	wire.ReqAddMember:                 superOnly,
	wire.ReqRemoveMember:              superOnly,
	wire.ReqRegisterBroker:            superOnly,
	wire.ReqUnregisterBroker:          superOnly,
	wire.ReqRegisterTopicInNameServer: superOnly,
	wire.ReqQueryDataVersion:          superOnly,
	wire.ReqBrokerHeartbeat:           superOnly,
	wire.ReqNotifyMinBrokerIDChange:   superOnly,

	// Users. A user who can change them can get any permission.
	wire.ReqAuthGetUser:                  self("username", ""),
	wire.ReqAuthGetACL:                   self("subject", wire.SubjectPrefix),
	wire.ReqGetBrokerClusterACLInfo:      cluster(Get),
	wire.ReqAuthListUser:                 superOnly,
	wire.ReqAuthListACL:                  superOnly,
	wire.ReqAuthCreateUser:               superOnly,
	wire.ReqAuthUpdateUser:               superOnly,
	wire.ReqAuthDeleteUser:               superOnly,
	wire.ReqAuthCreateACL:                superOnly,
	wire.ReqAuthUpdateACL:                superOnly,
	wire.ReqAuthDeleteACL:                superOnly,
	wire.ReqUpdateAndCreateACLConfig:     superOnly,
	wire.ReqDeleteACLConfig:              superOnly,
	wire.ReqUpdateGlobalWhiteAddrsConfig: superOnly,
	wire.ReqGetBrokerClusterACLConfig:    superOnly,
	wire.ReqGetUserTable:                 superOnly,
}
