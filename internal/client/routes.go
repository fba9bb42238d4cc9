package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client/roster"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// refreshGap is the minimum time between two refreshes: when a broker dies, every send
// to it requests one. The second one in a row can follow after seekGap: the first may have
// come too early to find out that the master is gone.
const refreshGap = 250 * time.Millisecond

// maxQueues limits the queues of a topic per broker, so that a malformed route cannot
// use up the memory.
const maxQueues = 1 << 16

// routeCache holds the routes of all topics in use. Routes are replaced but never
// removed: if name servers are down or have lost their data, the brokers are probably
// still available.
type routeCache struct {
	known sync.Map // *Route by topic
	seq   atomic.Uint64

	mu      sync.Mutex // guards the fields below, and writes of known
	index   routeIndex
	flights map[string]*flight
	changed chan struct{} // closed and replaced when a route has changed
	stale   map[string]struct{}
	asked   map[string]time.Time // when a refresh was last requested
	backlog map[string]struct{}  // outdated routes that nobody waits for

	succeeding  sync.Mutex        // guards expected, and is held from reading it until the route is stored
	expected    map[string]*Route // for the next route of a topic, see ExpectQueues
	retirements sync.Map          // *retirement by topic

	listeners listeners[func(topic string, before, after *Route)]
	wake      chan struct{} // one slot: stale is not empty
	hurry     chan struct{} // one slot: ends the pause between two refreshes
}

// flight is a running query for a route, shared by all callers that need the topic.
type flight struct {
	done  chan struct{} // closed when route and err are set
	route *Route
	err   error

	began time.Time

	// routeCache.mu guards these.
	cancel context.CancelCauseFunc // ends the first query; nil until it begins
	repeat bool                    // a refresh was requested, possibly after the answer was made
}

func (c *routeCache) init() {
	c.index = routeIndex{make(topicsBy[listing]), make(topicsBy[leader])}
	c.flights = make(map[string]*flight)
	c.expected = make(map[string]*Route)
	c.changed = make(chan struct{})
	c.stale = make(map[string]struct{})
	c.asked = make(map[string]time.Time)
	c.backlog = make(map[string]struct{})
	c.hurry = make(chan struct{}, 1)
	c.wake = make(chan struct{}, 1)
}

// CachedRoute returns the route of a topic if it is known. It neither locks nor allocates.
func (r *Runtime) CachedRoute(topic string) (*Route, bool) {
	rt, ok := r.routes.get(topic)
	if ok {
		r.Use(rt)
	}
	return rt, ok
}

// get is like CachedRoute, but does not count as a use.
func (c *routeCache) get(topic string) (*Route, bool) {
	v, _ := c.known.Load(topic)
	rt, ok := v.(*Route)
	return rt, ok
}

// all yields the known routes.
func (c *routeCache) all(yield func(topic string, rt *Route) bool) {
	c.known.Range(func(_, v any) bool { return yield(v.(*Route).Topic, v.(*Route)) })
}

// Route returns the cached route of a topic, or asks a name server. Concurrent callers
// share one query. If there is no route, the error is made by [Config.RouteError].
// Routes in use are refreshed in the background.
func (r *Runtime) Route(ctx context.Context, topic string) (*Route, error) {
	switch rt, ok := r.routes.get(topic); {
	case !ok:
		return r.FetchRoute(ctx, topic)
	case r.Use(rt):
		return rt, nil
	default:
		return r.wake(ctx, rt), nil
	}
}

// FetchRoute asks a name server even if a route is cached. A failure does not change
// the cache. A query has the request timeout, because others may share it. If ctx has a
// later deadline, a query that times out is repeated with twice the time.
func (r *Runtime) FetchRoute(ctx context.Context, topic string) (*Route, error) {
	_, patient := ctx.Deadline()
	var before error
	for limit := r.cfg.RequestTimeout; ; limit *= 2 {
		began := time.Now()
		rt, err := r.shareFlight(ctx, topic, func(ctx context.Context, f *flight) (*Route, error) { return r.fetch(ctx, limit, topic, f) })
		if err != nil && before != nil && ctx.Err() != nil {
			return nil, errors.Join(before, context.Cause(ctx))
		}
		if !patient || !errors.Is(err, ErrNameServer) || !errors.Is(err, ErrTimeout) && time.Since(began) < limit {
			return rt, err
		}
		before = err
	}
}

