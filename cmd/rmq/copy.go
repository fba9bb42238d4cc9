package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/sdk/msgfile"
)

func copyCommand() command {
	return command{
		use: "copy TOPIC [TARGET]", summary: "Copy messages to another topic or cluster",
		details: `It is like an export and an import without a file. TARGET is the topic that gets
the messages, by default one with the same name in --to-context. Only the saved
settings of that context are used, so it must have its own credentials.

It refuses to copy a topic to itself. Through a proxy, it can only recognize
that case if you may read the target.

` + importHelp + "\n\n" + positionHelp,
		examples: []string{
			"rmq topic copy orders --context prod --to-context staging --from 1h",
			"rmq topic copy orders orders-paid --tag paid",
		},
		flags: append(sourceFlags(), stringFlag("to-context CONTEXT", "", "copy to this cluster; see rmq context"), resumeFlag(), restartFlag()),
		run:   copyTopic,
	}
}

func copyTopic(ctx context.Context, c *call) (err error) {
	to, topic := c.target, cmp.Or(c.arg(1), c.arg(0))
	if c.cmd.IsSet("to-context") {
		saved, err := c.loadContexts()
		if err != nil {
			return err
		}
		if to, err = saved.usable(c.cmd.String("to-context")); err != nil {
			return err
		}
		if to.AccessKey != "" && to.SecretKey == "" {
			return c.usagef("context %s has no secret key; save it, or pipe rmq topic export into rmq topic import", c.cmd.String("to-context"))
		}
	}
	sameName := topic == c.arg(0) && to.Namespace == c.target.Namespace
	toItself := c.usagef("this would copy topic %s to itself; name a TARGET, or another cluster with --to-context", topic)
	if sameName && to.NameServers == c.target.NameServers {
		return toItself
	}
	// Otherwise a bad name would count against each message.
	if err := (&rocketmq.Message{Topic: topic, Body: []byte{0}}).Validate(); err != nil {
		return err
	}
	log, closeLog := c.newLogger()
	defer closeLog()
	cl, err := c.newClient(to, log)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cl.Close(context.WithoutCancel(ctx))) }()
	remembered := c.useRoster(cl, to)
	defer func() { _ = remembered.save() }() // the copy does not depend on it
	if sameName {                            // one cluster may have several name servers, and each several names
		from, err := c.admin.Route(ctx, topic)
		if err != nil {
			return err
		}
		other := admin.New(cl)
		into, err := other.Route(ctx, topic)
		if err != nil {
			return fmt.Errorf("in the target cluster %s: %w", to.NameServers, err)
		}
		if shareBroker(from, into) || shareMessage(ctx, c.admin, other, topic) {
			return toItself
		}
	}
	k, err := c.openCheckpoint(c.arg(0), topic, to.NameServers, to.Namespace)
	if err != nil {
		return err
	}
	src, err := newSource(ctx, c, k)
	if err != nil {
		k.release()
		return err
	}
	if err := copyMessages(ctx, src, &transfer{call: c, checkpoint: k, client: cl, topic: topic, verb: "Copied"}); err != nil {
		if route, ok := errors.AsType[*rocketmq.RouteError](err); ok && route.Topic == topic && len(k.Queues) == 0 {
			err = fmt.Errorf("in the target cluster %s: %w", to.NameServers, err)
		}
		return err
	}
	return c.done(object{"topic": topic, "messages": k.total()}, "Copied %s to %s on %s.", count(k.total(), "message"), topic, to.NameServers)
}

func shareBroker(a, b rocketmq.Route) bool {
	var addrs []string
	for _, broker := range a.Brokers {
		addrs = slices.AppendSeq(addrs, maps.Values(broker.Addrs))
	}
	for _, broker := range b.Brokers {
		for _, addr := range broker.Addrs {
			if slices.Contains(addrs, addr) {
				return true
			}
		}
	}
	return false
}

// shareMessage reports whether b has the newest message of a, with the same id at the same offset.
// This recognizes a cluster behind a proxy, whose routes hide the addresses of its brokers.
func shareMessage(ctx context.Context, a, b *admin.Client, topic string) bool {
	first := func(c *admin.Client, s admin.Range) *rocketmq.MessageView {
		for m := range c.Read(ctx, topic, s) { // nil after an error: copying needs no right to read the target
			return m
		}
		return nil
	}
	m := first(a, admin.Range{Last: 1})
	if m == nil {
		return false
	}
	twin := first(b, admin.Range{From: rocketmq.AtOffset(m.Offset), Queues: []rocketmq.Queue{m.Queue}})
	return twin != nil && twin.ID == m.ID && twin.StoredAt.Equal(m.StoredAt)
}

func copyMessages(ctx context.Context, src *source, t *transfer) error {
	index := map[rocketmq.Queue]int{} // of t.Offsets
	for i, o := range t.Offsets {
		index[o.Queue] = i
	}
	t.Offsets = slices.Clone(t.Offsets) // src reads its own
	stored := func(q rocketmq.Queue) *int64 {
		i, known := index[q]
		if !known {
			i, index[q], t.Offsets = len(t.Offsets), len(t.Offsets), append(t.Offsets, admin.QueueOffset{Queue: q})
		}
		return &t.Offsets[i].Offset
	}
	t.advance = func(e *msgfile.Entry) { *stored(rocketmq.Queue{Broker: e.Broker, ID: e.Queue}) = e.At + 1 }
	start := src.OnStart
	src.OnStart = func(o admin.QueueOffset) { // before anything is sent
		start(o)
		*stored(rocketmq.Queue{Broker: o.Queue.Broker, ID: o.Queue.ID}) = o.Offset
	}
	t.describe = func(e *msgfile.Entry) string {
		return fmt.Sprintf("the message on %s in queue %d at offset %d", e.Broker, e.Queue, e.At)
	}
	t.stopped = func() {
		for q, at := range src.next {
			if offset := stored(q); *offset >= at.taken { // the rest is not selected, so it may expire
				*offset = at.next
			}
		}
	}
	t.refused = func(e *msgfile.Entry, err error) { t.noteGap(fmt.Errorf("skipped %s: %w", t.describe(e), err)) }
	return t.run(ctx, func(shown *progressLine) iter.Seq2[*msgfile.Entry, error] {
		return func(yield func(*msgfile.Entry, error) bool) {
			for m, err := range src.messages(ctx, shown) {
				if err != nil {
					yield(nil, err)
					return
				}
				e := &msgfile.Entry{Message: *m.Message(), Broker: m.Queue.Broker, Queue: m.Queue.ID, At: m.Offset}
				e.Topic = t.topic
				if err := e.Prepare(); err != nil {
					t.refused(e, err)
					src.accepted-- // --count is about those that are copied, also after --resume
					continue
				}
				if !yield(e, nil) {
					return
				}
			}
		}
	})
}
