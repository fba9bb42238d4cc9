package view

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A copy in an overflow topic is a plain message, so that it can share a batch and pass a proxy. All that
// would make it another kind of message, such as a sharding key or a delay, has a name with [wire.PropMovedPrefix].

// Moved returns the copy of a message for the overflow topic of a group. It shares the body with v. from is the
// topic of v. from and group have their namespace.
func Moved(v *rocketmq.MessageView, from, group, overflow string) *rocketmq.Message {
	properties := make(map[string]string)
	var verbatim []byte
	for name, value := range v.Properties.All() {
		switch {
		case name == wire.PropTags, name == wire.PropKeys:
			verbatim = wire.AppendProperty(verbatim, name, value)
		case belongsToDelivery(name):
		case name == wire.PropPriority, name == wire.PropLiteTopic, name == wire.PropGoShardingKey, wire.IsSystemProperty(name, v.Properties.Get):
			properties[wire.PropMovedPrefix+name] = value
		default:
			properties[name] = value
		}
	}
	properties[wire.PropMovedFrom], properties[wire.PropMovedBy] = from, group
	properties[wire.PropMovedBorn] = strconv.FormatInt(v.BornAt.UnixMilli(), 10)
	if v.Attempt > 1 {
		properties[wire.PropMovedAttempts] = strconv.Itoa(v.Attempt - 1)
	}
	const originID = wire.PropMovedPrefix + wire.PropOriginMessageID
	if id := cmp.Or(properties[originID], v.OffsetID); id != "" {
		properties[originID] = id
	}
	return &rocketmq.Message{
		Topic: overflow, Body: v.Body, Properties: properties,
		Verbatim: &rocketmq.Verbatim{ID: v.ID, Flag: v.Record.Flag, Properties: rocketmq.Properties(verbatim)},
	}
}

// belongsToDelivery reports whether a property is about one stored record, or the copy gets it anyway.
func belongsToDelivery(name string) bool {
	switch name {
	case wire.PropUniqKey, wire.PropWait, wire.PropCluster, wire.PropMsgRegion, wire.PropTraceOn, wire.PropCRC32,
		wire.PropPopCK, wire.PropFirstPopTime, wire.PropRetryWait, wire.PropInnerNum, wire.PropInnerBase,
		wire.PropMovedFrom, wire.PropMovedBy:
		return true
	}
	return false
}

// restoreMoved turns the view of such a copy into a view of its original.
func restoreMoved(v *rocketmq.MessageView, keys *[]string) {
	var original []byte
	var dropped []string
	for name, value := range v.Properties.All() {
		plain, renamed := strings.CutPrefix(name, wire.PropMovedPrefix)
		switch {
		case renamed && plain != "":
			original = wire.AppendProperty(original, plain, value)
			dropped = append(dropped, name, plain)
		case name == wire.PropMovedAttempts:
			if n, err := strconv.ParseInt(value, 10, 24); err == nil && n > 0 {
				v.Attempt += int(n)
			}
			dropped = append(dropped, name)
		case name == wire.PropMovedBorn:
			if ms, err := strconv.ParseInt(value, 10, 64); err == nil {
				v.BornAt = time.UnixMilli(ms)
			}
			dropped = append(dropped, name)
		}
	}
	kept := wire.Properties(v.Properties).Without(nil, dropped...)
	if Properties(v, text(append(kept, original...)), keys).Prepared {
		v.TransactionID = v.ID
	}
}