// shareFlight publishes the route that get returns, unless another one is on its way. Then it waits for
// that one.
func (r *Runtime) shareFlight(ctx context.Context, topic string, get func(context.Context, *flight) (*Route, error)) (*Route, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	r.start()
	c := &r.routes
	c.mu.Lock()
	f, running := c.flights[topic]
	if !running {
		f = &flight{done: make(chan struct{}), began: time.Now()}
		c.flights[topic] = f
	}
	c.mu.Unlock()
	fly := func(ctx context.Context) {
		rt, err := get(ctx, f)
		if err == nil {
			rt = r.publish(rt)
		}
		c.finish(topic, f, rt, err)
	}
	if !running && !r.group.Go(fly) {
		c.finish(topic, f, nil, ErrClosed)
	}
	select {
	case <-f.done:
		return f.route, f.err
	case <-ctx.Done():
		return nil, fmt.Errorf("waiting for the route of topic %q: %w", topic, context.Cause(ctx))
	}
}

func (c *routeCache) finish(topic string, f *flight, rt *Route, err error) {
	c.mu.Lock()
	delete(c.flights, topic)
	if f.repeat {
		c.stale[topic] = struct{}{}
		run.Kick(c.wake)
	}
	c.mu.Unlock()
	f.route, f.err = rt, err
	close(f.done)
}

// request adds a topic to stale or backlog. The refresh would share a running query, whose answer may be
// older than the reason for the refresh, so another one follows that query. The caller holds mu.
func (c *routeCache) request(set map[string]struct{}, topic string) {
	set[topic] = struct{}{}
	if f := c.flights[topic]; f != nil {
		f.repeat = true
	}
}

// overdue reports whether a query has been running for longer than seekGap.
func (c *routeCache) overdue() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, f := range c.flights {
		if time.Since(f.began) > seekGap {
			return true
		}
	}
	return false
}

// redirect makes running queries start again at the preferred name server, each at most once.
func (c *routeCache) redirect() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, f := range c.flights {
		if f.cancel != nil {
			f.cancel(errRedirected)
		}
	}
}

// fetch queries a route, and starts again if the flight is redirected.
func (r *Runtime) fetch(ctx context.Context, limit time.Duration, topic string, f *flight) (*Route, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	first, cancelFirst := context.WithCancelCause(ctx)
	defer cancelFirst(nil)
	r.routes.mu.Lock()
	f.cancel = cancelFirst
	r.routes.mu.Unlock()
	rt, err := r.queryRoute(first, topic)
	if context.Cause(first) == errRedirected {
		rt, err = r.queryRoute(ctx, topic)
	}
	if r.Closed() {
		return nil, ErrClosed
	}
	return rt, err
}

func routeRequest(topic string) *wire.Command {
	return &wire.Command{
		Code: wire.ReqGetRouteInfoByTopic,
		Ext:  &wire.RouteRequest{Topic: topic, StandardJSONOnly: true},
	}
}

func (r *Runtime) queryRoute(ctx context.Context, topic string) (*Route, error) {
	// A restarted name server has no routes for a while, so ask the others as well.
	var rt *Route
	var server string
	began := time.Now()
	f, asked := r.askNameServers(ctx, routeRequest(topic), func(addr string, f *wire.Frame) (_ bool, err error) {
		if f.Code != wire.RespSuccess {
			return false, nil
		}
		server = addr
		rt, err = r.readRoute(ctx, topic, addr, f)
		return err == nil, err
	})
	if f == nil {
		for i, a := range asked {
			if a.Code == wire.RespTopicNotExist && r.IsProxy(a.Addr) {
				asked[i].Remark = NoRouteAtProxy
			}
		}
		return nil, r.cfg.RouteError(r.Unwrap(topic), asked)
	}
	for name, b := range rt.Brokers {
		r.Roster().Merge(roster.Entry{Name: name, Cluster: b.Cluster, Seen: began})
	}
	r.findRetired(ctx, rt, server)
	if differing := r.differences.of(topic); differing != nil {
		rt.addReadable(differing, func(Queue) bool { return true })
	}
	return rt, nil
}

