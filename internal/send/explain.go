package send

import (
	"fmt"
	"strings"

	"github.com/gorocketmq/rocketmq"
)

// explain returns a plainer cause for refusals whose code says too little. The broker's own
// answer stays in the attempts of the send.
func explain(cause error) error {
	refused, ok := cause.(*rocketmq.BrokerError)
	if !ok {
		return cause
	}
	if _, types, ok := strings.Cut(refused.Remark, "the expected type is "); ok && refused.Code == rocketmq.CodeMessageIllegal {
		topicType, _, _ := strings.Cut(types, ",")
		return fmt.Errorf("%w: %s", rocketmq.ErrInvalidMessage, typeAdvice(topicType))
	}
	if refused.Code == rocketmq.CodeSystemError && strings.Contains(refused.Remark, "timerWheelEnable") {
		return fmt.Errorf("%w: the broker takes no messages with DelayFor or DeliverAt; set its timerWheelEnable, or use DelayLevel", rocketmq.ErrUnsupported)
	}
	return cause
}

// typeAdvice says why Apache's proxy refuses a message for a topic of a type, and what to do.
func typeAdvice(topicType string) string {
	if topicType == "UNSPECIFIED" {
		return "the proxy knows no type of the topic; set the topic's attribute message.type"
	}
	return "the topic has the type " + topicType + ", and the proxy takes only messages of that type: a transaction makes a message TRANSACTION, " +
		"else a delay DELAY, else a sharding key FIFO, and others are NORMAL; change the message, or use a topic whose message.type fits or is MIXED"
}
