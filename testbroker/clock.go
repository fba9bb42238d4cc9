package testbroker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/clock"
	"github.com/gorocketmq/rocketmq/internal/run"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// ManualClock gives the brokers a clock that stands still until
// [Cluster.Advance] or [Cluster.AdvanceToNext] moves it, so that hours of
// delays and retries take no time. It starts at the given time, or at the
// current one if start is zero.
//
// The clock applies to the times of messages, delays, retries, transaction
// checks, long polls and locks of queues. Connections, heartbeats, elections and
// all clients stay on the machine's clock.
func ManualClock(start time.Time) Option {
	return func(c *config) {
		if start.IsZero() {
			start = time.Now()
		}
		c.clock = clock.NewManual(start.Truncate(time.Millisecond))
	}
}

var errNoManualClock = errors.New("the cluster needs the option ManualClock")

var errNoBroker = errors.New("no broker is up")

// Now returns the brokers' time: that of [ManualClock] if there is one.
func (c *Cluster) Now() time.Time {
	if c.cfg.clock != nil {
		return c.cfg.clock.Now()
	}
	return time.Now()
}

// Advance moves the clock of [ManualClock] forward by d, as if the time had
// passed. It stops whenever a delayed message, a retry or the check of a
// transaction is due, and continues when push consumers have handled the
// message or the producer has answered. Further retries that become due by
// then are included. Advance waits for consumers and producers for at most five
// seconds of real time, and logs a warning if consumers take longer. It does not speed
// up retries of ordered messages and of dead letters, which wait in the client; use
// [Virtual] for those.
//
// Messages that are due at the end can be consumed when Advance returns, but
// may not have been handled yet; see [Cluster.WaitIdle]. Without ManualClock,
// Advance fails the test.
func (c *Cluster) Advance(d time.Duration) {
	c.helper()
	c.must(c.inTurn(func(ctx context.Context) error {
		if c.cfg.clock == nil || d < 0 {
			return fmt.Errorf("Advance(%s): %w", d, errors.Join(c.clockError(), negative(d)))
		}
		return c.advanceTo(ctx, c.Now().Add(d))
	}))
}

// AdvanceToNext waits until a message is delayed or waits for a retry, moves
// the clock of [ManualClock] to the time when the first one is due, and returns how far
// it moved. The message can be consumed when AdvanceToNext returns. Before it moves the
// clock it waits for push consumers, as [Cluster.Advance] does.
//
// When ctx ends, AdvanceToNext returns the cause. If ctx has no deadline, it
// gives up after 30 seconds, or after ten minutes with [Virtual].
//
// This takes a message through its retries, whatever their intervals are:
//
//	for attempt := 1; attempt <= 16; attempt++ {
//		<-failed // the handler has returned an error
//		waited, err := cluster.AdvanceToNext(t.Context()) // 10s, 30s, 1m ... 2h
//	}
func (c *Cluster) AdvanceToNext(ctx context.Context) (time.Duration, error) {
	if err := c.clockError(); err != nil {
		return 0, fmt.Errorf("testbroker: AdvanceToNext: %w", err)
	}
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	for {
		moved, ok := time.Duration(0), false
		err := c.inTurnUntil(ctx, func(ctx context.Context) error {
			at, found := time.Time{}, false
			err := c.betweenElections(ctx, func(ctx context.Context) (err error) {
				if err = c.waitPushConsumers(ctx); err == nil {
					at, found, err = c.nextDelayed(ctx)
				}
				return err
			})
			if err != nil || !found {
				return err
			}
			moved, ok = max(at.Sub(c.Now()), 0), true
			return c.advanceTo(ctx, at)
		})
		if err == nil && !ok {
			err = c.awaitDelayed(ctx)
		}
		switch {
		case ok:
			return moved, err
		case errors.Is(err, errNoBroker):
			return 0, fmt.Errorf("testbroker: AdvanceToNext: %w", err)
		case err != nil:
			return 0, fmt.Errorf("testbroker: AdvanceToNext: no message is delayed or waits for a retry, and %s: %w", c.progress(), err)
		}
	}
}

// progress describes the messages that consumers have not finished.
func (c *Cluster) progress() string {
	var left []backlog
	err := c.inTurn(func(ctx context.Context) (err error) {
		left, err = c.unfinished(ctx, false, false)
		return err
	})
	switch {
	case err != nil:
		return err.Error()
	case len(left) == 0:
		return "consumers have finished all others"
	}
	return describe(left)
}

