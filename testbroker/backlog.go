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

// All waits and Advance learn from [Cluster.backlogOf] what a group has left of a topic. They differ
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
	var all []backlog
	groups := c.subscriptions(s.handlersOnly)
	for _, b := range c.up() {
		if err := b.SettleDelays(ctx); err != nil {
			return nil, err
		}
		for _, group := range slices.Sorted(maps.Keys(groups)) {
			for _, topic := range slices.Sorted(maps.Keys(groups[group])) {
				l, err := c.backlogOf(ctx, b, group, topic, s.scheduled)
				if err != nil {
					return nil, err
				}
				all = append(all, l)
				if s.nudge && l.due() > 0 {
					b.ReleasePulls(group, topic)
				}
			}
		}
	}
	return all, nil
}

// backlogOf returns what a group has left of a topic on a broker. The caller holds the turn.
//
// It reads the places of a message in the order in which the message passes them, so that it misses none.
func (c *Cluster) backlogOf(ctx context.Context, b *broker.Broker, group, topic string, scheduled bool) (backlog, error) {
	l := backlog{source: source{b.Name(), group, topic}}
	if scheduled && topic == wire.RetryTopic(group) {
		l.scheduled = b.DelayedFor(topic)
	}
	if err := b.Store().WaitDispatched(ctx); err != nil {
		return l, fmt.Errorf("%s: %w", b.Name(), err)
	}
	readers := c.readersOf(l.source)
	for _, q := range spansOf(b, group, topic, readers.liteTopics) {
		l.stored += q.end
		l.committed += q.committed
		if readers.stalled[q.id] {
			l.stalled += q.left()
		} else {
			l.active += q.left()
		}
	}
	if g, _ := b.ConsumerGroup(group); readers.pop || popsForHandlers(g) {
		popped, err := b.Unacknowledged(ctx, group, topic)
		if err != nil {
			return l, err
		}
		l.popped = true
		readers = c.readersOf(l.source) // again, because it has the messages that were received meanwhile
		// A broker cannot tell a retry from a message whose handler has got more time.
		held := max(popped.Received, readers.held)
		l.stored += popped.Retries
		l.unacknowledged = popped.Received + popped.Changed + popped.Returned
		l.active += popped.Returned + held
		l.invisible = max(popped.Received+popped.Changed-held, 0)
	}
	if readers.stalled[wire.AnyQueue] {
		l.stalled += l.active
		l.active = 0
	}
	exemptAll, exemptRetries := c.exempt(group, topic)
	l.invisible = max(l.invisible-exemptRetries, 0)
	if exemptAll {
		l.active, l.stalled, l.invisible = 0, 0, 0
	}
	l.failing = min(readers.failing, l.due())
	return l, nil
}

// readers is what the consumers of [Cluster.Client] know of a source, and its broker does not.
type readers struct {
	pop           bool
	stalled       map[int32]bool // by queue; a popped topic has only wire.AnyQueue
	held, failing int64
	liteTopics    []string
}

func (c *Cluster) readersOf(of source) readers {
	r := readers{stalled: map[int32]bool{}}
	other := func(s client.Source) bool { return s.Group != of.group || s.Queue.Topic != of.topic }
	for _, s := range slices.DeleteFunc(c.absent.sources(), other) {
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
