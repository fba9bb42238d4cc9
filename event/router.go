package event

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/selector"
)

// A Route says what a [Router] does with some events. The methods of [Type] and [IgnoreOthers] make them.
type Route struct {
	topic, tag string
	handler    consumer.Handler
	others     bool
	err        error
}

// IgnoreOthers returns a route that skips all events without a route. Brokers then only deliver the tags that have one.
//
// With it, adding an event takes two deployments: first its handler, to all members of the group, and then its sender. A member
// without the handler would skip the event for the whole group. Members that are connected to brokers warn while their filters differ.
func IgnoreOthers() Route { return Route{others: true} }

// A Router passes the events of one topic to their handlers, in the order in which the consumer gets them.
//
// An event without a route fails, so that a deployment can add a sender and a handler together: the event is retried until a new member gets it.
// If none does before its attempts are used up, it ends as a dead letter, or holds up an ordered consumer. To skip events, use [Type.Ignore] or [IgnoreOthers].
type Router []Route

// Subscribe returns the option for a consumer's constructor. That reports the mistakes in the routes.
func (r Router) Subscribe(opts ...consumer.SubscribeOption) consumer.HandlerOption {
	topic, filter, h := r.Subscription()
	return consumer.Subscribe(topic, filter, h, opts...)
}

// Subscription returns the arguments of [consumer.Push.Subscribe], for a consumer that exists already. Unit tests can call the handler.
func (r Router) Subscription() (topic string, filter selector.Expr, h consumer.Handler) {
	t := &table{byTag: map[string]consumer.Handler{}}
	var mistakes []error
	filters := false
	for _, route := range r {
		if route.others {
			filters = true
		} else if err := t.add(route); err != nil {
			mistakes = append(mistakes, fmt.Errorf("%s: %w", nameOf(route.topic, route.tag), err))
		}
	}
	switch {
	case len(mistakes) > 0:
		return t.topic, selector.All(), consumer.Invalid(errors.Join(mistakes...))
	case len(t.byTag) == 0:
		return t.topic, selector.All(), consumer.Invalid(errors.New("a router needs the route of at least one event"))
	case filters:
		// Pulled retries pass any filter. One without a route is from a member that handles it, so it still fails.
		return t.topic, selector.Tags(slices.Sorted(maps.Keys(t.byTag))...), t
	}
	return t.topic, selector.All(), t
}

// table is the handler of a router.
type table struct {
	topic string
	byTag map[string]consumer.Handler
}

func (t *table) add(r Route) error {
	t.topic = cmp.Or(t.topic, r.topic)
	switch {
	case r.err != nil:
		return r.err
	case r.handler == nil:
		return errors.New("its function or inbox is nil")
	case r.topic != t.topic:
		return fmt.Errorf("the router is for topic %q; subscribe with one router for each topic", t.topic)
	case t.byTag[r.tag] != nil:
		return errors.New("it has two routes")
	}
	t.byTag[r.tag] = r.handler
	return nil
}

// Handle implements [consumer.Handler].
func (t *table) Handle(ctx context.Context, msgs []*rocketmq.MessageView) error {
	if len(msgs) != 1 {
		return consumer.Each(t.handleOne).Handle(ctx, msgs)
	}
	h := t.byTag[msgs[0].Tag]
	if h == nil {
		return fmt.Errorf("%s has no route in this member; deploy its handler, or ignore it", nameOf(t.topic, msgs[0].Tag))
	}
	return h.Handle(ctx, msgs)
}

func (t *table) handleOne(ctx context.Context, m *rocketmq.MessageView) error {
	return t.Handle(ctx, []*rocketmq.MessageView{m})
}

func skip(context.Context, []*rocketmq.MessageView) error { return nil }
