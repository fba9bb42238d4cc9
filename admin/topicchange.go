package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// TopicChange is a change for [Client.UpdateTopic]. Fields with their zero value change nothing.
type TopicChange struct {
	// ReadQueues and WriteQueues are the numbers of queues on each broker that consumers and
	// producers use. To remove queues without losing messages, reduce WriteQueues, wait until
	// producers have the new route (30 s by default) and no group has a lag, and then reduce ReadQueues.
	ReadQueues, WriteQueues int
	Access                  Access
	// Attributes are set, or removed if their value is empty. Others are kept.
	Attributes map[string]string
	// Force reduces ReadQueues even if the removed queues have unread messages.
	Force bool
}

// UpdateTopic changes a topic on every broker that has it. It refuses to leave more queues
// to write than to read, because nobody would receive their messages. For a static topic the
// error is [rocketmq.ErrUnsupported].
//
// Before it adds queues, it gives the topic's groups the offset 0 there, so that no member misses the first messages.
// It logs a warning if it cannot, as without permissions for these groups.
//
// It returns when the name servers list the new numbers of queues. If one does not within the
// request timeout, the error is [rocketmq.ErrTimeout], and the brokers keep the change. Apache's name server
// can miss a change if the broker changes another topic at the same time. It then takes a different change of this one.
//
// Unless the change is forced, it also refuses to remove queues with messages that a group of the
// topic has not consumed, or that no group reads. The error is then [ErrUnread]. Brokers do not know
// how far broadcasting groups are, so all messages count as unread for them. Delayed messages and
// open transactions are not seen: Apache's brokers later store them in the removed queues.
func (a *Client) UpdateTopic(ctx context.Context, name string, change TopicChange) error {
	if err := change.check(); err != nil {
		return err
	}
	rt, r, err := a.directRoute(ctx, name, "changing a topic")
	if err != nil {
		return err
	}
	if r.Static() {
		return errStatic(name)
	}
	if change.ReadQueues > 0 && !change.Force { // before any broker is changed
		_, err := onMasters(ctx, rt, "changing topic "+name, brokersOf(r), func(ctx context.Context, _, addr string) ([]struct{}, error) {
			cfg, _, err := topicAt(ctx, rt, addr, r.Topic)
			if err != nil {
				return nil, err
			}
			return nil, checkRead(ctx, rt, addr, r.Topic, int32(change.ReadQueues), cfg.ReadQueues)
		})
		if err != nil {
			return flatten(err)
		}
	}
	defer rt.RefreshRoute(r.Topic)
	changed, err := onMasters(ctx, rt, "changing topic "+name, brokersOf(r), func(ctx context.Context, broker, addr string) ([]string, error) {
		cfg, found, err := topicAt(ctx, rt, addr, r.Topic)
		if err != nil || !found {
			return nil, cmp.Or(err, noTopic(name))
		}
		return []string{broker}, a.storeChange(ctx, rt, addr, cfg, change)
	})
	if err != nil {
		return err
	}
	return waitListed(ctx, rt, r.Topic, changed, change.listedAs)
}

// listedAs reports whether a route's entry has the numbers of queues that c asks for.
func (c TopicChange) listedAs(q wire.QueueData) bool {
	return cmp.Or(int32(c.ReadQueues), q.ReadQueues) == q.ReadQueues && cmp.Or(int32(c.WriteQueues), q.WriteQueues) == q.WriteQueues
}

func (c TopicChange) check() error {
	if min(c.ReadQueues, c.WriteQueues) < 0 || max(c.ReadQueues, c.WriteQueues) > wire.MaxQueues {
		return invalid("a topic can have 1 to %d queues", wire.MaxQueues)
	}
	if _, ok := c.Access.bits(); !ok && c.Access != "" {
		return invalid("access %q: use %s, %s, %s or %s", c.Access, ReadWrite, ReadOnly, WriteOnly, NoAccess)
	}
	return checkAttributes(c.Attributes)
}

// storeChange changes the topic on one broker.
func (a *Client) storeChange(ctx context.Context, rt *client.Runtime, addr string, cfg wire.TopicConfig, c TopicChange) error {
	before := cfg.ReadQueues
	if err := c.apply(&cfg); err != nil {
		return err
	}
	a.prepareAddedQueues(ctx, rt, addr, cfg, before)
	if err := putTopic(ctx, rt, addr, cfg, c.Attributes); err != nil || c.Force {
		return err
	}
	// Producers with an old route could use the queues until now.
	err := checkRead(ctx, rt, addr, cfg.Name, cfg.ReadQueues, before)
	if err == nil {
		return nil
	}
	cfg.ReadQueues = before
	if undone := putTopic(context.WithoutCancel(ctx), rt, addr, cfg, nil); undone != nil {
		return fmt.Errorf("%w; set the read queues back to %d, which has failed: %w", err, before, undone)
	}
	return fmt.Errorf("%w; the broker keeps %d read queues", err, before)
}

