package consume

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client/bridge"
)

const (
	rebalanceEvery = 20 * time.Second
	// rebalancePause is the first pause between rebalances that follow closely on one
	// another. It grows to rebalancePauseMax while the group keeps changing.
	rebalancePause    = 20 * time.Millisecond
	rebalancePauseMax = 500 * time.Millisecond
	// rebalanceRetries is how often a failed rebalance is tried again before the time in
	// between grows: most outages are short.
	rebalanceRetries = 16
	// parallelRequests is how many requests about queues of one broker run at a time.
	parallelRequests = 16
)

var rebalanceRetry = retry.Policy{Min: time.Second, Max: 5 * time.Second}

// gained is what a rebalance has added of one topic.
type gained struct {
	t      *topic
	queues []rocketmq.Queue
	shared bool
}

// rebalance brings the queues in line with what the ownership assigns. It revokes queues
// of all topics before it acquires any, because other members wait for them. A topic that
// fails does not hold up the others. again is when to look again, 0 for as usual.
func (c *core) rebalance(ctx context.Context) (again time.Duration, err error) {
	c.rebalancer.round++
	var errs []error
	fail := func(t *topic, err error) { errs = append(errs, fmt.Errorf("topic %q: %w", t.name, err)) }
	var all []gained
	topics := c.topics.all()
	for _, t := range topics {
		a, err := c.assignTopic(ctx, t)
		t.warnUnreadable()
		if a != nil {
			all = append(all, gained{t, c.apply(t, a.queues), a.shared})
			if a.again > 0 && (again == 0 || a.again < again) {
				again = a.again
			}
		}
		if err != nil {
			c.reportRebalance(t, nil, nil, nil, err)
			fail(t, err)
		}
	}
	for _, g := range all {
		if len(g.queues) == 0 {
			continue
		}
		if err := g.t.ownership().acquire(ctx, g.t, g.queues, g.shared); err != nil {
			fail(g.t, err)
		}
	}
	for _, t := range topics {
		t.division.rounds++
	}
	return again, errors.Join(errs...)
}

// assignTopic finds the queues of one topic that this consumer is to have.
func (c *core) assignTopic(ctx context.Context, t *topic) (*assignment, error) {
	if t.retry && c.topics.idle() {
		return &assignment{}, nil
	}
	if !t.retry && t.firstRoute() == nil {
		if err := t.open(ctx, c.cfg.Runtime.Route, true); err != nil {
			return nil, err
		}
	}
	return t.ownership().assign(ctx, t)
}

// apply revokes the queues of a topic that are not wanted and returns those that are new.
func (c *core) apply(t *topic, wanted []rocketmq.Queue) (gained []rocketmq.Queue) {
	want := make(map[rocketmq.Queue]bool, len(wanted))
	for _, q := range wanted {
		want[q] = true
	}
	var lost []rocketmq.Queue
	for _, s := range c.sources() {
		if e := s.entryOf(); e.topic == t && !want[e.key] && c.revoke(s) {
			lost = append(lost, e.key)
			if q, ok := s.(*queue); ok {
				q.warnRemoved()
			}
		}
	}
	c.table.mu.Lock()
	var news []rocketmq.Queue // not reported yet
	var pending map[rocketmq.Queue]bool
	for _, key := range wanted {
		switch s := c.table.sources[key]; {
		case s == nil:
			gained = append(gained, key)
		case s.entryOf().stage != releasing:
			continue
		default: // It is taken back, or acquired again when it has been released.
			if q, ok := s.(*queue); ok {
				run.Kick(q.wanted)
			}
		}
		if pending == nil {
			pending = make(map[rocketmq.Queue]bool)
		}
		if pending[key] = true; !t.announced[key] {
			news = append(news, key)
		}
	}
	t.announced = pending
	c.table.mu.Unlock()
	if len(lost)+len(news) > 0 {
		c.reportRebalance(t, wanted, news, lost, nil)
		c.log.Info("assignment changed", "topic", t.name, "queues", len(wanted), "gained", listQueues(news), "lost", listQueues(lost))
	}
	return gained
}

