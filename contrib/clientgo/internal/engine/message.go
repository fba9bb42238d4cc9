package engine

import (
	"bytes"
	"cmp"
	"compress/zlib"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/gorocketmq/rocketmq"

	"github.com/apache/rocketmq-client-go/v2/primitive"
)

// MaxBody is the largest body that the engine sends. The official client leaves the limit to the broker.
const MaxBody = 64 << 20

// RequestProperties lead from a request to its reply.
var RequestProperties = [...]string{primitive.PropertyCorrelationID, primitive.PropertyMessageReplyToClient, primitive.PropertyMessageTTL}

var verbatimNames sync.Map // bool by reserved name

// mayBeVerbatim reports whether the engine sends a reserved property as it is.
func mayBeVerbatim(name string) bool {
	may, known := verbatimNames.Load(name)
	if !known {
		probe := rocketmq.Message{Topic: "T", Body: []byte{0}, Verbatim: &rocketmq.Verbatim{Properties: rocketmq.NewProperties(map[string]string{name: "1"})}}
		may = probe.Validate() == nil
		verbatimNames.Store(strings.Clone(name), may)
	}
	return may.(bool)
}

// Outgoing translates a message, which is the half message of a transaction or an ordinary one. The result shares the body.
//
// The sharding key stays a property: the official client does not choose a queue by it unless the selector
// does, and Apache's proxy would take the engine's key for a FIFO message.
func Outgoing(m *primitive.Message, half bool) (_ *rocketmq.Message, err error) {
	both := &struct {
		rocketmq.Message
		verbatim rocketmq.Verbatim
	}{rocketmq.Message{Topic: m.Topic, Body: m.Body}, rocketmq.Verbatim{Flag: m.Flag}}
	out, verbatim := &both.Message, &both.verbatim
	out.Verbatim = verbatim
	if m.Compress && len(m.Body) == 0 && len(m.CompressedBody) > 0 {
		if out.Body, err = inflate(m.CompressedBody); err != nil {
			return nil, fmt.Errorf("%w: CompressedBody: %w", rocketmq.ErrInvalidMessage, err)
		}
	}
	encoded := m.MarshallProperties()
	if !utf8.ValidString(encoded) {
		Once(slog.LevelError, "a property is not UTF-8, so its invalid bytes arrive as U+FFFD, as with the official client; encode binary values", "topic", m.Topic)
	}
	props := rocketmq.Properties(strings.ToValidUTF8(encoded, "\ufffd")) // as brokers would
	if strings.HasSuffix(m.Topic, "_REPLY_TOPIC") && props.Get(primitive.PropertyMsgType) == "reply" {
		ttl, _ := strconv.ParseInt(props.Get(primitive.PropertyMessageTTL), 10, 32)
		out.ReplyTo = &rocketmq.ReplyTo{Client: props.Get(primitive.PropertyMessageReplyToClient), CorrelationID: props.Get(primitive.PropertyCorrelationID), TTL: time.Duration(ttl) * time.Millisecond}
	}
	for name, value := range props.All() {
		switch {
		case name == primitive.PropertyUniqueClientMessageIdKeyIndex:
			verbatim.ID = value
		case name == primitive.PropertyTags && !strings.Contains(value, "|") && strings.TrimSpace(value) == value:
			out.Tag = value
		case name == primitive.PropertyKeys && !strings.ContainsAny(value, "\t\r\n") && !strings.Contains(" "+value+" ", "  "):
			out.Keys = strings.Split(value, primitive.PropertyKeySeparator)
		case name == "__SHARDINGKEY" && isForwarded(props):
			out.ShardingKey = cmp.Or(props.Get(primitive.PropertyShardingKey), value) // WithShardingKey may have replaced the key
		case name == "__SHARDINGKEY":
			out.ShardingKey = value
		case slices.Contains(delays[:], name):
			if out.Delay, err = delay(props); err != nil {
				return nil, err
			}
		case !rocketmq.IsReservedProperty(name):
			if out.Properties == nil {
				out.Properties = map[string]string{}
			}
			out.Properties[name] = value
		case out.ReplyTo != nil && (name == primitive.PropertyMsgType || slices.Contains(RequestProperties[:], name)):
		case half && (name == primitive.PropertyTransactionPrepared || name == primitive.PropertyProducerGroup): // the engine sets them
		case name == primitive.PropertyRetryTopic && leavesRetries(m.Topic, props):
			Once(slog.LevelWarn, "a retry that is forwarded loses its property RETRY_TOPIC, to which brokers would attribute retries of the copy", "topic", m.Topic)
		case mayBeVerbatim(name):
			verbatim.Properties += rocketmq.NewProperties(map[string]string{name: value})
		default:
			if err := checkDropped(m.Topic, name, value, props); err != nil {
				return nil, err
			}
		}
	}
	return out, nil
}

