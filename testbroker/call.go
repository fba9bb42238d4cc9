package testbroker

import (
	"slices"
	"strconv"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Op is a kind of request: the value of Apache's RequestCode. Any number is
// valid; the most useful ones have names here.
type Op int32

// Requests that tests use most. Clients send them to brokers unless the comment
// says otherwise.
//
// This SDK also sends some of them where a test may not expect it:
//
//   - MaxOffset probes a broker while the response to a send is overdue.
//   - Heartbeat, without groups, asks for the release of a broker.
//   - LockQueues and UnlockQueues also come from unordered consumers that divide queues,
//     under the group name %RETRY%group.
//   - SendMessage, not SendBack, stores a dead letter that has a reason, a retry with a pause of
//     the application's choice, and any retry behind a proxy.
const (
	SendMessage      = Op(wire.ReqSendMessage)      // all forms: 10, 310, and the batch 320
	SendBatch        = Op(wire.ReqSendBatchMessage) // only the batch; see [Cluster.On]
	PullMessage      = Op(wire.ReqPullMessage)      // 11, and 361 of lite pull consumers
	PopMessage       = Op(wire.ReqPopMessage)       // 200050
	AckMessage       = Op(wire.ReqAckMessage)       // 200051, and the batch 200151
	ChangeInvisible  = Op(wire.ReqChangeMessageInvisibletime)
	SendBack         = Op(wire.ReqConsumerSendMsgBack) // 36: a message has failed
	RecallMessage    = Op(wire.ReqRecallMessage)
	SendReply        = Op(wire.ReqSendReplyMessage)          // 324 and 325
	EndTransaction   = Op(wire.ReqEndTransaction)            // commit and rollback
	CheckTransaction = Op(wire.ReqCheckTransactionState)     // broker to producer
	QueryOffset      = Op(wire.ReqQueryConsumerOffset)       // where a group begins
	CommitOffset     = Op(wire.ReqUpdateConsumerOffset)      // commits also come with pulls
	ResetOffset      = Op(wire.ReqResetConsumerClientOffset) // broker to consumer
	MaxOffset        = Op(wire.ReqGetMaxOffset)
	Heartbeat        = Op(wire.ReqHeartBeat)
	UnregisterClient = Op(wire.ReqUnregisterClient)
	ListConsumers    = Op(wire.ReqGetConsumerListByGroup)
	ConsumersChanged = Op(wire.ReqNotifyConsumerIdsChanged) // broker to consumer
	LockQueues       = Op(wire.ReqLockBatchMQ)
	UnlockQueues     = Op(wire.ReqUnlockBatchMQ)
	CreateTopic      = Op(wire.ReqUpdateAndCreateTopic)
	QueryRoute       = Op(wire.ReqGetRouteInfoByTopic)      // name server
	RegisterBroker   = Op(wire.ReqRegisterBroker)           // broker to name server
	PushReply        = Op(wire.ReqPushReplyMessageToClient) // broker to producer
)

// String returns Apache's name of the request, or its number.
func (o Op) String() string {
	if name := wire.RequestName(int32(o)); name != "" {
		return name
	}
	return strconv.Itoa(int(o))
}

// opOf maps the variants of a request to one Op.
func opOf(code int32) Op {
	switch code {
	case wire.ReqSendMessageV2, wire.ReqSendBatchMessage:
		return SendMessage
	case wire.ReqLitePullMessage:
		return PullMessage
	case wire.ReqBatchAckMessage:
		return AckMessage
	case wire.ReqSendReplyMessageV2:
		return SendReply
	}
	return Op(code)
}

// Call is a request that a rule has selected. It remains valid after the callback
// returns.
type Call struct {
	Op       Op
	Code     int32  // the request code itself
	Server   string // for example broker-a, its slave broker-a-1, namesrv-0, or proxy
	Client   string // address of the other end
	ToClient bool   // sent by the server
	Oneway   bool   // it has no response
	Topic    string // the first one in heartbeats; "" if the request has none
	Group    string // of the producer or consumer; the first one in heartbeats
	Queue    int    // -1 if the request has none

	topics, groups []string // all topics and groups in the request
	frame          *wire.Frame
	inTransit      bool // see tapConn.inTransit
}

// Field returns a field of the request's header by Apache's name, and whether
// it exists. Sends have one-letter names, see SendMessageRequestHeaderV2.
func (c *Call) Field(name string) (string, bool) {
	v, ok := c.frame.Lookup(name)
	return string(v), ok
}

// Property returns a property of the message in a send request, and whether
// it exists: KEYS (separated by spaces), TAGS, or one of your own. For
// batches it returns nothing.
func (c *Call) Property(name string) (string, bool) {
	field := "properties"
	if c.Code == wire.ReqSendMessageV2 || c.Code == wire.ReqSendReplyMessageV2 {
		field = "i"
	}
	v, ok := wire.Properties(c.frame.Text(field)).Lookup(name)
	return string(v), ok
}

// Body returns the request's body. It must not be changed.
func (c *Call) Body() []byte { return c.frame.Body }

// newCall describes a request. It keeps f.
func newCall(f *wire.Frame, server, client string, toClient bool) *Call {
	c := &Call{Op: opOf(f.Code), Code: f.Code, Server: server, Client: client, ToClient: toClient, Oneway: f.IsOneway(), Queue: -1, frame: f}
	queue := "queueId"
	switch f.Code {
	case wire.ReqSendMessageV2, wire.ReqSendBatchMessage, wire.ReqSendReplyMessageV2:
		queue = "e"
		c.addName(&c.topics, f.Text("b"))
		c.addName(&c.groups, f.Text("a"))
	case wire.ReqHeartBeat:
		if h, err := wire.DecodeHeartbeat(slices.Clone(f.Body)); err == nil {
			for _, g := range h.Consumers {
				c.addName(&c.groups, g.Group)
				for _, s := range g.Subscriptions {
					c.addName(&c.topics, s.Topic)
				}
			}
			for _, g := range h.Producers {
				c.addName(&c.groups, g)
			}
		}
	case wire.ReqLockBatchMQ, wire.ReqUnlockBatchMQ:
		if l, err := wire.DecodeLockBody(slices.Clone(f.Body)); err == nil {
			c.addName(&c.groups, l.Group)
			for _, q := range l.Queues {
				c.addName(&c.topics, q.Topic)
			}
		}
	}
	for _, name := range [...]string{"topic", "originTopic"} {
		c.addName(&c.topics, f.Text(name))
	}
	for _, name := range [...]string{"consumerGroup", "producerGroup", "group"} {
		c.addName(&c.groups, f.Text(name))
	}
	if len(c.topics) > 0 {
		c.Topic = c.topics[0]
	}
	if len(c.groups) > 0 {
		c.Group = c.groups[0]
	}
	if v, ok := f.Lookup(queue); ok {
		if id, err := strconv.Atoi(string(v)); err == nil {
			c.Queue = id
		}
	}
	return c
}

func (c *Call) addName(list *[]string, name string) {
	if name != "" && !slices.Contains(*list, name) {
		*list = append(*list, name)
	}
}
