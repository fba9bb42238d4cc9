package consume

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
	"github.com/gorocketmq/rocketmq/internal/sdk/offset"
	"github.com/gorocketmq/rocketmq/internal/sdk/pop"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A group that pulls may have received by POP before, as a Push does over gRPC, or some of its members may do so now.

// popRetryChecks are the pauses between the searches for retry topics of POP. A broker creates one only when the
// first retry is due, which may be long after the last member that popped has left.
var popRetryChecks = retry.Policy{Min: 2 * time.Second, Max: 2 * time.Minute}

// findPopRetries makes the consumer pull the retries that POP has left for its subscriptions.
func (c *HandlerConsumer) findPopRetries(ctx context.Context) {
	for n := 0; clock.Sleep(ctx, clock.Real(), popRetryChecks.Delay(n)); n++ {
		topics := c.topics.all()
		known := make(map[string]bool, len(topics))
		for _, t := range topics {
			known[t.wireName] = true
		}
		for _, t := range topics {
			if c.lacksPOP(t) {
				continue
			}
			for _, name := range wire.PopRetryTopics(c.Group(), t.wireName) {
				if !t.retry && !known[name] && c.hasOffsetIn(ctx, name) {
					c.addPopRetries(cmp.Or(t.origin, t), name)
				}
			}
		}
	}
}

// lacksPOP reports whether all brokers of a topic are known to be too old for POP.
func (c *core) lacksPOP(t *topic) bool {
	route := t.route.Load()
	if route == nil {
		return false
	}
	return !slices.ContainsFunc(route.BrokerNames(), func(name string) bool {
		return !c.cfg.Runtime.Lacks(route.MasterOf(name), release.POP)
	})
}

// hasOffsetIn reports whether the group has an offset in a retry topic of POP. The name alone proves nothing: it is
// also the name of the ordinary retry topic of a group called group_topic.
func (c *core) hasOffsetIn(ctx context.Context, topic string) bool {
	rt := c.cfg.Runtime
	route, err := rt.Route(ctx, topic)
	if err != nil {
		return false
	}
	for _, q := range route.Readable {
		for _, id := range []int32{q.ID, wire.PopMarkQueue} {
			at := client.Place{Addr: route.MasterOf(q.Broker), Broker: q.Broker, Group: c.Group(), Topic: topic, ID: id}
			committed, err := offset.At(rt, at).Committed(ctx)
			if err == nil && committed.State != offset.Missing && committed.Server.Has(release.POP) {
				at.ID = q.ID
				return committed.Server.Has(release.ToolsPullRetries) || c.mayPull(ctx, at, committed.Offset)
			}
		}
	}
	return false
}

// mayPull reports whether access control lets the group pull a retry topic of POP. If not, it warns unless
// the queue is known to end at the committed offset.
func (c *core) mayPull(ctx context.Context, at client.Place, committed int64) bool {
	rt := c.cfg.Runtime
	_, _, err := rt.Peek(ctx, at, committed)
	if !errors.Is(err, rocketmq.ErrNoPermission) {
		return err == nil
	}
	end, err := offset.At(rt, at).Position(ctx, rocketmq.StrictLatest())
	if (err != nil || end > committed) && !c.warnedOfPopRetries.Swap(true) {
		c.log.Warn("access control does not let this member pull the retries that gRPC or POP have left; rmq doctor shows whether some wait", "topic", at.Topic)
	}
	return false
}

func (c *HandlerConsumer) addPopRetries(origin *topic, name string) {
	c.tuning.Lock()
	defer c.tuning.Unlock()
	settings, subscribed := c.settings[origin]
	t, err := c.newRetryTopic(name, settings)
	if !subscribed || err != nil {
		return
	}
	t.origin = origin
	t.paused.Store(origin.paused.Load())
	if c.topics.add(t) == nil {
		c.heartbeatSoon() // a rebalance follows
	}
}

// restoreOrigin gives the messages of a retry topic of POP their original topic, which brokers do not store.
func (t *topic) restoreOrigin(p *cache.Page) {
	if !t.retry || t.origin == nil || p == nil {
		return
	}
	for _, v := range p.Views {
		v.Topic = t.origin.name
	}
}

// poppersEvery is how often an ordered member asks a broker whether others pop its first topic.
const poppersEvery = 10 * time.Second

// watchPoppers finds members that pop behind a proxy, which brokers do not list. POP ignores the locks of queues.
func (c *core) watchPoppers(ctx context.Context) {
	var before struct {
		topic  *topic
		addr   string
		popped time.Time
	}
	for pause := time.Second; clock.Sleep(ctx, clock.Real(), pause); pause = poppersEvery {
		t := c.topics.all()[0]
		route := t.route.Load()
		if t.retry || route == nil || route.Proxied || len(route.Publish) == 0 {
			continue
		}
		addr := route.MasterOf(route.Publish[0].Broker)
		retries := wire.PopRetryTopics(c.Group(), t.wireName)
		popped, err := c.cfg.Runtime.LastRead(ctx, addr, c.Group(), retries...)
		if pop.Refused(err) { // an older broker, or the user lacks the permission Get
			return
		}
		if err != nil {
			continue
		}
		if before.topic == t && before.addr == addr && popped.After(before.popped) {
			mayBePulled := func(name string) bool { return c.hasOffsetIn(ctx, name) }
			if !slices.ContainsFunc(retries, mayBePulled) {
				c.warnOfPoppers()
			}
			return
		}
		before.topic, before.addr, before.popped = t, addr, popped
	}
}

// findListedPoppers finds the sessions of this SDK among the members that a proxy lists.
func (c *core) findListedPoppers(members []string) {
	for _, id := range members {
		if _, isSession := client.SessionOwner(id, c.Group()); isSession {
			c.warnOfPoppers()
		}
	}
}

func (c *core) warnOfPoppers() {
	if !c.warnedOfPoppers.Swap(true) {
		c.log.Warn("another member of the group receives over gRPC or by POP what this one pulls, so messages are repeated and lose their order; " +
			"stop all members before the group changes its protocol, and run rmq group change-protocol")
	}
}
