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

// A copy of a message is sent to %RETRY%group like any other message, as Java's client does,
// if the broker does not take the message back, or if an ordered consumer gives it up. The
// request's header has the count of attempts and the maximum. The broker moves the message to
// %DLQ%group if the count is above the maximum. 4.9 also does that if it is equal, and 5.x if
// the group holds any lock.

// reason is what a dead letter says about its failure, if anything.
type reason struct{ decodeFailure, text string }

// copyOf returns the request that stores a copy at a broker.
func (r *retrier) copyOf(ctx context.Context, f *failed, b client.Broker, why reason) *wire.Command {
	v, meta, props := f.View, f.Meta(), wire.Properties(f.View.Properties)
	had, limit, level := int32(v.Attempt), int32(max(r.policy.MaxAttempts-1, 0)), r.levelAt(ctx, f, b)
	if level > 0 && r.c.cfg.Runtime.Lacks(b.Master(), release.RetryAtLimit) {
		limit = r.attemptsAt(ctx, b)
	}
	set := []string{
		wire.PropRetryTopic, cmp.Or(props.Text(wire.PropRetryTopic), r.c.cfg.Runtime.Wrap(v.Topic)),
		wire.PropOriginMessageID, cmp.Or(props.Text(wire.PropOriginMessageID), v.OffsetID),
		wire.PropWait, "false", wire.PropDecodeFailure, why.decodeFailure, wire.PropDeadLetterReason, why.text,
	}
	if f.out.Next.Kind == retrypolicy.Return {
		set = append(set, wire.PropUnclaimedTimes, strconv.Itoa(unclaimedTimes(v)+1))
		had, limit = had-1, had // below any limit
	}
	explained := why != reason{} // otherwise the copy must not grow
	if explained && !f.awaited {
		set = append(set, wire.PropDeadLetterUnordered, "true")
	}
	if level > 0 {
		set = append(set, wire.PropDelay, strconv.Itoa(int(level)))
	} else {
		// Every broker moves it to the dead letters if the count is above the maximum,
		// which cannot be 0 in this header.
		if limit == 0 || limit >= had {
			limit = had - 1
		}
		limit = max(limit, 1)
		if had <= limit && explained { // a dead letter needs a count of at least 2; admin and consumers show the true one
			set = append(set, wire.PropReconsumeTime, strconv.Itoa(int(had)))
		}
		had = max(had, limit+1)
	}
	// For a send to a retry topic, Apache's access control demands the right to consume as the
	// sender's group.
	h := wire.SendRequest{
		Group: r.c.groupWire, BrokerName: []byte(b.Name), Topic: r.topic.wireBytes, DefaultTopicQueues: 4,
		ReconsumeTimes: had, MaxReconsumeTimes: limit,
	}
	return view.Copy(view.RecordOf(v, meta.SysFlag, meta.Flag), h, set...)
}

// propertyValue redacts and shortens a text, and replaces its control characters, which separate properties.
func propertyValue(text string) string {
	return strings.Join(strings.FieldsFunc(fmt.Sprintf("%.256s", strings.ToValidUTF8(errtext.Redact(text), "?")), unicode.IsControl), " ")
}
