package pop

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
)

// gRPC and lite topics have no request that only watches, and an empty poll lasts for seconds. So polls run in the background, one
// for each target at least, and their answers wait in receiver.arrivals for a call of Receive. The invariant is that
// each arrival is taken, or given back by the goroutine of its poll.
//
// A target whose last answer was full probably answers at once. Such targets get only as many polls as there are
// waiting calls, so that a backlog brings no more than was asked for.
const (
	// atOnce is how long a poll of such a target counts as the answer to a waiting call.
	atOnce = 50 * time.Millisecond
	// underWay is how long before its arrival the broker is taken to have hidden a message.
	underWay = 100 * time.Millisecond
	// tooLate is how long after the end of its time a poll must reach a broker for that to ignore it.
	tooLate = 500 * time.Millisecond
	// missedFor is how long routes are refreshed for a broker that has left them.
	missedFor = 10 * time.Minute
)

// pollDelays are short because nothing tells when a broker behind a proxy is back.
var pollDelays = retry.Policy{Min: 100 * time.Millisecond, Max: time.Second}

// polling is the state of a target that is polled. receiver.mu guards it.
type polling struct {
	polls     int           // polls in flight
	polledAt  time.Time     // when the last one began
	fifo      bool          // the group has that order
	full      bool          // the last answer had all that was asked for
	abandoned bool          // polls were cancelled
	received  int           // messages
	emptyFor  time.Duration // how long the last poll without messages has waited; 0: not known
	attempts  []string      // of ordered polls without an answer; a broker repeats its answer for the same id
}

// An arrival is messages of one answer that no call has taken yet.
type arrival struct {
	x     *target
	got   []*Delivery   // guarded by receiver.mu
	taken chan struct{} // closed when got is empty
}

// receivePolled receives with polls. It returns no messages if those that it has found are visible again.
func (c *receiver) receivePolled(ctx context.Context, limit int, invisible time.Duration) (*target, []*Delivery, error) {
	x, got, err := c.awaitArrival(ctx, limit, invisible)
	if err != nil {
		return nil, nil, err
	}
	return x, c.adjust(ctx, got, invisible), nil
}

func (c *receiver) awaitArrival(ctx context.Context, limit int, invisible time.Duration) (*target, []*Delivery, error) {
	var buf [8]*target
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waiting++
	defer func() { c.waiting-- }()
	for {
		all := c.refreshLocked(buf[:0])
		refused, failures := c.failuresLocked(all)
		if err := c.ended(ctx, failures); err != nil {
			for _, x := range all {
				c.pollForOffsetsLocked(x, invisible)
			}
			return nil, nil, err
		}
		if x, due := c.takeItemsLocked(limit, invisible); len(due) > 0 {
			return x, due, nil
		}
		if len(c.arrivals) > 0 {
			x, got := c.takeLocked(0, limit)
			return x, got, nil
		}
		until := c.pollAllLocked(all, limit, invisible)
		if refused && !slices.ContainsFunc(all, func(x *target) bool { return x.starting || x.polls > 0 }) {
			return nil, nil, failures
		}
		changed := c.changed
		c.mu.Unlock()
		c.sleep(ctx, changed, until)
		c.mu.Lock()
	}
}

// takeLocked takes messages of arrival i. A source takes all, because an ordered page must stay whole.
func (c *receiver) takeLocked(i, limit int) (*target, []*Delivery) {
	a := c.arrivals[i]
	if c.prefetches || limit > len(a.got) {
		limit = len(a.got)
	}
	got := a.got[:limit:limit]
	if a.got = a.got[limit:]; len(a.got) == 0 {
		c.arrivals = slices.Delete(c.arrivals, i, i+1)
		close(a.taken)
	}
	return a.x, got
}

// pollAllLocked begins the polls that the waiting calls need. It returns when to look again, zero for after a change.
func (c *receiver) pollAllLocked(all []*target, limit int, invisible time.Duration) (until time.Time) {
	now, wanted := time.Now(), c.waiting
	lookAt := func(t time.Time) {
		if until.IsZero() || t.Before(until) {
			until = t
		}
	}
	var backlogged []*target
	for _, x := range all {
		x.full = x.full && (x.polls == 0 || now.Sub(x.polledAt) < atOnce)
		switch {
		case x.starting || c.throttled[x.broker]: // the end of that is signalled
		case now.Before(x.retryAt):
			lookAt(x.retryAt)
		case !x.started:
			c.startLocked(x)
		case x.full:
			backlogged, wanted = append(backlogged, x), wanted-x.polls
		case x.polls == 0 || len(x.attempts) > 0:
			c.pollLocked(x, limit, invisible)
		}
	}
	for ; wanted > 0 && len(backlogged) > 0; wanted-- {
		c.pollLocked(backlogged[c.turn.Add(1)%uint32(len(backlogged))], limit, invisible)
	}
	for _, x := range backlogged {
		if x.polls > 0 && len(backlogged) > 1 {
			lookAt(x.polledAt.Add(atOnce))
		}
	}
	if len(all) == 0 {
		lookAt(now.Add(noTargets))
	}
	if due, ok := c.nextItemLocked(); ok {
		lookAt(due)
	}
	c.lookForBrokersLocked(now)
	return until
}