// isForwarded reports whether properties were copied from a received message.
func isForwarded(props rocketmq.Properties) bool {
	return props.Get(primitive.PropertyConsumeStartTime) != "" || props.Get(primitive.PropertyMsgRegion) != ""
}

// leavesRetries reports whether a retry or dead letter that a broker has made is forwarded to an ordinary topic. Brokers keep an
// existing RETRY_TOPIC, so a retry of the copy would not reach the function of the copy's topic.
func leavesRetries(topic string, props rocketmq.Properties) bool {
	if strings.HasPrefix(topic, "%RETRY%") || strings.HasPrefix(topic, "%DLQ%") || !isForwarded(props) {
		return false
	}
	wasSentBack := props.Get(primitive.PropertyOriginMessageId) != "" // A dead letter may have no other sign.
	return wasSentBack || strings.HasPrefix(props.Get(primitive.PropertyRealTopic), "%RETRY%") || props.Get("1ST_POP_TIME") != ""
}

// overwritten are the properties that brokers or consumers replace or remove, so no client can deliver them.
var overwritten = [...]string{
	primitive.PropertyCluster, primitive.PropertyMsgRegion, primitive.PropertyTraceSwitch, primitive.PropertyMinOffset,
	primitive.PropertyMaxOffset, primitive.PropertyConsumeStartTime, "POP_CK",
}

// checkDropped is called for a reserved property that the engine does not send. It fails if the program has set
// the property, and the official client would deliver it.
func checkDropped(topic, name, value string, props rocketmq.Properties) error {
	isOfTransactions := name == primitive.PropertyTransactionPrepared || name == primitive.PropertyProducerGroup
	switch {
	case name == "TIMER_DEL_UNIQKEY": // Without it, the message would be delivered, and would cancel no timer.
	case isForwarded(props): // The property describes an earlier delivery.
		return nil
	case isOfTransactions && props.Get(primitive.PropertyTransactionID) != "":
		Once(slog.LevelError, "a message with the properties of an earlier transaction is delivered at once; the official client makes it a half message", "topic", topic)
		return nil
	case name == primitive.PropertyTransactionPrepared && !isTrue(value):
		return nil
	case name == primitive.PropertyWaitStoreMsgOk:
		if !isTrue(value) {
			NoEffect("the property WAIT", "a send always waits until the broker has stored the message")
		}
		return nil
	case slices.Contains(overwritten[:], name):
		Once(slog.LevelError, "the property "+name+" is reserved, and is not sent; use another name", "topic", topic)
		return nil
	}
	return fmt.Errorf("%w: the property %s is reserved, and cannot be sent", rocketmq.ErrInvalidMessage, name)
}

func isTrue(value string) bool {
	b, err := strconv.ParseBool(value)
	return err == nil && b
}

// delays are the properties that delay a message. As at brokers, the first one counts.
var delays = [...]string{primitive.PropertyDelayTimeLevel, "TIMER_DELAY_SEC", "TIMER_DELAY_MS", primitive.PropertyTimerDeliverMS}

