package consume

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/client/groupcheck"
	"github.com/gorocketmq/rocketmq/internal/filter"
	"github.com/gorocketmq/rocketmq/internal/sdk/cache"
	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
	"github.com/gorocketmq/rocketmq/internal/sdk/lease"
	"github.com/gorocketmq/rocketmq/internal/sdk/offset"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/selector"
)

// topic is one topic that messages come from: a subscription of the application, its overflow topic, or a
// retry topic of the group.
type topic struct {
	c         *core
	name      string // public: without the namespace
	written   string // as the application has named it
	wireName  string // with the namespace
	wireBytes []byte
	selector  selector.Expr
	tags      filter.Tags
	exprBytes []byte
	exprType  []byte
	filter    filter.Expr
	version   atomic.Int64 // of the subscription; brokers keep the newest
	retry     bool         // a retry topic of the group
	origin    *topic       // the subscription whose overflow or POP retries it has; usually nil
	overflow  *overflow    // nil unless it is a subscription with an overflow topic
	byKey     bool
	perKey    bool
	owner     ownership         // nil: the consumer's
	handler   *dispatch.Handler // nil for the retry topic, and for one that is polled

	route    atomic.Pointer[client.Route] // as last seen
	limits   cache.Limits
	paused   atomic.Bool // its queues are not pulled
	stats    stats
	failures failures
	start    *offset.Topic
	leases   lease.Topic
	division division

	otherMembers atomic.Pointer[[]string] // of the group at the last rebalance; nil before the first

	// table.mu guards these.
	sources   map[rocketmq.Queue]source // its part of the table
	removed   bool                      // no queue may be added
	announced map[rocketmq.Queue]bool   // gained, reported, and not started yet
}

// division is what the rebalance loop remembers about a topic.
type division struct {
	rounds   int // that are over
	unlisted int // in a row that did not list this member
	members  memberList
	readers  groupcheck.Subscribers // of an overflow topic
	damaged  bool                   // its offset store has returned a negative offset, so a missing one means nothing
	checked  *client.Route          // by warnUnreadable
	hidden   []rocketmq.Queue       // what it has found there
}

func (t *topic) ownership() ownership { return cmp.Or(t.owner, t.c.ownership) }

// hasKeys reports whether its messages are sorted by key.
func (t *topic) hasKeys() bool { return t.byKey || t.perKey }

// others returns the other members of the group at the last rebalance.
func (t *topic) others() []string {
	if others := t.otherMembers.Load(); others != nil {
		return *others
	}
	return nil
}

// firstRoute returns the route that the topic had when the consumer first found one, or nil.
func (t *topic) firstRoute() *client.Route {
	route, _ := t.start.FirstRoute()
	return route
}

// setLimits sets those of the caches.
func (t *topic) setLimits(s Settings) {
	messages := s.CacheMessages
	if s.keyed() { // One key must not stop the others before they have reached the span.
		messages = max(messages, s.Span)
	}
	t.limits.Messages.Store(int64(messages))
	t.limits.Bytes.Store(int64(s.CacheBytes))
	if t.c.retries != nil && (!t.c.role.orderly || s.ByKey) { // otherwise no message is done behind an unfinished one
		t.limits.Span.Store(int64(s.Span))
	}
}

// newTopic makes a topic that messages are to come from.
func (c *core) newTopic(name string, expr selector.Expr, s Settings) (*topic, error) {
	return c.makeTopic(name, expr, s, subscribedTopic)
}

// newRetryTopic makes a retry topic of the group.
func (c *core) newRetryTopic(name string, s Settings) (*topic, error) {
	return c.makeTopic(name, selector.Expr{}, s, retryTopic)
}

// topicKind says why a consumer reads a topic.
type topicKind uint8

const (
	subscribedTopic topicKind = iota
	retryTopic
	overflowTopic
)

func (c *core) makeTopic(name string, expr selector.Expr, s Settings, kind topicKind) (*topic, error) {
	tags, err := filter.ParseFor(expr.Type(), expr.String())
	if err != nil {
		return nil, fmt.Errorf("topic %q: %w", name, err)
	}
	wireName := c.cfg.Runtime.Wrap(name)
	t := &topic{
		c: c, name: c.cfg.Runtime.Unwrap(name), written: name, wireName: wireName, wireBytes: []byte(wireName), tags: tags,
		selector: expr, exprBytes: []byte(expr.String()), exprType: []byte(expr.Type()), retry: kind == retryTopic,
		filter: filter.Compile(expr.Type(), expr.String()), sources: make(map[rocketmq.Queue]source),
	}
	t.start = c.starts.Topic(offset.TopicConfig{
		Name: t.name, WireName: wireName, ExprType: expr.Type(), Expr: expr.String(), Retry: kind != subscribedTopic,
		Route: t.route.Load, OnReset: c.resetAnnounced,
	})
	t.leases = lease.Topic{WireName: wireName, Route: t.route.Load, Others: t.others}
	t.limits.Budget = c.cfg.Runtime.Budget().Share()
	t.setLimits(s)
	return t, nil
}

// topicList is the topics of a consumer. The slice is replaced and never changed, so
// that readers need no lock.
type topicList struct {
	list atomic.Pointer[[]*topic]

	mu      sync.Mutex // one change at a time; guards version
	version int64      // the newest one of a topic that was removed
}

func (l *topicList) all() []*topic {
	if p := l.list.Load(); p != nil {
		return *p
	}
	return nil
}

// idle reports whether no topic is subscribed. The retry topic does not count.
func (l *topicList) idle() bool {
	all := l.all()
	return len(all) == 0 || all[0].retry
}

