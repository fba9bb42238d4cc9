package event

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
)

// An Event is one decoded message of a batch.
type Event[T any] struct {
	Value   *T
	Message *rocketmq.MessageView
	// Context is [consumer.ContextOf] the message, with its own trace and tenant. Use it for work that belongs to this event alone.
	Context context.Context
}

// Batch returns a route that passes the events of some types to f together. Set their number with [consumer.Batch], and
// let them gather with [consumer.BatchWait]. If the consumer keeps an order, an event of another route ends the batch.
//
// The ctx of f belongs to the call. Pass [Event.Context] to the sends and outbox entries of an event, or they lose its trace and its tenant.
//
// The error of f applies to all of its events. [consumer.Acked] and [consumer.BatchError] count the events that f has got.
// A body that cannot be decoded fails alone, as with [Type.Handle].
func Batch[T any](f func(ctx context.Context, events []Event[T]) error, types ...Type[T]) Route {
	d := newDecoders(types)
	if f == nil {
		return d.route(nil)
	}
	return d.route(consumer.HandlerFunc(func(ctx context.Context, msgs []*rocketmq.MessageView) error {
		return d.handle(ctx, msgs, f)
	}))
}

// BatchOnce is like [Batch], but calls f in one transaction of the inbox, with the events that have not taken effect.
// After any error, it rolls back and calls f for each event alone, as sqlmq.Inbox.Batch does.
func BatchOnce[T, Tx any](in Inbox[Tx], f func(ctx context.Context, tx Tx, events []Event[T]) error, types ...Type[T]) Route {
	d := newDecoders(types)
	if isNil(in) || f == nil {
		return d.route(nil)
	}
	run := func(ctx context.Context, tx Tx, msgs []*rocketmq.MessageView) error {
		events := make([]Event[T], len(msgs))
		for i, m := range msgs {
			var err error
			if events[i], err = d.decode(ctx, m); err != nil {
				return err
			}
		}
		err := f(ctx, tx, events)
		for i := range msgs {
			if consumer.ErrorOf(err, i) != nil {
				return err
			}
		}
		return nil
	}
	r := d.route(in.Batch(run))
	r.inbox = newInboxRoute(in, run)
	return r
}

// decoders has the types of one batch route.
type decoders[T any] struct {
	types []Type[T]
	byTag map[string]Type[T]
}

func newDecoders[T any](types []Type[T]) decoders[T] {
	d := decoders[T]{types: types, byTag: map[string]Type[T]{}}
	for _, e := range types {
		d.byTag[messageTag(e.Tag)] = e
	}
	return d
}

func (d decoders[T]) route(h consumer.Handler) Route {
	if len(d.types) == 0 {
		return Route{err: errors.New("a batch needs the type of at least one event")}
	}
	r := d.types[0].Route(h)
	r.batches = true
	for _, e := range d.types[1:] {
		err := e.check()
		if err == nil && e.Topic != r.topic {
			err = errors.New("a batch is for one topic")
		}
		if err != nil {
			r.err = cmp.Or(r.err, fmt.Errorf("in its batch, %s: %w", nameOf(e.Topic, e.Tag), err))
		}
		*r.tags = append(*r.tags, e.Tag)
	}
	return r
}

func (d decoders[T]) decode(ctx context.Context, m *rocketmq.MessageView) (Event[T], error) {
	v, err := d.byTag[m.Tag].decode(m)
	return Event[T]{Value: v, Message: m, Context: consumer.ContextOf(ctx, m)}, err
}

// handle calls f with the messages that can be decoded. With order, it stops at the first that cannot.
func (d decoders[T]) handle(ctx context.Context, msgs []*rocketmq.MessageView, f func(context.Context, []Event[T]) error) error {
	ordered := consumer.InfoOf(ctx).Ordered
	results := slices.Repeat(consumer.BatchError{errUntried}, len(msgs))
	events := make([]Event[T], 0, len(msgs))
	var indexes []int
	for i, m := range msgs {
		e, err := d.decode(ctx, m)
		if err == nil {
			events = append(events, e)
			indexes = append(indexes, i)
			continue
		}
		results[i] = err
		if ordered {
			break
		}
	}
	if len(events) == len(msgs) {
		return f(ctx, events)
	}
	if len(events) > 0 {
		err := recovering(func() error { return f(ctx, events) })
		for k, i := range indexes {
			results[i] = consumer.ErrorOf(err, k)
		}
	}
	return results
}
