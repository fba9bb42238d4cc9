package producer

import (
	"context"
	"fmt"
	"strings"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/sdk/send"
)

// SendBatch sends messages of one topic in as few requests as possible, one after
// another. A request can have up to 4 MiB of messages ([WithMaxBody]). Consumers
// receive the messages as if they had been sent individually. Bodies that share a request
// are not compressed. The timeouts apply to each request.
//
// A request that the broker refuses as too large or invalid is divided, and the first message
// may take a request of its own; see [WithAutoBatch]. So a batch is not atomic.
// Delayed messages and replies, which brokers do not take in a batch, each have a request, too.
//
// The messages of a request are stored in one queue, one after another. Messages with a
// sharding key go to the queue of their key, and all messages go to the queue of [To]
// if that option is given. If a request with keys or for a given queue fails, the later
// messages for that queue fail without being sent, so that they can be repeated in order.
// Through Apache's proxy, a request has only one sharding key, or none, and a failure
// stops only that key.
//
// SendBatch returns one result for each message, in the same order. If some messages
// were not stored, the error is a [BatchError]. If one of them is invalid, nothing is
// sent and there are no results. Apart from the reasons of [Producer.Send], a message is
// invalid if it has another topic than the first.
func (p *Producer) SendBatch(ctx context.Context, ms []*rocketmq.Message, opts ...SendOption) ([]rocketmq.SendResult, error) {
	if p.middleware != nil {
		return p.sendBatchWrapped(ctx, ms, opts)
	}
	return p.sendBatch(ctx, ms, options(opts))
}

func (p *Producer) sendBatch(ctx context.Context, ms []*rocketmq.Message, o send.Options) ([]rocketmq.SendResult, error) {
	results, errs, err := p.pipe.SendBatch(ctx, ms, o)
	if err != nil {
		return nil, err
	}
	return results, batchError(errs)
}

// BatchError is returned if some messages of a batch were not stored. It has one
// element for each message, which is nil if the message was stored. [errors.Is] and
// [errors.As] examine all elements.
type BatchError []error

func batchError(errs []error) error {
	for _, err := range errs {
		if err != nil {
			return BatchError(errs)
		}
	}
	return nil
}

// Error implements error. It lists the reasons, and leaves out each that repeats the one before it.
func (e BatchError) Error() string {
	failed, last := 0, ""
	var why []string
	for _, err := range e {
		if err == nil {
			continue
		}
		failed++
		if text := err.Error(); text != last {
			last, why = text, append(why, text)
		}
	}
	return fmt.Sprintf("producer: %d of %d messages failed: %s", failed, len(e), strings.Join(why, "; "))
}

// Unwrap returns the elements that are not nil.
func (e BatchError) Unwrap() []error {
	var out []error
	for _, err := range e {
		if err != nil {
			out = append(out, err)
		}
	}
	return out
}
