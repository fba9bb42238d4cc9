package groupcheck

import (
	"context"
	"time"

	"github.com/gorocketmq/rocketmq/internal/filter"
)

// Of all the members' filters, Apache's proxy only shows the newest subscription of each topic. Members look at that every
// second, and assume that it belongs to those that have joined since. So a member looks before it joins, and waits
// until the others have noticed it.
//
// That assumption can be wrong, and a later member hides the filter of an earlier one. So a member whose filter the newest
// subscription does not cover renews its own.
//
// Other clients and paused members renew nothing, so silence alone does not show that a wider filter is gone. A member only
// concludes that after another has left or subscribed again, and no wider subscription has appeared for some time.

const (
	// renewAfter is how long a member lets another's subscription stand, so that all members see it.
	renewAfter = 2 * filtersOften
	// hiddenFor is how long it takes at most until a hidden filter is seen again.
	hiddenFor = renewAfter + 3*filtersOften
	// trustAfter is how long a subscription has to stay until it counts as covering all. It allows for members that pause.
	trustAfter = 2 * hiddenFor
	// trustSessionsAfter replaces trustAfter for a member that cannot renew its subscription. The gRPC sessions
	// of such members send their settings once a minute, which has the same effect.
	trustSessionsAfter = 2 * time.Minute
)

// proxied reports whether the member reaches its brokers through a proxy.
func (w *Watcher) proxied() bool {
	topics := w.member.Topics()
	if len(topics) == 0 {
		return false
	}
	route, ok := w.rt.CachedRoute(topics[0])
	return ok && route.Proxied
}

// BeforeJoining must be called before the heartbeat that announces a subscription. That heartbeat replaces the broker's newest
// subscription. Nothing else shows the filter of a member that is behind a proxy, or does not respond.
//
// It returns how long after that heartbeat this member or the others may still skip messages, which only happens behind a proxy.
// openFor is how long their requests for messages stay open and do so.
func (f *Filters) BeforeJoining(ctx context.Context, openFor time.Duration) (wait time.Duration) {
	if topics := f.w.member.Topics(); len(topics) > 0 {
		_, _ = f.w.rt.Route(ctx, topics[0]) // The consumer reports a topic that is missing.
	}
	own, proxied := f.own(), f.w.proxied()
	if !proxied && !leavesOut(own) || f.turn.TakeContext(ctx) != nil {
		return 0
	}
	defer f.turn.Release()
	f.look(ctx, own)
	f.Outdate()
	if !proxied {
		return 0
	}
	if f.anyDiffers(own) {
		f.overrule() // The others' clocks may be ahead.
		wait = 2*filtersOften + openFor
	}
	for topic, s := range f.newest {
		// One member may just have hidden the filter of another.
		if age := time.Since(time.UnixMilli(s.version)); len(f.peers) >= 2 && f.renew != nil && !own[topic].All() {
			wait = max(wait, hiddenFor-max(age, 0))
		}
	}
	return wait
}

// noteDoubts records the topics in which a wider filter may be gone, and those in which one has shown itself again.
func (f *Filters) noteDoubts(own map[string]filter.Expr, joined, left bool) {
	for topic, s := range f.newest {
		if s.renewed && !own[topic].Covers(s.filter) {
			delete(f.doubted, topic)
		} else if s.renewed && !joined {
			f.doubted[topic] = true
		}
		if left {
			f.doubted[topic] = true
		}
	}
}

// followNewest corrects the peers' filters by the newest subscriptions, and renews this member's if those hide it.
func (f *Filters) followNewest(own map[string]filter.Expr) {
	patience := trustAfter
	if f.renew == nil {
		patience = trustSessionsAfter
	}
	for topic, s := range f.newest {
		age := time.Since(s.since)
		if age >= renewAfter && !s.filter.Covers(own[topic]) {
			f.overrule()
			continue
		}
		isNew := !own[topic].Covers(s.filter) && !f.anyCovers(topic, s.filter)
		coversAll := f.doubted[topic] && age >= patience
		for _, p := range f.peers {
			theirs, subscribed := p.filters[topic]
			if isNew || coversAll && subscribed && !s.filter.Covers(theirs) {
				p.filters[topic] = s.filter
			}
		}
		if coversAll {
			delete(f.doubted, topic)
		}
	}
}

// anyCovers reports whether a peer's filter for a topic covers e.
func (f *Filters) anyCovers(topic string, e filter.Expr) bool {
	for _, p := range f.peers {
		if theirs, subscribed := p.filters[topic]; subscribed && theirs.Covers(e) {
			return true
		}
	}
	return false
}
