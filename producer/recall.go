package producer

import "context"

// Recall cancels a delayed message before it is delivered, and returns its id. handle
// is the RecallHandle in the result of the send. A message can be recalled more than
// once.
//
// It works for rocketmq.DelayFor and DeliverAt, until about a second before the message is due. It
// requires a broker of version 5.3.2 or later with recallMessageEnable, which is off by default. Only the
// broker that stores the message is asked, with the timeouts and retries of
// [Producer.Send].
//
// The error is [rocketmq.ErrNotRecallable] if the handle is malformed, belongs to
// another topic, or the message was already delivered; [rocketmq.ErrNoPermission] if
// recalls are disabled at the broker; [rocketmq.ErrUnsupported] if the broker is too
// old. Other errors are those of [Producer.Send].
func (p *Producer) Recall(ctx context.Context, topic, handle string) (messageID string, err error) {
	return p.pipe.Recall(ctx, topic, handle)
}
