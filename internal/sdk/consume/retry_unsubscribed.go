package consume

import (
	"errors"
	"strconv"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// The group's retry topic has the failed messages of all members. During a rolling deployment
// some of them subscribe to a topic that others do not know. A member that gets a retry of
// such a topic returns the message to the retry topic, with the delays of retries but without
// counting an attempt. Each time the copy goes to the next broker, since the retry queue there
// may belong to another member. After retrier.maxReturns times it becomes a dead letter.

// maxReturns is the usual retrier.maxReturns, which takes almost five hours.
const maxReturns = 16

var errUnclaimed = errors.New("the topic of the message is not subscribed")

// returnUnclaimed returns retried messages that no subscription is for. It does not block:
// connections' readers call it.
func (c *HandlerConsumer) returnUnclaimed(w *work) {
	q := w.p.q
	c.log.Warn("retried messages of a topic that is not subscribed, leaving them to other members",
		"topic", w.views[0].Topic, "queue", q.key, "offset", w.views[0].Offset, "messages", len(w.views))
	for i, v := range w.views {
		out := Outcome{Kind: Unclaimed, Err: errUnclaimed}
		// Without an original topic no member can have a handler.
		if v.Topic == q.key.Topic || unclaimedTimes(v) >= c.retries.maxReturns {
			out = Outcome{Err: errUnclaimed, DelayLevel: -1}
			c.logFailed(v, out.Err, "sending it to the dead letters")
		}
		w.p.begin(w.at(i))
		c.retries.add(newFailedMessage(nil, w, i, out))
	}
}

// unclaimedTimes returns how often a message was returned.
func unclaimedTimes(v *rocketmq.MessageView) int {
	n, err := strconv.Atoi(v.Properties.Get(wire.PropUnclaimedTimes))
	if err != nil {
		return 0
	}
	return n
}
