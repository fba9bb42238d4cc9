package client

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Name servers do not talk to each other, so a broker may be registered with only some of them.
// Members of a group that use different ones would divide different lists of queues, and leave some
// unread. So the routes of subscribed topics are compared in the background, and a queue is readable
// if any name server says so.

// routeDifferences are the readable queues that only some name servers list.
type routeDifferences struct {
	wake chan struct{} // one slot: due is not empty

	mu     sync.Mutex        // guards all below
	due    map[string]bool   // topics to compare
	queues map[string]*Route // by topic; only Readable and Brokers are set
}

func (d *routeDifferences) init() {
	d.wake = make(chan struct{}, 1)
	d.due, d.queues = make(map[string]bool), make(map[string]*Route)
}

// compareSoon schedules a comparison of routes. Topics without a subscriber are skipped.
func (r *Runtime) compareSoon(topics ...string) {
	if len(r.servers.list()) < 2 {
		return
	}
	d := &r.differences
	d.mu.Lock()
	for _, topic := range topics {
		d.due[topic] = true
	}
	d.mu.Unlock()
	run.Kick(d.wake)
}

// takeDue returns the topics that are due. With differing it adds those that have a difference.
func (d *routeDifferences) takeDue(differing bool) []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	if differing {
		for topic := range d.queues {
			d.due[topic] = true
		}
	}
	topics := slices.Collect(maps.Keys(d.due))
	clear(d.due)
	return topics
}

func (d *routeDifferences) of(topic string) *Route {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.queues[topic]
}

// set records the difference of a topic, nil for none, and returns the one before.
func (d *routeDifferences) set(topic string, now *Route) (before *Route) {
	d.mu.Lock()
	defer d.mu.Unlock()
	before = d.queues[topic]
	if d.queues[topic] = now; now == nil {
		delete(d.queues, topic)
	}
	return before
}

// keepComparing compares routes when they are due. It looks at a difference again soon, because most
// only mean that a change has not reached all name servers yet.
func (r *Runtime) keepComparing(ctx context.Context) {
	backoff := retry.Policy{Min: time.Second, Max: r.cfg.RouteRefresh}.New()
	var again <-chan time.Time
	for {
		timed := false
		select {
		case <-ctx.Done():
			return
		case <-r.differences.wake:
		case <-again:
			timed, again = true, nil
		}
		subscribed := r.subscribed()
		for _, topic := range r.differences.takeDue(timed) {
			if !subscribed[topic] {
				r.differences.set(topic, nil)
				continue
			}
			now, listed := r.compare(ctx, topic)
			before := r.differences.set(topic, now)
			same := now != nil && now.equal(before)
			switch {
			case same && timed:
				r.cfg.Logger.Warn("name servers disagree about a topic, reading the queues that any of them lists; check namesrvAddr of the brokers",
					"topic", topic, "brokers", now.BrokerNames(), "queues", listed)
			case !same && (now != nil || before != nil):
				backoff.Reset()
				again = nil
				r.RefreshRoute(topic)
			}
		}
		if again == nil && r.differences.any() {
			again = time.After(backoff.Next())
		}
	}
}

// subscribed returns the topics of all consumers.
func (r *Runtime) subscribed() map[string]bool {
	topics := make(map[string]bool)
	for _, c := range r.members.snapshot().consumers {
		for _, topic := range c.Topics() {
			topics[topic] = true
		}
	}
	return topics
}

func (d *routeDifferences) any() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.queues) > 0
}

// compare returns the readable queues of a topic that only some name servers list, nil if there are
// none, and how many each of them lists. Those that have no route of the topic do not count, because
// clients skip them.
func (r *Runtime) compare(ctx context.Context, topic string) (differing *Route, listed map[string]int) {
	addrs := slices.DeleteFunc(r.servers.list(), func(addr string) bool { return r.server(addr).failedSince(time.Now().Add(-failedFor)) })
	routes := make([]*Route, len(addrs))
	run.Each(ctx, addrs, func(ctx context.Context, addr string) error {
		f, err := r.askNameServer(ctx, r.cfg.RequestTimeout, addr, routeRequest(topic))
		if ctx.Err() == nil {
			r.server(addr).note(err)
		}
		if err == nil && f.Code == wire.RespSuccess {
			routes[slices.Index(addrs, addr)], _ = r.readRoute(ctx, topic, addr, f)
		}
		return nil
	})
	listed = make(map[string]int)
	votes := make(map[Queue]int)
	for i, rt := range routes {
		if rt != nil {
			listed[addrs[i]] = len(rt.Readable)
			for _, q := range rt.Readable {
				votes[q]++
			}
		}
	}
	differing = &Route{Topic: topic, Brokers: make(map[string]Broker)}
	for _, rt := range routes {
		if rt != nil {
			differing.addReadable(rt, func(q Queue) bool { return votes[q] < len(listed) })
		}
	}
	if len(differing.Readable) == 0 {
		return nil, nil
	}
	return differing, listed
}

// addReadable adds those readable queues of another route that match, and their brokers.
func (r *Route) addReadable(other *Route, match func(Queue) bool) {
	r.Readable = slices.Clone(r.Readable)
	for _, q := range other.Readable {
		b, ok := other.Brokers[q.Broker]
		if !ok || !match(q) {
			continue
		}
		r.Readable = append(r.Readable, q)
		if _, known := r.Brokers[q.Broker]; !known {
			r.Brokers[q.Broker] = b
		}
	}
	slices.SortFunc(r.Readable, compareQueues)
	r.Readable = slices.Compact(r.Readable)
}
