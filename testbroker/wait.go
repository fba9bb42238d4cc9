package testbroker

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gorocketmq/rocketmq/internal/base/clock"
	"github.com/gorocketmq/rocketmq/internal/base/retry"
	"github.com/gorocketmq/rocketmq/internal/broker"
	"github.com/gorocketmq/rocketmq/internal/broker/clients"
	"github.com/gorocketmq/rocketmq/internal/explore"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Groups returns the names of all consumer groups that have members online or
// have committed an offset, on brokers that are up, sorted.
func (c *Cluster) Groups() []string {
	c.helper()
	all := map[string]struct{}{}
	c.must(c.inspect(func(context.Context) error {
		for _, b := range c.rosters() {
			for _, g := range b.ConsumerGroups() {
				all[g] = struct{}{}
			}
		}
		return nil
	}))
	return slices.Sorted(maps.Keys(all))
}

// roster is a server that knows members of consumer groups.
type roster interface {
	ConsumerGroups() []string
	ConsumerGroup(name string) (clients.Group, bool)
}

// rosters returns the brokers that are up, and the proxy if it is.
func (c *Cluster) rosters() (all []roster) {
	for _, b := range c.up() {
		all = append(all, b)
	}
	if p := c.proxy.running(); p != nil {
		all = append(all, p)
	}
	return all
}

// Member is a member of a consumer group.
type Member struct {
	ClientID string
	Addr     string   // of the client, as seen by one of the brokers
	Topics   []string // subscriptions of the group without its retry topic, sorted
}

// Members returns the members of a consumer group that are online, sorted by
// client id.
func (c *Cluster) Members(group string) []Member {
	c.helper()
	all := map[string]Member{}
	c.must(c.inspect(func(ctx context.Context) error {
		c.awaitConsumers(ctx, group)
		for _, b := range c.rosters() {
			g, _ := b.ConsumerGroup(group)
			var topics []string
			for _, s := range g.Subscriptions {
				if !wire.IsRetryTopic(s.Topic) {
					topics = append(topics, s.Topic)
				}
			}
			for _, m := range g.Members {
				all[m.ID] = Member{ClientID: m.ID, Addr: m.Conn.Remote(), Topics: topics}
			}
		}
		return nil
	}))
	var out []Member
	for _, id := range slices.Sorted(maps.Keys(all)) {
		out = append(out, all[id])
	}
	return out
}

// awaitConsumers gives the consumers of a group time to connect to elected leaders that were
// restarted a moment ago.
func (c *Cluster) awaitConsumers(ctx context.Context, group string) {
	if !c.cfg.elected || c.cfg.proxy {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, reconnectLimit)
	defer cancel()
	_ = repeat(ctx, func(bool) (done bool, err error) {
		missing := func(b *broker.Broker) bool { return b.Leads() && len(b.Members(group)) == 0 }
		return c.subscriptions(false)[group] == nil || !slices.ContainsFunc(c.up(), missing), nil
	})
}

// WaitConsumed waits until a group has finished n messages of a topic in
// total, that is, until its committed offsets add up to n. Messages that
// failed and will be retried count as finished, and so do messages that the
// group's subscription skips or consumer.Overflow has moved. Push consumers are made to commit at once;
// consumers that commit manually have to do it. Consumers that broadcast do
// not commit. With [Chaos], messages with the same id count once, when all of them are finished.
//
// When ctx ends, WaitConsumed returns the cause. If ctx has no deadline, it
// gives up after 30 seconds, or after ten minutes with [Virtual].
//
// For a consumer.Pop, and for handlers over gRPC whose client has [Cluster.ClientOptions], a message is finished when its
// handler has succeeded, or it is moved or a dead letter, and the clock of [ManualClock] is moved to its retries. For a consumer.Streams, the
// lite topics that it follows count.
func (c *Cluster) WaitConsumed(ctx context.Context, group, topic string, n int) error {
	return c.cfg.run.Wait(ctx, explore.Finishing, nil, func(ctx context.Context) error { return c.waitConsumed(ctx, group, topic, n) })
}

func (c *Cluster) waitConsumed(ctx context.Context, group, topic string, n int) error {
	got := int64(0)
	err := c.await(ctx, func(ctx context.Context, nudge bool) (done bool, err error) {
		all, err := c.backlogsOf(ctx, map[string]topicSet{group: {topic: {}}}, scope{nudge: nudge})
		if err != nil {
			return false, err
		}
		finished := total(all, func(l backlog) int64 { return l.committed })
		open := total(all, func(l backlog) int64 { return l.unacknowledged })
		if c.cfg.chaos && ofApplication(topic) {
			finished, err = c.countDistinct(ctx, group, topic)
		}
		got = max(finished-open, 0)
		if err == nil && got < int64(n) && finished >= int64(n) {
			err = c.advanceToRetry(ctx, all)
		}
		return got >= int64(n), err
	})
	if err != nil {
		return fmt.Errorf("testbroker: group %s has finished %d of %d messages of %s%s: %w", group, got, n, topic, c.reason(group, topic), err)
	}
	return nil
}

