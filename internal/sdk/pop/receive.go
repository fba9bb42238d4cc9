package pop

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/filter"
)

const (
	// MaxMessages is the most messages that a broker returns for one request.
	MaxMessages = 32
	// grace is how long a POP may continue after the context of its Receive has ended,
	// because its messages would be hidden for nothing.
	grace = 500 * time.Millisecond
	// noTargets is how often routes are refreshed while there is no target.
	noTargets = time.Second
)

// receive waits for messages of any topic that match their subscription. All come from one target.
func (c *receiver) receive(ctx context.Context, limit int, invisible time.Duration) (x *target, got []*Delivery, err error) {
	limit = min(limit, MaxMessages)
	for len(got) == 0 {
		if c.poller != nil {
			x, got, err = c.receivePolled(ctx, limit, invisible)
		} else {
			x, got, err = c.receiveWatched(ctx, limit, invisible)
		}
		if err != nil {
			return nil, nil, err
		}
		got = c.matching(got)
	}
	return x, got, nil
}

// checkFilter returns an error if the member must not receive from a topic. Brokers skip what the filter of a POP leaves
// out, so only a member whose filter covers the others' may send one.
func (c *receiver) checkFilter(ctx context.Context, t *topic) error {
	if string(t.exprType) == filter.TypeTag && t.tags.All() {
		return nil // It skips nothing, so it need not wait for a comparison.
	}
	others, err := c.cfg.Uncovered(ctx)
	if peers := others[t.wireName]; len(peers) > 0 {
		return peers[0].Err()
	}
	return err
}

// matching acknowledges in the background the messages that have passed the broker's filter with another
// tag of the same hash. It returns the others.
func (c *receiver) matching(got []*Delivery) []*Delivery {
	var unwanted []*Delivery
	got = slices.DeleteFunc(got, func(d *Delivery) bool {
		if d.topic.tags.Match(d.Tag) {
			return false
		}
		unwanted = append(unwanted, d)
		return true
	})
	c.discard(unwanted)
	return got
}

// discard acknowledges messages in the background. After a failure they come again.
func (c *receiver) discard(all []*Delivery) {
	if len(all) == 0 {
		return
	}
	c.tasks.Go(func(ctx context.Context) {
		c.AckAll(ctx, all)
		for _, d := range all {
			d.Free()
		}
	})
}

// receiveWatched receives with POPs that return at once, and with watches for the targets that are empty.
func (c *receiver) receiveWatched(ctx context.Context, limit int, invisible time.Duration) (*target, []*Delivery, error) {
	var buf [8]*target
	for {
		c.mu.Lock()
		changed := c.changed
		all := c.refreshLocked(buf[:0])
		x, due := c.takeItemsLocked(limit, invisible)
		c.startDueLocked(all)
		c.watchDueLocked(all, time.Now()) // Otherwise a backlog at one target would hide new messages at the others.
		c.mu.Unlock()
		if len(due) > 0 {
			return x, due, nil
		}
		x, got, err := c.sweep(ctx, all, limit, invisible)
		if len(got) > 0 || err != nil {
			return x, got, err
		}
		if err := c.wait(ctx, all, changed); err != nil {
			return nil, nil, err
		}
	}
}

// sweep sends a POP to one target after the other until one returns messages.
func (c *receiver) sweep(ctx context.Context, all []*target, limit int, invisible time.Duration) (*target, []*Delivery, error) {
	first := uint64(c.turn.Add(1))
	for i := range all {
		x := all[(first+uint64(i))%uint64(len(all))]
		c.mu.Lock()
		ask, addr := x.started && !c.throttled[x.broker] && !x.empty && !time.Now().Before(x.retryAt), x.addr
		c.mu.Unlock()
		if !ask {
			continue
		}
		if err := c.ended(ctx, nil); err != nil {
			return nil, nil, err
		}
		if got := c.ask(ctx, x, addr, limit, invisible); len(got) > 0 { // the target keeps errors
			return x, got, nil
		}
	}
	return nil, nil, nil
}