// lookForBrokersLocked refreshes the routes that a broker has left. The proxy stays reachable meanwhile, so
// nothing else would notice its return before the periodic refresh.
func (c *receiver) lookForBrokersLocked(now time.Time) {
	for _, t := range c.topics {
		if (len(t.targets) == 0 || now.Sub(t.shrunk) < missedFor) && now.Sub(t.refreshed) >= noTargets {
			t.refreshed = now
			c.cfg.Runtime.RefreshRoute(t.wireName)
		}
	}
}

// pollForOffsetsLocked begins a poll that nobody waits for, if the group needs that to get its offsets.
func (c *receiver) pollForOffsetsLocked(x *target, invisible time.Duration) {
	if x.started && x.needsPolls && x.polls == 0 && !time.Now().Before(x.retryAt) {
		c.pollLocked(x, len(x.queues)+1, invisible)
	}
}

// pollLocked begins a poll, unless the receiver is closing.
func (c *receiver) pollLocked(x *target, limit int, invisible time.Duration) {
	if c.pollsAllowed.Err() == nil {
		c.beginPollLocked(x, limit, invisible)
	}
}

func (c *receiver) beginPollLocked(x *target, limit int, invisible time.Duration) {
	room := c.memory.answerRoom(c.maxFrame / 4 * 3)
	p := client.Poll{
		Subscription: x.topic.subscription(), Broker: x.broker, Limit: x.sizes.fit(limit, room),
		Invisible: max(invisible, c.traits.minInvisible), Brief: x.needsPolls,
	}
	var reserve int64 // not for a poll that may well wait for seconds, or that Ready waits for
	if x.full && !x.needsPolls {
		reserve = x.sizes.reservation(p.Limit, room)
	}
	if n := len(x.attempts); n > 0 {
		p.Attempt, x.attempts = x.attempts[n-1], x.attempts[:n-1]
	} else if c.ordered || x.fifo {
		p.Attempt = string(c.cfg.Runtime.AppendID(nil, time.Now()))
	}
	if addr := x.addr; c.watches.Context().Err() == nil && c.tasks.Go(func(ctx context.Context) { c.poll(ctx, x, addr, p, reserve) }) {
		c.polls++
		x.polls++
		x.polledAt = time.Now()
	}
}

// poll asks for messages, and waits until a call has taken them.
func (c *receiver) poll(ctx context.Context, x *target, addr string, p client.Poll, reserve int64) {
	began := time.Now()
	asking, done := c.untilAnswered(ctx, began, reserve > 0)
	got, err := c.exchangePoll(asking, x, addr, p, reserve)
	done()
	if err != nil && c.pollsAllowed.Err() == nil {
		c.backOff(x, addr, err)
		if c.cfg.OnPollFailed != nil {
			c.cfg.OnPollFailed(x.broker, err)
		}
	}
	a := &arrival{x: x, got: c.keepItems(slices.Clone(got), 0), taken: make(chan struct{})}
	arrived := len(a.got) > 0
	c.mu.Lock()
	first := x.needsPolls
	c.polls--
	x.polls--
	x.full = err == nil && len(got) >= p.Limit
	switch {
	case err != nil && p.Attempt != "" && !fatal(err):
		x.attempts = append(x.attempts, p.Attempt)
	case err == nil:
		x.notePoll(got, time.Since(began))
		if x.needsPolls && x.polls == 0 { // also during awaitPolls, because no further Receive may come
			c.beginPollLocked(x, len(x.queues)+1-x.received, p.Invisible)
		}
	}
	if arrived {
		c.arrivals = append(c.arrivals, a)
	}
	c.signalLocked()
	c.mu.Unlock()
	if first && c.cfg.OnFirstResponse != nil {
		c.cfg.OnFirstResponse()
	}
	if arrived {
		c.keep(ctx, a, p.Invisible)
	}
}

