package consume

import (
	"context"
	"fmt"
	"slices"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/filter"
	"github.com/gorocketmq/rocketmq/internal/sdk/pop"
	"github.com/gorocketmq/rocketmq/rebalance"
)

// A consumer with handlers learns its protocol when it runs. Only then does it get the parts that depend on the protocol.
//
//	            remoting            gRPC with remoting   gRPC
//	Push        pulls, retries      pulls, retries       pops
//	Pop         pops, retries       pops, retries        pops
//	Streams     pops                pops                 pops
//	Broadcast   pulls               pulls                refused
//
// "retries" means that it pulls the group's retry topic. gRPC does not tell the original topics of those messages.

// ErrPulls is the error of a consumer that has to pull, at a gRPC port.
var ErrPulls = client.NotOverGRPC("pulling", "use consumer.Simple")

// chooseProtocol finds out the protocol, and assembles the consumer for it.
func (c *HandlerConsumer) chooseProtocol(ctx context.Context) error {
	p, err := pop.ChooseProtocol(ctx, c.cfg.Runtime, c.hc.Unsupported)
	if err != nil {
		return err
	}
	c.tuning.Lock()
	defer c.tuning.Unlock()
	return c.assemble(p)
}

func (c *HandlerConsumer) assemblePush(p pop.Protocol, strategy rebalance.Strategy) error {
	if p == pop.GRPC {
		return c.assemblePop(p)
	}
	c.ownership = c.divideQueues(strategy)
	c.afterPop = append(c.afterPop, c.findPopRetries)
	if c.role.orderly {
		c.afterPop = append(c.afterPop, c.watchPoppers)
	}
	return c.pullRetries(c.ownership)
}

func (c *HandlerConsumer) assemblePop(p pop.Protocol) error {
	c.ownership = &popped{c: c, protocol: p}
	switch p {
	case pop.Remoting:
		return c.pullRetries(c.divideQueues(rebalance.Averagely()))
	case pop.GRPCWithRemoting:
		return c.pullRetries(c.divideQueues(amongPullers{rebalance.Averagely(), c.Group()}))
	}
	return nil
}

// amongPullers is a strategy that leaves out the gRPC sessions, which Apache's proxy lists as members, too.
type amongPullers struct {
	rebalance.Strategy
	group string // on the wire
}

// Allocate implements [rebalance.Strategy]. Only members that are listed twice are known to pull.
func (s amongPullers) Allocate(in rebalance.Input) ([]rocketmq.Queue, error) {
	hasSession := make(map[string]bool)
	for _, id := range in.Members {
		if owner, ok := client.SessionOwner(id, s.group); ok {
			hasSession[owner] = true
		}
	}
	if len(hasSession) > 0 {
		in.Members = slices.DeleteFunc(in.Members, func(id string) bool { return id != in.Self && !hasSession[id] })
	}
	return s.Strategy.Allocate(in)
}

// checkSubscription returns an error if the consumer cannot read a topic with this route.
func (t *topic) checkSubscription(ctx context.Context, route *client.Route) error {
	if route.GRPC {
		if _, pops := t.ownership().(*popped); !pops {
			return ErrPulls
		}
		return nil // the first poll checks the filter
	}
	if string(t.exprType) != filter.TypeSQL {
		return nil
	}
	if err := t.checkFilter(ctx); err != nil {
		return fmt.Errorf("subscription of topic %q: %w", t.name, err)
	}
	return nil
}

// sendersChooseQueues reports whether a send to the topic may name its queue. The topic has a route.
func (t *topic) sendersChooseQueues() bool { return !t.route.Load().GRPC }