// reason guesses why a group is not consuming a topic.
func (c *Cluster) reason(group, topic string) string {
	known, online, delayed := false, false, int64(0)
	for _, b := range c.up() {
		_, exists := b.Topic(topic)
		known, delayed = known || exists, delayed+b.Delayed()
	}
	for _, r := range c.rosters() {
		_, there := r.ConsumerGroup(group)
		online = online || there
	}
	switch {
	case !known:
		return " (there is no such topic)"
	case !online:
		return " (the group is not online)"
	case delayed > 0:
		return fmt.Sprintf(" (%d messages are delayed or wait for a retry)", delayed)
	}
	return ""
}

// WaitIdle waits until all groups that are online have finished all messages
// of their topics, including retries that are due. Consumers that have lost
// their connection count as online: those with [Cluster.ClientOptions] until they are closed,
// others for five seconds. Messages that are not
// due yet are not waited for, see [Cluster.Delayed], nor are groups that
// broadcast, nor undecided transactions, see [Cluster.WaitDecided]. Brokers that
// are down are left out, but one has to be up.
//
// If no consumer has joined yet, WaitIdle waits for the first one. A test that
// starts several consumers in the background waits for each with
// [Cluster.WaitConsumed].
//
// When ctx ends, WaitIdle returns the cause. If ctx has no deadline, it gives
// up after 30 seconds, or after ten minutes with [Virtual].
//
// The retries of a consumer.Pop, of an ordered consumer and of handlers over gRPC are waited for. If only the clock of
// [ManualClock] keeps such a retry from coming, WaitIdle moves it as far as that takes. To let the retries of a
// consumer.Push happen, use [Cluster.WaitFinished].
// Handlers over gRPC and a consumer.Streams need [Cluster.ClientOptions]. For other clients over gRPC, an unordered message counts
// as finished when it is received.
func (c *Cluster) WaitIdle(ctx context.Context) error {
	return c.waitWithConsumer(ctx, explore.Settling, nil, func(ctx context.Context) error { return c.waitBacklogs(ctx, backlog.unfinished) })
}

// waitWithConsumer runs a public wait after a consumer has joined the cluster.
func (c *Cluster) waitWithConsumer(ctx context.Context, kind explore.WaitKind, outboxes []outbox, wait func(context.Context) error) error {
	err := c.await(ctx, func(context.Context, bool) (done bool, err error) {
		hasGroups := func(r roster) bool { return len(r.ConsumerGroups()) > 0 }
		c.joined = c.joined || len(c.subscriptions(false)) > 0 || slices.ContainsFunc(c.rosters(), hasGroups)
		return c.joined, nil
	})
	switch {
	case err == nil:
		return c.cfg.run.Wait(ctx, kind, outboxes, wait)
	case len(c.up()) == 0:
		return fmt.Errorf("testbroker: %w: %w", errNoBroker, err)
	}
	return fmt.Errorf("testbroker: no consumer has joined the cluster: %w", err)
}

// waitBacklogs waits until count is 0 for all backlogs.
func (c *Cluster) waitBacklogs(ctx context.Context, count func(backlog) int64) error {
	var left []backlog
	err := c.await(ctx, func(ctx context.Context, nudge bool) (done bool, err error) {
		now, err := c.backlogs(ctx, scope{nudge: nudge})
		if err != nil {
			return false, err // keep left for the error message
		}
		left = having(now, count)
		if len(left) > 0 {
			return false, c.advanceToRetry(ctx, left)
		}
		// The backlogs are read one after the other, so a handler may have sent to a topic that had been read already.
		again, err := c.backlogs(ctx, scope{})
		if err != nil {
			return false, err
		}
		return countStored(again) == countStored(now) && len(c.up()) > 0, nil
	})
	switch {
	case err == nil:
		return nil
	case len(c.up()) == 0:
		err = fmt.Errorf("%w: %w", errNoBroker, err)
	case len(left) > 0:
		err = fmt.Errorf("%s: %w", describe(left), err)
	}
	return fmt.Errorf("testbroker: %w", err)
}

// advanceToRetry moves a manual clock one stop ahead if the backlogs have nothing but popped messages that wait for a retry.
// A wait for those could otherwise only fail. The caller holds the turn.
func (c *Cluster) advanceToRetry(ctx context.Context, awaited []backlog) error {
	if c.cfg.clock == nil || total(awaited, backlog.due) > 0 || total(awaited, backlog.unfinished) == 0 {
		return nil
	}
	var p patience
	next, found, err := c.settleDue(ctx, &p.checks)
	if err != nil || !found {
		return err
	}
	return c.advanceTo(ctx, next, &p)
}

// topicSet is a set of topic names.
type topicSet map[string]struct{}

