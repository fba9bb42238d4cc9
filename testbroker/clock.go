package testbroker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/run"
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
// then are included. At each stop, Advance waits for consumers and producers for at most five
// seconds of real time, and logs a warning if consumers take longer. A group that was busy with
// new messages during that time is not waited for at later stops. Advance does not speed
// up retries of ordered messages and of dead letters, which wait in the client; use
// [Virtual] for those. Use it for consumers that receive by POP or over gRPC, too: Advance does not wait for them.
//
// With a [Cluster.Client], Advance does not wait for a queue whose message is postponed, or is retried in order
// more than 1.5 s after its first failure.
//
// Messages that are due at the end can be consumed when Advance returns, but
// may not have been handled yet; see [Cluster.WaitIdle]. Without ManualClock,
// Advance fails the test.
func (c *Cluster) Advance(d time.Duration) {
	c.helper()
	err := errors.Join(c.clockError(), negative(d))
	if err == nil {
		err = c.inTurnUntil(context.Background(), func(ctx context.Context) error {
			return c.advanceTo(ctx, c.Now().Add(d), &patience{})
		})
	}
	if err != nil {
		c.must(fmt.Errorf("Advance(%s): %w", d, err))
	}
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
	var p patience
	for {
		moved, ok := time.Duration(0), false
		err := c.inTurnUntil(ctx, func(ctx context.Context) error {
			at, found := time.Time{}, false
			err := c.betweenElections(ctx, func(ctx context.Context) (err error) {
				if err = c.waitPushConsumers(ctx, &p); err == nil {
					at, found, err = c.nextDelayed(ctx)
				}
				return err
			})
			if err != nil || !found {
				return err
			}
			moved, ok = max(at.Sub(c.Now()), 0), true
			return c.advanceTo(ctx, at, &p)
		})
		if err == nil && !ok {
			err = c.awaitDelayed(ctx)
		}
		switch {
		case ok && err == nil:
			return moved, nil
		case ok:
			return moved, fmt.Errorf("testbroker: AdvanceToNext: %w", err)
		case errors.Is(err, errNoBroker):
			return 0, fmt.Errorf("testbroker: AdvanceToNext: %w", err)
		case err != nil:
			return 0, fmt.Errorf("testbroker: AdvanceToNext: no message is delayed or waits for a retry, and %s: %w", c.progress(), err)
		}
	}
}

// progress describes the messages that consumers have not finished.
func (c *Cluster) progress() string {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second) // the caller's time is over
	defer cancel()
	var left []backlog
	err := c.inTurnUntil(ctx, func(ctx context.Context) (err error) {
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

// patience is what one Advance has stopped waiting for, so that it delays the call only once.
type patience struct {
	checks checkWaiter
	busy   []string // groups that kept getting new messages
}

// advanceTo moves the clock to the given time, stopping whenever a message or transaction check is
// due. The caller holds the turn.
func (c *Cluster) advanceTo(ctx context.Context, to time.Time, p *patience) error {
	for {
		arrived := !c.Now().Before(to)
		at, ok := time.Time{}, false
		err := inStep(ctx, func(ctx context.Context) error {
			return c.betweenElections(ctx, func(ctx context.Context) (err error) {
				if !arrived {
					if err := c.waitPushConsumers(ctx, p); err != nil {
						return err
					}
				}
				if at, ok, err = c.settleDue(ctx, &p.checks); err == nil && arrived {
					err = c.commitTables(ctx)
				}
				return err
			})
		})
		if err != nil {
			return fmt.Errorf("the clock stopped %s before the end: %w", max(to.Sub(c.Now()), 0), err)
		}
		if arrived {
			return nil
		}
		if !ok || at.After(to) {
			at = to
		}
		c.cfg.clock.Advance(at.Sub(c.Now()))
	}
}

// consumeLimit is how long Advance waits, in real time, for consumers to handle the
// messages that are due.
const consumeLimit = 5 * time.Second

// waitPushConsumers waits until push consumers have finished the messages that are due. It skips
// those that ran out of time before, if they were busy with new messages or have made no progress
// since. The caller holds the turn.
func (c *Cluster) waitPushConsumers(ctx context.Context, p *patience) error {
	limit, cancel := context.WithTimeout(ctx, consumeLimit)
	defer cancel()
	var all, awaited []backlog // of the last look that was not cut short
	var busy []string
	firstEnd := map[source]int64{}
	err := repeat(limit, func(nudge bool) (done bool, err error) {
		now, err := c.unfinished(limit, true, nudge)
		if err != nil {
			return false, err
		}
		all, awaited, busy = now, nil, nil
		for _, l := range all {
			stuck := func(s backlog) bool { return s.source == l.source && s.finished == l.finished }
			if slices.Contains(p.busy, l.group) || slices.ContainsFunc(c.stuck, stuck) {
				continue
			}
			awaited = append(awaited, l)
			if end, seen := firstEnd[l.source]; !seen {
				firstEnd[l.source] = l.finished + l.left
			} else if l.finished+l.left > end {
				busy = append(busy, l.group)
			}
		}
		return len(awaited) == 0, nil
	})
	c.stuck = all
	if err != nil && limit.Err() != nil && ctx.Err() == nil {
		p.busy = append(p.busy, busy...)
		c.cfg.logger.Warn("the clock stops waiting for consumers; retries of ordered messages, of dead letters and of lost requests wait in the client, whose time it does not move",
			"waited", consumeLimit, "unfinished", describe(awaited))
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
