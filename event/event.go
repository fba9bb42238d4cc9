// Package event binds a Go type to its topic, tag, format and keys, once. The same value makes messages and handlers:
//
//	var Paid = event.Type[Payment]{Topic: "payments", Tag: "paid"}
//
// A message has a plain body and a tag, so services in other languages can take part. docs/SERVICES.md builds a service with it.
package event

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/filter"
	"github.com/gorocketmq/rocketmq/internal/sdk/send"
	"github.com/gorocketmq/rocketmq/producer"
	"github.com/gorocketmq/rocketmq/selector"
)

// NoTag is the Tag of events whose messages have none, as Spring's RocketMQTemplate sends them by default.
const NoTag = "\x02no tag" // The byte ends a property, so no stored tag has it.

// messageTag returns the tag that the messages of an event have.
func messageTag(tag string) string {
	if tag == NoTag {
		return ""
	}
	return tag
}

// Type describes the events whose body is a T. Topic and Tag are required; see [NoTag].
type Type[T any] struct {
	Topic string
	// Tag is compared exactly, and is never a pattern. So a route can take any tag that another client has sent, such as
	// "*", "paid||refunded" or " paid". No subscription can name these, so events with such a tag cannot be sent.
	Tag string
	// ShardingKey returns the key whose events stay in order, also across the types of a topic. It must not return "".
	ShardingKey func(*T) string
	// Keys returns the keys by which operators find the message.
	Keys func(*T) []string
	// Delay applies to each event. For a delay that varies, set it in the result of [Type.Message]. For one that
	// any cluster can keep and that can be cancelled, use [Type.Schedule].
	Delay rocketmq.Delay
	// Marshal and Unmarshal replace JSON, for example by xml.Marshal and xml.Unmarshal. They get a *T.
	// Marshal needs Unmarshal. With Unmarshal alone, events are sent as JSON, so it can be a stricter decoder of JSON.
	Marshal   func(v any) ([]byte, error)
	Unmarshal func(body []byte, v any) error
}

func nameOf(topic, tag string) string {
	if tag == NoTag {
		return fmt.Sprintf("the event without a tag of topic %q", topic)
	}
	return fmt.Sprintf("event %q of topic %q", tag, topic)
}

// check returns the first mistake in the description.
func (e Type[T]) check() error {
	switch {
	case e.Tag == "":
		return errors.New("it needs a Tag, or event.NoTag for messages without one")
	case strings.Contains(messageTag(e.Tag), "\x02"):
		return errors.New("its Tag has the byte 0x02, which no broker stores in a tag")
	case e.Marshal != nil && e.Unmarshal == nil:
		return errors.New("it has Marshal, so it needs Unmarshal, too")
	}
	return (&rocketmq.Message{Topic: e.Topic, Body: []byte{}}).Validate()
}

// checkSendable is check for senders. They refuse the tags that a receiver can take only by subscribing to the whole topic.
func (e Type[T]) checkSendable() error {
	if err := e.check(); err != nil {
		return err
	}
	if e.Tag != NoTag && !selectable(e.Tag) {
		return errors.New("it can only be received; to be sent, its Tag must be one name, without | or spaces around it")
	}
	return nil
}

// selectable reports whether a subscription can ask brokers for the messages with a tag.
func selectable(tag string) bool {
	// Brokers also trim control characters, which a selector keeps.
	atBroker, err := filter.Parse(tag)
	if err != nil || !slices.Equal(atBroker.Names(), []string{tag}) {
		return false
	}
	return utf8.ValidString(tag) && selector.Tags(tag).Validate() == nil
}

// Message returns the message for an event, for any way to send, such as a transaction. Its errors are [rocketmq.ErrInvalidMessage].
func (e Type[T]) Message(v *T) (*rocketmq.Message, error) {
	m, err := e.encode(v)
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", rocketmq.ErrInvalidMessage, nameOf(e.Topic, e.Tag), err)
	}
	return m, nil
}

func (e Type[T]) encode(v *T) (m *rocketmq.Message, err error) {
	if err := e.checkSendable(); err != nil {
		return nil, err
	}
	if v == nil {
		return nil, errors.New("the value is nil")
	}
	m = &rocketmq.Message{Topic: e.Topic, Tag: messageTag(e.Tag), Delay: e.Delay}
	if e.ShardingKey != nil {
		m.ShardingKey = e.ShardingKey(v)
		if m.ShardingKey == "" {
			return nil, errors.New("the sharding key is empty, so the event would have no order")
		}
	}
	if e.Keys != nil {
		m.Keys = e.Keys(v)
	}
	m.Body, err = send.Marshal(e.Marshal, v)
	return m, err
}

// Decode returns the event in a message. It is the counterpart of [Type.Message], for tests, dead letters and consumers
// without handlers. It fails if the message has another tag. It ignores the topic, because a dead letter may name another.
// For a body that cannot be decoded, the error comes from [consumer.Undecodable].
func (e Type[T]) Decode(m *rocketmq.MessageView) (*T, error) {
	err := e.check()
	switch {
	case err != nil:
	case m == nil:
		err = errors.New("the message is nil")
	case m.Tag != messageTag(e.Tag):
		err = fmt.Errorf("the message has the tag %q", m.Tag)
	default:
		return e.decode(m)
	}
	return nil, fmt.Errorf("%w: %s: %w", rocketmq.ErrInvalidMessage, nameOf(e.Topic, e.Tag), err)
}

// decode leaves the rules for bodies to package consumer, so that they are the same for all typed handlers.
func (e Type[T]) decode(m *rocketmq.MessageView) (v *T, err error) {
	h := e.typed(func(_ context.Context, decoded *T, _ *rocketmq.MessageView) error {
		v = decoded
		return nil
	})
	err = h.Handle(context.Background(), []*rocketmq.MessageView{m})
	return v, err
}

func (e Type[T]) typed(f func(ctx context.Context, v *T, m *rocketmq.MessageView) error) consumer.Handler {
	if e.Unmarshal != nil {
		return consumer.TypedWith(e.Unmarshal, f)
	}
	return consumer.Typed(f)
}

// Send sends an event with [producer.Producer.Send].
func (e Type[T]) Send(ctx context.Context, p *producer.Producer, v *T) (rocketmq.SendResult, error) {
	m, err := e.Message(v)
	if err != nil {
		return rocketmq.SendResult{}, err
	}
	return p.Send(ctx, m)
}

// Handle returns a route that passes these events to f. A body that cannot be decoded fails as with [consumer.Typed].
func (e Type[T]) Handle(f func(ctx context.Context, v *T, m *rocketmq.MessageView) error) Route {
	return e.Route(e.typed(f))
}

// Ignore returns a route that skips these events.
func (e Type[T]) Ignore() Route {
	r := e.Route(consumer.HandlerFunc(func(context.Context, []*rocketmq.MessageView) error { return nil }))
	r.ignored = true
	return r
}

// Route returns a route to any handler. It gets one message at a time, and decodes that itself; see [Type.Decode].
func (e Type[T]) Route(h consumer.Handler) Route {
	return Route{topic: e.Topic, tags: &[]string{e.Tag}, handler: h, err: e.check()}
}
