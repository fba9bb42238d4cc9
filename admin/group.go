package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Group describes a consumer group. If its brokers disagree, the settings are those of the first.
type Group struct {
	Name    string
	System  bool     // it belongs to brokers or tools
	Brokers []string // that have the group, sorted

	Enabled      bool // its members receive messages
	Broadcasting bool // its members may use broadcasting
	Ordered      bool // the broker keeps the order for clients of the gRPC protocol; since 5.0
	MaxRetries   int  // for unordered consumers without a limit of their own, and for all deliveries over gRPC

	LiteParent string            // the topic whose lite topics its members follow; "" for other groups
	Exclusive  bool              // a lite topic has one member at a time
	Attributes map[string]string // all of them, including those behind the last two fields

	// Variants has the settings at each broker that disagrees with the first one.
	Variants []Group
}

// GroupConfig has the settings for [Client.SetGroup]; see [Group] for their meaning. Those that
// are nil keep their value, or get the default in a new group.
type GroupConfig struct {
	Name         string
	Enabled      *bool // default true
	Broadcasting *bool // default true
	Ordered      *bool // default false
	MaxRetries   *int  // default 16; with Ordered or a LiteParent a billion, so that the proxy gives up on no message

	// LiteParent makes it a group for consumer.Streams, and "" an ordinary one. Both need brokers of 5.5 or later.
	// A parent also creates the group's dead-letter topic, which members need over gRPC.
	LiteParent *string
	Exclusive  *bool // default false

	// Cluster restricts the change to the brokers of one cluster. Empty means all brokers that are registered with the
	// name servers. If no broker of the cluster is registered, the error is [rocketmq.ErrUnavailable].
	Cluster string
}

// userGroup reports whether a group that a server has named is one of the client's applications.
func userGroup(rt *client.Runtime, name string) bool {
	return inNamespace(rt, name) && !wire.IsBuiltinGroup(name)
}

// groupsAt returns all groups of a broker.
func groupsAt(ctx context.Context, rt *client.Runtime, addr string) (map[string]wire.SubscriptionGroup, error) {
	all, err := query(ctx, rt, addr, wire.ReqGetAllSubscriptiongroupConfig, nil, wire.DecodeSubscriptionGroups)
	return all.Groups, err
}

// groupAt returns one group of a broker. Only users who may not list groups ask for it by name,
// because Apache's brokers then create it.
func groupAt(ctx context.Context, rt *client.Runtime, addr, name string) (g wire.SubscriptionGroup, found bool, err error) {
	all, err := groupsAt(ctx, rt, addr)
	if !errors.Is(err, rocketmq.ErrNoPermission) {
		g, found = all[name]
		return g, found, err
	}
	g, err = query(ctx, rt, addr, wire.ReqGetSubscriptiongroupConfig, &wire.SubscriptionGroupRequest{Group: name}, wire.DecodeSubscriptionGroup)
	if refused(err, rocketmq.CodeGroupNotExist) {
		return g, false, nil
	}
	return g, err == nil, err
}

func groupOf(rt *client.Runtime, broker string, g wire.SubscriptionGroup) Group {
	return Group{
		Name: rt.Unwrap(g.Name), System: wire.IsBuiltinGroup(g.Name), Brokers: []string{broker}, Enabled: g.ConsumeEnable,
		Broadcasting: g.ConsumeBroadcastEnable, Ordered: g.ConsumeMessageOrderly, MaxRetries: int(g.RetryMaxTimes),
		LiteParent: rt.Unwrap(g.Attributes[wire.AttrLiteParent]), Exclusive: g.Attributes[wire.AttrLiteModel] == wire.LiteExclusive, Attributes: g.Attributes,
	}
}

func mergeGroups(parts []Group) []Group {
	return merge(parts, func(g *Group) string { return g.Name }, func(g, part *Group) {
		g.Brokers = append(g.Brokers, part.Brokers...)
		if !sameGroupSettings(g, part) {
			g.Variants = append(g.Variants, *part)
		}
	})
}

