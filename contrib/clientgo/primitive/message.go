// Package primitive has the messages, results and contexts that producers and consumers share.
package primitive

import (
	"bytes"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"

	"github.com/apache/rocketmq-client-go/v2/internal/replaced"
)

// Names of properties, and what separates the keys in PropertyKeys.
const (
	PropertyBuyerId                        = "BUYER_ID"
	PropertyCheckImmunityTimeInSeconds     = "CHECK_IMMUNITY_TIME_IN_SECONDS"
	PropertyCluster                        = "CLUSTER"
	PropertyConsumeStartTime               = "CONSUME_START_TIME"
	PropertyCorrectionFlag                 = "CORRECTION_FLAG"
	PropertyCorrelationID                  = "CORRELATION_ID"
	PropertyDelayTimeLevel                 = "DELAY"
	PropertyKeys                           = "KEYS"
	PropertyKeySeparator                   = " "
	PropertyMaxOffset                      = "MAX_OFFSET"
	PropertyMaxReconsumeTimes              = "MAX_RECONSUME_TIMES"
	PropertyMessageReplyToClient           = "REPLY_TO_CLIENT"
	PropertyMessageTTL                     = "TTL"
	PropertyMinOffset                      = "MIN_OFFSET"
	PropertyMQ2Flag                        = "MQ2_FLAG"
	PropertyMsgRegion                      = "MSG_REGION"
	PropertyMsgType                        = "MSG_TYPE"
	PropertyOriginMessageId                = "ORIGIN_MESSAGE_ID"
	PropertyProducerGroup                  = "PGROUP"
	PropertyRealQueueId                    = "REAL_QID"
	PropertyRealTopic                      = "REAL_TOPIC"
	PropertyReconsumeTime                  = "RECONSUME_TIME"
	PropertyReplyMessageArriveTime         = "ARRIVE_TIME"
	PropertyRetryTopic                     = "RETRY_TOPIC"
	PropertyShardingKey                    = "SHARDING_KEY"
	PropertyTags                           = "TAGS"
	PropertyTimerDeliverMS                 = "TIMER_DELIVER_MS"
	PropertyTraceSwitch                    = "TRACE_ON"
	PropertyTransactionID                  = "__transactionId__"
	PropertyTransactionPrepared            = "TRAN_MSG"
	PropertyTranscationCheckTimes          = "TRANSACTION_CHECK_TIMES"
	PropertyTranscationPreparedQueueOffset = "TRAN_PREPARED_QUEUE_OFFSET"
	PropertyTransferFlag                   = "TRANSFER_FLAG"
	PropertyUniqueClientMessageIdKeyIndex  = "UNIQ_KEY"
	PropertyWaitStoreMsgOk                 = "WAIT"
)

// Message is a message to send. Its properties may be used concurrently.
type Message struct {
	Topic          string
	Body           []byte
	CompressedBody []byte // see Compress
	Flag           int32
	TransactionId  string
	Batch          bool          // set in what an interceptor gets for several messages
	Compress       bool          // says that CompressedBody is the zlib form of Body, which may then be empty
	Queue          *MessageQueue // for the manual selector

	mu sync.RWMutex // guards all below
	// The properties of a received message stay encoded until one is changed, so that it costs no map. Those that a
	// program sets are always in the map, because its tests compare messages with reflect.DeepEqual.
	encoded    rocketmq.Properties
	properties map[string]string
}

// NewMessage returns a message without properties.
func NewMessage(topic string, body []byte) *Message {
	return &Message{Topic: topic, Body: body, properties: map[string]string{}}
}

// change calls f with the map of the properties.
func (m *Message) change(f func(properties map[string]string)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.properties == nil {
		m.properties, m.encoded = maps.Collect(m.encoded.All()), ""
	}
	f(m.properties)
}

// WithProperties replaces all properties, also the tag and the keys. The message keeps the map.
func (m *Message) WithProperties(p map[string]string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.properties, m.encoded = p, ""
}

