package consume

import (
	"context"
	"errors"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client/groupcheck"
	"github.com/gorocketmq/rocketmq/internal/sdk/pop"
	"github.com/gorocketmq/rocketmq/internal/wire"
	"github.com/gorocketmq/rocketmq/rebalance"
)

// A POP consumer has two kinds of source. Each subscribed topic is a [poppedTopic]. The group's retry topic is
// divided and pulled, as in Java's client. It has dead letters that were sent again, and retries from before the
// group changed to POP.

// NewPop makes a consumer. It does no I/O and starts nothing.
func NewPop(cfg HandlerConfig, ordered bool) (*HandlerConsumer, error) {
	c, err := newSharingConsumer(cfg, role{consumeType: wire.ConsumePop, strategy: rebalance.Averagely().Name(), orderly: ordered})
	if err != nil {
		return nil, err
	}
	c.assemble = c.assemblePop
	return c, nil
}

var _ groupcheck.Popper = (*HandlerConsumer)(nil)

// PopSettings implements [groupcheck.Popper].
func (c *HandlerConsumer) PopSettings() (ordered bool, attempts int) {
	for _, s := range sourcesIn[*poppedTopic](&c.table, assigned) {
		if route := s.topic.route.Load(); route != nil {
			for _, broker := range route.BrokerNames() {
				attempts = max(attempts, s.src.Attempts(broker))
			}
		}
	}
	return c.role.orderly, attempts
}

// popped is the [ownership] of topics that all members receive from. Its methods may run for several topics at the same time.
type popped struct {
	c        *HandlerConsumer
	protocol pop.Protocol
	brokers  pop.Brokers
}

func (o *popped) assign(ctx context.Context, t *topic) (*assignment, error) {
	route, err := t.updateRoute(ctx)
	if err == nil {
		err = o.protocol.CheckRoute(t.name, route)
	}
	if err != nil {
		return nil, o.noteRefusal(err)
	}
	if o.c.names != nil {
		err = o.noteRefusal(o.c.names.SetRoute(ctx, route, o.protocol))
	}
	key := rocketmq.Queue{Topic: t.name, ID: int(wire.AnyQueue)}
	if s, ok := o.c.table.find(key, assigned).(*poppedTopic); ok {
		err = errors.Join(err, o.noteRefusal(s.start(ctx)))
	} else if pop.Refused(err) {
		return nil, err
	}
	return &assignment{queues: []rocketmq.Queue{key}}, err
}

// noteRefusal makes Run fail if the consumer has never been ready and err will not pass.
func (o *popped) noteRefusal(err error) error {
	if last, _ := o.c.LastRebalance(); last.IsZero() && (pop.Refused(err) || errors.Is(err, rocketmq.ErrUnsupported)) {
		o.c.reject(err)
	}
	return err
}

func (o *popped) acquire(ctx context.Context, all []gained) error {
	return forEach(ctx, all, func(ctx context.Context, g gained) error {
		return g.t.wrap(o.acquireTopic(ctx, g.t, g.queues[0]))
	})
}

func (o *popped) acquireTopic(ctx context.Context, t *topic, key rocketmq.Queue) error {
	s, err := newPoppedTopic(o, t, key)
	if err != nil {
		return err
	}
	if o.c.table.add(s); !o.c.assign(s) {
		s.stop(closed, 0)
		return s.close(ctx)
	}
	return o.noteRefusal(s.start(ctx))
}

// offsetsInitialized reports whether the brokers of all popped topics know where the group starts.
func (c *core) offsetsInitialized() bool {
	for _, s := range sourcesIn[*poppedTopic](&c.table, assigned) {
		if !s.src.OffsetsInitialized() {
			return false
		}
	}
	return true
}
