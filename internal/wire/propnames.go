package wire

import "strings"

// Names of the properties that have a meaning to clients or brokers, as
// MessageConst has them.
const (
	PropKeys                 = "KEYS"  // business keys, space between
	PropTags                 = "TAGS"  // the tag
	PropWait                 = "WAIT"  // "true": answer after flush and replication
	PropDelay                = "DELAY" // delay level, from 1
	PropTimerDelaySec        = "TIMER_DELAY_SEC"
	PropTimerDelayMs         = "TIMER_DELAY_MS"
	PropTimerDeliverMs       = "TIMER_DELIVER_MS" // ms since 1970
	PropTimerOutMs           = "TIMER_OUT_MS"
	PropTimerEnqueueMs       = "TIMER_ENQUEUE_MS"
	PropTimerDequeueMs       = "TIMER_DEQUEUE_MS"
	PropTimerRollTimes       = "TIMER_ROLL_TIMES"
	PropTimerDelUniqKey      = "TIMER_DEL_UNIQKEY"
	PropTimerDelayLevel      = "TIMER_DELAY_LEVEL"
	PropRetryTopic           = "RETRY_TOPIC" // original topic of a retried message
	PropRealTopic            = "REAL_TOPIC"  // target while parked
	PropRealQueueID          = "REAL_QID"
	PropTranMsg              = "TRAN_MSG" // "true": half message
	PropProducerGroup        = "PGROUP"
	PropMinOffset            = "MIN_OFFSET" // set by the client on pull
	PropMaxOffset            = "MAX_OFFSET"
	PropBuyerID              = "BUYER_ID"
	PropTransferFlag         = "TRANSFER_FLAG"
	PropCorrectionFlag       = "CORRECTION_FLAG"
	PropMQ2Flag              = "MQ2_FLAG"
	PropOriginMessageID      = "ORIGIN_MESSAGE_ID" // first offset id across retries
	PropReconsumeTime        = "RECONSUME_TIME"
	PropMaxReconsumeTimes    = "MAX_RECONSUME_TIMES"
	PropConsumeStartTime     = "CONSUME_START_TIME"
	PropMsgRegion            = "MSG_REGION"
	PropTraceOn              = "TRACE_ON"
	PropUniqKey              = "UNIQ_KEY" // the client's message id
	PropExtendUniqInfo       = "EXTEND_UNIQ_INFO"
	PropInnerNum             = "INNER_NUM"
	PropInnerBase            = "INNER_BASE"
	PropDupInfo              = "DUP_INFO"
	PropCheckImmunitySeconds = "CHECK_IMMUNITY_TIME_IN_SECONDS"
	PropTranPreparedOffset   = "TRAN_PREPARED_QUEUE_OFFSET"
	PropTransactionID        = "__transactionId__"
	PropTranCheckTimes       = "TRANSACTION_CHECK_TIMES"
	PropInstanceID           = "INSTANCE_ID"
	PropCorrelationID        = "CORRELATION_ID"
	PropReplyToClient        = "REPLY_TO_CLIENT"
	PropTTL                  = "TTL" // ms
	PropArriveTime           = "ARRIVE_TIME"
	PropPushReplyTime        = "PUSH_REPLY_TIME"
	PropCluster              = "CLUSTER"
	PropMsgType              = "MSG_TYPE" // MsgTypeReply for replies
	PropPopCK                = "POP_CK"
	PropPopCKOffset          = "POP_CK_OFFSET"
	PropFirstPopTime         = "1ST_POP_TIME"
	PropShardingKey          = "__SHARDINGKEY"
	PropGoShardingKey        = "SHARDING_KEY"       // the name that the official Go client uses instead
	PropPriority             = "_SYS_MSG_PRIORITY_" // from 0; selects the queue
	PropLiteTopic            = "__LITE_TOPIC"
	PropForwardQueueID       = "PROPERTY_FORWARD_QUEUE_ID"
	PropRedirect             = "REDIRECT"
	PropInnerMultiDispatch   = "INNER_MULTI_DISPATCH"
	PropInnerMultiOffset     = "INNER_MULTI_QUEUE_OFFSET"
	PropBornHost             = "__BORNHOST"
	PropBornTimestamp        = "BORN_TIMESTAMP"
	PropDLQOriginTopic       = "DLQ_ORIGIN_TOPIC"
	PropDLQOriginMessageID   = "DLQ_ORIGIN_MESSAGE_ID"
	PropOriginGroup          = "ORIGIN_GROUP" // Apache 5.5 adds it to POP retries
	PropCRC32                = "__CRC32#"
	PropUnclaimedTimes       = "UNCLAIMED_TIMES"       // ours: how often members that do not subscribe to its topic put a retry back
	PropRetryWait            = "RETRY_WAIT"            // ours: when a retry is due; see [RetryWait]
	PropDeadLetterReason     = "DEAD_LETTER_REASON"    // ours: the error of the last attempt
	PropDeadLetterTopic      = "DEAD_LETTER_TOPIC"     // ours: replaces RETRY_TOPIC, which a client cannot set over gRPC
	PropDeadLetterUnordered  = "DEAD_LETTER_UNORDERED" // ours: its consumer kept no order, so resending need not
	PropDecodeFailure        = "DECODE_FAILURE"        // ours: why a consumer could not decode a dead letter
	PropTransactionGroup     = "__TXN_PRODUCER_GROUP"  // ours: the group of a half message, whose PGROUP a gRPC proxy sets to the topic
	PropTransactionTables    = "__TXN_TABLES"          // ours: the tables of sqlmq that have the outcome of a half message
	PropTraceContext         = "TRACE_CONTEXT"
)

