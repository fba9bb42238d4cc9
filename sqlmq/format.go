package sqlmq

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/gorocketmq/rocketmq"
)

// A stored message is a version byte and fields. A field is a tag byte, the length of its value
// as a uvarint, and the value. Numbers are varints. Tags are never given another meaning.
const formatVersion = 1

const (
	tagTopic = iota + 1
	tagBody
	tagTag
	tagKey // repeated
	tagShardingKey
	tagPropertyName // repeated, each followed by its value
	tagPropertyValue
	tagDelayLevel
	tagDelayFor    // nanoseconds
	tagDeliverAt   // milliseconds since 1970
	tagReplyClient // followed by the next two
	tagReplyCorrelation
	tagReplyTTL // nanoseconds
	tagPriority
	tagLiteTopic
	// tagEmptyBody has the value 1. A relay that cannot send an empty body does not know this tag, so it leaves the row
	// to a newer one. A row without any body would be parked.
	tagEmptyBody
)

var (
	errDamaged = errors.New("sqlmq: the stored message is damaged")
	errNewer   = errors.New("sqlmq: the message was stored by a newer version of the library")
)

func appendField[T string | []byte](b []byte, tag byte, value T) []byte {
	if len(value) == 0 {
		return b
	}
	return append(binary.AppendUvarint(append(b, tag), uint64(len(value))), value...)
}

func appendNumber(b []byte, tag byte, n int64) []byte {
	var room [binary.MaxVarintLen64]byte
	return appendField(b, tag, binary.AppendVarint(room[:0], n))
}

// encode returns the stored form of a valid message.
func encode(m *rocketmq.Message) []byte {
	b := append(make([]byte, 0, len(m.Body)+256), formatVersion)
	b = appendField(b, tagTopic, m.Topic)
	b = appendField(b, tagTag, m.Tag)
	for _, key := range m.Keys {
		b = appendField(b, tagKey, key)
	}
	b = appendField(b, tagShardingKey, m.ShardingKey)
	b = appendField(b, tagLiteTopic, m.LiteTopic)
	for name, value := range m.Properties {
		b = appendField(appendField(b, tagPropertyName, name), tagPropertyValue, value)
	}
	switch m.Delay.Kind() {
	case rocketmq.DelayByLevel:
		b = appendNumber(b, tagDelayLevel, int64(m.Delay.Level()))
	case rocketmq.DelayByDuration:
		b = appendNumber(b, tagDelayFor, int64(m.Delay.Duration()))
	case rocketmq.DelayUntil:
		b = appendNumber(b, tagDeliverAt, m.Delay.Time().UnixMilli())
	}
	if level, ok := m.Priority.Level(); ok {
		b = appendNumber(b, tagPriority, int64(level))
	}
	if to := m.ReplyTo; to != nil {
		b = appendField(b, tagReplyClient, to.Client)
		b = appendField(b, tagReplyCorrelation, to.CorrelationID)
		b = appendNumber(b, tagReplyTTL, int64(to.TTL))
	}
	if m.Body != nil && len(m.Body) == 0 {
		return appendNumber(b, tagEmptyBody, 1)
	}
	return appendField(b, tagBody, m.Body)
}

// decode is the inverse of encode. The body is a part of b. A field that it does not know is
// errNewer, because the message must not be sent without it.
func decode(b []byte) (*rocketmq.Message, error) {
	if len(b) == 0 || b[0] == 0 {
		return nil, errDamaged
	} else if b[0] > formatVersion {
		return nil, fmt.Errorf("%w: format %d", errNewer, b[0])
	}
	m := new(rocketmq.Message)
	var name string
	var to rocketmq.ReplyTo
	for b = b[1:]; len(b) > 0; {
		tag := b[0]
		size, n := binary.Uvarint(b[1:])
		if tag == 0 || n <= 0 || size == 0 || size > uint64(len(b)-1-n) {
			return nil, errDamaged
		}
		value := b[1+n:][:size]
		b = b[1+n+len(value):]
		damaged := false
		number := func() int64 {
			v, n := binary.Varint(value)
			damaged = n != len(value)
			return v
		}
		switch tag {
		case tagTopic:
			m.Topic = string(value)
		case tagBody:
			m.Body = value
		case tagEmptyBody:
			m.Body = []byte{}
		case tagTag:
			m.Tag = string(value)
		case tagKey:
			m.Keys = append(m.Keys, string(value))
		case tagShardingKey:
			m.ShardingKey = string(value)
		case tagLiteTopic:
			m.LiteTopic = string(value)
		case tagPropertyName:
			name = string(value)
		case tagPropertyValue:
			if m.Properties == nil {
				m.Properties = map[string]string{}
			}
			m.Properties[name], damaged = string(value), name == ""
		case tagDelayLevel:
			m.Delay = rocketmq.DelayLevel(int(number()))
		case tagDelayFor:
			m.Delay = rocketmq.DelayFor(time.Duration(number()))
		case tagDeliverAt:
			m.Delay = rocketmq.DeliverAt(time.UnixMilli(number()))
		case tagPriority:
			m.Priority = rocketmq.PriorityLevel(int(number()))
		case tagReplyClient:
			to.Client = string(value)
		case tagReplyCorrelation:
			to.CorrelationID = string(value)
		case tagReplyTTL:
			m.ReplyTo = &rocketmq.ReplyTo{Client: to.Client, CorrelationID: to.CorrelationID, TTL: time.Duration(number())}
		default:
			return nil, fmt.Errorf("%w: field %d", errNewer, tag)
		}
		if damaged {
			return nil, errDamaged
		}
	}
	return m, nil
}
