package consume

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/remoting"
	"github.com/gorocketmq/rocketmq/internal/sdk/retrypolicy"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A broker decides how often and when a failed message comes again. A member asks for these rules when a message
// fails, so that it can choose the right delay level, and report what will happen.

const (
	// rulesKept is how long the rules of a broker are used before it is asked again.
	rulesKept = time.Minute
	// rulesWait is how long workers wait for the first response of a broker. Then they report by the defaults.
	rulesWait = time.Second
)

// retryRules are the rules of one broker.
type retryRules struct {
	attempts int                // of the group; 0: unknown
	told     retrypolicy.Levels // nil: unknown
	levels   retrypolicy.Levels // to go by: those that were told, or else measured
}

// rulebook has the rules of the brokers.
type rulebook struct {
	limits client.AttemptLimits

	mu       sync.Mutex // guards byBroker and its contents
	byBroker map[string]*brokerRules
}

type brokerRules struct {
	retryRules
	firstAsked time.Time
	askAgain   time.Time
	responded  chan struct{}                  // closed when the requests that began last have ended
	refuses    bool                           // to tell its levels
	conn       *remoting.Conn                 // that brought the levels; if it ends, the broker may have restarted with other levels
	overruns   [len(wire.DelayLevels)]overrun // by level; they count while the levels are unknown
}

// knownRules returns the rules of a broker of t. It only blocks for a moment, while the broker is asked for the first time.
func (r *retrier) knownRules(t *topic, broker string) retryRules {
	b, responded := r.askIfDue(t, broker)
	ctx, cancel := context.WithDeadline(r.c.group.Context(), b.firstAsked.Add(rulesWait))
	defer cancel()
	await(ctx, responded)
	return r.book.read(b)
}

// currentRules is like knownRules, but waits for the broker if it is being asked.
func (r *retrier) currentRules(ctx context.Context, t *topic, broker string) retryRules {
	b, responded := r.askIfDue(t, broker)
	await(ctx, responded)
	return r.book.read(b)
}

func (k *rulebook) read(b *brokerRules) retryRules {
	k.mu.Lock()
	defer k.mu.Unlock()
	rules := b.retryRules
	rules.levels = rules.told
	if rules.told == nil {
		rules.levels = b.measuredLevels()
	}
	return rules
}

// askIfDue asks a broker in the background, unless that was done lately. A proxy does not pass these requests on.
func (r *retrier) askIfDue(t *topic, broker string) (b *brokerRules, responded <-chan struct{}) {
	k, now, addr := &r.book, time.Now(), t.masterOnly(broker)
	reachable := addr != "" && !t.proxied() && !r.c.cfg.Runtime.Down(addr)
	k.mu.Lock()
	defer k.mu.Unlock()
	if b = k.byBroker[broker]; b == nil {
		b = &brokerRules{firstAsked: now, responded: make(chan struct{})}
		close(b.responded)
		k.byBroker[broker] = b
	}
	if b.conn != nil && b.conn.Err() != nil {
		b.conn, b.told, b.askAgain = nil, nil, time.Time{}
	}
	if !reachable || now.Before(b.askAgain) || !run.IsClosed(b.responded) {
		return b, b.responded
	}
	done := make(chan struct{})
	if r.c.group.Go(func(ctx context.Context) {
		r.ask(ctx, b, broker, addr)
		close(done)
	}) {
		b.responded = done
	}
	return b, b.responded
}

func (r *retrier) ask(ctx context.Context, b *brokerRules, broker, addr string) {
	k, rt := &r.book, r.c.cfg.Runtime
	ctx, cancel := context.WithTimeout(ctx, r.c.requestTimeout())
	defer cancel()
	attempts := k.limits.Get(ctx, rt, r.c.Group(), broker, addr)
	k.mu.Lock()
	b.attempts = attempts
	refuses := b.refuses
	k.mu.Unlock()

	var levels []time.Duration
	var err error
	var conn *remoting.Conn
	if !refuses {
		conn, _ = rt.Conn(ctx, addr) // Without a connection, DelayLevels reports the error.
		if levels, err = rt.DelayLevels(ctx, addr); err != nil {
			r.c.log.Debug("cannot get the delay levels", "broker", broker, "err", err)
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	b.askAgain = time.Now().Add(rulesKept)
	switch {
	case levels != nil:
		b.told, b.conn = levels, conn
	case errors.Is(err, rocketmq.ErrNoPermission):
		b.refuses = true // Each further request would be a line in the broker's audit log.
	case client.BrokerAway(err) || ctx.Err() != nil:
		b.askAgain = time.Now().Add(r.c.requestTimeout())
	}
}
