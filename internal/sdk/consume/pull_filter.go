package consume

import (
	"context"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client/groupcheck"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// While another member has a filter that this member's does not cover, as in a deployment, the broker must not filter: it would
// skip messages for the whole group. The puller then asks for all messages, and applies the filters itself. It waits at
// the first message that only others want, until one of them gets the queue or they have left.

// uncovered returns the members whose filters this consumer's do not cover.
func (c *core) uncovered(ctx context.Context) (groupcheck.Uncovered, error) {
	if !c.comparesFilters() {
		return nil, nil
	}
	return c.member.Filters().Uncovered(ctx)
}

// learnFilters compares the filters without waiting for a message. When one comes, it can be too late: a broker
// that has restarted lists nobody, and a proxy shows only the newest subscription.
func (c *core) learnFilters(ctx context.Context) {
	_, _ = c.uncovered(ctx) // It only fails if ctx ends.
}

// comparesFilters reports whether the consumer shares messages with other members, and can learn their filters.
func (c *core) comparesFilters() bool {
	return c.member != nil && c.role.model == wire.Clustering
}

// renewSubscriptions makes the brokers take this member's subscriptions for the newest of its group.
func (c *core) renewSubscriptions(newest int64) {
	for _, t := range c.topics.all() {
		t.version.Store(max(time.Now().UnixMilli(), newest+1, t.version.Load()))
	}
	c.heartbeatSoon()
}

// checkFilters updates what the puller knows of the other members. If that changes the filter of its pulls, it
// drops the pages that it has pulled ahead, and returns errInterrupted. A response at hand is void then, too.
func (p *puller) checkFilters() (err error) {
	if t := p.q.topic; !t.retry && t.filter.All() {
		return nil // It skips nothing, so its messages need not wait for a comparison.
	}
	if p.others, err = p.q.c.uncovered(p.ctx); err != nil {
		return errInterrupted
	}
	unfiltered := len(p.others[p.q.topic.wireName]) > 0
	if unfiltered == p.unfiltered {
		return nil
	}
	p.unfiltered = unfiltered
	p.resetWindow()
	return errInterrupted
}

// keep reports whether a message with this tag goes into a page.
func (p *puller) keep(tag string) bool { return p.unfiltered || p.q.topic.keep(tag) }

// leaveToOthers applies the filters to a page that the broker has not filtered. It returns the messages for this
// member. If the page has a message that only another member wants, they end before it, and stop is its offset.
func (p *puller) leaveToOthers(page *cache.Page) (own *cache.Page, stop int64, err error) {
	t := p.q.topic
	if !p.unfiltered && (!t.retry || len(p.others) == 0) {
		return page, 0, nil
	}
	var unwanted []int64
	for i, v := range page.Views {
		subscribed := t.subscriptionOf(v)
		if subscribed == nil || page.Message(i).Meta().Undecoded || subscribed.filter.Match(v.Tag, string(v.Properties)) {
			continue
		}
		peers := p.others[subscribed.wireName]
		if i := slices.IndexFunc(peers, func(p groupcheck.Peer) bool { return p.Filter.Match(v.Tag, string(v.Properties)) }); i >= 0 {
			stop, err = v.Offset, peers[i].Err()
			break
		}
		if !t.retry { // A retry comes again even if the group's filter has changed.
			unwanted = append(unwanted, v.Offset)
		}
	}
	return page.Without(func(offset int64) bool {
		_, found := slices.BinarySearch(unwanted, offset)
		return found || err != nil && offset >= stop
	}), stop, err
}

// subscriptionOf returns the subscribed topic of a message that was pulled from t, or nil.
func (t *topic) subscriptionOf(v *rocketmq.MessageView) *topic {
	if !t.retry {
		return t
	}
	for _, other := range t.c.topics.all() {
		if other.name == v.Topic && !other.retry {
			return other
		}
	}
	return nil
}