// Delayed returns how many messages are delayed or wait for a retry, on the
// brokers that are up.
func (c *Cluster) Delayed() int {
	c.helper()
	n := int64(0)
	c.must(c.inspect(func(ctx context.Context) error {
		n = 0
		for _, b := range c.up() {
			if err := b.SettleDelays(ctx); err != nil {
				return err
			}
			n += b.Delayed()
		}
		return nil
	}))
	return int(n)
}

// DeadLetters returns the messages in the dead-letter topic of a group. Their Attempt is
// one more than the number of times that the group has handled them, as in Apache's
// brokers.
func (c *Cluster) DeadLetters(group string) []*rocketmq.MessageView {
	c.helper()
	return c.Messages(wire.DLQTopic(group))
}

func (c *Cluster) clockError() error {
	if c.cfg.clock == nil {
		return errNoManualClock
	}
	return nil
}

func negative(d time.Duration) error {
	if d < 0 {
		return errors.New("the clock cannot be moved backwards")
	}
	return nil
}

// advanceTo moves the clock to the given time, stopping whenever a message or
// transaction check is due. The caller holds the turn.
func (c *Cluster) advanceTo(ctx context.Context, to time.Time) error {
	var p checkWaiter
	for c.Now().Before(to) {
		at, ok := time.Time{}, false
		err := c.betweenElections(ctx, func(ctx context.Context) (err error) {
			if err = c.waitPushConsumers(ctx); err == nil {
				at, ok, err = c.settleDue(ctx, &p)
			}
			return err
		})
		if err != nil {
			return err
		}
		if !ok || at.After(to) {
			at = to
		}
		c.cfg.clock.Advance(at.Sub(c.Now()))
	}
	return c.betweenElections(ctx, func(ctx context.Context) error {
		if _, _, err := c.settleDue(ctx, &p); err != nil {
			return err
		}
		return c.commitTables(ctx)
	})
}

// consumeLimit is how long Advance waits, in real time, for consumers to handle the
// messages that are due.
const consumeLimit = 5 * time.Second

// waitPushConsumers waits until push consumers have finished the messages that are due. If
// consumers ran out of time before and have made no progress since, it does not wait for
// them again. The caller holds the turn.
func (c *Cluster) waitPushConsumers(ctx context.Context) error {
	limit, cancel := context.WithTimeout(ctx, consumeLimit)
	defer cancel()
	var busy []backlog
	var last []backlog // of the last look that was not cut short
	err := repeat(limit, func(nudge bool) (done bool, err error) {
		busy, err = c.unfinished(limit, true, nudge)
		if err == nil {
			last = slices.Clone(busy)
		}
		for i := range busy {
			busy[i].left = 0 // compare only what was finished: new messages may have arrived
		}
		return len(busy) == 0 || slices.Equal(busy, c.stuck), err
	})
	c.stuck = busy
	if limit.Err() != nil && ctx.Err() == nil {
		c.cfg.logger.Warn("the clock stops waiting for consumers; retries of ordered messages and of dead letters wait in the client, whose time it does not move",
			"waited", consumeLimit, "unfinished", describe(last))
		return nil
	}
	return err
}

// settleDue delivers all messages and sends all checks that are due. It returns when
// the next one is due.
func (c *Cluster) settleDue(ctx context.Context, p *checkWaiter) (next time.Time, ok bool, err error) {
	check, checks, err := c.nextCheck(ctx, p)
	if err != nil {
		return next, false, err
	}
	if next, ok, err = c.nextDelayed(ctx); err == nil && checks && (!ok || check.Before(next)) {
		next, ok = check, true
	}
	return next, ok, err
}

// nextDelayed delivers all messages that are due and returns when the next one is.
func (c *Cluster) nextDelayed(ctx context.Context) (next time.Time, ok bool, err error) {
	for _, b := range c.up() {
		if err := b.SettleDelays(ctx); err != nil {
			return next, false, fmt.Errorf("%s: %w", b.Name(), err)
		}
		if at, waits := b.NextDelayed(); waits && (!ok || at.Before(next)) {
			next, ok = at, true
		}
	}
	return next, ok, nil
}

// awaitDelayed blocks until a broker has a delayed message or goes down.
func (c *Cluster) awaitDelayed(ctx context.Context) error {
	all := c.up()
	if len(all) == 0 {
		return errNoBroker
	}
	first, done := context.WithCancel(ctx)
	defer done()
	g := run.NewGroup(first)
	defer g.Stop()
	for _, b := range all {
		g.Go(func(ctx context.Context) {
			if b.AwaitDelayed(ctx) != nil { // it is down or not the master, so the caller has to look again
				clock.Sleep(ctx, clock.Real(), electionPoll)
			}
			done()
		})
	}
	<-first.Done()
	return context.Cause(ctx)
}
