package release

import "github.com/gorocketmq/rocketmq/internal/wire"

// A Capability is something that only some releases do. A setting may have to turn it on, too.
type Capability uint8

// The capabilities.
const (
	// Brokers.

	Replies                  Capability = iota // they pass replies on to the senders of requests
	EmptyReplies                               // a reply needs no body
	ElectedBatches                             // a DLedger group takes batches
	BatchProperties                            // they add their properties to the messages of a batch
	DeletesOffsets                             // they delete the offsets with their group
	RefusesUnknownRequests                     // they respond to a request that they do not know
	ReadableDeadLetters                        // they create the topic of dead letters with the permission to read
	OptionalRetryLimit                         // the group's limit applies to a retry without maxReconsumeTimes
	BodyLimit                                  // maxMessageSize limits the body, not the whole record
	EmptyBodies                                // a single message needs no body
	RetryAtLimit                               // a send to a retry topic whose count equals its limit is not yet a dead letter
	ResendsPassLocks                           // a send to a retry topic is no dead letter just because the group has locked a queue
	Timers                                     // they delay a message until any time
	POP                                        // they serve POP
	SingleConfigs                              // they return the settings of one topic or group
	TopicAttributes                            // topics have attributes, such as a type
	ExactOffsets                               // they tell a missing offset from 0
	Compaction                                 // topics can be compacted
	OrderedExtension                           // a longer invisible time keeps the queue of an ordered POP
	ServerSideReset                            // they have the key useServerSideResetOffset
	ExactTimeSearch                            // a search by time finds the first message since then, not the nearest
	AttemptIDs                                 // a repeated ordered POP gets the messages of a lost response at once
	GroupAttributes                            // groups have attributes
	BatchAcks                                  // they take batches of acknowledgements
	OrderedBatchAcks                           // such batches have an effect on ordered messages
	POPReadsYoungQueues                        // a new group's POP starts at the beginning of a queue that is in memory
	MixedTopics                                // topics can have the type MIXED
	ServerSideResetByDefault                   // useServerSideResetOffset is on
	RetryTopicV2                               // they have the key enableRetryTopicV2
	TopicRetention                             // topics have the attribute reserve.time
	Users                                      // they have ACL 2.0
	Recall                                     // they can recall a timer message
	KVStore                                    // they have the key popConsumerKVServiceEnable
	PlainIndex                                 // a query by key returns the newest matches of a period, whatever the settings
	Priorities                                 // messages can have a priority
	LiteTopics                                 // they have lite topics
	UncountedGiveBacks                         // a change of the invisible time with suspend uses no attempt
	ToolsPullRetries                           // access control lets other groups pull a retry topic
	EmptyHeartbeats                            // access control allows a heartbeat without groups

	// Proxies. The SDK sends what suits all of them, because their responses may have the version of a broker.

	Proxy                 // there is a proxy that has both ports, and ends a poll when asked to
	ProxyAttemptIDs       // it passes the attempt id of a poll on
	ProxyRelativeTimers   // TIMER_DELAY_MS gives a message the type DELAY
	ProxyShortBatchHeader // it reads the broker of a batch from the field n, not from bname
)

