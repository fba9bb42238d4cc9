// Package view reads the stored records in a response, and creates a rocketmq.MessageView from
// each. It reads the properties once and decodes only those that the view has fields for.
package view

import (
	"cmp"
	"strings"
	"time"
	"unsafe"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// History holds properties about the earlier deliveries of a message that a view has no
// fields for.
type History struct {
	RetryTopic string // the topic it was first sent to; "" if it is not a retry
	PopHandle  string // of a popped message whose handle the broker made; "" if none
	MovedFrom  string // the topic from which it was moved to an overflow topic; "" if it was not
	Prepared   bool   // it was sent in a transaction
}

// OffsetIDLen is the length of an offset message id with an IPv4 address.
const OffsetIDLen = 32

// Message sets all of v that a stored record says, but for topic, queue and
// offset. The record must not change any more: v points into it. Ids and keys go
// into arenas, which many messages may share.
func Message(v *rocketmq.MessageView, r *wire.Record, ids *[]byte, keys *[]string) History {
	h := Properties(v, text(r.Properties), keys)
	at := len(*ids)
	*ids = wire.AppendOffsetMsgID(*ids, r.StoreHost, r.PhyOffset)
	v.OffsetID = text((*ids)[at:])
	if v.ID == "" {
		v.ID = v.OffsetID
	}
	if h.Prepared {
		v.TransactionID = v.ID
	}
	v.Body = r.Body
	v.BornAt, v.StoredAt = time.UnixMilli(r.BornTime), time.UnixMilli(r.StoreTime)
	v.BornHost, v.StoreHost = r.BornHost, r.StoreHost
	v.Attempt = int(ReconsumeTimes(r)) + 1
	v.Record = rocketmq.RecordInfo{Flag: r.Flag, SysFlag: r.SysFlag, Size: r.Size, BodyCRC: int32(r.BodyCRC), PreparedOffset: r.PreparedOffset}
	if h.MovedFrom != "" {
		h.RetryTopic = h.MovedFrom // A server that has copied the message names the overflow topic.
		restoreMoved(v, keys)
	}
	return h
}

// ReconsumeTimes returns the count of a record. A consumer's copy needs a count of 2 to become a dead
// letter, so after a single attempt it has the true one in a property.
func ReconsumeTimes(r *wire.Record) int32 {
	if r.ReconsumeTimes == 2 && wire.IsDLQTopic(text(r.Topic)) && r.Properties.Text(wire.PropReconsumeTime) == "1" {
		return 1
	}
	return r.ReconsumeTimes
}

// text is b as a string without a copy. b must not change any more: it is
// part of a response's own copy, which lives as long as any view into it.
func text(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// Properties sets the properties of v, and the fields that are made of them. Of
// equal names the last one counts. The keys go into arena, which many messages
// may share.
func Properties(v *rocketmq.MessageView, props string, arena *[]string) (h History) {
	v.Properties = rocketmq.Properties(props)
	for props != "" {
		var name, value string
		name, value, props = cut(props)
		if value == "" {
			continue
		}
		switch name {
		case wire.PropUniqKey:
			v.ID = value
		case wire.PropTags:
			v.Tag = value
		case wire.PropKeys:
			v.Keys = split(value, arena)
		case wire.PropShardingKey:
			v.ShardingKey = value
		case wire.PropGoShardingKey:
			v.ShardingKey = cmp.Or(v.ShardingKey, value)
		case wire.PropLiteTopic:
			v.LiteTopic = value
		case wire.PropRetryTopic, wire.PropDeadLetterTopic:
			h.RetryTopic = value
		case wire.PropMovedFrom:
			h.MovedFrom = value
		case wire.PropPopCK:
			h.PopHandle = value
		case wire.PropTranMsg:
			h.Prepared = value == "true"
		}
	}
	return h
}

// cut takes the first property off s: name 0x01 value 0x02.
func cut(s string) (name, value, rest string) {
	before, after, ok := strings.Cut(s, "\x02")
	entry := s
	if ok {
		entry, rest = before, after
	}
	if i := strings.IndexByte(entry, 1); i > 0 {
		return entry[:i], entry[i+1:], rest
	}
	return "", "", rest
}

// split cuts the keys of a message, all in one arena.
func split(s string, arena *[]string) []string {
	keys := *arena
	at := len(keys)
	for s != "" {
		i := strings.IndexByte(s, ' ')
		if i < 0 {
			i = len(s)
		}
		if i > 0 {
			keys = append(keys, s[:i])
		}
		s = s[min(i+1, len(s)):]
	}
	*arena = keys
	return keys[at:len(keys):len(keys)]
}
