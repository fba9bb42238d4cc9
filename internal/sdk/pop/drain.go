package pop

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq/internal/client"
)

// Apache's proxy cannot cancel a poll at its broker. Messages that fall into an abandoned poll stay hidden and lose an
// attempt, and messages that its filter rejects are skipped. So a member that closes waits for its polls.

// awaitPolls waits until no poll is in flight that would outlive the member. It returns early with the messages
// of an arrival for which wanted is true. wanted is called with c.mu.
func (c *receiver) awaitPolls(ctx context.Context, wanted func(*arrival) bool) []*Delivery {
	c.mu.Lock()
	defer c.mu.Unlock()
	for ctx.Err() == nil {
		if i := slices.IndexFunc(c.arrivals, wanted); i >= 0 {
			_, got := c.takeLocked(i, MaxMessages)
			return got
		}
		if c.polls == 0 || !c.traits.pollsOutliveMember {
			break
		}
		changed := c.changed
		c.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		c.mu.Lock()
	}
	return nil
}

// StopPolls keeps further polls from beginning. It reports whether [Source.Drain] has anything to do.
func (s *Source) StopPolls() bool {
	c := s.c
	c.stopPolls()
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.traits.pollsOutliveMember && c.polls+len(c.arrivals) > 0
}

// Drain waits for the polls in flight, after [Source.StopPolls] and [Source.Pause]. Their messages are given back,
// except for responses with a last delivery, which are passed to handle.
func (s *Source) Drain(ctx context.Context, handle func([]*Delivery)) {
	hasLast := func(a *arrival) bool { return slices.ContainsFunc(a.got, (*Delivery).IsLast) }
	for {
		got := s.c.awaitPolls(ctx, hasLast)
		if got == nil {
			return
		}
		handle(s.c.matching(got))
	}
}

// abandonPolls is called before the polls in flight are cancelled.
func (c *receiver) abandonPolls() {
	open := c.targetsWhere(func(x *target) bool {
		x.abandoned = x.polls > 0
		return x.abandoned && x.err == nil && c.traits.pollsOutliveMember
	})
	if len(open) > 0 {
		c.log.Warn("closed before the proxy has ended a poll, so messages that arrive now may come late and lose an attempt; give Close 10 s",
			"topic", open[0].topic.name)
	}
}

// pollsLeft returns how long a broker may still respond to polls of this member.
func (c *receiver) pollsLeft(t *topic, broker string) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	x := t.target(broker)
	if x == nil || x.polls == 0 && !x.abandoned {
		return 0
	}
	return time.Until(x.polledAt.Add(cmp.Or(x.emptyFor, client.PollTime) + underWay))
}

// untilAnswered returns the context of a poll. After close it lasts while a response may be in flight, because its
// messages would be hidden for nothing.
func (c *receiver) untilAnswered(ctx context.Context, began time.Time, backlog bool) (context.Context, func()) {
	due := began.Add(underWay)
	if backlog {
		due = began.Add(grace)
	}
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(c.watches.Context(), func() { time.AfterFunc(time.Until(due), cancel) })
	return ctx, func() {
		stop()
		cancel()
	}
}
