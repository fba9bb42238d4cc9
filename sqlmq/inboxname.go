package sqlmq

// The name of an inbox is a part of its keys. Two groups with one name would skip each other's messages.

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
	"github.com/gorocketmq/rocketmq/internal/sdk/dispatch"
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

// clone returns a value that does not keep the memory of a message.
func (k nameOnTopic) clone() nameOnTopic { return nameOnTopic{k.name, strings.Clone(k.topic)} }

// ownerRow returns the row of the meta table that has the hash of the group. It is stored data.
func (k nameOnTopic) ownerRow() int64 { return min(metaHash(k.name, k.topic), -2) }

// reader is the first group that has used such keys in this process.
type reader struct {
	group string
	inbox *Inbox
}

// noteReader refuses a second group on the same inbox and topic, without I/O. A second inbox with the same name can be
// deliberate, as for a group that replaces another, so checkOwner decides about that.
func (in *Inbox) noteReader(keys nameOnTopic, group string) error {
	found, ok := in.store.readers.Load(keys)
	if !ok {
		found, _ = in.store.readers.LoadOrStore(keys.clone(), reader{group, in})
	}
	first := found.(reader)
	if first.group != group && first.inbox == in {
		return fmt.Errorf("the groups %q and %q share the inbox %q for topic %q, so each would skip what the other has handled; "+
			"name the inbox sqlmq.PerGroup", first.group, group, keys.name, keys.topic)
	}
	return nil
}

// admit returns the name under which a message is recorded. The error is [rocketmq.ErrInvalidOption] if
// the inbox cannot serve the consumer of ctx, and otherwise from the database.
func (a *adapter[T]) admit(ctx context.Context, in *Inbox, m *rocketmq.MessageView) (name string, err error) {
	c := consumer.InfoOf(ctx)
	name, err = in.nameFor(c, topicRead(m))
	if err != nil {
		return name, faults{err}.err()
	}
	if c.Group == "" {
		return name, nil
	}
	return name, a.checkOwner(ctx, nameOnTopic{name, topicRead(m)}, c.Group)
}

// checkOwner refuses all groups but the first that has used some keys, in any process.
func (a *adapter[T]) checkOwner(ctx context.Context, keys nameOnTopic, group string) error {
	s := a.store
	if owner, ok := s.owners.Load(keys); ok && owner == group {
		return nil
	}
	dispatch.MayPostpone(ctx, true) // some drivers outlast their context while the database hangs
	defer dispatch.MayPostpone(ctx, false)
	own := metaHash(group)
	stored, lasting, err := a.claimOwner(ctx, keys.ownerRow(), own)
	switch {
	case err != nil:
		return s.failed("look up the group of the inbox", err)
	case stored == 0:
		s.log.Warn("cannot record the group of an inbox without INSERT on "+s.prefix+"meta, so a second group with its name would go unnoticed", "inbox", keys.name)
	case stored != own:
		return invalid("another group than %q reads topic %q with an inbox named %q, so each would skip what the other has handled; name the inbox sqlmq.PerGroup, "+
			"or if this group replaces the other, hand the name over with DELETE FROM %smeta WHERE id = %d", group, keys.topic, keys.name, s.prefix, keys.ownerRow())
	}
	if lasting {
		s.owners.Store(keys.clone(), group)
	}
	return nil
}

// claimOwner is claimMeta, in the transaction of ctx if there is one: the pool may have no second connection, and
// SQLite has no second writer. lasting is false if that transaction can still undo the row.
func (a *adapter[T]) claimOwner(ctx context.Context, row, own int64) (stored int64, lasting bool, err error) {
	s := a.store
	if a.enclosing(ctx) == nil {
		if err := s.checkOnce(ctx); err != nil {
			return 0, false, err
		}
		stored, err = s.claimMeta(ctx, row, own)
		return stored, true, err
	}
	inserting := false
	err = a.Transact(ctx, func(ctx context.Context, tx T) (err error) {
		stored, err = a.driver.QueryInt(ctx, tx, s.dialect.withLiterals(s.expand(selectMeta+" LIMIT 1"), []any{row}))
		if err != nil || stored != 0 {
			return err
		}
		inserting, stored = true, own
		return a.insert(ctx, tx, claim{s.dialect.withParameters(s.expand(insertMeta)), []any{row, own}, 1})
	})
	if inserting && s.dialect.denied(err) {
		return 0, true, nil
	}
	return stored, !inserting, err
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