func sameGroupSettings(a, b *Group) bool {
	return a.Enabled == b.Enabled && a.Broadcasting == b.Broadcasting && a.Ordered == b.Ordered &&
		a.MaxRetries == b.MaxRetries && maps.Equal(a.Attributes, b.Attributes)
}

// Groups returns all consumer groups, sorted by name. A client with a namespace does not see
// those of other namespaces.
func (a *Client) Groups(ctx context.Context) ([]Group, error) {
	rt, brokers, err := a.allBrokers(ctx)
	if err != nil {
		return nil, err
	}
	parts, err := gather(ctx, "listing groups", brokers, func(ctx context.Context, broker, addr string) (groups []Group, err error) {
		all, err := groupsAt(ctx, rt, addr)
		for name, g := range all {
			if inNamespace(rt, name) {
				groups = append(groups, groupOf(rt, broker, g))
			}
		}
		return groups, err
	})
	return mergeGroups(parts), err
}

// Group returns the settings of a consumer group.
func (a *Client) Group(ctx context.Context, name string) (Group, error) {
	rt, brokers, err := a.groupBrokers(ctx, name)
	if err != nil {
		return Group{}, err
	}
	parts, err := gather(ctx, "describing group "+name, brokers, func(ctx context.Context, broker, addr string) ([]Group, error) {
		g, found, err := groupAt(ctx, rt, addr, rt.Wrap(name))
		if !found {
			return nil, err
		}
		return []Group{groupOf(rt, broker, g)}, nil
	})
	if len(parts) == 0 {
		return Group{}, cmp.Or(flatten(err), noGroup(name))
	}
	return mergeGroups(parts)[0], err
}

func noGroup(name string) error { return notFound("group %s does not exist", name) }

// SetGroup creates or changes a consumer group on every broker, or on the brokers of g.Cluster. Brokers create groups by
// themselves unless autoCreateSubscriptionGroup is false.
//
// A broker that lacks the group starts with the settings of the first broker, by name, that responds and has it. So a
// GroupConfig without settings copies the group to added brokers, and writes nothing where the group exists.
func (a *Client) SetGroup(ctx context.Context, g GroupConfig) error {
	if n := g.MaxRetries; n != nil && (*n < 0 || *n > math.MaxInt32) {
		return invalid("group %s cannot have %d retries", g.Name, *n)
	}
	return a.setGroup(ctx, g, map[string]string{})
}

// SetGroupAttributes sets attributes of a consumer group on every broker, such as lite.sub.client.quota, and creates
// the group if it is missing. An empty value removes an attribute, and others keep their value. The error is
// [rocketmq.ErrUnsupported] if a broker has no attributes of groups.
func (a *Client) SetGroupAttributes(ctx context.Context, name string, attributes map[string]string) error {
	if err := checkAttributes(attributes); err != nil {
		return err
	}
	return a.setGroup(ctx, GroupConfig{Name: name}, attributes)
}