// reportRebalance tells hooks how the queues of a topic were divided.
func (c *core) reportRebalance(t *topic, assigned, gained, lost []rocketmq.Queue, err error) {
	if len(c.cfg.Hooks.Rebalance) == 0 {
		return
	}
	info := rocketmq.RebalanceInfo{Group: c.cfg.Group, Topic: t.name, Assigned: sorted(assigned), Gained: sorted(gained), Lost: sorted(lost), Err: err}
	bridge.CallHooks(c.log, c.cfg.Hooks.Rebalance, func(h rocketmq.HookRebalance) { h.OnRebalance(info) })
}

func sorted(qs []rocketmq.Queue) []rocketmq.Queue {
	return slices.SortedFunc(slices.Values(qs), rocketmq.Queue.Compare)
}

// acquireEach takes the leases of new queues, and starts those that prepare accepts. attempt is for [queue.open].
// The others are acquired again by the next rebalance, which is soon.
func (c *core) acquireEach(ctx context.Context, t *topic, gained []rocketmq.Queue, prepare func(ctx, attempt context.Context, q *queue) error) error {
	names, by := byBroker(gained, t.host)
	return forEach(ctx, names, func(ctx context.Context, broker string) error {
		var all []*queue
		for _, key := range by[broker] {
			all = append(all, c.newQueue(t, key))
		}
		var mu sync.Mutex // guards prepared
		prepared := make(map[*queue]bool)
		err := c.leases.Take(ctx, broker, leasesOf(all))
		taken := err == nil
		if taken {
			err = forEach(ctx, all, func(ctx context.Context, q *queue) error {
				err := prepare(ctx, q.currentAttempt(), q)
				mu.Lock()
				defer mu.Unlock()
				prepared[q] = err == nil
				return err
			})
		}
		var fresh, back []*queue
		for _, q := range all {
			if prepared[q] {
				fresh = append(fresh, q)
			} else {
				q.discard()
				back = append(back, q)
			}
		}
		back = append(back, c.startAll(ctx, fresh)...)
		if taken && len(back) > 0 {
			err = errors.Join(err, c.leases.Release(context.WithoutCancel(ctx), broker, leasesOf(back)))
		}
		return err
	})
}

// startAll tells the listener about new queues of a topic, except those that wait for their locks, and
// assigns them. It returns those for which there is no place any more.
func (c *core) startAll(ctx context.Context, fresh []*queue) (refused []*queue) {
	var mine []*queue
	for _, q := range fresh {
		if !q.ordered() || q.current() != nil {
			mine = append(mine, q)
		}
		c.table.add(q)
	}
	c.notifyAndWait(ctx, Assigned, mine...)
	for _, q := range fresh {
		if c.assign(q) {
			c.delivery.assigned(q)
			continue
		}
		q.discard()
		c.notify(Lost, q)
		refused = append(refused, q)
	}
	c.commitSoon() // the listener may have moved offsets
	c.logBacklog(fresh)
	return refused
}

// logBacklog logs in the background how many messages wait in those queues of a topic that are new to the group.
func (c *core) logBacklog(qs []*queue) {
	var keys []rocketmq.Queue
	for _, q := range qs {
		if q.isNew {
			keys = append(keys, q.key)
		}
	}
	if len(keys) > 0 {
		c.group.Go(func(ctx context.Context) { qs[0].topic.start.LogBacklog(ctx, keys) })
	}
}

// listQueues makes a short text of queues, for the log.
func listQueues(qs []rocketmq.Queue) string {
	var b strings.Builder
	for i, q := range qs {
		if i == 16 {
			fmt.Fprintf(&b, " and %d more", len(qs)-i)
			break
		}
		if i > 0 {
			b.WriteByte(' ')
		}
		b.WriteString(q.String())
	}
	return b.String()
}

// byBroker groups items by broker, so that one that is slow or down does not hold up the
// others.
func byBroker[T any](items []T, broker func(T) string) (names []string, by map[string][]T) {
	by = make(map[string][]T)
	for _, item := range items {
		name := broker(item)
		if by[name] == nil {
			names = append(names, name)
		}
		by[name] = append(by[name], item)
	}
	return names, by
}

// forEach calls f for all items, several at a time, and joins the errors.
func forEach[T any](ctx context.Context, items []T, f func(context.Context, T) error) error {
	if len(items) == 0 {
		return nil
	}
	errs := run.EachLimited(ctx, parallelRequests, items, func(ctx context.Context, item T) error {
		if ctx.Err() != nil {
			return nil // it is reported once
		}
		return f(ctx, item)
	})
	return errors.Join(append(errs, ctx.Err())...)
}