func (c TopicChange) apply(cfg *wire.TopicConfig) error {
	cfg.ReadQueues, cfg.WriteQueues = cmp.Or(int32(c.ReadQueues), cfg.ReadQueues), cmp.Or(int32(c.WriteQueues), cfg.WriteQueues)
	if cfg.WriteQueues > cfg.ReadQueues && c.ReadQueues+c.WriteQueues > 0 {
		return invalid("producers would write to %d queues, but consumers would read only %d", cfg.WriteQueues, cfg.ReadQueues)
	}
	if perm, ok := c.Access.bits(); ok {
		cfg.Perm = cfg.Perm&^accessBits | perm
	}
	return nil
}

func checkAttributes(attrs map[string]string) error {
	for key, value := range attrs {
		if key == "" || strings.ContainsAny(key+value, ",=") || strings.ContainsAny(key[:1], "+-") {
			return invalid("attribute %q with value %q: want a name such as message.type and a value without , and =", key, value)
		}
	}
	return nil
}

// attributeChanges returns the changes that give a topic the wanted attributes, in the form
// +key=value,-key.
func attributeChanges(has, want map[string]string) string {
	var changes []string
	for _, key := range slices.Sorted(maps.Keys(want)) {
		switch want[key] {
		case has[key]:
		case "":
			changes = append(changes, "-"+key)
		default:
			changes = append(changes, "+"+key+"="+want[key])
		}
	}
	return strings.Join(changes, ",")
}

// putTopic stores a topic's configuration on one broker. cfg has the attributes before the change.
func putTopic(ctx context.Context, rt *client.Runtime, addr string, cfg wire.TopicConfig, attrs map[string]string) error {
	changes := attributeChanges(cfg.Attributes, attrs)
	// Brokers of 4.x would ignore the attributes. They also lack this request.
	if changes != "" && refused(call(ctx, rt, addr, wire.ReqGetTopicConfig, &wire.TopicRequest{Topic: cfg.Name}, nil), rocketmq.CodeNotSupported) {
		return fmt.Errorf("types and other attributes need RocketMQ 5: %w", rocketmq.ErrUnsupported)
	}
	err := call(ctx, rt, addr, wire.ReqUpdateAndCreateTopic, &wire.CreateTopicRequest{
		Topic: cfg.Name, DefaultTopic: wire.TopicDefault, ReadQueues: cfg.ReadQueues, WriteQueues: cfg.WriteQueues,
		Perm: cfg.Perm, FilterType: cfg.FilterType, SysFlag: cfg.SysFlag, Order: cfg.Order, Attributes: changes,
	}, nil)
	return explainAttributes(err, changes)
}

// explainAttributes replaces the error of a broker that lacks an attribute or its value. Apache reports that like a
// passing failure.
func explainAttributes(err error, changes any) error {
	refusal, ok := errors.AsType[*rocketmq.BrokerError](err)
	if !ok {
		return err
	}
	switch remark := refusal.Remark; {
	case strings.Contains(remark, "value is not in set"), strings.Contains(remark, "unsupported key"):
		return fmt.Errorf("%w: this release of RocketMQ does not have the attributes %v: %v", rocketmq.ErrUnsupported, changes, err)
	case strings.Contains(remark, "MIXED message type is not supported"):
		return fmt.Errorf("%w: the type MIXED needs brokers with enableMixedMessageType=true: %v", rocketmq.ErrUnsupported, err)
	}
	return err
}

// DeleteTopic deletes a topic with its messages and offsets. If a broker fails, the name
// servers keep the topic's route, so that the call can be repeated. A broker that is not
// registered at the time still has the topic when it returns. Delayed messages that are not
// due yet remain, and arrive in a new topic with the same name.
//
// Members of this SDK that pull go back for the messages of a new topic with the same name. Stop other consumers
// before you create it, or they may skip messages. Apache's name servers remember the queues of a static topic until
// they restart, so do not use its name again before that.
func (a *Client) DeleteTopic(ctx context.Context, name string) error {
	rt, r, err := a.directRoute(ctx, name, "deleting a topic")
	if err != nil {
		return err
	}
	defer rt.RefreshRoute(r.Topic)
	_, err = onMasters(ctx, rt, "deleting topic "+name, brokersOf(r), func(ctx context.Context, _, addr string) ([]struct{}, error) {
		return nil, call(ctx, rt, addr, wire.ReqDeleteTopicInBroker, &wire.TopicRequest{Topic: r.Topic}, nil)
	})
	// A missing broker registers its topics again when it returns, so the route can go without it.
	some, _ := errors.AsType[*PartialError](err)
	if err != nil && (some == nil || len(some.Failed) > len(r.Missing)) {
		return err
	}
	incomplete := err
	answers, err := rt.AskAllNameServers(ctx, &wire.Command{Code: wire.ReqDeleteTopicInNameServer, Ext: &wire.DeleteTopicInNamesrvRequest{Topic: r.Topic}})
	for addr, f := range answers {
		if f.Code != wire.RespSuccess {
			err = errors.Join(err, rt.Refused(wire.ReqDeleteTopicInNameServer, addr, f))
		}
	}
	if err != nil {
		return fmt.Errorf("topic %s was deleted, but not its route: %w", name, err)
	}
	return incomplete
}
