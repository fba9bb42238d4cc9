package consume

import (
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Messages that were read from a dead-letter topic are never sent back. Brokers would keep
// their original topic and their attempts, so that the copy would reach the handler of that
// topic, or be a dead letter again at once. They are retried here instead, without a limit.

// maxDeadLetterLevel limits the delay of these retries to a minute, since the message holds
// the committed offset meanwhile.
const maxDeadLetterLevel = 5

// skipDeadLetter is what the log says about a dead letter that is given up.
const skipDeadLetter = "skipping it because it is a dead letter already"

// isDeadLetter reports whether v was read from a dead-letter topic.
func isDeadLetter(v *rocketmq.MessageView) bool {
	return wire.IsDLQTopic(v.Queue.Topic) || wire.IsDLQTopic(v.Topic) // given back after a POP
}

// settleDeadLetter retries or skips message i of w, a dead letter that has failed in a [Push].
func (c *HandlerConsumer) settleDeadLetter(d *dispatcher, w *work, i int, o Outcome) {
	q, v, at := w.p.q, w.views[i], w.at(i)
	if c.retryOrDeadLetter(v, o) == rocketmq.ConsumeDropped {
		c.logFailed(v, o.Err, skipDeadLetter)
		q.finish(w.p, at)
		return
	}
	wait := deadLetterDelay(v.Attempt-w.p.views[at].Attempt, o) // the page has the first view
	q.noteFailure(o.Err)
	c.logFailed(v, o.Err, "retrying it here because it is a dead letter", "retry_in", wait)
	c.retries.retryHere(newFailedMessage(d, w, i, o), wait)
}

// deadLetterDelay returns how long a dead letter waits that has had a number of retries here.
func deadLetterDelay(retries int, o Outcome) time.Duration {
	if o.Delay > 0 {
		return o.Delay
	}
	return delayLevels[min(max(retries, 0), maxDeadLetterLevel-1)]
}