func delay(props rocketmq.Properties) (rocketmq.Delay, error) {
	for _, name := range delays {
		n, err := strconv.ParseInt(cmp.Or(props.Get(name), "0"), 10, 64)
		switch {
		case err != nil:
			return rocketmq.Delay{}, fmt.Errorf("%w: property %s: %w", rocketmq.ErrInvalidMessage, name, err)
		case n <= 0:
		case name == primitive.PropertyDelayTimeLevel:
			return rocketmq.DelayLevel(int(min(n, 1<<20))), nil
		case name == "TIMER_DELAY_SEC":
			return rocketmq.DelayFor(time.Duration(min(n, 1<<32)) * time.Second), nil
		case name == "TIMER_DELAY_MS":
			return rocketmq.DelayFor(time.Duration(min(n, 1<<42)) * time.Millisecond), nil
		default:
			return rocketmq.DeliverAt(time.UnixMilli(n)), nil
		}
	}
	return rocketmq.Delay{}, nil
}

func inflate(compressed []byte) ([]byte, error) {
	z, err := zlib.NewReader(bytes.NewReader(compressed))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(z, MaxBody+1)) // the engine refuses one that was cut
}

// Incoming translates received messages. They get bodies of their own, because programs change them.
func (ns Namespace) Incoming(views ...*rocketmq.MessageView) []*primitive.MessageExt {
	msgs, now := make([]*primitive.MessageExt, len(views)), time.Now().UnixMilli()
	for i, v := range views {
		h := &v.Record
		m := &primitive.MessageExt{
			Topic: ns.Wrap(v.Topic), Body: bytes.Clone(v.Body), Flag: h.Flag, TransactionId: strings.Clone(v.TransactionID), Queue: ns.Queue(v.Queue),
			QueueOffset: v.Offset, ReconsumeTimes: int32(v.Attempt - 1),
			BornTimestamp: v.BornAt.UnixMilli(), StoreTimestamp: v.StoredAt.UnixMilli(),
			StoreSize: h.Size, SysFlag: h.SysFlag, BodyCRC: h.BodyCRC, PreparedTransactionOffset: h.PreparedOffset,
		}
		copyIDsAndHosts(m, v)
		m.CommitLogOffset, _ = strconv.ParseInt(v.OffsetID[max(len(v.OffsetID)-16, 0):], 16, 64)
		var room [1024]byte
		props := appendNumber(append(room[:0], strings.TrimSuffix(string(v.Properties), "\x02")...), primitive.PropertyConsumeStartTime, now)
		if h.MaxOffset > 0 {
			props = appendNumber(appendNumber(props, primitive.PropertyMinOffset, h.MinOffset), primitive.PropertyMaxOffset, h.MaxOffset)
		}
		m.UnmarshalProperties(append(props, 2))
		msgs[i] = m
	}
	return msgs
}

// copyIDsAndHosts sets four strings with one allocation.
func copyIDsAndHosts(m *primitive.MessageExt, v *rocketmq.MessageView) {
	b := make([]byte, 0, 192)
	b = append(b, v.ID...)
	b = append(b, v.OffsetID...)
	born := len(b)
	b = v.BornHost.AppendTo(b)
	stored := len(b)
	b = v.StoreHost.AppendTo(b)
	all := string(b)
	m.MsgId = all[:len(v.ID)]
	m.OffsetMsgId = all[len(v.ID):born]
	m.BornHost = all[born:stored]
	m.StoreHost = all[stored:]
}

func appendNumber(props []byte, name string, n int64) []byte {
	return strconv.AppendInt(append(append(append(props, 2), name...), 1), n, 10)
}

// Queue translates a queue.
func (ns Namespace) Queue(q rocketmq.Queue) *primitive.MessageQueue {
	return &primitive.MessageQueue{Topic: ns.Wrap(q.Topic), BrokerName: q.Broker, QueueId: q.ID}
}

// Queues translates queues.
func (ns Namespace) Queues(queues []rocketmq.Queue) []*primitive.MessageQueue {
	out := make([]*primitive.MessageQueue, len(queues))
	for i, q := range queues {
		out[i] = ns.Queue(q)
	}
	return out
}

// Own translates a queue back.
func (ns Namespace) Own(q *primitive.MessageQueue) rocketmq.Queue {
	return rocketmq.Queue{Topic: ns.Wrap(q.Topic), Broker: q.BrokerName, ID: q.QueueId}
}
