package topology

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/release"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Check compares the cluster with the plan, and changes nothing. The error lists all differences with their commands. It also
// fails if the cluster does not respond. If only some brokers fail, they are not checked, so that a service can start meanwhile.
//
// A missing group is a difference even if brokers would create it. What a proxy or access control hides is no error, so
// log the report.
func (p Plan) Check(ctx context.Context, c *rocketmq.Client) (Report, error) {
	return p.compare(ctx, c, false)
}

// Create is like [Plan.Check], but first creates the topics and groups that do not exist. It changes none that do, because even
// adding a queue moves sharding keys. Creating needs the name servers, and the permissions of an operator.
func (p Plan) Create(ctx context.Context, c *rocketmq.Client) (Report, error) {
	return p.compare(ctx, c, true)
}

type comparison struct {
	admin     *admin.Client
	creates   bool
	isUntyped func() bool                   // asks the brokers once
	groups    func() ([]admin.Group, error) // likewise; asking for a single group can create it
	brokers   map[string]bool               // that have a topic of the plan
	report    Report
	failures  []error
}

func (p Plan) compare(ctx context.Context, client *rocketmq.Client, creates bool) (Report, error) {
	if err := p.Validate(); err != nil {
		return Report{}, err
	}
	c := &comparison{admin: admin.New(client), creates: creates, brokers: map[string]bool{}}
	c.groups = sync.OnceValues(func() ([]admin.Group, error) { return c.admin.Groups(ctx) })
	c.isUntyped = sync.OnceValue(func() bool { return c.hasUntypedBroker(ctx) })
	for _, t := range p.Topics {
		c.step(ctx, "topic "+t.Name, func() error { return c.topic(ctx, t) })
	}
	for _, g := range p.Groups {
		c.step(ctx, "group "+g.Name, func() error { return c.group(ctx, g) })
	}
	if len(c.report.Differences) > 0 {
		c.failures = append(c.failures, fmt.Errorf("topology: the cluster differs from the plan:\n%s", c.report))
	}
	return c.report, errors.Join(c.failures...)
}

// step compares one subject, unless an earlier one has failed. Each further step might wait for the same server.
func (c *comparison) step(ctx context.Context, subject string, compare func() error) {
	if len(c.failures) > 0 {
		c.skip(subject, "an earlier request has failed")
		return
	}
	err := compare()
	if err == nil {
		return
	}
	denied, ok := errors.AsType[*rocketmq.AccessError](err)
	partial, isPartial := errors.AsType[*admin.PartialError](err)
	switch {
	case isPartial && len(partial.Succeeded) > 0 && ctx.Err() == nil:
		c.skip(subject, partial.Error())
	case errors.Is(err, rocketmq.ErrUnsupported):
		c.skip("the settings of "+subject, "a proxy does not show them")
	case ok && denied.Authenticated:
		c.skip("the settings of "+subject, "the user may not read them")
	default:
		c.skip(subject, "a request has failed")
		c.failures = append(c.failures, fmt.Errorf("topology: %s: %w", subject, err))
	}
}

func (c *comparison) skip(subject, why string) {
	c.report.NotChecked = append(c.report.NotChecked, subject+": "+why)
}

func (c *comparison) differs(command, format string, args ...any) {
	c.report.Differences = append(c.report.Differences, Difference{fmt.Sprintf(format, args...), command})
}

// missing creates something if it may, and otherwise reports it.
func (c *comparison) missing(subject, command string, create func() error) {
	if !c.creates {
		c.differs(command, "%s does not exist", subject)
	} else if err := create(); err != nil {
		c.differs(command, "%s could not be created: %v", subject, err)
	}
}

// hasUntypedBroker reports whether a broker is known to have neither types of topics nor FIFO groups.
func (c *comparison) hasUntypedBroker(ctx context.Context) bool {
	servers, _ := c.admin.Cluster(ctx)
	return slices.ContainsFunc(servers, func(s admin.Server) bool {
		r, err := release.Parse(s.Version)
		return err == nil && !r.Has(release.TopicAttributes)
	})
}

// needsType reports whether the cluster has to store a type. Untyped brokers take all messages that they know.
func (c *comparison) needsType(t TopicType) bool { return t == Priority || t == Lite || !c.isUntyped() }

func typeFlag(t TopicType) string { return "--type " + strings.ToLower(string(t)) }

func (c *comparison) topic(ctx context.Context, want Topic) error {
	want.Type = cmp.Or(want.Type, Normal)
	_, err := c.admin.Route(ctx, want.Name)
	if errors.Is(err, rocketmq.ErrTopicNotFound) && !errors.Is(err, admin.ErrBrokerMissing) {
		c.missingTopic(ctx, want)
		return nil
	}
	if err != nil {
		return err
	}
	got, err := c.admin.Topic(ctx, want.Name)
	for _, b := range got.Brokers {
		c.brokers[b.Broker] = true
	}
	for _, b := range got.Brokers {
		has := cmp.Or(TopicType(b.Attributes[wire.AttrMessageType]), Normal)
		if has != want.Type && has != Mixed && c.needsType(want.Type) {
			c.differs(command("topic update", want.Name, typeFlag(want.Type)), "topic %s has the type %s at %s, not %s", want.Name, has, b.Broker, want.Type)
			break
		}
	}
	for _, b := range got.Brokers {
		if has := min(b.ReadQueues, b.WriteQueues); has < want.Queues {
			// Unlike "topic update", this removes no queue at another broker.
			c.differs(command("topic create", want.Name, fmt.Sprint("--queues ", want.Queues)), "topic %s has %d queues at %s, not %d", want.Name, has, b.Broker, want.Queues)
			break
		}
	}
	return err
}

func (c *comparison) missingTopic(ctx context.Context, want Topic) {
	config := admin.TopicConfig{Name: want.Name, Queues: want.Queues}
	var flags []string
	if c.needsType(want.Type) {
		config.Attributes = map[string]string{wire.AttrMessageType: string(want.Type)}
		flags = append(flags, typeFlag(want.Type))
	}
	if want.Queues > 0 {
		flags = append(flags, fmt.Sprint("--queues ", want.Queues))
	}
	c.missing("topic "+want.Name, command("topic create", want.Name, flags...), func() error { return c.admin.CreateTopic(ctx, config) })
}
