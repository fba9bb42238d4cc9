package testbroker

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/explore"
)

// WaitFinished is like [Cluster.WaitSettled], and also lets retries happen. It returns when each message that has failed
// has succeeded or is a dead letter, and no transaction waits for a check while its group has a producer. With [ManualClock] it
// moves the clock as far as that takes, like [Cluster.Advance]. Otherwise it waits. Ordered consumers retry in the client,
// so it always waits for those.
//
// Delayed messages that are no retries, and the timers of package sqlmq, stay pending, unless they become due meanwhile. Groups that are
// not online, or that broadcast, are left out.
//
// When ctx ends, WaitFinished returns the cause and says what is unfinished. If ctx has no deadline, it gives up when
// consumers and outboxes do not settle within 30 seconds of a retry or a check, or within ten minutes with [Virtual]. On the
// machine's clock, it also gives up when nothing is due within 30 seconds. And it gives up when messages have been retried a hundred
// times without one of them ending.
func (c *Cluster) WaitFinished(ctx context.Context, outboxes ...interface{ WaitSent(context.Context) error }) error {
	return c.waitWithConsumer(ctx, explore.Finishing, outboxes, func(ctx context.Context) error { return c.waitFinished(ctx, outboxes...) })
}

// realPoll is how often WaitFinished checks on the machine's clock, where a decision may make a check unnecessary.
const realPoll = 50 * time.Millisecond

// endlessRetries is after how many retries of each message WaitFinished takes them to have no limit.
const endlessRetries = 100

func (c *Cluster) waitFinished(ctx context.Context, outboxes ...outbox) error {
	_, hasDeadline := ctx.Deadline()
	var mark pending // from when the number of waiting retries has last changed
	for {
		p, err := c.settleUntilPending(ctx, outboxes)
		if err != nil || p.none() {
			return err
		}
		waiting := total(p.retries, backlog.retries)
		if waiting != total(mark.retries, backlog.retries) {
			mark = p
		}
		if retried := p.retried() - mark.retried(); retried > endlessRetries*waiting && !hasDeadline {
			return fmt.Errorf("testbroker: %s: gave up after %d retries, as the context has no deadline: %w", p, retried, context.DeadlineExceeded)
		}
		until := p.next
		if c.cfg.clock == nil && !c.cfg.virtual {
			wait := time.Until(until)
			if wait > c.cfg.waitLimit() && !hasDeadline {
				return fmt.Errorf("testbroker: %s: nothing is due for %s, and the context has no deadline; use ManualClock or Virtual: %w",
					p, wait.Round(time.Second), context.DeadlineExceeded)
			}
			until = time.Now().Add(min(wait, realPoll))
		}
		if err := c.passTime(ctx, until); err != nil {
			return fmt.Errorf("testbroker: %s: %w", p, err)
		}
	}
}

// pending is what only the brokers' time can finish.
type pending struct {
	retries []backlog
	steps   int64     // so far; each has put a further copy into a retry topic, for the same attempt
	checks  int       // transactions whose group has a producer
	next    time.Time // when anything is due at a broker
}

func (p pending) none() bool { return len(p.retries) == 0 && p.checks == 0 }

// retried grows with each retry that becomes due.
func (p pending) retried() int64 { return countStored(p.retries) - p.steps }

func (p pending) String() string {
	var parts []string
	if len(p.retries) > 0 {
		parts = append(parts, describe(p.retries))
	}
	if p.checks > 0 {
		parts = append(parts, fmt.Sprintf("%d transactions wait for their check", p.checks))
	}
	return strings.Join(parts, ", ")
}

// settleUntilPending waits until all that is due is done, and returns the rest. Each call has the default limit anew.
func (c *Cluster) settleUntilPending(ctx context.Context, outboxes []outbox) (p pending, err error) {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	check := func(ctx context.Context) error {
		next, due, err := c.settleDue(ctx, &checkWaiter{})
		if err != nil {
			return err
		}
		if !due {
			next = c.Now().Add(time.Millisecond) // What is pending has arrived just now.
		}
		all, err := c.backlogs(ctx, scope{scheduled: true})
		p = pending{retries: having(all, backlog.retries), next: next}
		for _, b := range c.up() {
			p.checks += b.Checkable()
			p.steps += b.RetrySteps()
		}
		return err
	}
	err = c.settle(ctx, backlog.due, outboxes, func() error {
		return c.inTurnUntil(ctx, func(ctx context.Context) error { return c.betweenElections(ctx, check) })
	})
	return p, err
}

// passTime moves the manual clock to until, like Advance. Without that clock it sleeps. The caller does not hold the turn.
func (c *Cluster) passTime(ctx context.Context, until time.Time) error {
	if c.cfg.clock != nil {
		return c.inTurnUntil(ctx, func(ctx context.Context) error { return c.advanceTo(ctx, until, &patience{}) })
	}
	clock.Sleep(ctx, clock.Real(), time.Until(until))
	return context.Cause(ctx)
}
