package topology

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/sdk/consume"
)

const deadLetterPrefix = "%DLQ%"

// Covers compares the plan with the consumers of a service and with the events that it sends, each an event.Type.
// service may be nil. Covers does no I/O, and reports all mismatches and the mistakes of [Plan.Validate] together, as
// [rocketmq.ErrInvalidOption]:
//
//   - The topic of an event is not in the plan, or has a type for which Apache's proxy refuses the event. A delay, a priority,
//     a lite topic and a transaction can be added to each message, so topics of those types pass if that would be enough.
//     A [FIFO] topic needs an event with a ShardingKey.
//   - The group or a topic of a consumer is not in the plan. Dead-letter topics need no entry.
//   - The topic of a [consumer.Overflow] is not in the plan, or does not take [Normal] messages.
//   - A consumer is ordered and its group is not, or the reverse. This does not apply to broadcasting, or to a group with a LiteParent.
//   - The group of a [consumer.Streams] has no LiteParent.
//
// It sees the parts that have a method "Info() consumer.Info", with the topics that they subscribe to at the time.
func (p Plan) Covers(service *consumer.Combined, events ...interface{ Needs() Topic }) error {
	var mismatches []string
	for i, e := range events {
		if e == nil {
			mismatches = append(mismatches, fmt.Sprintf("event %d is nil", i))
			continue
		}
		mismatches = append(mismatches, p.eventMismatches(e.Needs())...)
	}
	if service != nil {
		for _, part := range service.Health() {
			if c, ok := part.Runner.(describedConsumer); ok {
				mismatches = append(mismatches, p.consumerMismatches(c)...)
			}
		}
	}
	errs := []error{p.Validate()}
	for i, text := range mismatches {
		if !slices.Contains(mismatches[:i], text) { // Events often share a topic.
			errs = append(errs, fmt.Errorf("%w: topology: %s", rocketmq.ErrInvalidOption, text))
		}
	}
	return errors.Join(errs...)
}

type describedConsumer interface{ Info() consumer.Info }

func (p Plan) findTopic(name string) (Topic, bool) {
	i := slices.IndexFunc(p.Topics, func(t Topic) bool { return t.Name == name })
	if i < 0 {
		return Topic{}, false
	}
	return p.Topics[i], true
}

func (p Plan) eventMismatches(needs Topic) []string {
	declared, found := p.findTopic(needs.Name)
	if !found {
		return []string{fmt.Sprintf("an event has the topic %q, which is not in the plan", needs.Name)}
	}
	topicType, eventType := cmp.Or(declared.Type, Normal), cmp.Or(needs.Type, Normal)
	if mayAccept(topicType, eventType) {
		return nil
	}
	return []string{fmt.Sprintf("topic %q has the type %s, but an event of it %s, so Apache's proxy refuses the event",
		needs.Name, topicType, traitOf(eventType))}
}

// mayAccept reports whether a topic takes an event, perhaps after the sender has added something to the message.
func mayAccept(topic, event TopicType) bool {
	if topic == event || topic == Mixed {
		return true
	}
	if topic == FIFO { // An event declares its sharding key, so senders do not add one.
		return false
	}
	// A message has the first type that describes it, so an addition can only move it forward in this list.
	precedence := []TopicType{Transaction, Delay, FIFO, Priority, Lite, Normal}
	return slices.Index(precedence, topic) < slices.Index(precedence, event)
}

// traitOf says why an event has its type.
func traitOf(event TopicType) string {
	switch event {
	case Delay:
		return "has a Delay"
	case FIFO:
		return "has a ShardingKey"
	case Normal:
		return "has no ShardingKey" // Only FIFO topics refuse such an event.
	}
	return "needs the type " + string(event)
}

func (p Plan) consumerMismatches(c describedConsumer) (mismatches []string) {
	info := c.Info()
	note := func(format string, args ...any) {
		mismatches = append(mismatches, fmt.Sprintf("group %q ", info.Group)+fmt.Sprintf(format, args...))
	}
	for _, topic := range info.Topics {
		if _, found := p.findTopic(topic); !found && !strings.HasPrefix(topic, deadLetterPrefix) {
			note("subscribes to the topic %q, which is not in the plan", topic)
		}
	}
	for _, name := range consume.OverflowTopics(c) {
		if topic, found := p.findTopic(name); found && topic.Type != "" && topic.Type != Normal && topic.Type != Mixed {
			note("has the overflow topic %q with the type %s, so Apache's proxy refuses its copies; it needs the type %s", name, topic.Type, Normal)
		}
	}
	i := slices.IndexFunc(p.Groups, func(g Group) bool { return g.Name == info.Group })
	if i < 0 {
		note("has a consumer, but is not in the plan")
		return mismatches
	}
	group := p.Groups[i]
	_, isStreams := c.(*consumer.Streams)
	switch {
	case group.LiteParent != "", info.Broadcast: // The group's setting Ordered has no effect.
	case isStreams:
		note("has a consumer of lite topics, but no LiteParent in the plan")
	case info.Ordered && !group.Ordered:
		note("has an ordered consumer, but is not Ordered in the plan")
	case !info.Ordered && group.Ordered:
		note("is Ordered in the plan, but has a consumer that keeps no order")
	}
	return mismatches
}