// readRoute decodes the successful answer of the server at addr to a request for a route.
func (r *Runtime) readRoute(ctx context.Context, topic, addr string, f *wire.Frame) (*Route, error) {
	data, err := wire.DecodeRouteData(f.Body)
	if err != nil {
		return nil, fmt.Errorf("the route cannot be read: %w", err)
	}
	rt := makeRoute(topic, &data)
	if rt.GRPC = r.IsLink(addr); rt.GRPC {
		rt.Proxied = true
	} else if rt.Proxied = wire.FromProxy(f); rt.Proxied {
		r.addressProxy(ctx, rt, addr)
	}
	return rt, nil
}

// WhyNotFound checks an [ErrTopicNotFound]: if no broker at all is registered with the name
// servers, for example because the only one is restarting, it returns an [ErrUnavailable]
// instead. It returns other errors unchanged.
func (r *Runtime) WhyNotFound(ctx context.Context, topic string, err error) error {
	if !errors.Is(err, ErrTopicNotFound) {
		return err
	}
	var info wire.ClusterInfo
	f, _ := r.askNameServers(ctx, &wire.Command{Code: wire.ReqGetBrokerClusterInfo}, func(_ string, f *wire.Frame) (_ bool, err error) {
		if f.Code != wire.RespSuccess {
			return false, nil
		}
		info, err = wire.DecodeClusterInfo(f.Body)
		return err == nil, err
	})
	if f == nil || len(info.Brokers) > 0 {
		return err
	}
	return fmt.Errorf("no route of topic %q: no broker is registered with the name servers yet: %w", r.Unwrap(topic), ErrUnavailable)
}

// AwaitRoute is like [Runtime.Route], but waits while no broker is registered with the name
// servers.
func (r *Runtime) AwaitRoute(ctx context.Context, topic string) (*Route, error) {
	pause := retry.Policy{Max: time.Second}.New()
	for first := true; ; first = false {
		rt, err := r.Route(ctx, topic)
		if err == nil {
			return rt, nil
		}
		if err = r.WhyNotFound(ctx, topic, err); errors.Is(err, ErrTopicNotFound) {
			// The first broker may have registered since the route was asked for.
			return r.Route(ctx, topic)
		}
		if !errors.Is(err, ErrUnavailable) {
			return nil, err
		}
		if first {
			r.cfg.Logger.Warn("no broker is registered with the name servers yet, waiting for one", "topic", topic)
		}
		if !clock.Sleep(ctx, clock.Real(), pause.Next()) {
			return nil, err
		}
	}
}

// trustNewMasters forgets the failures of servers that have become masters. It must come before
// the route is stored: a sender that saw the route first would wait for the next dial.
func (r *Runtime) trustNewMasters(rt *Route) {
	before, known := r.routes.get(rt.Topic)
	for name := range rt.Brokers {
		if now := rt.activeMaster(name); known && now != "" && now != before.activeMaster(name) {
			r.pool.EndBackoff(now)
			r.server(now).show(0)
		}
	}
}