func (a *Client) setGroup(ctx context.Context, g GroupConfig, attributes map[string]string) error {
	if err := wire.ValidateGroup(g.Name); err != nil {
		return invalid("%w", err)
	}
	rt, err := a.runtime()
	if err != nil {
		return err
	}
	brokers, err := clusterBrokers(ctx, rt, g.Cluster)
	if err != nil {
		return err
	}
	if p := g.LiteParent; p != nil && *p == "" {
		attributes[wire.AttrLiteParent] = ""
	} else if p != nil {
		attributes[wire.AttrLiteParent] = rt.Wrap(*p)
		if err := wire.ValidateTopic(rt.Wrap(*p)); err != nil {
			return invalid("the parent of group %s: %v", g.Name, err)
		}
	}
	if g.Exclusive != nil {
		attributes[wire.AttrLiteModel] = map[bool]string{true: wire.LiteExclusive}[*g.Exclusive]
	}
	name := rt.Wrap(g.Name)
	onlyCreates := len(attributes) == 0 && g == GroupConfig{Name: g.Name, Cluster: g.Cluster}
	initial := run.OnceValue(func() wire.SubscriptionGroup { return initialGroup(ctx, rt, brokers, name) })
	defer a.bindings.Clear()
	_, err = onMasters(ctx, rt, "setting group "+g.Name, brokers, func(ctx context.Context, _, addr string) ([]struct{}, error) {
		cfg, found, err := groupAt(ctx, rt, addr, name)
		if err != nil {
			return nil, err
		}
		if found && onlyCreates {
			return nil, nil
		}
		if !found {
			cfg = initial()
		}
		attributes, keptOrder := attributes, keepsOrder(cfg, nil)
		if !found {
			attributes = overlaid(cfg.Attributes, attributes)
			cfg.Attributes = nil // This broker has none of them yet.
		}
		g.apply(&cfg)
		if ordered := keepsOrder(cfg, attributes); g.MaxRetries == nil && ordered != keptOrder {
			cfg.AdaptRetries(ordered)
		}
		cfg.Attributes = signedChanges(cfg.Attributes, attributes)
		if len(cfg.Attributes) > 0 && rt.Lacks(addr, release.GroupAttributes) {
			return nil, fmt.Errorf("%w: the broker has no attributes of groups; lite topics need Apache RocketMQ 5.5", rocketmq.ErrUnsupported)
		}
		if cfg.ConsumeMessageOrderly && rt.Lacks(addr, release.POP) {
			a.h.Logger.Warn("brokers of 4.x do not store that a group is ordered; consumer.Ordered does not need it", "group", g.Name)
		}
		_, err = request(ctx, rt, addr, &wire.Command{Code: wire.ReqUpdateAndCreateSubscriptiongroup, Body: cfg.AppendJSON(nil)})
		err = explainAttributes(err, attributes)
		if err == nil && len(cfg.Attributes) > 0 {
			if cfg, _, err = groupAt(ctx, rt, addr, name); err == nil && len(signedChanges(cfg.Attributes, attributes)) > 0 {
				err = fmt.Errorf("%w: the broker has ignored the attributes of the group; lite topics need Apache RocketMQ 5.5", rocketmq.ErrUnsupported)
			}
		}
		if err == nil && attributes[wire.AttrLiteParent] != "" {
			err = createDeadLetters(ctx, rt, addr, name)
		}
		return nil, err
	})
	return err
}

// initialGroup returns the settings for a broker that lacks a group: the group's settings at another broker, or the
// defaults. It ignores brokers that fail, because the caller writes to the same brokers and reports them then.
func initialGroup(ctx context.Context, rt *client.Runtime, brokers brokerSet, name string) wire.SubscriptionGroup {
	existing, _ := gather(ctx, "describing group "+name, brokers, func(ctx context.Context, _, addr string) ([]wire.SubscriptionGroup, error) {
		g, found, err := groupAt(ctx, rt, addr, name)
		if !found {
			return nil, err
		}
		return []wire.SubscriptionGroup{g}, nil
	})
	if len(existing) == 0 {
		return wire.NewSubscriptionGroup(name)
	}
	return existing[0]
}

// overlaid returns a copy of base in which changes replace the attributes with the same keys.
func overlaid(base, changes map[string]string) map[string]string {
	all := map[string]string{}
	maps.Copy(all, base)
	maps.Copy(all, changes)
	return all
}

// createDeadLetters creates the dead-letter topic of a group as a broker would. Over gRPC, members that follow lite
// topics send to it themselves.
func createDeadLetters(ctx context.Context, rt *client.Runtime, addr, group string) error {
	cfg := wire.NewTopicConfig(wire.DLQTopic(group))
	_, found, err := topicAt(ctx, rt, addr, cfg.Name)
	if err == nil && !found {
		cfg.ReadQueues, cfg.WriteQueues = 1, 1
		err = putTopic(ctx, rt, addr, cfg, nil)
	}
	if err != nil {
		return fmt.Errorf("the group is set, but creating topic %s has failed: %w", cfg.Name, err)
	}
	return nil
}