// The properties of a copy in an overflow topic. Retries and dead letters of the copy keep the first two.
const (
	PropMovedFrom     = "__MOVED_FROM"     // the original topic
	PropMovedBy       = "__MOVED_BY"       // the group whose message it is
	PropMovedAttempts = "__MOVED_ATTEMPTS" // before the move, if there were any
	PropMovedBorn     = "__MOVED_BORN"     // when the original was sent, in ms since 1970
	// PropMovedPrefix precedes the names of the original's properties that servers would act on or refuse.
	PropMovedPrefix = "__MOVED."
)

// MsgTypeReply is the message type of the answer to a request.
const MsgTypeReply = "reply"

// PropTransientPrefix begins the names of properties that are not stored.
const PropTransientPrefix = "__RMQ.TRANSIENT."

// IsReservedProperty reports whether a name is the system's, so that users may
// not set it: what 5.3 refuses.
func IsReservedProperty(name string) bool {
	switch name {
	case PropKeys, PropTags, PropWait, PropDelay, PropRetryTopic, PropRealTopic, PropRealQueueID, PropTranMsg, PropProducerGroup,
		PropMinOffset, PropMaxOffset, PropBuyerID, PropOriginMessageID, PropTransferFlag, PropCorrectionFlag, PropMQ2Flag,
		PropReconsumeTime, PropMsgRegion, PropTraceOn, PropUniqKey, PropMaxReconsumeTimes, PropConsumeStartTime,
		PropPopCK, PropPopCKOffset, PropFirstPopTime, PropExtendUniqInfo, PropInstanceID, PropCorrelationID, PropReplyToClient,
		PropTTL, PropArriveTime, PropPushReplyTime, PropCluster, PropMsgType, PropInnerMultiOffset,
		PropTimerDelayMs, PropTimerDelaySec, PropTimerDeliverMs, PropTimerEnqueueMs, PropTimerDequeueMs, PropTimerRollTimes,
		PropTimerOutMs, PropTimerDelUniqKey, PropTimerDelayLevel, PropBornHost, PropBornTimestamp, PropDLQOriginTopic,
		PropDLQOriginMessageID, PropCRC32, PropDupInfo, PropTranPreparedOffset:
		return true
	}
	return false
}

// IsInertProperty reports whether a name is reserved, although its value changes neither where nor when a
// broker delivers the message, and brokers do not replace it.
func IsInertProperty(name string) bool {
	switch name {
	case PropKeys, PropTags, PropBuyerID, PropOriginMessageID, PropTransferFlag, PropCorrectionFlag, PropMQ2Flag,
		PropExtendUniqInfo, PropInstanceID, PropCorrelationID, PropReplyToClient, PropTTL, PropArriveTime, PropMsgType,
		PropBornTimestamp:
		return true
	}
	return false
}

// IsSystemProperty is wider than [IsReservedProperty]: some names were never
// reserved although only brokers and libraries use them. get returns a property of the same message.
func IsSystemProperty(name string, get func(name string) string) bool {
	switch name {
	case PropGoShardingKey:
		return get(name) == get(PropShardingKey) // our producers store the key under both names
	case PropShardingKey, PropTransactionID, PropTranCheckTimes, PropCheckImmunitySeconds,
		PropTranPreparedOffset, PropInnerNum, PropInnerBase, PropForwardQueueID, PropRedirect,
		PropInnerMultiDispatch, PropUnclaimedTimes, PropDecodeFailure, PropDeadLetterReason, PropDeadLetterUnordered, PropOriginGroup,
		PropDeadLetterTopic, PropTransactionGroup, PropTransactionTables, PropRetryWait,
		PropMovedFrom, PropMovedBy, PropMovedAttempts, PropMovedBorn:
		return true
	}
	return IsReservedProperty(name) || strings.HasPrefix(name, PropMovedPrefix) || strings.HasPrefix(name, PropTransientPrefix)
}
