package consume

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"unicode"

	"github.com/gorocketmq/rocketmq/internal/base/errtext"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/sdk/retrypolicy"
	"github.com/gorocketmq/rocketmq/internal/sdk/view"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A copy of a message is sent to %RETRY%group like any other message, unless the broker makes
// it itself (sendback.go). The request's header has the count of attempts and the maximum. The broker moves the message to
// %DLQ%group if the count is above the maximum. 4.9 also does that if it is equal, and 5.x if
// the group holds any lock.

// reason is what a dead letter says about its failure, if anything.
type reason struct{ decodeFailure, text string }

// copyOf returns the request that stores a copy at a broker. level is the result of [retrier.levelAt].
func (r *retrier) copyOf(ctx context.Context, f *failed, b client.Broker, level int32, why reason) *wire.Command {
	v, meta, props := f.View, f.Meta(), wire.Properties(f.View.Properties)
	next, isDeadLetter := f.out.Next, level < 0
	// For a send to a retry topic, Apache's access control demands the right to consume as the
	// sender's group.
	h := wire.SendRequest{
		Group: r.c.groupWire, BrokerName: []byte(b.Name), Topic: r.topic.wireBytes, DefaultTopicQueues: 4,
		ReconsumeTimes: int32(v.Attempt), MaxReconsumeTimes: int32(max(r.policy.MaxAttempts-1, 0)),
	}
	set := []string{
		wire.PropRetryTopic, cmp.Or(props.Text(wire.PropRetryTopic), r.c.cfg.Runtime.Wrap(v.Topic)),
		wire.PropOriginMessageID, cmp.Or(props.Text(wire.PropOriginMessageID), v.OffsetID),
		wire.PropWait, "false", wire.PropDecodeFailure, why.decodeFailure, wire.PropDeadLetterReason, why.text,
	}
	explained := why != reason{} // otherwise the copy must not grow
	if explained && !f.awaited {
		set = append(set, wire.PropDeadLetterUnordered, "true")
	}
	switch {
	case isDeadLetter:
		if exceedLimit(&h); h.ReconsumeTimes != int32(v.Attempt) && explained { // admin and consumers show the true count
			set = append(set, wire.PropReconsumeTime, strconv.Itoa(v.Attempt))
		}
		if queues, known := r.retryQueuesAt(b.Name); known && queues == 0 { // Brokers refuse a send to such a topic.
			h.Topic, h.DefaultTopicQueues = []byte(wire.DLQTopic(r.c.Group())), 1
		}
	case next.Kind == retrypolicy.Return, next.Kind == retrypolicy.Step: // No attempt was made, and no limit applies.
		h.ReconsumeTimes, h.MaxReconsumeTimes = int32(v.Attempt-1), int32(v.Attempt)
	case r.c.cfg.Runtime.Lacks(b.Master(), release.RetryAtLimit):
		h.MaxReconsumeTimes = r.attemptsAt(ctx, b)
	}
	if level > 0 {
		set = append(set, wire.PropDelay, strconv.Itoa(int(level)))
	}
	if next.Kind == retrypolicy.Return {
		set = append(set, wire.PropUnclaimedTimes, strconv.Itoa(unclaimedTimes(v)+1))
	}
	if next.IsTimed() {
		set = append(set, wire.PropRetryWait, r.waitOf(f, level, h.ReconsumeTimes).String())
	}
	return view.Copy(view.RecordOf(v, meta.SysFlag, meta.Flag), h, set...)
}

// exceedLimit makes every broker take a send for a dead letter. The count has to be above the limit for that, which
// cannot be 0 in this header.
func exceedLimit(h *wire.SendRequest) {
	if h.MaxReconsumeTimes == 0 || h.MaxReconsumeTimes >= h.ReconsumeTimes {
		h.MaxReconsumeTimes = max(h.ReconsumeTimes-1, 1)
	}
	h.ReconsumeTimes = max(h.ReconsumeTimes, h.MaxReconsumeTimes+1)
}

// propertyValue redacts and shortens a text, and replaces its control characters, which separate properties.
func propertyValue(text string) string {
	return strings.Join(strings.FieldsFunc(fmt.Sprintf("%.256s", strings.ToValidUTF8(errtext.Redact(text), "?")), unicode.IsControl), " ")
}
