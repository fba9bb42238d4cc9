package sqlmq

import (
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/producer"
)

// Option configures a [Store]. [New] validates all options together and reports every invalid one.
type Option func(*config)

type config struct {
	prefix         string
	retention      time.Duration // the minimum, unless it is fixed
	fixedRetention bool
	isolation      sql.IsolationLevel
	middleware     []producer.Middleware
	timers         bool
}

const day = 24 * time.Hour

// WithTablePrefix sets how the names of the tables begin: "rocketmq_" by default. It has up to 40
// lower-case letters, digits and underscores, and does not begin with a digit. Except with SQLite,
// a schema and a dot may precede it, as in "shop.mq_".
func WithTablePrefix(prefix string) Option { return func(c *config) { c.prefix = prefix } }

// WithRetention makes an [Inbox] remember a message for a fixed time, from one day to ten years. A copy that
// arrives later takes effect again, as after the reset of a group.
//
// By default an inbox remembers a message for at least 7 days, and until the brokers have no message of its time left in the
// topic, or among the group's retries and dead letters. While the brokers cannot be asked, as over gRPC, it forgets nothing.
func WithRetention(d time.Duration) Option {
	return func(c *config) { c.retention, c.fixedRetention = d, true }
}

// WithIsolation sets the isolation level of the transactions that the package begins for your
// functions. The default is that of the database. The guarantees hold at every level.
func WithIsolation(level sql.IsolationLevel) Option { return func(c *config) { c.isolation = level } }

// WithTimers adds the table of timers, for [Store.Schedule]. Pass it to [DDL], too. A [Relay] sends
// timers whenever their table exists. With MariaDB, timers need release 10.6.
func WithTimers() Option { return func(c *config) { c.timers = true } }

// WithMiddleware wraps [Store.Add] and [Store.Schedule] for each message, as producer.WithMiddleware wraps a send.
// The outbox stores the message that the middleware passes on, for example with the trace context
// of the caller. The result has only a MessageID. The first middleware is the outermost.
//
// The middleware of the client ([rocketmq.WithMiddleware]) wraps Add, too, and unlike this option also a [Producer].
// Middleware gets the outcome of its message, so Add then needs a statement for each.
func WithMiddleware(m ...producer.Middleware) Option {
	return func(c *config) { c.middleware = append(c.middleware, m...) }
}

// apply calls the options that are not nil.
func apply[C any, O ~func(*C)](c *C, opts []O) {
	for _, o := range opts {
		if o != nil {
			o(c)
		}
	}
}

// faults collects invalid arguments and options.
type faults []error

func (f *faults) add(format string, args ...any) { *f = append(*f, fmt.Errorf(format, args...)) }

func (f faults) err() error {
	if len(f) == 0 {
		return nil
	}
	return fmt.Errorf("%w: sqlmq: %w", rocketmq.ErrInvalidOption, errors.Join(f...))
}

func invalid(format string, args ...any) error { return faults{fmt.Errorf(format, args...)}.err() }

var errNoFunction = invalid("the function is nil")

var validPrefix = regexp.MustCompile(`^([a-z_][a-z0-9_]{0,62}\.)?[a-z_][a-z0-9_]{0,39}$`)

func newConfig(d Dialect, opts []Option) (c config, bad faults) {
	c = config{prefix: "rocketmq_", retention: 7 * day}
	apply(&c, opts)
	if d < PostgreSQL || d > SQLite {
		bad.add("%v is not PostgreSQL, MySQL or SQLite", d)
	}
	if !validPrefix.MatchString(c.prefix) {
		bad.add("WithTablePrefix: %q must have 1 to 40 lower-case letters, digits and underscores, and not begin with a digit", c.prefix)
	} else if d == SQLite && strings.Contains(c.prefix, ".") {
		bad.add("WithTablePrefix: %q has a schema, which SQLite does not support", c.prefix)
	}
	if c.retention < day || c.retention > 3660*day {
		bad.add("WithRetention: %v is not between one day and ten years", c.retention)
	}
	if c.isolation < sql.LevelDefault || c.isolation > sql.LevelLinearizable {
		bad.add("WithIsolation: %v does not exist", c.isolation)
	}
	if slices.ContainsFunc(c.middleware, func(m producer.Middleware) bool { return m == nil }) {
		bad.add("WithMiddleware: a middleware is nil")
	}
	return c, bad
}
