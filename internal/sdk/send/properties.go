package send

import (
	"strconv"
	"strings"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// appendProperties encodes the properties of a valid message: those of the library, the
// fields of the message, and those of the application.
func appendProperties(dst []byte, m *rocketmq.Message, id []byte, extra wire.Properties) []byte {
	start := len(dst)
	if v := m.Verbatim; v != nil && v.ID != "" {
		dst = wire.AppendProperty(dst, wire.PropUniqKey, v.ID)
	} else {
		dst = wire.AppendProperty(dst, wire.PropUniqKey, id)
	}
	if m.Verbatim != nil {
		dst = append(dst, m.Verbatim.Properties...)
	}
	dst = wire.AppendProperty(dst, wire.PropWait, "true")
	if m.Tag != "" {
		dst = wire.AppendProperty(dst, wire.PropTags, m.Tag)
	}
	if len(m.Keys) > 0 {
		dst = appendKeys(dst, m.Keys)
	}
	if m.ShardingKey != "" {
		dst = wire.AppendProperty(dst, wire.PropShardingKey, m.ShardingKey)
	}
	if m.LiteTopic != "" {
		dst = wire.AppendProperty(dst, wire.PropLiteTopic, m.LiteTopic)
	}
	if !m.Delay.IsZero() {
		dst = appendDelay(dst, m.Delay)
	}
	if m.ReplyTo != nil {
		dst = appendReplyTo(dst, m.ReplyTo)
	}
	level, prioritized := m.Priority.Level()
	if prioritized {
		var room [20]byte
		dst = wire.AppendProperty(dst, wire.PropPriority, strconv.AppendInt(room[:0], int64(level), 10))
	}
	for k, v := range m.Properties {
		if (!prioritized || k != wire.PropPriority) && (m.LiteTopic == "" || k != wire.PropLiteTopic) { // a forwarded message has the old ones there
			dst = wire.AppendProperty(dst, k, v)
		}
	}
	if key := m.ShardingKey; key != "" && len(dst)-start+len(key) <= roomForSecondKey && m.Properties[wire.PropGoShardingKey] == "" {
		dst = wire.AppendProperty(dst, wire.PropGoShardingKey, key)
	}
	return append(dst, extra...)
}

// roomForSecondKey is the size up to which properties get the sharding key under its second name, too.
// That copy must not bring a valid message near the limit of the brokers.
const roomForSecondKey = wire.MaxProperties - 2048

// appendKeys appends the keys with a space between them.
func appendKeys(dst []byte, keys []string) []byte {
	if len(keys) == 1 {
		return wire.AppendProperty(dst, wire.PropKeys, keys[0])
	}
	dst = append(dst, wire.PropKeys...)
	sep := byte(1)
	for _, k := range keys {
		dst = append(dst, sep)
		dst = append(dst, k...)
		sep = ' '
	}
	return append(dst, 2)
}

func appendDelay(dst []byte, d rocketmq.Delay) []byte {
	var room [20]byte
	name, n := wire.PropDelay, int64(d.Level())
	switch d.Kind() {
	case rocketmq.DelayByDuration:
		name, n = wire.PropTimerDelayMs, d.Duration().Milliseconds()
	case rocketmq.DelayUntil:
		name, n = wire.PropTimerDeliverMs, d.Time().UnixMilli()
	}
	return wire.AppendProperty(dst, name, strconv.AppendInt(room[:0], n, 10))
}

// appendReplyTo appends the properties that make a message a reply.
func appendReplyTo(dst []byte, to *rocketmq.ReplyTo) []byte {
	var room [20]byte
	dst = wire.AppendProperty(dst, wire.PropMsgType, wire.MsgTypeReply)
	dst = wire.AppendProperty(dst, wire.PropCorrelationID, to.CorrelationID)
	dst = wire.AppendProperty(dst, wire.PropReplyToClient, to.Client)
	return wire.AppendProperty(dst, wire.PropTTL, strconv.AppendInt(room[:0], to.TTL.Milliseconds(), 10))
}

// KeysOf returns the keys of a message, also if they are verbatim.
func KeysOf(m *rocketmq.Message) []string {
	if len(m.Keys) > 0 || m.Verbatim == nil || m.Verbatim.Properties == "" {
		return m.Keys
	}
	return strings.Fields(m.Verbatim.Properties.Get(wire.PropKeys))
}