// ask returns up to limit messages of a target.
func (c *receiver) ask(ctx context.Context, x *target, addr string, limit int, invisible time.Duration) []*Delivery {
	c.mu.Lock()
	first := x.sizes.largest == 0
	c.mu.Unlock()
	got := c.pop(ctx, x, addr, limit, invisible)
	if first && !c.prefetches && len(got) > 0 && len(got) < limit { // that was for a few, whose sizes are known now
		c.mu.Lock()
		more := x.rest > 0
		c.mu.Unlock()
		if more && ctx.Err() == nil {
			got = append(got, c.pop(ctx, x, addr, limit-len(got), invisible)...)
		}
	}
	return c.keepItems(got, limit)
}

// ended returns why a Receive must end without messages, nil if it can continue.
func (c *receiver) ended(ctx context.Context, failures error) error {
	select {
	case <-c.closing:
		return rocketmq.ErrClosed
	default:
	}
	if ctx.Err() == nil {
		return nil
	}
	if failures != nil {
		return fmt.Errorf("%w; meanwhile: %w", context.Cause(ctx), failures)
	}
	return context.Cause(ctx)
}

// wait returns when another sweep may find messages. changed is the channel from before
// the last sweep.
func (c *receiver) wait(ctx context.Context, all []*target, changed <-chan struct{}) error {
	now := time.Now()
	var until time.Time // the first retryAt
	ready := false
	c.mu.Lock()
	refused, failures := c.failuresLocked(all)
	c.watchDueLocked(all, now)
	for _, x := range all {
		if x.starting || c.throttled[x.broker] {
			continue // the end of that is signalled
		}
		ready = ready || !x.empty && !now.Before(x.retryAt)
		if !x.watched && (until.IsZero() || x.retryAt.Before(until)) {
			until = x.retryAt
		}
	}
	due, hasItems := c.nextItemLocked()
	c.mu.Unlock()
	if len(all) == 0 {
		until = now.Add(noTargets)
		for _, t := range c.topics {
			c.cfg.Runtime.RefreshRoute(t.wireName)
		}
	}
	if err := c.ended(ctx, failures); err != nil {
		return err
	}
	switch {
	case refused:
		return failures
	case ready:
		return nil
	}
	if hasItems && (until.IsZero() || due.Before(until)) {
		until = due
	}
	c.mu.Lock()
	if c.prefetches && c.waiting > 0 {
		c.mu.Unlock()
		return errAnotherWaits
	}
	c.waiting++
	c.mu.Unlock()
	c.sleep(ctx, changed, until)
	c.mu.Lock()
	c.waiting--
	c.mu.Unlock()
	return c.ended(ctx, failures)
}

// errAnotherWaits ends the further calls of a source after a backlog. They would keep their room in the
// budget from other sources, and all send a POP for the next message.
var errAnotherWaits = errors.New("another call waits for messages")

// failuresLocked returns why targets fail, and whether all of them refuse permanently.
func (c *receiver) failuresLocked(all []*target) (refused bool, failures error) {
	if len(all) == 0 {
		return false, fmt.Errorf("%w: no broker with a master has a readable queue of the topics", rocketmq.ErrNoQueue)
	}
	refused = true
	for _, x := range all {
		if x.err != nil {
			failures = errors.Join(failures, x.err)
		}
		refused = refused && fatal(x.err) && !x.starting
	}
	return refused, failures
}

// sleep waits for a change, and until a time unless that is zero.
func (c *receiver) sleep(ctx context.Context, changed <-chan struct{}, until time.Time) {
	var rested <-chan time.Time
	if !until.IsZero() {
		timer := time.NewTimer(time.Until(until))
		defer timer.Stop()
		rested = timer.C
	}
	select {
	case <-changed:
	case <-rested:
	case <-c.closing:
	case <-ctx.Done():
	}
}

// withGrace returns a context for a request that may continue for a moment after ctx
// has ended. That of a source continues until the source is closed, because its consumer
// gives back what arrives late.
func (c *receiver) withGrace(ctx context.Context) (context.Context, context.CancelFunc) {
	if c.prefetches {
		return context.WithCancel(c.watches.Context())
	}
	out, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(grace, cancel) })
	return out, func() {
		stop()
		cancel()
	}
}
