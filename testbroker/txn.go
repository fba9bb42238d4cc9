package testbroker

import (
	"context"
	"fmt"
	"time"

	"github.com/gorocketmq/rocketmq/internal/broker"
	"github.com/gorocketmq/rocketmq/internal/explore"
)

// CheckTransactions makes the brokers ask producers about all undecided
// transactions now, and returns how many requests were sent. The answers come
// later; see [Cluster.WaitDecided]. If no producer of a group is online, the
// broker asks when one connects, and the transaction is not counted.
func (c *Cluster) CheckTransactions() int {
	c.helper()
	n := 0
	c.must(c.inspect(func(ctx context.Context) error {
		for _, b := range c.up() {
			sent, err := b.CheckTransactions(ctx)
			if err != nil {
				return fmt.Errorf("%s: %w", b.Name(), err)
			}
			n += sent
		}
		return nil
	}))
	return n
}

// Undecided returns how many transactions are neither committed, rolled back
// nor given up, on the brokers that are up.
func (c *Cluster) Undecided() int {
	c.helper()
	n := 0
	c.must(c.inspect(func(ctx context.Context) (err error) {
		n, err = c.undecided(ctx)
		return err
	}))
	return n
}

func (c *Cluster) undecided(ctx context.Context) (n int, err error) {
	for _, b := range c.up() {
		if err := b.SettleChecks(ctx); err != nil {
			return n, fmt.Errorf("%s: %w", b.Name(), err)
		}
		n += b.Undecided()
	}
	return n, nil
}

// WaitDecided waits until no transaction is undecided. Brokers ask producers
// at their usual times, see [TransactionCheckAfter] and [TransactionCheckEvery];
// with [ManualClock], move the clock first. Brokers that are down are left out, but
// one has to be up.
//
// When ctx ends, WaitDecided returns the cause. If ctx has no deadline, it
// gives up after 30 seconds, or after ten minutes with [Virtual].
func (c *Cluster) WaitDecided(ctx context.Context) error {
	return c.cfg.run.Wait(ctx, explore.Finishing, nil, c.waitDecided)
}

func (c *Cluster) waitDecided(ctx context.Context) error {
	n := 0
	err := c.await(ctx, func(ctx context.Context, _ bool) (done bool, err error) {
		n, err = c.undecided(ctx)
		return n == 0 && len(c.up()) > 0, err
	})
	if err != nil && len(c.up()) == 0 {
		return fmt.Errorf("testbroker: %w: %w", errNoBroker, err)
	}
	if err != nil {
		return fmt.Errorf("testbroker: %d transactions are undecided: %w", n, err)
	}
	return nil
}

// answerLimit is how long Advance waits, in real time, for producers to answer
// transaction checks.
const answerLimit = 5 * time.Second

// checkWaiter waits for producers during one Advance. After the first timeout it no
// longer waits, so that unresponsive producers delay Advance only once.
type checkWaiter struct{ gaveUp bool }

// wait waits until all pending checks have been answered. It reports false if it
// gave up.
func (p *checkWaiter) wait(ctx context.Context, b *broker.Broker) bool {
	limit := answerLimit
	if p.gaveUp {
		limit = 0
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	p.gaveUp = b.AwaitAnswers(ctx) != nil || p.gaveUp
	return !p.gaveUp
}

// nextCheck sends all checks that are due, waits for the answers, and returns when
// the next check is due.
func (c *Cluster) nextCheck(ctx context.Context, p *checkWaiter) (next time.Time, ok bool, err error) {
	for _, b := range c.up() {
		if err := b.SettleChecks(ctx); err != nil {
			return next, false, fmt.Errorf("%s: %w", b.Name(), err)
		}
		if p.wait(ctx, b) {
			// Process the answers before looking for the next check.
			if err := b.SettleChecks(ctx); err != nil {
				return next, false, fmt.Errorf("%s: %w", b.Name(), err)
			}
		}
		if at, waits := b.NextCheck(); waits && (!ok || at.Before(next)) {
			next, ok = at, true
		}
	}
	return next, ok, nil
}
