package testbroker

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gorocketmq/rocketmq/internal/broker"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// All waits and Advance learn from [Cluster.backlogsOf] what a group has left of a topic. They differ
// only in the parts of a backlog that they wait for.

// source is a topic on one broker, as consumed by a group.
type source struct{ broker, group, topic string }

// backlog says how far a source has been consumed.
type backlog struct {
	source
	popped bool // the group pops it for handlers
	// stored grows with each message that the group is to get, and with each retry that becomes due.
	stored int64
	// committed is the sum of the group's offsets. A POP moves them past the unacknowledged messages.
	committed, unacknowledged int64

	// Each message that is not finished is in one of these.
	active    int64 // it can be received, or a consumer has it
	stalled   int64 // in a queue that waits for the client's time, which Advance does not move
	invisible int64 // popped, and hidden until its retry
	scheduled int64 // sent back, and delayed until its retry; only counted for [scope.scheduled]

	released bool // by a run of Explore that has held it back

	held    int64 // of the active and stalled messages, those that a consumer has popped
	failing int64 // of the active and stalled messages, those that wait in the client for a retry
}

// due counts the messages that need no time to pass at the brokers.
func (l backlog) due() int64 { return l.active + l.stalled }

// unfinished counts the messages that WaitIdle waits for.
func (l backlog) unfinished() int64 { return l.due() + l.invisible }

// retries counts the messages that wait for a retry.
func (l backlog) retries() int64 { return l.invisible + l.scheduled + l.failing }

// having returns the backlogs for which count is not 0.
func having(all []backlog, count func(backlog) int64) []backlog {
	return slices.DeleteFunc(slices.Clone(all), func(l backlog) bool { return count(l) == 0 })
}

func total(all []backlog, count func(backlog) int64) (n int64) {
	for _, l := range all {
		n += count(l)
	}
	return n
}

func countStored(all []backlog) int64 { return total(all, func(l backlog) int64 { return l.stored }) }

func describe(all []backlog) string {
	var out []string
	for _, l := range all {
		text := fmt.Sprintf("group %s has not finished %d messages of %s", l.group, l.unfinished()+l.scheduled, l.topic)
		if l.retries() > 0 {
			text += fmt.Sprintf(" (%d wait for a retry)", l.retries())
		}
		out = append(out, text)
	}
	return strings.Join(out, ", ")
}

// scope says what [Cluster.backlogs] does.
type scope struct {
	handlersOnly bool // it leaves out the groups that the application polls
	nudge        bool // it makes consumers commit soon
	scheduled    bool // it counts backlog.scheduled, for which brokers read all delayed messages
}

// backlogs returns the backlogs of the groups that are online, empty or not. The caller holds the turn.
func (c *Cluster) backlogs(ctx context.Context, s scope) ([]backlog, error) {
	return c.backlogsOf(ctx, c.subscriptions(s.handlersOnly), s)
}

// backlogsOf returns what groups have left of their topics on each broker. The caller holds the turn.
//
// It reads the places of a message in the order in which the message passes them, so that it misses none. So it asks the clients
// before and after the brokers.
func (c *Cluster) backlogsOf(ctx context.Context, groups map[string]topicSet, s scope) ([]backlog, error) {
	var all []backlog
	before := c.clientSources()
	for _, b := range c.up() {
		if err := b.SettleDelays(ctx); err != nil {
			return nil, err
		}
		var scheduled map[string]int64
		if s.scheduled {
			scheduled = b.DelayedByTopic()
		}
		for _, group := range slices.Sorted(maps.Keys(groups)) {
			for _, topic := range slices.Sorted(maps.Keys(groups[group])) {
				l := backlog{source: source{b.Name(), group, topic}}
				if topic == wire.RetryTopic(group) {
					l.scheduled = scheduled[topic]
				}
				if err := l.readBroker(ctx, b, before.readersOf(l.source)); err != nil {
					return nil, err
				}
				if s.nudge && l.due() > 0 {
					b.ReleasePulls(group, topic)
				}
				all = append(all, l)
			}
		}
	}
	after := c.clientSources()
	for i := range all {
		all[i].addReaders(after.readersOf(all[i].source))
		c.exempt(&all[i])
	}
	return all, nil
}