// WithProperty sets a property, unless its name or value is empty.
func (m *Message) WithProperty(key, value string) {
	if key == "" || value == "" {
		return
	}
	m.change(func(p map[string]string) { p[key] = value })
}

func hasSeparator(s string) bool {
	return strings.IndexByte(s, 1) >= 0 || strings.IndexByte(s, 2) >= 0
}

// RemoveProperty removes a property and returns its value.
func (m *Message) RemoveProperty(key string) (value string) {
	m.change(func(p map[string]string) {
		value = p[key]
		delete(p, key)
	})
	return value
}

// GetProperty returns the value of a property, or "".
func (m *Message) GetProperty(key string) string {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if m.properties == nil {
		return m.encoded.Get(key)
	}
	return m.properties[key]
}

// GetProperties returns a copy of the properties.
func (m *Message) GetProperties() map[string]string {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if m.properties == nil {
		return maps.Collect(m.encoded.All())
	}
	return maps.Clone(m.properties)
}

// MarshallProperties returns the properties as the protocol encodes them. A byte 0x02 in a name or value
// becomes 0x01, so that it cannot begin another property; producers refuse both.
func (m *Message) MarshallProperties() string {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if m.properties == nil {
		return string(m.encoded)
	}
	var b strings.Builder
	for name, value := range m.properties {
		if hasSeparator(name) { // at its start, the property would have no name and be dropped
			name = "?" + name
		}
		b.WriteString(strings.ReplaceAll(name+"\x01"+value, "\x02", "\x01"))
		b.WriteByte(2)
	}
	return b.String()
}

// UnmarshalProperties adds encoded properties.
func (m *Message) UnmarshalProperties(data []byte) {
	m.mu.Lock()
	first := m.properties == nil && m.encoded == "" && bytes.HasSuffix(data, []byte{2})
	if first {
		m.encoded = rocketmq.Properties(data)
	}
	m.mu.Unlock()
	if !first {
		more := rocketmq.Properties(data)
		m.change(func(p map[string]string) { maps.Insert(p, more.All()) })
	}
}

func (m *Message) with(key, value string) *Message {
	m.WithProperty(key, value)
	return m
}

// WithTag sets the tag, and returns m.
func (m *Message) WithTag(tags string) *Message { return m.with(PropertyTags, tags) }

// WithKeys sets the keys by which brokers find the message, and returns m.
func (m *Message) WithKeys(keys []string) *Message {
	joined := strings.Join(keys, PropertyKeySeparator)
	if len(keys) > 0 && replaced.Before(replaced.JoinedKeys) {
		joined += PropertyKeySeparator
	}
	return m.with(PropertyKeys, joined)
}

// WithShardingKey sets the key for the hash selector, and returns m.
func (m *Message) WithShardingKey(key string) *Message { return m.with(PropertyShardingKey, key) }

// WithDelayTimeLevel delays the message by one of the broker's levels, from 1, and returns m.
func (m *Message) WithDelayTimeLevel(level int) *Message {
	return m.with(PropertyDelayTimeLevel, strconv.Itoa(level))
}

// WithDelayTimestamp delays the message until a time, and returns m. It needs a 5.x broker.
func (m *Message) WithDelayTimestamp(deliveryTimestamp time.Time) *Message {
	return m.with(PropertyTimerDeliverMS, strconv.FormatInt(deliveryTimestamp.UnixMilli(), 10))
}

// GetTags returns the tag.
func (m *Message) GetTags() string { return m.GetProperty(PropertyTags) }

// GetKeys returns the keys, separated by spaces.
func (m *Message) GetKeys() string { return m.GetProperty(PropertyKeys) }

// GetShardingKey returns the sharding key.
func (m *Message) GetShardingKey() string { return m.GetProperty(PropertyShardingKey) }

