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
// subscription does not cover renews its own. A subscription that stays therefore covers the filters of all members.

const (
	// renewAfter is how long a member lets another's subscription stand, so that all members see it.
	renewAfter = 2 * filtersOften
	// hiddenFor is how long it takes at most until a hidden filter is seen again.
	hiddenFor = renewAfter + 3*filtersOften
	// trustAfter is how long a subscription has to stay until it counts as covering all. It allows for members that pause.
	trustAfter = 2 * hiddenFor
	// trustSessionsAfter replaces it among members that cannot renew a subscription. Their gRPC sessions do that within a minute.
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

// BeforeJoining must be called before the heartbeat that announces a subscription. That replaces the broker's newest
// subscription, which is all that tells the filter of a member that is behind a proxy, or does not respond.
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

// followNewest corrects the peers' filters by the newest subscriptions, and renews this member's if those hide it.
func (f *Filters) followNewest(own map[string]filter.Expr) {
	trustAfter := trustAfter
	if f.renew == nil {
		trustAfter = trustSessionsAfter
	}
	for topic, s := range f.newest {
		age := time.Since(s.since)
		if age >= renewAfter && !s.filter.Covers(own[topic]) {
			f.overrule()
			continue
		}
		isNew := !own[topic].Covers(s.filter) && !f.anyCovers(topic, s.filter)
		for _, p := range f.peers {
			if theirs, subscribed := p.filters[topic]; isNew || subscribed && age >= trustAfter && !s.filter.Covers(theirs) {
				p.filters[topic] = s.filter
			}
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