// checkNew returns an error if the list has the topic.
func (l *topicList) checkNew(t *topic) error {
	if slices.ContainsFunc(l.all(), func(o *topic) bool { return o.wireName == t.wireName }) {
		return fmt.Errorf("topic %q is already subscribed", t.name)
	}
	return nil
}

// add appends a topic. It fails if the list has it.
func (l *topicList) add(t *topic) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.checkNew(t); err != nil {
		return err
	}
	all := l.all()
	t.version.Store(max(time.Now().UnixMilli(), l.version+1))
	at := len(all)
	for at > 0 && all[at-1].retry {
		at-- // retry topics stay at the end
	}
	all = slices.Insert(slices.Clone(all), at, t)
	l.list.Store(&all)
	return nil
}

func (l *topicList) remove(t *topic) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.version = max(l.version, t.version.Load())
	all := slices.DeleteFunc(slices.Clone(l.all()), func(o *topic) bool { return o == t })
	l.list.Store(&all)
}

// removeTopic removes a topic from the list. It gets no further queues; the caller revokes
// those that it has with apply.
func (c *core) removeTopic(t *topic) {
	c.topics.remove(t)
	c.leases.Join(&t.leases, nil)
	c.table.mu.Lock()
	t.removed = true
	c.table.mu.Unlock()
}

// open looks up the route of a topic with find, and asks a broker to check its filter,
// unless that has been done. late says that the consumer is running already.
func (t *topic) open(ctx context.Context, find func(ctx context.Context, topic string) (*client.Route, error), late bool) error {
	if t.firstRoute() != nil {
		return nil
	}
	if t.retry {
		t.c.createRetryTopic(ctx)
		find = t.c.cfg.Runtime.Route
	}
	route, err := find(ctx, t.wireName)
	switch {
	case t.retry && err != nil:
		return nil // a broker creates it when it is needed
	case t.isOverflow() && err != nil:
		return fmt.Errorf("the overflow topic of %q: %w", t.origin.name, err)
	case err != nil:
		return err
	}
	t.route.Store(route)
	if err := t.checkSubscription(ctx, route); err != nil {
		return err
	}
	t.start.Open(route, late)
	return nil
}

// updateRoute looks up the topic's route and stores it for pulls and commits.
func (t *topic) updateRoute(ctx context.Context) (*client.Route, error) {
	route, err := t.c.cfg.Runtime.Route(ctx, t.wireName)
	if err != nil {
		return nil, err
	}
	t.route.Store(route)
	return route, nil
}

// host returns the name of the broker that has a queue.
func (t *topic) host(q rocketmq.Queue) string {
	if r := t.route.Load(); r != nil {
		return r.Host(q.Broker, int32(q.ID))
	}
	return q.Broker
}

func (e *entry) host() string { return e.topic.host(e.key) }

// commitAddr returns where the offsets of a broker's queues are kept: at the master, or at a
// replica while there is no master that answers. "" means that no address is known.
func (t *topic) commitAddr(broker string) string {
	r := t.route.Load()
	if r == nil {
		return ""
	}
	return t.c.cfg.Runtime.Reader(r.Brokers[broker])
}

// masterOnly returns the master's address, "" if there is none. Only masters have locks
// and take messages.
func (t *topic) masterOnly(broker string) string {
	r := t.route.Load()
	if r == nil {
		return ""
	}
	return r.MasterOf(broker)
}

// replicated reports whether the queue's broker has replicas, and so may get another master.
func (q *queue) replicated() bool { return q.topic.replicated(q.host()) }

func (t *topic) replicated(broker string) bool {
	r := t.route.Load()
	return r != nil && r.Brokers[broker].Replicated()
}

// proxied reports whether the topic's brokers are behind Apache's proxy.
func (t *topic) proxied() bool {
	r := t.route.Load()
	return r != nil && r.Proxied
}

// static reports whether the topic's queues can move between brokers.
func (t *topic) static() bool {
	r := t.route.Load()
	return r != nil && r.Static()
}

// keep reports whether a message with this tag is wanted: brokers only compare hash codes.
// Messages of the retry topic were checked when they came the first time.
func (t *topic) keep(tag string) bool { return t.retry || t.tags.Match(tag) }

// subscription is what heartbeats say about the topic.
func (t *topic) subscription() wire.Subscription {
	return wire.Subscription{
		Topic: t.wireName, Expr: t.selector.String(), ExprType: string(t.exprType),
		Tags: t.tags.Names(), Codes: t.tags.Codes(), Version: t.version.Load(),
	}
}

// readable lists the queues of the topic that can be pulled.
func (t *topic) readable(route *client.Route) []rocketmq.Queue {
	queues := make([]rocketmq.Queue, 0, len(route.Readable))
	for _, q := range route.Readable {
		queues = append(queues, rocketmq.Queue{Topic: t.name, Broker: q.Broker, ID: int(q.ID)})
	}
	return queues
}

// wireQueue returns a queue as it is named on the wire.
func (t *topic) wireQueue(q rocketmq.Queue) wire.MessageQueue {
	return wire.MessageQueue{Topic: t.wireName, Broker: q.Broker, QueueID: int32(q.ID)}
}

// publicName returns the application's name of a topic.
func (c *core) publicName(topic string) string { return c.cfg.Runtime.Unwrap(topic) }

// publicKeys returns queues that the application has named, with the public names of their topics.
func (c *core) publicKeys(keys []rocketmq.Queue) []rocketmq.Queue {
	keys = slices.Clone(keys)
	for i := range keys {
		keys[i].Topic = c.publicName(keys[i].Topic)
	}
	return keys
}