// notePoll updates a target after an answer. receiver.mu is held.
func (x *target) notePoll(got []*Delivery, took time.Duration) {
	// Apache's KV store sets the offsets only of queues that it reads, and a full response may have left out others.
	// A new group gets at most one old message of each queue.
	x.received += len(got)
	complete := !x.full || x.received > len(x.queues) || !mayBeKVStore(got[0].handle.ReviveQueue)
	// The proxy reports a poll that its broker has ignored as an empty one. Only the first slow answer is doubted,
	// because the proxy may be set to longer polls. With shorter ones, an ignored poll can go unnoticed.
	ignored := len(got) == 0 && took > client.PollTime+tooLate && x.emptyFor == 0
	if complete && !ignored {
		x.needsPolls = false
	}
	x.err, x.failures = nil, 0
	x.answered = time.Now()
	if len(got) > 0 {
		x.sizes.note(got[0].response.largest)
	} else if took >= atOnce {
		x.emptyFor = took
	}
	if x.emptyPops++; len(got) > 0 || took >= atOnce {
		x.emptyPops = 0
	} else if over := x.emptyPops - emptyPopsAllowed; over > 0 { // the proxy may have filtered a backlog
		x.retryAt = time.Now().Add(emptyMoreDelays.Delay(over - 1))
	}
}

// exchangePoll makes a poll within the budget of memory.
func (c *receiver) exchangePoll(ctx context.Context, x *target, addr string, p client.Poll, reserve int64) ([]*Delivery, error) {
	if reserve > 0 {
		if err := c.memory.reserve(c.pollsAllowed, reserve); err != nil {
			return nil, err
		}
	}
	got, err := c.poller.poll(ctx, x, addr, p)
	var charge int64
	if len(got) > 0 {
		charge = got[0].response.charge
	}
	c.memory.admit(reserve, charge)
	return got, err
}

// keep waits until an arrival is taken, and else gives back what is left of it. That may cost an attempt, so it waits for
// half of the invisible time, and on the last attempt until the end.
func (c *receiver) keep(ctx context.Context, a *arrival, invisible time.Duration) {
	late := time.NewTicker(invisible / 2)
	defer late.Stop()
	c.mu.Lock()
	paused := c.paused
	c.mu.Unlock()
	for {
		select {
		case <-a.taken:
			return
		case <-late.C:
		case <-paused:
			paused = nil
		case <-c.closing:
		}
		c.mu.Lock()
		left := slices.Clone(a.got)
		stays := !run.IsClosed(c.closing) && slices.ContainsFunc(left, (*Delivery).IsLast)
		if !stays {
			a.got, c.arrivals = nil, slices.DeleteFunc(c.arrivals, func(other *arrival) bool { return other == a })
		}
		c.mu.Unlock()
		if stays {
			run.Each(ctx, left, func(ctx context.Context, d *Delivery) error { return d.Extend(ctx, invisible) }) // adjust finds those that have failed
			continue
		}
		c.giveBackAll(ctx, left)
		for _, d := range left {
			d.Free()
		}
		return
	}
}

func (c *receiver) giveBackAll(ctx context.Context, all []*Delivery) {
	errs := run.Each(ctx, all, func(ctx context.Context, d *Delivery) error { return d.GiveBack(ctx) })
	if i := slices.IndexFunc(errs, func(err error) bool { return err != nil }); i >= 0 {
		c.log.Warn("cannot give back messages that nobody has asked for, they come again after their invisible time", "message", all[i].MessageView, "err", errs[i])
	}
}

// adjust makes messages invisible for as long as the caller has asked. Their poll may have had another time, or
// they may have waited. A source extends the time by itself. Messages that are visible already are left out.
func (c *receiver) adjust(ctx context.Context, got []*Delivery, invisible time.Duration) []*Delivery {
	tolerance := invisible/8 + underWay
	if off := time.Until(got[0].Deadline()) - invisible; off <= tolerance && (off >= -tolerance || c.prefetches) {
		return got
	}
	ctx, cancel := c.withGrace(ctx)
	defer cancel()
	errs := run.Each(ctx, got, func(ctx context.Context, d *Delivery) error { return d.Extend(ctx, invisible) })
	kept := got[:0]
	for i, d := range got {
		if errors.Is(errs[i], rocketmq.ErrHandle) && !c.ordered {
			d.Free()
			continue
		}
		if kept = append(kept, d); errs[i] != nil {
			c.log.Warn("invisible time not changed, messages may come again earlier or later", "broker", d.Queue.Broker, "err", errs[i])
		}
	}
	return kept
}
