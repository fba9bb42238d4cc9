package rocketmq

import (
	"cmp"
	"log/slog"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// MessageView is a received message. It must not be modified, because several handlers
// may share it. In tests it can be created as a literal.
//
// Its strings and body share memory with the messages that were received together with it.
// To keep only an ID or a key for long, copy it with [strings.Clone].
type MessageView struct {
	ID            string // assigned by the producer; retries of a send keep it
	OffsetID      string // assigned by the broker; retried copies have their own
	TransactionID string
	Topic, Tag    string   // for a retried message, Topic is the original topic
	Keys          []string // business keys
	ShardingKey   string
	LiteTopic     string     // see Message.LiteTopic
	Body          []byte     // decompressed
	Properties    Properties // including those of RocketMQ, see Properties.User
	Queue         Queue      // where it was received from; for a retried message, a queue of the retry topic
	Offset        int64      // in Queue; consumer.Streams has a Queue for each lite topic

	BornAt, StoredAt    time.Time // by the clocks of the sender and the broker
	BornHost, StoreHost netip.AddrPort
	Attempt             int // 1 on first delivery
	Record              RecordInfo
}

// Message returns a new message with the same content, for forwarding. It shares no
// memory with m. The delay and the delivery history are not copied. A priority is copied as
// one of the Properties: it applies unless you set Message.Priority, and brokers drop it
// if you add a delay or a sharding key. A lite topic is copied as the property __LITE_TOPIC, which
// applies unless you delete it or set Message.LiteTopic. Apache's proxy takes it only for a parent topic.
func (m *MessageView) Message() *Message {
	properties := m.Properties.User()
	if properties[wire.PropGoShardingKey] == m.ShardingKey { // it must follow a change of the field
		delete(properties, wire.PropGoShardingKey)
	}
	if m.LiteTopic != "" { // a literal may lack the property
		if properties == nil {
			properties = make(map[string]string)
		}
		properties[wire.PropLiteTopic] = m.LiteTopic
	}
	return &Message{
		Topic:       m.Topic,
		Body:        append([]byte{}, m.Body...), // never nil, which producers refuse
		Tag:         m.Tag,
		Keys:        slices.Clone(m.Keys),
		ShardingKey: m.ShardingKey,
		Properties:  properties,
	}
}

// Priority returns the priority with which the message was sent. Other clients find it in the property
// _SYS_MSG_PRIORITY_.
func (m *MessageView) Priority() Priority {
	if s, ok := m.Properties.Lookup(wire.PropPriority); ok {
		if n, err := strconv.ParseInt(s, 10, 32); err == nil && n >= 0 {
			return PriorityLevel(int(n))
		}
	}
	return Priority{}
}

// DecodeFailure returns the reason that consumer.Typed or consumer.Undecodable stored with a dead letter, or "".
// Other clients find it in the property DECODE_FAILURE. If the broker refused the copy with the reason, for
// example because of its size, only the consumer's log has the reason.
func (m *MessageView) DecodeFailure() string { return m.Properties.Get(wire.PropDecodeFailure) }

// DeadLetterReason returns the first 256 characters of the error with which a dead letter has failed last, or "".
// Other clients find it in the property DEAD_LETTER_REASON, or in DECODE_FAILURE. Only the consumers of this
// module that call handlers store it; see consumer.WithDeadLetterReason.
func (m *MessageView) DeadLetterReason() string {
	return cmp.Or(m.DecodeFailure(), m.Properties.Get(wire.PropDeadLetterReason))
}

// LogValue implements [slog.LogValuer]. It returns what identifies the message, but
// never its body.
func (m *MessageView) LogValue() slog.Value {
	return slog.GroupValue(
		slog.String("id", m.ID),
		slog.String("topic", m.Topic),
		slog.Any("queue", m.Queue),
		slog.Int64("offset", m.Offset),
		slog.Int("attempt", m.Attempt),
	)
}
