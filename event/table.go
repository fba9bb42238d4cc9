package event

import (
	"context"
	"fmt"
	"runtime/debug"
	"slices"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
)

// table is the handler of a router.
type table struct {
	topic       string
	byTag       map[string]*target // "" is the tag of messages without one
	skipsOthers bool               // the brokers cannot filter for it
}

// A target is where the events of a route go.
type target struct {
	handler consumer.Handler
	batches bool        // the handler takes several messages
	ignored bool        // the handler does nothing
	inbox   *inboxRoute // nil if the handler has none that the router knows of
}

// Attach lets the handlers of the routes refuse a consumer; see [consumer.Handler].
func (t *table) Attach(c consumer.Info) error {
	for _, to := range t.byTag {
		if h, ok := to.handler.(interface{ Attach(consumer.Info) error }); ok {
			if err := h.Attach(c); err != nil {
				return err
			}
		}
	}
	return nil
}

// Handle implements [consumer.Handler]. It stops at the first message that is not done, and leaves the rest untried.
func (t *table) Handle(ctx context.Context, msgs []*rocketmq.MessageView) error {
	if len(msgs) == 1 {
		return t.call(ctx, msgs)
	}
	results := make(consumer.BatchError, len(msgs))
	parts := t.divide(msgs, consumer.InfoOf(ctx).Ordered)
	for _, part := range parts {
		for _, i := range part.indexes {
			results[i] = errUntried
		}
	}
	for _, part := range parts {
		if len(part.msgs) == len(msgs) {
			return t.call(ctx, msgs)
		}
		err := recovering(func() error { return t.call(ctx, part.msgs) })
		failed := false
		for k, i := range part.indexes {
			results[i] = consumer.ErrorOf(err, k)
			failed = failed || results[i] != nil
		}
		if failed {
			return t.stoppedWith(results, msgs)
		}
	}
	return nil
}

// call passes messages to their common target.
func (t *table) call(ctx context.Context, msgs []*rocketmq.MessageView) error {
	tag := msgs[0].Tag
	switch to := t.byTag[tag]; {
	case to != nil:
		return to.handler.Handle(contextFor(ctx, msgs), msgs)
	case t.skipsOthers:
		return nil
	case tag == "":
		return fmt.Errorf("a message of topic %q has no tag; give the router a route for an event with the Tag event.NoTag", t.topic)
	}
	return fmt.Errorf("%s has no route in this member; deploy its handler, or ignore it", nameOf(t.topic, tag))
}

// A part is the messages of one call of a target.
type part struct {
	to      *target
	msgs    []*rocketmq.MessageView
	indexes []int // in the call of the router
}

// divide returns the calls for a batch, without the ignored messages. With order, the messages of a part follow one another.
func (t *table) divide(msgs []*rocketmq.MessageView, ordered bool) (parts []part) {
	var open []int // the parts that can get further messages
	for i, m := range msgs {
		to := t.byTag[m.Tag]
		if t.ignores(to) {
			continue
		}
		at := slices.IndexFunc(open, func(p int) bool { return parts[p].to == to })
		if at >= 0 {
			p := &parts[open[at]]
			p.msgs = append(p.msgs, m)
			p.indexes = append(p.indexes, i)
			continue
		}
		if ordered {
			open = open[:0]
		}
		if to != nil && to.batches {
			open = append(open, len(parts))
		}
		parts = append(parts, part{to: to, msgs: msgs[i : i+1 : i+1], indexes: []int{i}})
	}
	return parts
}

func (t *table) ignores(to *target) bool {
	if to == nil {
		return t.skipsOthers
	}
	return to.ignored
}

// contextFor returns the context for a call with some messages of a batch.
func contextFor(ctx context.Context, msgs []*rocketmq.MessageView) context.Context {
	if len(msgs) == 1 {
		return consumer.ContextOf(ctx, msgs[0])
	}
	return ctx
}

// errUntried is the one value that [consumer.ErrorOf] returns for a message that was not tried.
var errUntried = consumer.ErrorOf(consumer.Acked(0, nil), 0)

// stoppedWith returns the error of a call that has stopped early, in the form of [consumer.Acked] if the results fit it.
func (t *table) stoppedWith(results consumer.BatchError, msgs []*rocketmq.MessageView) error {
	n := slices.IndexFunc(results, func(err error) bool { return err != nil })
	for i := n + 1; i < len(msgs); i++ {
		if t.ignores(t.byTag[msgs[i].Tag]) {
			results[i] = errUntried // With order it comes again, so middleware must not see it done twice.
		}
	}
	first := results[n]
	laterTried := slices.ContainsFunc(results[n+1:], func(err error) bool { return err != errUntried })
	switch {
	case laterTried:
		return results
	case first == errUntried:
		return consumer.Acked(n, nil)
	}
	return consumer.Acked(n, first)
}

// recovering turns a panic of f into an error, so that the messages before it count as done.
func recovering(f func() error) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = &rocketmq.PanicError{Value: v, Stack: debug.Stack()}
		}
	}()
	return f()
}
