package view

import (
	"math"
	"slices"
	"strconv"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/compress"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// notCopied are the properties of a stored message that its copy must not have: what the broker sets, what
// has delayed it, and what belongs to its last attempt.
var notCopied = []string{
	wire.PropTranMsg, wire.PropRealTopic, wire.PropRealQueueID, wire.PropPopCK, wire.PropCluster, wire.PropMsgRegion, wire.PropTraceOn,
	wire.PropDelay, wire.PropTimerDelaySec, wire.PropTimerDelayMs, wire.PropTimerDeliverMs, wire.PropTimerOutMs,
	wire.PropTimerEnqueueMs, wire.PropTimerDequeueMs, wire.PropTimerRollTimes, wire.PropTimerDelUniqKey, wire.PropTimerDelayLevel,
	wire.PropReconsumeTime, wire.PropMaxReconsumeTimes, wire.PropUnclaimedTimes, wire.PropRetryWait,
	wire.PropDecodeFailure, wire.PropDeadLetterReason, wire.PropDeadLetterUnordered, wire.PropDeadLetterTopic,
	wire.PropInnerMultiDispatch, wire.PropInnerMultiOffset, wire.PropMovedAttempts,
}

// BrokerCanCopy reports whether a broker may be asked to copy a stored message. Apache's brokers of 5.x refuse their own copy
// of an empty body. 5.5.0 appends the dead letter of a lite topic's first message to the lite topic, which then loses its next message.
func BrokerCanCopy(v *rocketmq.MessageView) bool {
	opensLiteTopic := v.LiteTopic != "" && v.Properties.Get(wire.PropInnerMultiOffset) == "0"
	return len(v.Body) > 0 && !opensLiteTopic
}

// RecordOf returns the parts of a record that [Copy] needs.
func RecordOf(v *rocketmq.MessageView, sysFlag, flag int32) *wire.Record {
	return &wire.Record{Body: v.Body, Properties: wire.Properties(v.Properties), BornTime: v.BornAt.UnixMilli(), Flag: flag, SysFlag: sysFlag}
}

// Copy returns the request that stores a message again, for a retry or as a dead letter. h says where, and
// with which counts. set has names and values of properties, which replace those of the message; an empty
// value sets none.
func Copy(r *wire.Record, h wire.SendRequest, set ...string) *wire.Command {
	drop := slices.Clone(notCopied)
	for pair := range slices.Chunk(set, 2) {
		drop = append(drop, pair[0])
	}
	p := r.Properties.Without(nil, drop...)
	for pair := range slices.Chunk(set, 2) {
		if pair[1] != "" {
			p = wire.AppendProperty(p, pair[0], pair[1])
		}
	}
	h.DefaultTopic, h.BornTime, h.Flag, h.Properties = []byte(wire.TopicDefault), r.BornTime, r.Flag, p
	var body []byte
	body, h.SysFlag = compress.Sendable(r.Body, CompressionOf(r.SysFlag))
	return &wire.Command{Code: wire.ReqSendMessageV2, Ext: &h, Body: body}
}

// CompressionOf returns the flags of a stored message that a copy of its body needs.
func CompressionOf(sysFlag int32) int32 {
	if sysFlag&wire.SysCompressed == 0 {
		return 0
	}
	return sysFlag & (wire.SysCompressed | wire.SysCompressionMask)
}

// PoppedCopy is a popped message that a client stores again for its group, because the broker cannot do that:
// see [Unpacked] and [BrokerCanCopy].
type PoppedCopy struct {
	Record               *wire.Record
	Group, Topic, Broker string // on the wire
	PopTime              int64  // ms
	Attempts             int    // how often it has been delivered
}

// Retry returns the request that stores the message in the group's retry topic for POP. It has the
// old form of the name: Apache's brokers refuse sends to the new one, and read both by default.
func (c PoppedCopy) Retry() *wire.Command {
	return c.send(wire.PopRetryTopic(c.Group, c.Topic), c.Attempts, math.MaxInt32)
}

// DeadLetter returns the request that makes the message a dead letter. Brokers do that with a retry
// whose count is above its limit.
func (c PoppedCopy) DeadLetter() *wire.Command {
	return c.send(wire.RetryTopic(c.Group), max(c.Attempts, 2), 1)
}

// DirectDeadLetter is DeadLetter without the retry topic, as over gRPC, where a client sets no counts and no reserved
// properties. There the topic has to exist.
func (c PoppedCopy) DirectDeadLetter() *wire.Command {
	h := wire.SendRequest{Group: []byte(c.Group), Topic: []byte(wire.DLQTopic(c.Group)), BrokerName: []byte(c.Broker), DefaultTopicQueues: 1}
	return Copy(c.Record, h, wire.PropDeadLetterTopic, c.Topic, wire.PropBornHost, "")
}

func (c PoppedCopy) send(to string, attempts int, limit int32) *wire.Command {
	h := wire.SendRequest{
		Group: []byte(c.Group), Topic: []byte(to), BrokerName: []byte(c.Broker), DefaultTopicQueues: 1,
		ReconsumeTimes: int32(attempts), MaxReconsumeTimes: limit,
	}
	return Copy(c.Record, h, wire.PropRetryTopic, c.Topic, wire.PropFirstPopTime, strconv.FormatInt(c.PopTime, 10), wire.PropWait, "false")
}