// String describes the message, with its body.
func (m *Message) String() string {
	return fmt.Sprintf("[topic=%s, body=%s, Flag=%d, properties=%v, TransactionId=%s]", m.Topic, m.Body, m.Flag, m.GetProperties(), m.TransactionId)
}

// MessageExt is a received message. Its Topic has the namespace. Times are in milliseconds since 1970.
type MessageExt struct {
	Message
	MsgId                     string // assigned by the producer
	OffsetMsgId               string // assigned by the broker
	StoreSize                 int32
	QueueOffset               int64
	SysFlag                   int32
	BornTimestamp             int64
	BornHost                  string
	StoreTimestamp            int64
	StoreHost                 string
	CommitLogOffset           int64
	BodyCRC                   int32
	ReconsumeTimes            int32 // 0 on first delivery
	PreparedTransactionOffset int64
}

// GetTags returns the tag.
func (m *MessageExt) GetTags() string { return m.Message.GetTags() }

// GetRegionID returns the region of the broker.
func (m *MessageExt) GetRegionID() string { return m.GetProperty(PropertyMsgRegion) }

// IsTraceOn returns "true" if the broker allows traces.
func (m *MessageExt) IsTraceOn() string { return m.GetProperty(PropertyTraceSwitch) }

// String describes the message, with its body.
func (m *MessageExt) String() string {
	queue := 0
	if m.Queue != nil {
		queue = m.Queue.QueueId
	}
	return fmt.Sprintf("[Message=%s, MsgId=%s, OffsetMsgId=%s,QueueId=%d, StoreSize=%d, QueueOffset=%d, SysFlag=%d, BornTimestamp=%d, BornHost=%s, "+
		"StoreTimestamp=%d, StoreHost=%s, CommitLogOffset=%d, BodyCRC=%d, ReconsumeTimes=%d, PreparedTransactionOffset=%d]",
		&m.Message, m.MsgId, m.OffsetMsgId, queue, m.StoreSize, m.QueueOffset, m.SysFlag, m.BornTimestamp, m.BornHost,
		m.StoreTimestamp, m.StoreHost, m.CommitLogOffset, m.BodyCRC, m.ReconsumeTimes, m.PreparedTransactionOffset)
}

// MessageQueue identifies a queue. Its Topic has the namespace.
type MessageQueue struct {
	Topic      string `json:"topic"`
	BrokerName string `json:"brokerName"`
	QueueId    int    `json:"queueId"`
}

// String returns the text that Java has for a queue.
func (mq *MessageQueue) String() string {
	if mq == nil {
		return "<nil>"
	}
	return fmt.Sprintf("MessageQueue [topic=%s, brokerName=%s, queueId=%d]", mq.Topic, mq.BrokerName, mq.QueueId)
}

// HashCode returns a hash of the three fields.
func (mq *MessageQueue) HashCode() int {
	hash := func(s string) int {
		var h int32
		for _, b := range []byte(s) {
			h = 31*h + int32(b)
		}
		return int(h)
	}
	return 31*(31*(31+hash(mq.BrokerName))+mq.QueueId) + hash(mq.Topic)
}

// MessageType is the kind of a message in a trace.
type MessageType int

// The kinds of message.
const (
	NormalMsg MessageType = iota
	TransMsgHalf
	TransMsgCommit
	DelayMsg
)

// LocalTransactionState is the outcome of a local transaction.
type LocalTransactionState int

// The outcomes. Any other value means unknown.
const (
	CommitMessageState LocalTransactionState = iota + 1
	RollbackMessageState
	UnknowState
	UnkonwnState = UnknowState // its name after release 2.1.2
)

// TransactionListener runs local transactions, and tells brokers the outcome of earlier ones.
// Checks are made one at a time.
type TransactionListener interface {
	ExecuteLocalTransaction(*Message) LocalTransactionState
	CheckLocalTransaction(*MessageExt) LocalTransactionState
}
