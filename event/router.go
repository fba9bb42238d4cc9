package event

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/sdk/consume"
	"github.com/gorocketmq/rocketmq/selector"
)

// A Route says what a [Router] does with some events. The methods of [Type] make them, as do [Batch], [BatchOnce],
// [IgnoreOthers] and [OneTransaction].
type Route struct {
	topic string
	tags  *[]string // a pointer keeps routes comparable
	target
	err error

	others, oneTransaction bool
}

// IgnoreOthers returns a route that skips all events without a route. Brokers then only deliver the tags that have one.
// They cannot select [NoTag], or a tag such as "*" or "a||b". Beside a handler for one of these they deliver all, and the router skips the others.
// A [consumer.Streams] takes no filter, so it refuses this route; use [Type.Ignore] there.
//
// A deployment can add an event: members without its handler leave it to those that have one. That needs the members to know each
// other's filters, so it does not hold beside such a handler, or at a port that only has gRPC. There, deploy the handler
// to all members before you send the event.
func IgnoreOthers() Route { return Route{others: true} }

// A Router passes the events of one topic to their handlers, in the order in which the consumer gets them. Only a consumer
// without order lets events overtake others of their call, to join a [Batch] or [OneTransaction].
//
// An event without a route fails, so that a deployment can add a sender and a handler together: the event is retried until a new member gets it.
// If none does before its attempts are used up, it ends as a dead letter, or holds up an ordered consumer. To skip events, use [Type.Ignore] or [IgnoreOthers].
type Router []Route

// defaultBatch is what one pull returns at Apache's brokers.
const defaultBatch = 32

// Subscribe returns the option for a consumer's constructor. That reports the mistakes in the routes.
// If the router has [Batch], [BatchOnce] or [OneTransaction], the default of [consumer.Batch] is 32.
func (r Router) Subscribe(opts ...consumer.SubscribeOption) consumer.HandlerOption {
	if slices.ContainsFunc(r, func(route Route) bool { return route.batches || route.oneTransaction }) {
		opts = append([]consumer.SubscribeOption{consumer.Batch(defaultBatch)}, opts...)
	}
	topic, filter, h := r.Subscription()
	return consumer.Subscribe(topic, filter, h, opts...)
}

// Subscription returns the arguments of [consumer.Push.Subscribe], for a consumer that exists already. Add [consumer.Batch] there
// if you need it. Unit tests can call the handler.
func (r Router) Subscription() (topic string, filter selector.Expr, h consumer.Handler) {
	t, err := r.table()
	switch {
	case err != nil:
		return t.topic, selector.All(), consume.InvalidHandler{Err: err}
	case !slices.ContainsFunc(r, func(route Route) bool { return route.others }):
		return t.topic, selector.All(), t
	}
	tags := t.tagsToSelect()
	if len(tags) == 0 {
		t.skipsOthers = true
		return t.topic, selector.All(), t
	}
	// Pulled retries pass any filter. One without a route is from a member that handles it, so it still fails.
	return t.topic, selector.Tags(tags...), t
}

// tagsToSelect returns the tags to ask the brokers for, or none if a handler needs a tag that they cannot select.
func (t *table) tagsToSelect() (tags []string) {
	for _, tag := range slices.Sorted(maps.Keys(t.byTag)) {
		switch {
		case selectable(tag):
			tags = append(tags, tag)
		case !t.byTag[tag].ignored:
			return nil
		}
	}
	return tags
}

// table returns the handler, and the mistakes in the routes.
func (r Router) table() (*table, error) {
	t := &table{byTag: map[string]*target{}}
	var mistakes []error
	for _, route := range r {
		if route.others || route.oneTransaction {
			continue
		}
		if err := t.add(route); err != nil {
			mistakes = append(mistakes, err)
		}
	}
	switch {
	case len(mistakes) > 0:
		return t, errors.Join(mistakes...)
	case len(t.byTag) == 0:
		return t, errors.New("a router needs the route of at least one event")
	case slices.ContainsFunc(r, func(route Route) bool { return route.oneTransaction }):
		return t, t.shareTransactions()
	}
	return t, nil
}

func (t *table) add(r Route) error {
	if r.tags == nil {
		return cmp.Or(r.err, errors.New("a route is empty; make it with a method of Type"))
	}
	t.topic = cmp.Or(t.topic, r.topic)
	for _, tag := range *r.tags {
		if err := t.addTag(&r, messageTag(tag)); err != nil {
			return fmt.Errorf("%s: %w", nameOf(r.topic, tag), err)
		}
	}
	return nil
}

func (t *table) addTag(r *Route, tag string) error {
	switch {
	case r.err != nil:
		return r.err
	case r.handler == nil:
		return errors.New("its function or inbox is nil")
	case r.topic != t.topic:
		return fmt.Errorf("the router is for topic %q; subscribe with one router for each topic", t.topic)
	case t.byTag[tag] != nil:
		return errors.New("it has two routes")
	}
	t.byTag[tag] = &r.target
	return nil
}
