package testbroker

import (
	"cmp"
	"errors"

	"github.com/gorocketmq/rocketmq/topology"
)

// Declare creates the topics and groups of a plan, as [topology.Plan.Create] would.
func Declare(plan topology.Plan) Option {
	return func(c *config) {
		c.planMistakes = errors.Join(c.planMistakes, plan.Validate())
		for _, t := range plan.Topics {
			typ := cmp.Or(TopicType(t.Type), TypeNormal)
			c.topics = append(c.topics, topic{name: t.Name, queues: cmp.Or(t.Queues, 8), typ: &typ, typeOptional: typ != TypePriority && typ != TypeLite})
		}
		for _, g := range plan.Groups {
			c.group(g.Name).ConsumeMessageOrderly = g.Ordered
			if g.MaxRetries != nil {
				GroupMaxRetries(g.Name, *g.MaxRetries)(c)
			}
			if g.LiteParent != "" {
				LiteGroup(g.Name, g.LiteParent)(c)
			}
		}
	}
}