// readBroker counts the messages at a broker.
func (l *backlog) readBroker(ctx context.Context, b *broker.Broker, r readers) error {
	if err := b.Store().WaitDispatched(ctx); err != nil {
		return fmt.Errorf("%s: %w", b.Name(), err)
	}
	for _, q := range spansOf(b, l.group, l.topic, r.liteTopics) {
		l.stored += q.end
		l.committed += q.committed
		if r.stalled[q.id] {
			l.stalled += q.left()
		} else {
			l.active += q.left()
		}
	}
	g, _ := b.ConsumerGroup(l.group)
	l.popped = r.pop || popsForHandlers(g)
	if !l.popped {
		return nil
	}
	popped, err := b.Unacknowledged(ctx, l.group, l.topic)
	l.stored += popped.Retries
	l.unacknowledged = popped.Received + popped.Changed + popped.Returned
	l.active += popped.Returned
	l.invisible = popped.Received + popped.Changed
	l.held = max(popped.Received, r.held)
	return err
}

// addReaders corrects the counts of a broker, which cannot tell a retry from a message whose handler has got more time.
func (l *backlog) addReaders(r readers) {
	if l.popped {
		l.held = max(l.held, r.held)
		l.active += l.held
		l.invisible = max(l.invisible-l.held, 0)
	}
	if r.stalled[wire.AnyQueue] {
		l.stalled += l.active
		l.active = 0
	}
	l.failing = min(r.failing, l.due())
}

// readers is what the consumers of clients with [Cluster.ClientOptions] know of a source, and its broker does not.
type readers struct {
	pop           bool
	stalled       map[int32]bool // by queue; a popped topic has only wire.AnyQueue
	held, failing int64
	liteTopics    []string
}

// clientSources has the sources of the cluster's clients. Its keys have no broker.
type clientSources map[source][]client.Source

func (c *Cluster) clientSources() clientSources {
	all := clientSources{}
	for _, s := range c.absent.sources() {
		key := source{group: s.Group, topic: s.Queue.Topic}
		all[key] = append(all[key], s)
	}
	return all
}

func (all clientSources) readersOf(of source) readers {
	r := readers{stalled: map[int32]bool{}}
	for _, s := range all[source{group: of.group, topic: of.topic}] {
		id := s.Queue.QueueID
		if id != wire.AnyQueue && s.Queue.Broker != of.broker {
			continue
		}
		r.pop = r.pop || id == wire.AnyQueue
		r.stalled[id] = r.stalled[id] || s.Stalled
		r.held += int64(s.Held[of.broker])
		r.failing += int64(s.Failing)
		r.liteTopics = append(r.liteTopics, s.LiteTopics...)
	}
	slices.Sort(r.liteTopics)
	r.liteTopics = slices.Compact(r.liteTopics)
	return r
}

// span has the offsets of a queue or a lite topic.
type span struct {
	id                    int32
	first, committed, end int64
}

func (s span) left() int64 { return max(s.end-max(s.first, s.committed), 0) }

// spansOf returns the queues of a topic, or the given lite topics if the group follows those.
func spansOf(b *broker.Broker, group, topic string, liteTopics []string) (all []span) {
	if g, _ := b.Group(group); g.Attributes[wire.AttrLiteParent] == topic {
		for _, name := range liteTopics {
			committed, _ := b.Offset(group, wire.LightQueue(topic, name), 0)
			all = append(all, span{committed: committed, end: b.LiteEnd(topic, name)})
		}
		return all
	}
	for _, id := range b.Store().Queues(topic) {
		committed, _ := b.Offset(group, topic, id)
		all = append(all, span{id, b.Store().MinOffset(topic, id), committed, b.Store().MaxOffset(topic, id)})
	}
	return all
}

// uncommitted returns how many messages of a topic lie after the offsets of a group.
func uncommitted(b *broker.Broker, group, topic string) (n int64) {
	for _, q := range spansOf(b, group, topic, nil) {
		n += q.left()
	}
	return n
}
