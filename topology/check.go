package topology

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/base/run"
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

const (
	// parallelSubjects is how many topics or groups are compared at a time.
	parallelSubjects = 64
	// parallelChanges is how many are created at a time. Apache's brokers store them one after the other, and the
	// last must not wait for longer than the request timeout.
	parallelChanges = 16
)

// A comparison has the findings about the whole plan, or about one of its subjects.
type comparison struct {
	admin    *admin.Client
	creates  bool
	scope    scope
	servers  func() ([]admin.Server, error) // asks the brokers once
	groups   func() ([]admin.Group, error)  // likewise; asking for a single group can create it
	changing *semaphore.Weighted            // see parallelChanges
	failed   *atomic.Bool                   // a step of any subject has failed

	brokers  map[string]bool // that have a topic of the plan
	report   Report
	failures []error
}

func (p Plan) compare(ctx context.Context, client *rocketmq.Client, creates bool) (Report, error) {
	if err := p.Validate(); err != nil {
		return Report{NotChecked: []string{"the plan: it has mistakes"}}, err
	}
	c := &comparison{
		admin: admin.New(client), creates: creates, brokers: map[string]bool{},
		changing: semaphore.NewWeighted(parallelChanges), failed: new(atomic.Bool),
	}
	c.groups = run.OnceValues(func() ([]admin.Group, error) { return c.admin.Groups(ctx) })
	c.servers = run.OnceValues(func() ([]admin.Server, error) { return c.admin.Cluster(ctx) })
	if p.Cluster != "" {
		c.step(ctx, "cluster "+p.Cluster, func() (err error) {
			servers, err := c.servers()
			c.scope, err = newScope(p.Cluster, servers, err)
			return err
		})
	}
	compareAll(ctx, c, p.Topics, func(c *comparison, t Topic) {
		c.step(ctx, "topic "+t.Name, func() error { return c.topic(ctx, t) })
	})
	compareAll(ctx, c, p.Groups, func(c *comparison, g Group) {
		c.step(ctx, "group "+g.Name, func() error { return c.group(ctx, g) })
		if creates && len(g.Topics) > 0 {
			c.step(ctx, "the offsets of group "+g.Name, func() error { return c.startGroup(ctx, g) })
		}
	})
	if len(c.report.Differences) > 0 {
		c.failures = append(c.failures, fmt.Errorf("topology: the cluster differs from the plan:\n%s", c.report))
	}
	return c.report, errors.Join(c.failures...)
}

// compareAll compares subjects at the same time, and adds the findings to c in their order. The first goes ahead, so
// that a cluster that does not respond causes only one error.
func compareAll[S any](ctx context.Context, c *comparison, subjects []S, compare func(*comparison, S)) {
	type part struct {
		comparison
		subject S
	}
	parts := make([]*part, len(subjects))
	for i, subject := range subjects {
		parts[i] = &part{*c, subject}
		parts[i].brokers, parts[i].report, parts[i].failures = maps.Clone(c.brokers), Report{}, nil
	}
	first := min(len(parts), 1)
	for _, some := range [][]*part{parts[:first], parts[first:]} {
		run.EachLimited(ctx, parallelSubjects, some, func(_ context.Context, p *part) error {
			compare(&p.comparison, p.subject)
			return nil
		})
	}
	for _, p := range parts {
		maps.Copy(c.brokers, p.brokers)
		c.report.Differences = append(c.report.Differences, p.report.Differences...)
		c.report.NotChecked = append(c.report.NotChecked, p.report.NotChecked...)
		c.failures = append(c.failures, p.failures...)
	}
}

// step compares one subject, unless an earlier one has failed. Each further step might wait for the same server.
func (c *comparison) step(ctx context.Context, subject string, compare func() error) {
	if c.failed.Load() {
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
		c.failed.Store(true)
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
func (c *comparison) missing(ctx context.Context, subject, where, command string, create func() error) {
	if !c.creates {
		c.differs(command, "%s does not exist%s", subject, where)
		return
	}
	err := c.changing.Acquire(ctx, 1)
	if err == nil {
		defer c.changing.Release(1)
		err = create()
	}
	if err != nil {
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
