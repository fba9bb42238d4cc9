package sqlmq

// The name of an inbox is a part of its keys. Two groups with one name would skip each other's messages.

import (
	"context"
	"errors"
	"fmt"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// PerGroup is the name of an [Inbox] that any number of consumer groups can use. For each group it works like an inbox with
// the name of that group, and uses the same rows. It cannot serve [consumer.Broadcast].
const PerGroup = "(per group)"

// nameFor returns the name under which a consumer's messages of a topic are recorded. The error says why the inbox cannot serve it.
func (in *Inbox) nameFor(c consumer.Info, topic string) (string, error) {
	name := in.name
	switch {
	case name != PerGroup:
	case c.Group == "":
		return "", errors.New("an inbox of PerGroup needs the context of a consumer; outside of one, use consumer.Info.NewContext")
	case c.Broadcast:
		return "", errors.New("the members of a broadcasting group would skip each other's messages; give the inbox of each member a name of its own")
	default:
		name = c.Group
	}
	if c.Group == "" {
		return name, nil
	}
	return name, in.noteReader(nameOnTopic{name, topic}, c.Group)
}

// topicRead returns the topic that a consumer has subscribed to for a message. A dead letter names its original topic, but
// its reader may share the inbox of the group that gave up on it.
func topicRead(m *rocketmq.MessageView) string {
	if wire.IsDLQTopic(m.Queue.Topic) {
		return m.Queue.Topic
	}
	return m.Topic
}

// nameOnTopic identifies the keys that one group alone may use.
type nameOnTopic struct{ name, topic string }

// reader is the first group that has used such keys in this process.
type reader struct {
	group string
	inbox *Inbox
}

// noteReader refuses a second group on the same inbox and topic. A second inbox with the same name can be
// deliberate, as for a group that replaces another, so that only causes a warning.
func (in *Inbox) noteReader(keys nameOnTopic, group string) error {
	found, ok := in.store.readers.Load(keys)
	if !ok {
		found, _ = in.store.readers.LoadOrStore(keys, reader{group, in})
	}
	first := found.(reader)
	switch {
	case first.group == group:
	case first.inbox == in:
		return fmt.Errorf("the groups %q and %q share the inbox %q for topic %q, so each would skip what the other has handled; "+
			"name the inbox sqlmq.PerGroup, or make one for each group", first.group, group, keys.name, keys.topic)
	case !in.warned.Swap(true):
		in.store.log.Warn("two groups have inboxes with one name, so each skips what the other has handled",
			"inbox", keys.name, "topic", keys.topic, "group", group, "other", first.group)
	}
	return nil
}

// inboxHandler is the handler of an inbox.
type inboxHandler struct {
	in   *Inbox
	next consumer.Handler
}

// Attach refuses a consumer at its construction; see [consumer.Handler].
func (h inboxHandler) Attach(c consumer.Info) error {
	for _, topic := range c.Topics {
		if _, err := h.in.nameFor(c, topic); err != nil {
			return fmt.Errorf("sqlmq: %w", err)
		}
	}
	return nil
}

// Handle fails a call whose time was used up before it came to the inbox. That is no outage.
func (h inboxHandler) Handle(ctx context.Context, msgs []*rocketmq.MessageView) error {
	first := ctx
	if len(msgs) > 0 {
		first = consumer.ContextOf(ctx, msgs[0])
	}
	if err := first.Err(); err != nil {
		return rolledBack{fmt.Errorf("sqlmq: the context has ended before the call of the inbox: %w", err)}
	}
	return h.next.Handle(ctx, msgs)
}

// groupOf returns the name of the inbox in a call, for the log.
func (in *Inbox) groupOf(ctx context.Context) string {
	if in.name == PerGroup {
		return consumer.InfoOf(ctx).Group
	}
	return in.name
}
