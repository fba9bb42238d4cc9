package txn

import (
	"errors"
	"fmt"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/producer"
)

// Option configures a [Producer]. [NewProducer] validates all options together and reports
// every invalid one.
type Option func(*config)

type config struct {
	producer     []producer.Option
	immunity     time.Duration
	topics       []string
	concurrency  int
	checkTimeout time.Duration
	background   bool
	unprefixed   bool
}

func defaultConfig() config {
	return config{concurrency: 4, checkTimeout: 30 * time.Second}
}

// WithProducer sets options of the producer that sends the messages: timeouts, retries,
// compression, middleware, the queue selector and so on. Timeouts and retries
// also apply when the broker is told the outcome of a transaction. The producer group
// is always that of [NewProducer].
func WithProducer(opts ...producer.Option) Option {
	return func(c *config) { c.producer = append(c.producer, opts...) }
}

// WithImmunity sets how long a broker waits for the outcome of a transaction before it
// sends the first check, rounded up to whole seconds and at most 24 h. By default that
// is the broker's transactionTimeOut, 6 s unless configured otherwise.
//
// Set it to more than the longest local transaction takes. Otherwise another producer
// of the group may be asked while the transaction is running, and finds no trace of it.
// Brokers of 5.x reject an outcome that arrives after this time, unless it answers a
// check.
//
// Apache's brokers count their rounds of checks during this time, and give up after
// transactionCheckMax of them. So stay far below 7 minutes, or 15 before 5.0; otherwise a
// transaction whose outcome is lost is never checked. From 5 minutes on, a warning is logged.
func WithImmunity(d time.Duration) Option { return func(c *config) { c.immunity = d } }

// WithBackgroundCommit lets [Producer.Send] return as soon as the local transaction has ended,
// which saves one of its two round trips. The commit or rollback is sent and confirmed in the
// background, with the same timeouts and retries, also if the context of Send ends.
// [Producer.Close] waits for that. By default Send waits.
//
// Result.Unconfirmed is then set, and a nil error only means that the local transaction has
// committed. An outcome that the broker does not confirm is logged and passed to
// [rocketmq.HookUnconfirmed]. A check settles it, unless the error is [ErrLost] or [ErrDecided].
// A commit first waits for those with the same sharding key that are still in flight.
//
// While 1024 outcomes are unconfirmed, and during Close, Send waits as without this option.
// [Tx.Commit] and [Tx.Rollback] always wait.
func WithBackgroundCommit() Option { return func(c *config) { c.background = true } }

// WithTopics names the topics that the group sends transactions to. Their brokers learn
// about this producer right away, and can ask it about transactions of producers that
// are gone. By default, the producer introduces itself to all brokers that store half
// messages.
func WithTopics(topics ...string) Option {
	return func(c *config) { c.topics = append(c.topics, topics...) }
}

// WithCheckTimeout sets the deadline of the context of each check: 30 s by default. A
// [Checker] that ignores its context keeps occupying one of the concurrent calls.
func WithCheckTimeout(d time.Duration) Option { return func(c *config) { c.checkTimeout = d } }

// WithCheckConcurrency sets how many checks may run concurrently: 4 by default, at most
// 1024. There is never more than one for the same transaction. Up to 64 MiB of checks, some
// 60,000 with small messages, wait for their turn; further checks are dropped, and the
// brokers repeat them later.
func WithCheckConcurrency(n int) Option { return func(c *config) { c.concurrency = n } }

func (c *config) validate(check Checker) error {
	var errs []error
	bad := func(option, format string, args ...any) {
		errs = append(errs, fmt.Errorf("%w: %s: %s", rocketmq.ErrInvalidOption, option, fmt.Sprintf(format, args...)))
	}
	if check == nil {
		bad("check", "there is no checker; it is needed to recover transactions whose outcome was lost")
	}
	if err := clock.CheckUnit(c.immunity); err != nil {
		bad("WithImmunity", "%v", err)
	} else if c.immunity < 0 || c.immunity > 24*time.Hour {
		bad("WithImmunity", "%s is not in the range 0 to 24h", c.immunity)
	}
	if c.concurrency < 1 || c.concurrency > 1024 {
		bad("WithCheckConcurrency", "%d is not in the range 1 to 1024", c.concurrency)
	}
	if err := clock.CheckUnit(c.checkTimeout); err != nil {
		bad("WithCheckTimeout", "%v", err)
	} else if c.checkTimeout <= 0 {
		bad("WithCheckTimeout", "%s is not positive", c.checkTimeout)
	}
	for _, t := range c.topics {
		if err := wire.ValidateTopic(t); err != nil {
			bad("WithTopics", "%v", err)
		}
	}
	return errors.Join(errs...)
}
