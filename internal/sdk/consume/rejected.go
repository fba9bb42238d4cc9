package consume

import (
	"errors"
	"fmt"
	"slices"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// A consumer that access control rejects before its first complete rebalance reports that, like a
// missing topic. So does one that gets no queue because its group does not exist and brokers create
// none, or that needs something which the proxy lacks. Later rejections are retried, because credentials and permissions may be changing.

// noteRejection passes the error of a heartbeat or rebalance to Run, Ready or Poll if it keeps the
// consumer from starting.
func (c *core) noteRejection(err error) {
	var refusal *rocketmq.BrokerError
	var denied *rocketmq.AccessError
	if last, _ := c.LastRebalance(); !last.IsZero() || !errors.As(err, &refusal) {
		return
	}
	if unknownGroup(refusal) && len(c.sources()) == 0 {
		c.reject(c.missingGroupError(refusal))
	}
	if refusal.Code == rocketmq.CodeNotSupported && c.cfg.Runtime.IsProxy(refusal.Addr) {
		c.reject(refusal)
	}
	if !errors.As(refusal, &denied) {
		return
	}
	// A heartbeat is also for the client's other consumers, and goes to slaves, which learn of new users later.
	concerned := slices.ContainsFunc(c.topics.all(), func(t *topic) bool {
		own := !denied.Authenticated || denied.Resource == "Group:"+string(c.groupWire) || denied.Resource == "Topic:"+t.wireName
		return own && t.hasMasterAt(refusal.Addr)
	})
	if concerned {
		c.reject(refusal)
	}
}

func (c *core) reject(err error) {
	select {
	case c.rebalancer.rejected <- err:
	default:
	}
}

func (t *topic) hasMasterAt(addr string) bool {
	if r := t.route.Load(); r != nil {
		for broker := range r.Brokers {
			if r.MasterOf(broker) == addr {
				return true
			}
		}
	}
	return false
}

// missingGroupError says why the broker has not created the group. The constructor accepts a name that is only
// too long with its namespace, because the limit differs between releases.
func (c *core) missingGroupError(refusal *rocketmq.BrokerError) error {
	if err := wire.ValidateGroup(string(c.groupWire)); err != nil {
		return fmt.Errorf("group %q does not exist, and its name with the namespace is invalid (%v): %w", c.cfg.Group, err, refusal)
	}
	return fmt.Errorf("group %q does not exist, and the broker does not create groups: %w", c.cfg.Group, refusal)
}
