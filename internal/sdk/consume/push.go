package consume

import (
	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/rebalance"
)

// Push handles messages in parallel. The members of its group divide the queues, offsets are
// kept at the brokers, and failed messages are redelivered from the group's retry topic.
type Push struct{ *HandlerConsumer }

// PushConfig configures a [Push].
type PushConfig struct {
	HandlerConfig // MaxAttempts 0: the group's limit at the broker
	Strategy      rebalance.Strategy
}

// NewPush makes a consumer. It does no I/O and starts nothing.
func NewPush(cfg PushConfig) (*Push, error) {
	c := newHandlerConsumer(cfg.HandlerConfig, role{model: wire.Clustering, strategy: cfg.Strategy.Name()})
	c.ownership = &balanced{plainRelease: plainRelease{c.core}, strategy: cfg.Strategy}
	c.offsets = brokerOffsets{c.core, commitAgain}
	useParallel(c, failurePolicy{decide: c.retryOrDeadLetter, apply: c.sendFailedBack})
	if err := c.subscribeAll(); err != nil {
		return nil, err
	}
	return &Push{c}, c.subscribeRetries()
}

// sendFailedBack sends message i of w to the retry topic or to the dead letters, unless it is
// one already.
func (c *HandlerConsumer) sendFailedBack(d *dispatcher, w *work, i int, o Outcome) {
	v := w.views[i]
	if isDeadLetter(v) {
		c.settleDeadLetter(d, w, i, o)
		return
	}
	if s := w.p.q.pop; s != nil {
		s.failed(d, w, i, o)
		return
	}
	if c.retryOrDeadLetter(v, o) == rocketmq.ConsumeDeadLetter {
		c.logFailed(v, o.Err, "sending it to the dead letters")
		o.DelayLevel = -1
	} else {
		next := "retrying it"
		if c.hc.MaxAttempts == 0 && v.Attempt >= defaultAttempts {
			next = "retrying it unless it has had all attempts that the group has at the broker"
		}
		c.logFailed(v, o.Err, next, "retry_in", retryDelay(v, o))
	}
	c.retries.add(newFailedMessage(d, w, i, o))
}
