package broker

import (
	"slices"

	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// served is a request code with its handler, and where that runs.
type served struct {
	code  int32
	class remoting.Class
	serve remoting.Handler
}

// routes lists the requests that the broker serves; see docs/broker/COMPAT.md. The fast
// port does not serve all of them (listen.go). Handlers on the connection's reader must not
// wait for anything. Workers run those that read cold data, write files or build large
// answers. Requests that only a master serves are wrapped in asMaster; a slave refuses them, and
// serves all others. Other request codes are answered with code 3, as by Apache. Each request also
// needs a rule in package acl.
//
// Not served are controller mode (906, 908, 1001 to 1013), RocksDB stores (354, 355, 200056), other queries about
// lite topics (200074, 200075, 200077 to 200079), static topics, containers and cold-data control (513, 902, 903,
// 2001 to 2004), and QUERY_CORRECTION_OFFSET (308), which no tool sends.
//
// A response has the header encoding of its request, and version 479 (V5_3_3). The broker itself sends 39, 40, 220,
// 221, 307, 309, 326 and 200073 to clients, 103 to 106 to name servers, and 905 to its slaves when it becomes the
// master.
func (b *Broker) routes() []served {
	reader, worker, asMaster := remoting.OnReader(), remoting.OnWorkers(b.workers), b.asMaster
	updateOffset := b.handleUpdateOffset
	if b.node != nil { // followers have no offsets of their own
		updateOffset = asMaster(updateOffset)
	}
	return slices.Concat([]served{
		{wire.ReqSendMessage, reader, asMaster(b.handleSend)},
		{wire.ReqSendMessageV2, reader, asMaster(b.handleSend)},
		{wire.ReqSendBatchMessage, reader, asMaster(b.handleSend)},
		{wire.ReqSendReplyMessage, reader, asMaster(b.handleReply)},
		{wire.ReqSendReplyMessageV2, reader, asMaster(b.handleReply)},
		{wire.ReqConsumerSendMsgBack, worker, asMaster(b.handleSendBack)},
		{wire.ReqEndTransaction, worker, asMaster(b.handleEndTransaction)},
		{wire.ReqResumeCheckHalfMessage, worker, asMaster(b.handleResumeCheck)},
		{wire.ReqRecallMessage, reader, asMaster(b.handleRecall)},
		{wire.ReqPullMessage, reader, b.handlePull},
		{wire.ReqLitePullMessage, reader, b.handlePull},

		{wire.ReqPopMessage, reader, asMaster(b.pop.HandlePop)},
		{wire.ReqAckMessage, reader, asMaster(b.pop.HandleAck)},
		{wire.ReqBatchAckMessage, reader, asMaster(b.pop.HandleBatchAck)},
		{wire.ReqChangeMessageInvisibletime, reader, asMaster(b.pop.HandleChange)},
		{wire.ReqPopLiteMessage, reader, asMaster(b.pop.HandlePopLite)},
		{wire.ReqLiteSubscriptionCtl, worker, asMaster(b.pop.HandleLiteChanges)},
		{wire.ReqGetLiteTopicInfo, worker, asMaster(b.pop.HandleLiteInfo)},
		{wire.ReqPeekMessage, worker, asMaster(b.pop.HandlePeek)},
		{wire.ReqNotification, reader, asMaster(b.pop.HandleNotification)},
		{wire.ReqPollingInfo, reader, asMaster(b.pop.HandlePollingInfo)},
		{wire.ReqQueryAssignment, worker, b.handleQueryAssignment},
		{wire.ReqSetMessageRequestMode, worker, asMaster(b.handleSetRequestMode)},

		{wire.ReqQueryConsumerOffset, reader, b.handleQueryOffset},
		{wire.ReqUpdateConsumerOffset, reader, updateOffset},
		{wire.ReqGetTimerCheckPoint, worker, b.handleTimerCheckpoint},
		{wire.ReqSearchOffsetByTimestamp, worker, b.handleSearchOffset},
		{wire.ReqGetMaxOffset, reader, b.handleMaxOffset},
		{wire.ReqGetMinOffset, reader, b.handleMinOffset},
		{wire.ReqGetEarliestMsgStoretime, worker, b.handleEarliestTime},

		{wire.ReqHeartBeat, reader, b.handleHeartbeat},
		{wire.ReqUnregisterClient, reader, b.handleUnregister},
		{wire.ReqGetConsumerListByGroup, reader, b.handleConsumerList},
		{wire.ReqCheckClientConfig, reader, b.handleCheckClient},
		{wire.ReqLockBatchMQ, reader, asMaster(b.handleLock)},
		{wire.ReqUnlockBatchMQ, reader, asMaster(b.handleUnlock)},

		{wire.ReqUpdateAndCreateTopic, worker, asMaster(b.handleCreateTopic)},
		{wire.ReqUpdateAndCreateTopicList, worker, asMaster(b.handleCreateTopics)},
		{wire.ReqGetTopicStatsInfo, worker, b.handleTopicStats},
		{wire.ReqDeleteTopicInBroker, worker, asMaster(b.handleDeleteTopic)},
		{wire.ReqGetSystemTopicListFromBroker, worker, b.handleSystemTopics},
		{wire.ReqGetTopicConfig, worker, b.handleTopicConfig},

		{wire.ReqUpdateAndCreateSubscriptiongroup, worker, asMaster(b.handlePutGroup)},
		{wire.ReqUpdateAndCreateGroupList, worker, asMaster(b.handlePutGroups)},
		{wire.ReqUpdateAndGetGroupForbidden, worker, asMaster(b.handleForbid)},
		{wire.ReqGetConsumerConnectionList, worker, b.handleConsumerConnections},
		{wire.ReqGetProducerConnectionList, worker, b.handleProducerConnections},
		{wire.ReqDeleteSubscriptiongroup, worker, asMaster(b.handleDeleteGroup)},
		{wire.ReqGetConsumeStats, worker, b.handleConsumeStats},
		{wire.ReqGetBrokerConsumeStats, worker, b.handleBrokerConsumeStats},
		{wire.ReqQueryConsumeTimeSpan, worker, b.handleTimeSpans},
		{wire.ReqQueryTopicConsumeByWho, worker, b.handleTopicGroups},
		{wire.ReqQueryTopicsByConsumer, worker, b.handleGroupTopics},
		{wire.ReqQuerySubscriptionByConsumer, worker, b.handleGroupSubscription},
		{wire.ReqGetAllProducerInfo, worker, b.handleAllProducers},
		{wire.ReqGetSubscriptiongroupConfig, worker, b.handleGroupConfig},

		{wire.ReqInvokeBrokerToResetOffset, worker, asMaster(b.handleResetOffset)},
		{wire.ReqCloneGroupOffset, worker, asMaster(b.handleCloneOffsets)},
		{wire.ReqInvokeBrokerToGetConsumerStatus, worker, b.handleConsumerStatus},

		{wire.ReqCleanExpiredConsumeQueue, worker, b.handleCleanQueues},
		{wire.ReqCleanUnusedTopic, worker, asMaster(b.handleCleanTopics)},
		{wire.ReqDeleteExpiredCommitLog, worker, b.handleCleanLog},

		{wire.ReqUpdateBrokerConfig, worker, b.handleUpdateConfig},
		{wire.ReqGetBrokerConfig, worker, b.handleBrokerConfig},
		{wire.ReqGetBrokerRuntimeInfo, worker, b.handleRuntimeInfo},
		{wire.ReqViewBrokerStatsData, worker, b.handleStats},
		{wire.ReqGetBrokerHAStatus, worker, b.handleHAStatus},
		{wire.ReqNotifyMinBrokerIDChange, reader, b.handleNewMaster},
		{wire.ReqGetElectionStatus, worker, b.handleElectionStatus},
		{wire.ReqHandover, worker, b.handleMember(b.Handover)},
		{wire.ReqAddMember, worker, b.handleMember(b.AddMember)},
		{wire.ReqRemoveMember, worker, b.handleMember(b.RemoveMember)},
		{wire.ReqQueryMessage, worker, b.handleQuery},
		{wire.ReqQueryConsumeQueue, worker, b.handleConsumeQueue},
		{wire.ReqViewMessageByID, worker, b.handleView},
		{wire.ReqGetConsumerRunningInfo, worker, b.handleRunningInfo},
		{wire.ReqConsumeMessageDirectly, worker, b.handleConsumeDirectly},
	}, b.tableRoutes(worker), b.userRoutes(worker), b.accountRoutes(worker))
}

// afterWrites returns a handler that sees all acknowledged messages. Sends read none, so they do not wait.
func (b *Broker) afterWrites(s served) remoting.Handler {
	switch s.code {
	case wire.ReqSendMessage, wire.ReqSendMessageV2, wire.ReqSendBatchMessage:
		return s.serve
	}
	return func(r *remoting.Request) {
		b.store.DispatchAcknowledged()
		s.serve(r)
	}
}

// malformed answers a request with code 1 if there is an error, and reports whether there is.
// Apache's broker answers code 1 for every exception.
func malformed(r *remoting.Request, err error) bool {
	if err == nil {
		return false
	}
	r.Reply(wire.RespSystemError, err.Error(), nil, nil)
	return true
}
