package testbroker

import (
	"cmp"
	"errors"
	"fmt"
	"math"

	"github.com/gorocketmq/rocketmq"
	brokerconfig "github.com/gorocketmq/rocketmq/internal/broker/config"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/topology"
)

// Declare creates the topics and groups of a plan, as [topology.Plan.Create] would. If the plan names a cluster, the
// brokers get that name in place of DefaultCluster. Several plans must not name different clusters.
func Declare(plan topology.Plan) Option {
	return func(c *config) {
		c.planMistakes = errors.Join(c.planMistakes, plan.Validate(), c.nameCluster(plan.Cluster))
		for _, t := range plan.Topics {
			typ := cmp.Or(TopicType(t.Type), TypeNormal)
			c.topics = append(c.topics, topic{name: t.Name, queues: cmp.Or(t.Queues, 8), typ: &typ, typeOptional: typ != TypePriority && typ != TypeLite})
		}
		c.declaredGroups = append(c.declaredGroups, plan.Groups...)
		for _, g := range plan.Groups {
			c.group(g.Name).ConsumeMessageOrderly = false
			if g.Ordered {
				OrderedGroup(g.Name)(c)
			}
			if g.MaxRetries != nil {
				c.group(g.Name).RetryMaxTimes = int32(min(*g.MaxRetries, math.MaxInt32))
				c.retriesGiven = append(c.retriesGiven, g.Name)
			}
			if g.LiteParent != "" {
				c.declareLiteGroup(g)
			}
		}
	}
}

func (c *config) declareLiteGroup(g topology.Group) {
	c.topics = append(c.topics, topic{name: wire.DLQTopic(g.Name), queues: 1}) // as admin.Client.SetGroup does
	attributes := map[string]string{wire.AttrLiteParent: g.LiteParent}
	if g.Exclusive {
		attributes[wire.AttrLiteModel] = wire.LiteExclusive
	}
	c.orderedGroup(g.Name).Attributes = attributes
}

// startGroups gives the groups of plans their offsets at a master.
func (n *node) startGroups(groups []topology.Group) {
	b := n.broker()
	if b == nil || b.Role() == brokerconfig.Slave {
		return
	}
	for _, g := range groups {
		for _, topic := range g.Topics {
			b.StartGroup(g.Name, topic)
		}
	}
}

func (c *config) nameCluster(name string) error {
	if name != "" && c.cluster != "" && name != c.cluster {
		return fmt.Errorf("%w: testbroker: Declare: the plans name the clusters %s and %s, but there is only one", rocketmq.ErrInvalidOption, c.cluster, name)
	}
	c.cluster = cmp.Or(c.cluster, name)
	return nil
}

// clusterName returns the brokerClusterName of all brokers.
func (c *config) clusterName() string { return cmp.Or(c.cluster, brokerconfig.Default().Cluster) }