// table has the first release with each capability and, unless until is 0, the first that has lost it.
var table = [...]struct{ since, until Release }{
	Replies:                  {since: v4_6},
	EmptyReplies:             {since: v4_6, until: v5_0},
	ElectedBatches:           {since: v4_8},
	BatchProperties:          {since: v4_8, until: v5_4},
	DeletesOffsets:           {since: v4_9},
	RefusesUnknownRequests:   {since: v4_9 + patch},
	ReadableDeadLetters:      {since: v4_9 + 2*patch},
	OptionalRetryLimit:       {since: v4_9 + 3*patch},
	BodyLimit:                {since: v4_9 + 4*patch},
	EmptyBodies:              {until: v5_0},
	RetryAtLimit:             {since: v5_0},
	ResendsPassLocks:         {until: v5_0},
	Timers:                   {since: v5_0},
	POP:                      {since: v5_0},
	SingleConfigs:            {since: v5_0},
	TopicAttributes:          {since: v5_0},
	ExactOffsets:             {since: v5_0},
	Compaction:               {since: v5_1},
	OrderedExtension:         {since: v5_1},
	ServerSideReset:          {since: v5_1},
	ExactTimeSearch:          {since: v5_1 + patch},
	AttemptIDs:               {since: v5_1 + patch},
	GroupAttributes:          {since: v5_1 + 3*patch},
	BatchAcks:                {since: v5_1 + 3*patch},
	OrderedBatchAcks:         {since: v5_1 + 4*patch},
	POPReadsYoungQueues:      {since: v5_1 + 4*patch},
	MixedTopics:              {since: v5_1 + 4*patch},
	ServerSideResetByDefault: {since: v5_2},
	RetryTopicV2:             {since: v5_2},
	TopicRetention:           {since: v5_3},
	Users:                    {since: v5_3},
	Recall:                   {since: v5_3 + 2*patch},
	KVStore:                  {since: v5_3 + 2*patch},
	PlainIndex:               {until: v5_4},
	Priorities:               {since: v5_4},
	LiteTopics:               {since: v5_5},
	UncountedGiveBacks:       {since: v5_5},
	ToolsPullRetries:         {until: v5_5 + patch},
	EmptyHeartbeats:          {until: v5_5 + patch},
	Proxy:                    {since: v5_1},
	ProxyAttemptIDs:          {since: v5_1 + 4*patch},
	ProxyRelativeTimers:      {since: v5_3},
	ProxyShortBatchHeader:    {since: v5_3 + 3*patch},
}

// unsafeToAssume reports whether relying on a capability gives a wrong result without an error at a server that lacks it.
// The other capabilities are worth a try: the server refuses the request, or no way around them suits all releases.
func unsafeToAssume(c Capability) bool {
	switch c {
	case Timers, // a delayed message would arrive at once
		RetryAtLimit,             // a message would become a dead letter one attempt early
		ResendsPassLocks,         // a dead letter that is resent would be one again
		SingleConfigs,            // the group's limit of attempts would stay unknown
		ExactTimeSearch,          // a consumer would begin at a message from before its time
		OrderedBatchAcks,         // acknowledged messages would come again
		POPReadsYoungQueues,      // a new group would skip messages
		ServerSideResetByDefault, // running members would overwrite a reset
		PlainIndex,               // a search would miss messages
		ToolsPullRetries:         // a consumer would wait for retries that it may not pull
		return true
	}
	return false
}

// Has reports whether the release has a capability.
func (r Release) Has(c Capability) bool {
	if r == Unknown {
		return !unsafeToAssume(c)
	}
	row := table[c]
	return r == Bundled || r >= row.since && (row.until == 0 || r < row.until)
}

// Since returns the first release with the capability.
func (c Capability) Since() Release { return table[c].since }

// Knows reports whether brokers of the release know a request. It only covers the requests that the SDK makes.
func (r Release) Knows(request int32) bool {
	switch request {
	case wire.ReqSendReplyMessage, wire.ReqSendReplyMessageV2:
		return r.Has(Replies)
	case wire.ReqGetTopicConfig, wire.ReqGetSubscriptiongroupConfig, wire.ReqQuerySubscriptionByConsumer:
		return r.Has(SingleConfigs)
	case wire.ReqPopMessage, wire.ReqAckMessage, wire.ReqChangeMessageInvisibletime, wire.ReqNotification:
		return r.Has(POP)
	case wire.ReqBatchAckMessage:
		return r.Has(BatchAcks)
	case wire.ReqRecallMessage:
		return r.Has(Recall)
	case wire.ReqPopLiteMessage, wire.ReqLiteSubscriptionCtl, wire.ReqGetLiteTopicInfo:
		return r.Has(LiteTopics)
	case wire.ReqGetElectionStatus, wire.ReqHandover, wire.ReqAddMember, wire.ReqRemoveMember, wire.ReqGetUserTable:
		return r == Bundled
	}
	if request >= wire.ReqAuthCreateUser && request <= wire.ReqAuthListACL {
		return r.Has(Users)
	}
	return true
}

// Ignores reports whether brokers of the release never respond to a request.
func (r Release) Ignores(request int32) bool {
	return !r.Has(RefusesUnknownRequests) && !r.Knows(request)
}
