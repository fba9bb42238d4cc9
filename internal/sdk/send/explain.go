package send

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/gorocketmq/rocketmq"
)

// refusal returns the error for the answer to the last attempt. While all brokers of a topic are down, Apache's proxy
// blames the message's type, or says that the topic does not exist. Applications would drop such a message.
func (s *operation) refusal() error {
	a := s.a
	code, remark := a.code, a.remark
	if code == rocketmq.CodeTopicNotExist && !s.tb.borrowed && strings.Contains(remark, remarkNoRoute) {
		code, remark = rocketmq.CodeServiceNotAvailable, "the proxy has lost the route of the topic: its brokers are down, or it was deleted"
	}
	if topicType, _ := conflictingTypes(code, remark); topicType == "UNSPECIFIED" {
		code, remark = rocketmq.CodeServiceNotAvailable, "the proxy knows no type of the topic: it is new, its brokers are down, or its message.type is UNSPECIFIED"
		if s.tb.borrowed {
			code, remark = rocketmq.CodeTopicNotExist, "the proxy creates no topics"
		}
	}
	return s.p.rt.BrokerError(a.op, s.to.addr, int32(code), remark)
}

// remarkNoRoute is from a name server, whose response a proxy passes on. A broker that lacks a topic has other words.
const remarkNoRoute = "No topic route info"

// explain returns a plainer cause for refusals whose code says too little. The broker's own
// answer stays in the attempts of the send.
func explain(cause error) error {
	refused, ok := cause.(*rocketmq.BrokerError)
	if !ok {
		return cause
	}
	if topicType, messageType := conflictingTypes(refused.Code, refused.Remark); topicType != "" {
		return fmt.Errorf("%w: the message is %s, but %s", rocketmq.ErrInvalidMessage, messageType, typeAdvice(topicType))
	}
	if refused.Code == rocketmq.CodeSystemError && strings.Contains(refused.Remark, "timerWheelEnable") {
		return fmt.Errorf("%w: the broker takes no messages with DelayFor or DeliverAt; set its timerWheelEnable, or use DelayLevel", rocketmq.ErrUnsupported)
	}
	return cause
}

// typeConflict matches the remark of Apache's proxy, which has other words up to 5.1.3.
var typeConflict = regexp.MustCompile(`(?:the expected|topic) type is (\w+), (?:but actual|message) type is (\w+)`)

// conflictingTypes returns empty strings unless a proxy has refused a message for its type.
func conflictingTypes(code rocketmq.Code, remark string) (topicType, messageType string) {
	m := typeConflict.FindStringSubmatch(remark)
	if m == nil || code != rocketmq.CodeMessageIllegal {
		return "", ""
	}
	return m[1], m[2]
}

// typeAdvice says why Apache's proxy refuses a message for a topic of a type, and what to do.
func typeAdvice(topicType string) string {
	return "the topic has the type " + topicType + ", and the proxy takes only messages of that type: a transaction makes a message TRANSACTION, " +
		"else a delay DELAY, else a sharding key FIFO, else a priority PRIORITY (since 5.4), else a lite topic LITE (since 5.5), and others are NORMAL; change the message, or use a topic whose message.type fits or is MIXED"
}