// keepsOrder reports whether a group is ordered or follows lite topics, once changes are made to its attributes.
func keepsOrder(cfg wire.SubscriptionGroup, changes map[string]string) bool {
	return cfg.ConsumeMessageOrderly || overlaid(cfg.Attributes, changes)[wire.AttrLiteParent] != ""
}

func (g GroupConfig) apply(cfg *wire.SubscriptionGroup) {
	if g.Enabled != nil {
		cfg.ConsumeEnable = *g.Enabled
	}
	if g.Broadcasting != nil {
		cfg.ConsumeBroadcastEnable = *g.Broadcasting
	}
	if g.Ordered != nil {
		cfg.ConsumeMessageOrderly = *g.Ordered
	}
	if g.MaxRetries != nil {
		cfg.RetryMaxTimes = int32(*g.MaxRetries)
	}
}

// signedChanges returns the attributes as a request has them: +key for those to set, and -key for those to remove.
func signedChanges(has, want map[string]string) (changes map[string]string) {
	for change := range strings.SplitSeq(attributeChanges(has, want), ",") {
		if key, value, _ := strings.Cut(change, "="); key != "" {
			if changes == nil {
				changes = make(map[string]string)
			}
			changes[key] = value
		}
	}
	return changes
}

// DeleteGroup deletes a consumer group with its offsets, retries and dead letters. It fails
// while members are online, because they would create the group again. Brokers do not list those that follow lite
// topics, so such a group is [rocketmq.ErrUnsupported] until [Client.SetGroup] has removed its LiteParent.
//
// Retries that are not due yet remain. A new group with the same name receives them. The same
// holds for a retry topic of POP that another group may use too. DeleteGroup also keeps one that the
// user may not see or that the name servers do not list yet, and logs that. If the group's own retry
// topic is also the one for POP of another group, it stays. Brokers before 4.9 keep the offsets, which is logged, too.
//
// After an error, some of its topics may be gone. The error names them, and the call can be repeated.
func (a *Client) DeleteGroup(ctx context.Context, name string) error {
	rt, brokers, err := a.groupBrokers(ctx, name)
	if err != nil {
		return err
	}
	if err := a.checkDeletable(ctx, name); err != nil {
		return err
	}
	// The group goes last, so that the call can be repeated after an error.
	retries, err := a.popRetryTopics(ctx, name)
	if err != nil {
		return flatten(err)
	}
	if shared, err := a.sharesRetryTopic(ctx, rt, name); err != nil {
		return flatten(err)
	} else if !shared {
		retries = append(retries, wire.RetryTopic(name))
	}
	// The first two need permissions of their own. A user who lacks them must not destroy the retries.
	var deleted []string
	for _, topic := range append([]string{wire.DiscardTopic(name), wire.DLQTopic(name)}, retries...) {
		if topic == wire.DiscardTopic(name) && wire.ValidateTopic(rt.Wrap(topic)) != nil {
			continue // too long to exist
		}
		if err := a.DeleteTopic(ctx, topic); err == nil {
			deleted = append(deleted, topic)
		} else if !errors.Is(err, rocketmq.ErrNotFound) {
			return withDeleted(flatten(err), deleted)
		}
	}
	_, err = onMasters(ctx, rt, "deleting group "+name, brokers, func(ctx context.Context, broker, addr string) ([]struct{}, error) {
		err := call(ctx, rt, addr, wire.ReqDeleteSubscriptiongroup, &wire.DeleteGroupRequest{Group: rt.Wrap(name), CleanOffset: true}, nil)
		if err == nil && rt.Lacks(addr, release.DeletesOffsets) {
			a.h.Logger.Error("the broker keeps the offsets, and a new group of this name continues at them; reset it before its start",
				"group", name, "broker", broker, "fixed_in", release.DeletesOffsets.Since())
		}
		return nil, err
	})
	return withDeleted(err, deleted)
}

