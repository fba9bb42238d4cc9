package topology

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/release"
)

// Check compares the cluster with the plan, and changes nothing. The error lists all differences with their commands. It also
// fails if the cluster does not respond. If only some brokers fail, they are not checked, so that a service can start meanwhile.
//
// A group must be enabled, and exist at each broker that has a topic of the plan, even if brokers would create it. A topic
// must have no queue that producers can write and consumers cannot read. What a proxy or access control hides is no error,
// so log the report. If no broker of [Plan.Cluster] is registered, the error is [rocketmq.ErrUnavailable].
func (p Plan) Check(ctx context.Context, c *rocketmq.Client) (Report, error) {
	return p.compare(ctx, c, false)
}

// Create is like [Plan.Check], but first creates the topics and groups that do not exist. It changes none that do, because even
// adding a queue moves sharding keys. A broker that lacks a group gets the settings that the group has at the other brokers.
// A group gets its first offsets in its [Group.Topics]. Creating needs the name servers, and the permissions of an operator.
func (p Plan) Create(ctx context.Context, c *rocketmq.Client) (Report, error) {
	return p.compare(ctx, c, true)
}

type comparison struct {
	admin    *admin.Client
	creates  bool
	scope    scope
	servers  func() ([]admin.Server, error) // asks the brokers once
	groups   func() ([]admin.Group, error)  // likewise; asking for a single group can create it
	brokers  map[string]bool                // that have a topic of the plan
	report   Report
	failures []error
}

func (p Plan) compare(ctx context.Context, client *rocketmq.Client, creates bool) (Report, error) {
	if err := p.Validate(); err != nil {
		return Report{NotChecked: []string{"the plan: it has mistakes"}}, err
	}
	c := &comparison{admin: admin.New(client), creates: creates, brokers: map[string]bool{}}
	c.groups = sync.OnceValues(func() ([]admin.Group, error) { return c.admin.Groups(ctx) })
	c.servers = sync.OnceValues(func() ([]admin.Server, error) { return c.admin.Cluster(ctx) })
	if p.Cluster != "" {
		c.step(ctx, "cluster "+p.Cluster, func() (err error) {
			servers, err := c.servers()
			c.scope, err = newScope(p.Cluster, servers, err)
			return err
		})
	}
	for _, t := range p.Topics {
		c.step(ctx, "topic "+t.Name, func() error { return c.topic(ctx, t) })
	}
	for _, g := range p.Groups {
		c.step(ctx, "group "+g.Name, func() error { return c.group(ctx, g) })
		if creates && len(g.Topics) > 0 {
			c.step(ctx, "the offsets of group "+g.Name, func() error { return c.startGroup(ctx, g) })
		}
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

// missing creates something if it may, and otherwise reports it. where is empty, or begins with a space.
func (c *comparison) missing(subject, where, command string, create func() error) {
	if !c.creates {
		c.differs(command, "%s does not exist%s", subject, where)
	} else if err := create(); err != nil {
		c.differs(command, "%s could not be created%s: %v", subject, where, err)
	}
}

// isUntyped reports whether a broker is known to have neither types of topics nor FIFO groups.
func (c *comparison) isUntyped() bool {
	servers, _ := c.servers()
	return slices.ContainsFunc(servers, func(s admin.Server) bool {
		r, err := release.Parse(s.Version)
		return err == nil && c.scope.has(s.Broker) && !r.Has(release.TopicAttributes)
	})
}

// needsType reports whether the cluster has to store a type. Untyped brokers take all messages that they know.
func (c *comparison) needsType(t TopicType) bool { return t == Priority || t == Lite || !c.isUntyped() }