// succeed completes a route from the one before, and stores it if it differs.
func (r *Runtime) succeed(rt *Route) (before *Route, changed bool) {
	c, now := &r.routes, time.Now()
	c.succeeding.Lock()
	defer c.succeeding.Unlock()
	silent := func(addr string) bool { return !r.server(addr).is(serverUp) }
	before, _ = c.get(rt.Topic) // only this flight replaces it
	rt.keepKeys(before)
	rt.keepKeys(c.expected[rt.Topic])
	delete(c.expected, rt.Topic)
	rt.noteOutages(before, now, silent)
	if before != nil {
		rt.keepAway(before, now, r.cfg.RouteRefresh, silent)
	}
	rt.dropForeign(r.foreign)
	r.trustNewMasters(rt)
	if rt.equal(before) {
		return before, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	rt.Version, rt.Since = c.seq.Add(1), time.Now()
	if rt.unused = new(atomic.Int64); before != nil {
		rt.unused = before.unused
		c.index.set(before, false)
	}
	c.index.set(rt, true)
	c.known.Store(rt.Topic, rt)
	return before, true
}

// republish publishes the known route of a topic again, so that what publish adds and removes takes effect.
// If a query is running, it waits for that instead.
func (r *Runtime) republish(ctx context.Context, topic string) {
	_, _ = r.shareFlight(ctx, topic, func(context.Context, *flight) (*Route, error) {
		rt, _ := r.routes.get(topic)
		return rt.clone(), nil
	})
}

// publish stores a route and calls the listeners if it has changed. It returns the current
// route.
func (r *Runtime) publish(rt *Route) *Route {
	before, changed := r.succeed(rt)
	if !changed {
		return before
	}
	c := &r.routes
	r.cfg.Logger.Info("route changed", "topic", rt.Topic, "writable", len(rt.Publish), "readable", len(rt.Readable), "brokers", len(rt.Brokers))
	for _, f := range c.listeners.all() {
		(*f)(rt.Topic, before, rt)
	}
	c.mu.Lock()
	close(c.changed)
	c.changed = make(chan struct{})
	c.mu.Unlock()
	for _, b := range rt.Brokers {
		if !r.trusted(b.Master()) {
			r.wakeNameServerProbes()
			break
		}
	}
	if newAddrs(before, rt) {
		r.beats.sendSoon()
	}
	if before == nil || !slices.Equal(before.Readable, rt.Readable) {
		r.compareSoon(rt.Topic)
	}
	if before != nil {
		r.mastersChanged(before, rt)
	} else if len(rt.Masterless) > 0 {
		r.RefreshRoute(rt.Topic) // only a refresh begins the search for a master
	}
	return rt
}

func newAddrs(before, after *Route) bool {
	for name, b := range after.Brokers {
		for id, a := range b.Addrs {
			if before == nil || before.Brokers[name].Addrs[id] != a {
				return true
			}
		}
	}
	return false
}

// OnRouteChange registers f, which is called when a route becomes known (before is nil)
// or changes. Calls for one topic are in order, and f must not block. remove
// unregisters f; a call may still be running when it returns.
func (r *Runtime) OnRouteChange(f func(topic string, before, after *Route)) (remove func()) {
	return r.routes.listeners.add(f)
}

// AwaitRouteChange waits until a topic has another route than known, which is nil if it has
// none, until a time has come, or until ctx or the runtime ends. It reports whether the route has changed.
func (r *Runtime) AwaitRouteChange(ctx context.Context, topic string, known *Route, until time.Time) bool {
	timer := time.NewTimer(time.Until(until))
	defer timer.Stop()
	for {
		changed := r.routes.nextChange()
		if rt, _ := r.routes.get(topic); rt != known {
			return true
		}
		select {
		case <-changed:
		case <-timer.C:
			return false
		case <-r.group.Context().Done():
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// RefreshRoute requests a refresh of a route in the background. It is cheap enough to
// be called after every failure.
func (r *Runtime) RefreshRoute(topic string) {
	c := &r.routes
	c.mu.Lock()
	c.request(c.stale, topic)
	if _, known := r.routes.get(topic); known {
		c.asked[topic] = time.Now()
	}
	c.mu.Unlock()
	run.Kick(c.wake)
	r.start()
}

// refreshNow is like RefreshRoute, but does not wait for the pause between two refreshes. It is
// for the beginning and the end of an outage.
func (r *Runtime) refreshNow(topic string) {
	r.RefreshRoute(topic)
	run.Kick(r.routes.hurry)
}

// nextChange returns a channel that is closed when any route changes.
func (c *routeCache) nextChange() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.changed
}

// backlogStep is how many routes of the backlog are refreshed before stale ones get their turn again.
const backlogStep = 8

// refreshOutdated refreshes routes at once, first those that a failed request may be waiting for.
func (r *Runtime) refreshOutdated(topics []string) {
	c, recently := &r.routes, time.Now().Add(-r.cfg.RequestTimeout)
	c.mu.Lock()
	for _, topic := range topics {
		if c.asked[topic].After(recently) {
			c.request(c.stale, topic)
		} else {
			c.request(c.backlog, topic)
		}
	}
	c.mu.Unlock()
	c.wakeNow()
}

func (c *routeCache) wakeNow() {
	for _, ch := range [...]chan struct{}{c.wake, c.hurry} {
		run.Kick(ch)
	}
}

// takeStale returns the stale topics, and then some of the backlog.
func (c *routeCache) takeStale() []string {
	select {
	case <-c.wake: // it is for the topics that are taken now
	default:
	}
	c.mu.Lock()
	topics := slices.Sorted(maps.Keys(c.stale))
	for _, topic := range topics {
		delete(c.backlog, topic)
	}
	for topic := range c.backlog {
		if len(topics) == len(c.stale)+backlogStep {
			break
		}
		topics = append(topics, topic)
		delete(c.backlog, topic)
	}
	clear(c.stale)
	more := len(c.backlog) > 0
	c.mu.Unlock()
	if more {
		c.wakeNow()
	}
	return topics
}

// keepRoutes refreshes the routes in use periodically, stale ones at once, and those of brokers
// without a master often. Failed refreshes are repeated with a backoff.
func (r *Runtime) keepRoutes(ctx context.Context) {
	tick := time.NewTicker(r.cfg.RouteRefresh)
	defer tick.Stop()
	gap := time.NewTimer(0)
	defer gap.Stop()
	again := time.NewTimer(r.cfg.RouteRefresh)
	defer again.Stop()
	backoff := retry.Policy{Min: time.Second, Max: r.cfg.RouteRefresh}.New()
	failing := make(map[string]struct{}) // topics whose route is known and could not be refreshed
	seek := time.NewTimer(r.cfg.RouteRefresh)
	defer seek.Stop()
	missing := make(masterless)
	var last time.Time // when the last refresh ended
	for {
		var due []string
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			due = r.routesInUse()
			slices.Sort(due)
			r.compareSoon(due...)
		case <-again.C:
			due = slices.Collect(maps.Keys(failing))
		case <-seek.C:
			due = missing.topics()
		case <-r.routes.wake:
			if next, ok := missing.delay(time.Now()); ok && time.Since(last) >= next { // seek is due, too
				due = missing.topics()
			}
		}
		// Whatever has begun this refresh, stale routes must not wait for the pause after it.
		topics := r.routes.takeStale()
		if len(due) > 0 {
			topics = append(topics, due...)
			slices.Sort(topics)
			topics = slices.Compact(topics)
		}
		pause := refreshGap
		if time.Since(last) > 2*refreshGap {
			pause = seekGap
		}
		if r.refresh(ctx, topics, failing) {
			backoff.Reset()
			missing.update(r, topics)
			if next, ok := missing.delay(time.Now()); ok {
				seek.Reset(next)
				pause = min(pause, next)
			}
		} else {
			again.Reset(backoff.Next())
		}
		last = time.Now()
		gap.Reset(pause)
		select {
		case <-ctx.Done():
			return
		case <-gap.C:
		case <-r.routes.hurry:
		}
	}
}

// refresh fetches routes and records in failing those that it could not fetch. It
// returns false if no name server responded.
func (r *Runtime) refresh(ctx context.Context, topics []string, failing map[string]struct{}) bool {
	before := len(failing)
	failed := func(topics ...string) {
		for _, t := range topics {
			if _, known := r.routes.get(t); known {
				failing[t] = struct{}{}
			}
		}
	}
	for i, t := range topics {
		_, err := r.FetchRoute(ctx, t)
		switch {
		case ctx.Err() != nil:
			return true
		case errors.Is(err, ErrNameServer):
			r.cfg.Logger.Warn("no name server responded, keeping the known routes", "topics", len(topics), "err", err)
			failed(topics[i:]...)
			return false
		case err != nil:
			if _, again := failing[t]; !again && !r.forgottenInOutage(t, err) {
				r.cfg.Logger.Warn("route refresh failed, keeping the known route", "topic", t, "err", err)
			}
			failed(t)
		default:
			delete(failing, t)
		}
	}
	if before > 0 && len(failing) == 0 {
		r.cfg.Logger.Info("route refreshes succeed again")
	}
	return true
}
