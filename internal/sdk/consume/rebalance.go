package consume

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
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
	// parallelRequests is how many queues of one broker make requests at a time. Apache's brokers let 10,000
	// requests for locks and offsets wait, and each member only has its share of the queues.
	parallelRequests = 256
)

var rebalanceRetry = retry.Policy{Min: time.Second, Max: 5 * time.Second}

// rebalance brings the queues in line with what the ownership assigns. It revokes queues
// of all topics before it acquires any, because other members wait for them. A topic that
// fails does not hold up the others. again is when to look again, 0 for as usual.
//
// All topics make their requests together. Their number only adds round trips beyond parallelRequests queues at a broker.
func (c *core) rebalance(ctx context.Context) (again time.Duration, err error) {
	c.rebalancer.members = c.cfg.Runtime.QueryMembers(c.Group())
	topics := c.topics.all()
	assignments := make([]func() (*assignment, error), len(topics))
	for i, t := range topics {
		assignments[i] = run.OnceValues(func() (*assignment, error) { return c.assignTopic(ctx, t) })
	}
	asking := run.NewGroup(ctx)
	defer asking.Stop()
	asking.Go(func(ctx context.Context) {
		run.EachLimited(ctx, parallelRequests, assignments, func(_ context.Context, assign func() (*assignment, error)) error {
			_, _ = assign() // The loop below takes the results in the order of the topics.
			return nil
		})
	})

	var errs []error
	byOwner := make(map[ownership][]gained)
	for i, t := range topics {
		a, err := assignments[i]()
		t.warnUnreadable()
		if a != nil {
			if queues := c.apply(t, a.queues); len(queues) > 0 {
				byOwner[t.ownership()] = append(byOwner[t.ownership()], gained{t, queues, a.shared})
			}
			if a.again > 0 && (again == 0 || a.again < again) {
				again = a.again
			}
		}
		if err != nil {
			c.reportRebalance(t, nil, nil, nil, err)
			errs = append(errs, t.wrap(err))
		}
	}
	errs = append(errs, forEach(ctx, slices.Collect(maps.Keys(byOwner)), func(ctx context.Context, o ownership) error {
		return o.acquire(ctx, byOwner[o])
	}))
	for _, t := range topics {
		t.division.rounds++
	}
	return again, errors.Join(errs...)
}

// wrap adds the name of the topic to an error, unless that is nil.
func (t *topic) wrap(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("topic %q: %w", t.name, err)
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
	var revoked []*entry
	for _, s := range c.sourcesOf(t) {
		if e := s.entryOf(); !want[e.key] && c.revoke(s) {
			lost, revoked = append(lost, e.key), append(revoked, e)
			if q, ok := s.(*queue); ok {
				q.warnRemoved()
			}
		}
	}
	c.table.mu.Lock()
	for _, e := range revoked {
		e.yielded = true
	}
	var news []rocketmq.Queue // not reported yet
	var pending map[rocketmq.Queue]bool
	for _, key := range wanted {
		switch s := c.table.sources[key]; {
		case s == nil:
			gained = append(gained, key)
		case s.entryOf().stage != releasing:
			continue
		default: // It is taken back, or acquired again when it has been released.
			s.entryOf().yielded = false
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
