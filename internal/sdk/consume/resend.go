package consume

import (
	"fmt"
	"strconv"
	"strings"
	"unicode"

	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A copy of a message is sent to %RETRY%group like any other message, as Java's client does,
// if the broker does not take the message back, or if an ordered consumer gives it up. The
// request's header has the count of attempts and the maximum. The broker moves the message to
// %DLQ%group if the count is above the maximum. 4.9 also does that if it is equal, and 5.x if
// the group holds any lock.

// firstRetryLevel is the delay level of the first retry (10 s). Each later one has the next
// level.
const firstRetryLevel = 3

// notCopied are properties that belong to the stored message and not to its copy: what the
// broker sets, what delayed the original, and what is set here.
var notCopied = []string{
	wire.PropRetryTopic, wire.PropOriginMessageID, wire.PropDelay, wire.PropReconsumeTime, wire.PropMaxReconsumeTimes,
	wire.PropTranMsg, wire.PropRealTopic, wire.PropRealQueueID, wire.PropWait, wire.PropPopCK, wire.PropCluster, wire.PropMsgRegion,
	wire.PropTraceOn, wire.PropTimerDelaySec, wire.PropTimerDelayMs, wire.PropTimerDeliverMs, wire.PropTimerOutMs,
	wire.PropTimerEnqueueMs, wire.PropTimerDequeueMs, wire.PropTimerRollTimes, wire.PropTimerDelUniqKey, wire.PropTimerDelayLevel,
	wire.PropUnclaimedTimes, wire.PropDecodeFailure, wire.PropDeadLetterReason, wire.PropDeadLetterUnordered,
}

// reason is what a dead letter says about its failure, if anything.
type reason struct{ decodeFailure, text string }

// copyOf returns the request that stores a copy at a broker.
func (r *retrier) copyOf(f *failed, broker string, why reason) *wire.Command {
	v, c, meta := f.View, r.c, f.Meta()
	had := int32(v.Attempt)
	props := wire.Properties(v.Properties)
	origin := props.Text(wire.PropOriginMessageID)
	if origin == "" {
		origin = v.OffsetID
	}
	level := retryLevel(v, f.out)
	limit := int32(max(r.maxAttempts-1, 0))
	times := 0
	if f.out.Kind == dispatch.Unclaimed {
		times = unclaimedTimes(v)
		level = firstRetryLevel + int32(times)
		times, had, limit = times+1, had-1, had // below any limit
	}
	p := props.Without(make([]byte, 0, len(props)+64), notCopied...)
	topic := props.Text(wire.PropRetryTopic)
	if topic == "" {
		topic = c.cfg.Runtime.Wrap(v.Topic)
	}
	p = wire.AppendProperty(p, wire.PropRetryTopic, topic)
	p = wire.AppendProperty(p, wire.PropOriginMessageID, origin)
	p = wire.AppendProperty(p, wire.PropWait, "false")
	if times > 0 {
		p = wire.AppendProperty(p, wire.PropUnclaimedTimes, strconv.Itoa(times))
	}
	if why.decodeFailure != "" {
		p = wire.AppendProperty(p, wire.PropDecodeFailure, why.decodeFailure)
	} else if why.text != "" {
		p = wire.AppendProperty(p, wire.PropDeadLetterReason, why.text)
	}
	explained := why != reason{} // otherwise the copy must not grow
	if explained && !f.awaited {
		p = wire.AppendProperty(p, wire.PropDeadLetterUnordered, "true")
	}
	if level > 0 {
		p = wire.AppendProperty(p, wire.PropDelay, strconv.Itoa(int(level)))
	} else {
		// Every broker moves it to the dead letters if the count is above the maximum,
		// which cannot be 0 in this header.
		if limit == 0 || limit >= had {
			limit = had - 1
		}
		limit = max(limit, 1)
		if had <= limit && explained { // package admin shows the true count
			p = wire.AppendProperty(p, wire.PropReconsumeTime, strconv.Itoa(int(had)))
		}
		had = max(had, limit+1)
	}
	// For a send to a retry topic, Apache's access control demands the right to consume as the
	// sender's group.
	h := &wire.SendRequest{
		Group: c.groupWire, BrokerName: []byte(broker), Topic: []byte(r.topic.wireName), DefaultTopic: []byte(wire.TopicDefault), DefaultTopicQueues: 4,
		QueueID: 0, SysFlag: meta.SysFlag & (wire.SysCompressed | wire.SysCompressionMask), BornTime: v.BornAt.UnixMilli(),
		Flag: meta.Flag, Properties: p, ReconsumeTimes: had, MaxReconsumeTimes: limit,
	}
	if meta.SysFlag&wire.SysCompressed == 0 {
		h.SysFlag = 0
	}
	return &wire.Command{Code: wire.ReqSendMessageV2, Ext: h, Body: v.Body}
}

// propertyValue shortens a text and replaces its control characters, which separate properties.
func propertyValue(text string) string {
	return strings.Join(strings.FieldsFunc(fmt.Sprintf("%.256s", strings.ToValidUTF8(text, "?")), unicode.IsControl), " ")
}
