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
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/explore"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// ManualClock gives the brokers a clock that stands still until
// [Cluster.Advance], [Cluster.AdvanceToNext] or a wait that needs a retry moves it, so that hours of
// delays and retries take no time. It starts at the given time, or at the
// current one if start is zero.
//
// The clock applies to the times of messages, delays, retries, transaction
// checks, long polls and locks of queues. Connections, heartbeats, elections and
// all clients stay on the machine's clock. If the client has [Cluster.ClientOptions], a delay counts from the
// brokers' time also over gRPC, and real time in an outbox shortens a delay only in steps of ten seconds. The timers of package
// sqlmq then have this clock in place of the database's.
func ManualClock(start time.Time) Option {
	return func(c *config) {
		now := start // The option may start several clusters.
		if now.IsZero() {
			now = time.Now()
		}
		c.clock = clock.NewManual(now.Truncate(time.Millisecond))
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
// passed. It stops whenever a delayed message, a timer of package sqlmq, a retry or the check of a
// transaction is due, and continues when consumers with handlers have handled the
// message or the producer has answered. Further retries that become due by
// then are included. At the start and at each stop, Advance waits for consumers, relays and producers for at most five
// seconds of real time each, and logs a warning if consumers or relays take longer. A group that was busy with
// new messages during that time is not waited for at later stops, nor is such a relay. Advance does not speed
// up retries of ordered messages, broadcasts and dead letters, which wait in the client; use
// [Virtual] for those.
//
// Relays of package sqlmq, handlers over gRPC and a consumer.Streams are only waited for if their client has [Cluster.ClientOptions].
// With such a client, Advance does not wait for a queue whose message is postponed, or is retried in order
// more than 1.5 s after its first failure. With POP or gRPC that applies to the whole topic, and the message comes
// again when the clock passes its invisible time.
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

// AdvanceToNext waits until a message is delayed, has a timer of package sqlmq or waits for a retry, moves
// the clock of [ManualClock] to the time when the first one is due, and returns how far
// it moved. The message can be consumed when AdvanceToNext returns. Before it moves the
// clock it waits for consumers and relays, as [Cluster.Advance] does.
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
	if err := c.cfg.run.Wait(ctx, explore.NextTimer, nil, func(context.Context) error { return nil }); err != nil {
		return 0, err
	}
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
				// Twice, because the first due time may belong to a message that was popped just now, and will not fail.
				for range 2 {
					if err := c.waitService(ctx, &p); err != nil {
						return err
					}
					at, found, err = c.nextDelayed(ctx)
					if timer, ok := c.nextTimer(ctx, &p); ok {
						at, found = earlier(timer, at, found), true
					}
					if err != nil || !found {
						return err
					}
				}
				return nil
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
	all, err := c.currentBacklogs(ctx, scope{})
	left := having(all, backlog.unfinished)
	switch {
	case err != nil:
		return err.Error()
	case len(left) == 0:
		return "consumers have finished all others"
	}
	return describe(left)
}

// Delayed returns how many messages are delayed or wait for a retry, on the
// brokers that are up. The retries of a consumer.Pop and of handlers over gRPC count while their group
// is online. Ordered retries wait in the client, and do not count. The timers of package sqlmq count while a relay
// with them runs on a client that has [Cluster.ClientOptions].
func (c *Cluster) Delayed() int {
	c.helper()
	n := int64(0)
	c.must(c.inspect(func(ctx context.Context) error {
		all, err := c.backlogs(ctx, scope{handlersOnly: true})
		n = total(all, func(l backlog) int64 { return l.invisible })
		for _, b := range c.up() {
			n += b.Delayed()
		}
		if err != nil {
			return err
		}
		timers, err := c.countTimers(ctx)
		n += timers
		return err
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
	busy   []string       // groups that kept getting new messages
	relays []client.Relay // that could not empty their outbox
	// stalled has the popped sources that were stalled, with their committed offsets. The clock makes their
	// messages visible again, and the client then takes as long as before to report that they keep failing.
	stalled map[source]int64
}

// stillStalled notes a popped source that is stalled, and reports whether the source has not moved since it was.
func (p *patience) stillStalled(l backlog) bool {
	if l.popped && l.stalled > 0 {
		if p.stalled == nil {
			p.stalled = map[source]int64{}
		}
		p.stalled[l.source] = l.committed
	}
	committed, was := p.stalled[l.source]
	return was && committed == l.committed && !l.released
}

// advanceTo moves the clock to the given time, stopping whenever a message or transaction check is
// due. The caller holds the turn.
func (c *Cluster) advanceTo(ctx context.Context, to time.Time, p *patience) error {
	var timer time.Time // the first timer of package sqlmq that was not due at the last stop
	hasTimer := false
	for {
		arrived := !c.Now().Before(to)
		at, ok := time.Time{}, false
		err := inStep(ctx, func(ctx context.Context) error {
			return c.betweenElections(ctx, func(ctx context.Context) (err error) {
				if !arrived {
					if err := c.waitService(ctx, p); err != nil {
						return err
					}
					timer, hasTimer = c.nextTimer(ctx, p)
				} else if hasTimer && !timer.After(to) {
					c.waitRelays(ctx, p)
				}
				at, ok, err = c.settleDue(ctx, &p.checks)
				if err != nil {
					return err
				}
				if arrived {
					return c.commitTables(ctx)
				}
				skip, err := c.onlySkippedRetriesWait(ctx)
				ok = ok && !skip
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
		if hasTimer && timer.Before(at) {
			at = timer
		}
		if until, held := c.cfg.run.HeldUntil(); held && until.After(c.Now()) && until.Before(at) {
			at = until // An ordered consumer waits for that time in the client.
		}
		c.cfg.clock.Advance(at.Sub(c.Now()))
	}
}

// consumeLimit is how long Advance waits, in real time, for relays, and for consumers to handle the
// messages that are due.
const consumeLimit = 5 * time.Second

// waitService waits until consumers with handlers have finished the messages that are due, and relays have emptied their
// outboxes. Each can give the other more work. The caller holds the turn.
func (c *Cluster) waitService(ctx context.Context, p *patience) error {
	first := map[source]int64{}
	left := consumeLimit // The time of the relays does not count for the consumers.
	for before := int64(-1); ; {
		began := time.Now()
		limit, cancel := context.WithTimeout(ctx, left)
		stored, err := c.waitHandlers(limit, p, first)
		gaveUp := ctx.Err() == nil && limit.Err() != nil
		cancel()
		left -= time.Since(began)
		if gaveUp {
			c.waitRelays(ctx, p)
			return nil
		}
		if err != nil || stored == before {
			return err
		}
		before = stored
		c.waitRelays(ctx, p)
	}
}

// waitRelays waits for each relay that has not failed or run out of time before.
func (c *Cluster) waitRelays(ctx context.Context, p *patience) {
	ctx, cancel := context.WithTimeout(ctx, consumeLimit)
	defer cancel()
	for _, relay := range c.absent.relays() {
		if slices.Contains(p.relays, relay) {
			continue
		}
		if err := relay.WaitSent(ctx); err != nil {
			p.relays = append(p.relays, relay)
			c.cfg.logger.Warn("the clock stops waiting for a relay", "err", err)
		}
	}
}

// waitHandlers waits until consumers have no active messages, and returns how many messages they have got in all. It skips
// the consumers that ran out of time before, if they were busy with new messages or have made no progress since. first keeps
// what each source had stored when the stop began.
func (c *Cluster) waitHandlers(ctx context.Context, p *patience, first map[source]int64) (stored int64, err error) {
	active := func(l backlog) int64 { return l.active }
	stuck := c.stuck
	var watched []backlog // of the last check that was not cut short
	err = repeat(ctx, func(nudge bool) (done bool, err error) {
		all, err := c.backlogs(ctx, scope{handlersOnly: true, nudge: nudge})
		if err != nil {
			return false, err
		}
		c.stuck = having(all, active)
		watched = slices.DeleteFunc(all, func(l backlog) bool {
			same := func(s backlog) bool { return s.source == l.source && s.stored-s.active == l.stored-l.active }
			return p.stillStalled(l) || slices.Contains(p.busy, l.group) || slices.ContainsFunc(stuck, same)
		})
		for _, l := range watched {
			if _, seen := first[l.source]; !seen {
				first[l.source] = l.stored
			}
		}
		return total(watched, active) == 0, nil
	})
	if err == nil || ctx.Err() == nil {
		return countStored(watched), err
	}
	for _, l := range watched {
		if l.stored > first[l.source] {
			p.busy = append(p.busy, l.group)
		}
	}
	c.cfg.logger.Warn("the clock stops waiting for consumers; retries of ordered messages, of dead letters and of lost requests wait in the client, whose time it does not move",
		"waited", consumeLimit, "unfinished", describe(having(watched, active)))
	return 0, err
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

// awaitDelayed blocks until a broker has a delayed message or goes down, or a relay has a timer.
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
	for clock.Sleep(first, clock.Real(), realPoll) {
		if _, found := c.nextTimer(first, &patience{}); found {
			break
		}
	}
	return context.Cause(ctx)
}