func withDeleted(err error, topics []string) error {
	if err == nil || len(topics) == 0 {
		return err
	}
	return fmt.Errorf("%w; these topics of the group are deleted: %s", err, strings.Join(topics, ", "))
}

// popRetryTopics returns the retry topics of POP that belong to a group alone. Their names are
// ambiguous: %RETRY%a_b is also the retry topic of group a_b.
func (a *Client) popRetryTopics(ctx context.Context, group string) (own []string, err error) {
	lag, err := a.Lag(ctx, group)
	if err != nil {
		return nil, err
	}
	kept := func(topic string, err error) {
		a.h.Logger.Error("keeping a retry topic of POP; a new group of this name receives its messages", "group", group, "topic", topic, "err", err)
	}
	for _, q := range slices.CompactFunc(lag.Queues, func(a, b QueueLag) bool { return a.Queue.Topic == b.Queue.Topic }) {
		topic := q.Queue.Topic
		if wire.PopNormalTopic(group, topic) == topic {
			continue
		}
		readers, err := a.TopicGroups(ctx, topic)
		if errors.Is(err, rocketmq.ErrNotFound) { // Apache's brokers register a new one up to 30 s late
			kept(topic, err)
			continue
		}
		if slices.ContainsFunc(readers, func(g string) bool { return g != group }) {
			continue
		}
		if err == nil {
			_, err = a.Group(ctx, strings.TrimPrefix(topic, wire.RetryPrefix))
		}
		switch {
		case errors.Is(err, rocketmq.ErrNotFound), errors.Is(err, rocketmq.ErrInvalidOption):
			own = append(own, topic)
		case errors.Is(err, rocketmq.ErrNoPermission):
			kept(topic, err)
		case err != nil:
			return nil, err
		default: // brokers also create such a group when the topic is read or written
			kept(topic, fmt.Errorf("it is also the retry topic of group %s; delete that if no service uses it", wire.GroupOfRetryTopic(topic)))
		}
	}
	return own, nil
}

// sharesRetryTopic reports whether the retry topic of a group a_b has the retries of a group a that
// pops topic b. Apache's brokers create such a group when something is sent to that topic.
func (a *Client) sharesRetryTopic(ctx context.Context, rt *client.Runtime, group string) (bool, error) {
	if !strings.Contains(group, "_") {
		return false, nil
	}
	readers := func(topic string) ([]string, error) {
		groups, err := a.TopicGroups(ctx, topic)
		if errors.Is(err, rocketmq.ErrNotFound) || errors.Is(err, rocketmq.ErrTopicNotFound) || errors.Is(err, rocketmq.ErrInvalidOption) {
			return nil, nil
		}
		return groups, unlessDenied(err)
	}
	ofRetries, err := readers(wire.RetryTopic(group))
	for i := 1; i < len(group)-1 && err == nil; i++ {
		if group[i] != '_' {
			continue
		}
		other, topic := group[:i], rt.Unwrap(group[i+1:])
		if slices.Contains(ofRetries, other) {
			return true, nil
		}
		if !slices.Contains(ofRetries, group) { // the other group has no offset there until its next POP
			var ofTopic []string
			if ofTopic, err = readers(topic); slices.Contains(ofTopic, other) {
				return true, nil
			}
		}
	}
	return false, err
}

func (a *Client) checkDeletable(ctx context.Context, group string) error {
	if wire.IsBuiltinGroup(group) {
		return invalid("group %s belongs to the system", group)
	}
	if _, err := a.Group(ctx, group); err != nil {
		return flatten(err)
	}
	online, err := a.Connections(ctx, group)
	switch lite, ok := errors.AsType[liteError](err); {
	case ok:
		return fmt.Errorf("%w; stop them, and first run: rmq group update %s --lite-topics-of ''", lite, group)
	case len(online) > 0:
		return fmt.Errorf("group %s is in use by %s: stop its consumers first", group, online[0].ClientID)
	case errors.Is(err, rocketmq.ErrNotFound):
		return nil
	}
	return flatten(err)
}