// subscriptions returns the topics of the groups that are online on any broker. A
// single broker may have just started and not know all groups yet. It includes the groups that
// are expected to reconnect.
func (c *Cluster) subscriptions(handlersOnly bool) map[string]topicSet {
	all := map[string]topicSet{}
	var servers []*serverBase
	add := func(s *serverBase, r roster) {
		servers = append(servers, s)
		for group, topics := range s.subscriptionsAt(r, handlersOnly) {
			if all[group] == nil {
				all[group] = topicSet{}
			}
			maps.Copy(all[group], topics)
		}
	}
	for _, n := range c.brokerServers() {
		if n.isMember() && !n.awake() && c.masterOf(n.cfg.Name) != nil {
			continue // it does not notice consumers that leave
		}
		if b := n.broker(); b != nil {
			add(n.base(), b)
		}
	}
	if p := c.proxy.running(); p != nil {
		add(c.proxy.base(), p)
	}
	absent, running := c.absent.expected() // last, so that it has the groups that were lost meanwhile
	for _, g := range absent {
		if topics := topicsOf(g, handlersOnly); topics != nil && all[g.Name] == nil {
			all[g.Name] = topics
		}
	}
	for _, s := range servers {
		for group, topics := range s.returning {
			if running[group] && all[group] == nil {
				all[group] = topics
			}
		}
	}
	for _, s := range c.absent.sources() { // Servers know too little of consumers over gRPC and of lite topics.
		if s.Queue.QueueID == wire.AnyQueue {
			topics := topicSet{s.Queue.Topic: {}}
			maps.Copy(topics, all[s.Group])
			all[s.Group] = topics
		}
	}
	return all
}

// reconnectLimit is how long consumers may take to reconnect. After that they are assumed to
// have been closed, unless they are known to run.
const reconnectLimit = 5 * time.Second

// subscriptionsAt returns the topics of the groups that are online on the server, whose roster is b,
// or still have to reconnect. It omits groups that broadcast.
func (p *serverBase) subscriptionsAt(b roster, handlersOnly bool) map[string]topicSet {
	all := map[string]topicSet{}
	for _, name := range b.ConsumerGroups() {
		g, online := b.ConsumerGroup(name)
		if !online {
			continue
		}
		delete(p.returning, name)
		if topics := topicsOf(g, handlersOnly); topics != nil {
			all[name] = topics
		}
	}
	if time.Since(p.started) < reconnectLimit {
		maps.Copy(all, p.returning)
	}
	return all
}

// topicsOf returns the topics of a group, or nil if it is not waited for.
func topicsOf(g clients.Group, handlersOnly bool) topicSet {
	isPolled := g.ConsumeType != wire.ConsumePassively && !popsForHandlers(g)
	if g.Broadcasting() || (handlersOnly && isPolled) {
		return nil
	}
	topics := topicSet{}
	for _, s := range g.Subscriptions {
		topics[s.Topic] = struct{}{}
	}
	return topics
}

// popsForHandlers reports whether a group is one of consumer.Pop. Such a group, unlike one of
// consumer.Simple, subscribes to its retry topic.
func popsForHandlers(g clients.Group) bool {
	isRetryTopic := func(s *clients.Subscription) bool { return s.Topic == wire.RetryTopic(g.Name) }
	return g.ConsumeType == wire.ConsumePop && slices.ContainsFunc(g.Subscriptions, isRetryTopic)
}

// waitLimit returns how long to wait if the context has no deadline. The limit makes the
// test fail with a useful message before go test ends the whole process.
func (c *config) waitLimit() time.Duration {
	if c.virtual {
		return 10 * time.Minute
	}
	return 30 * time.Second
}

// bounded gives ctx a deadline if it has none.
func (c *Cluster) bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithCancel(ctx)
	}
	limit := c.cfg.waitLimit()
	return context.WithTimeoutCause(ctx, limit, fmt.Errorf("gave up after %s, as the context has no deadline: %w", limit, context.DeadlineExceeded))
}

// nudgeEvery says that every third check also makes consumers commit.
const nudgeEvery = 3

// await calls look repeatedly until it reports that it is done. Each call holds the
// turn. If nudge is true, look should make consumers commit.
func (c *Cluster) await(ctx context.Context, look func(ctx context.Context, nudge bool) (done bool, err error)) error {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	return repeat(ctx, func(nudge bool) (done bool, err error) {
		err = c.inTurnUntil(ctx, func(ctx context.Context) error {
			return c.betweenElections(ctx, func(ctx context.Context) (err error) {
				quiet := c.faults.chaos.watchJobs()
				done, err = look(ctx, nudge)
				if done = done && quiet(); done && err == nil {
					err = c.commitTables(ctx)
				}
				return err
			})
		})
		if err != nil && ctx.Err() != nil {
			err = context.Cause(ctx) // not the error of the call that was interrupted
		}
		return done, err
	})
}

// repeat calls look at growing intervals until it is done or ctx ends. Tests wait for
// things that happen in clients, which do not send events.
func repeat(ctx context.Context, look func(nudge bool) (done bool, err error)) error {
	delays := retry.Policy{Min: time.Millisecond, Max: 50 * time.Millisecond}
	for i := 1; ; i++ {
		if done, err := look(i%nudgeEvery == 0); done || err != nil {
			return err
		}
		if !clock.Sleep(ctx, clock.Real(), delays.Delay(i-1)) {
			return context.Cause(ctx)
		}
	}
}
