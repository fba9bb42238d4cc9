package pop

import (
	"context"
	"math"
	"time"

	"github.com/gorocketmq/rocketmq/internal/wire"
)

// limitKept is how long a group's limit of attempts is cached.
const limitKept = time.Minute

// limit is a broker's limit of attempts for the group.
type limit struct {
	attempts int
	asked    time.Time
}

// deliverable returns the messages that the application gets. Messages with another tag
// of the same hash are acknowledged in the background. Messages that cannot be read, or
// that have had all their attempts, go to the dead-letter topic. If that fails, they
// are delivered again. Messages that come from a dead-letter topic never go to one: their
// attempts are those of the group that gave them up. The user of a [Source] deals with bodies and
// attempts itself.
func (c *Consumer) deliverable(ctx context.Context, x *target, got []*Delivery) []*Delivery {
	var unwanted, dead []*Delivery
	keep := got[:0]
	for _, d := range got {
		if c.source && x.topic.tags.Match(d.Tag) {
			keep = append(keep, d)
			continue
		}
		body, err := c.inflate.Inflate(d.Body, d.sysFlag)
		switch {
		case !x.topic.tags.Match(d.Tag):
			unwanted = append(unwanted, d)
		case err != nil && wire.IsDLQTopic(x.topic.wireName):
			c.log.Error("cannot read a dead letter, skipping it", "message", d.MessageView, "err", err)
			unwanted = append(unwanted, d)
		case err != nil:
			c.log.Error("cannot read a message, sending it to the dead-letter topic", "message", d.MessageView, "err", err)
			dead = append(dead, d)
		case d.Attempt > 1 && !wire.IsDLQTopic(x.topic.wireName) && d.Attempt > c.attempts(ctx, x):
			c.log.Warn("message has had all its attempts, sending it to the dead-letter topic", "message", d.MessageView)
			dead = append(dead, d)
		default:
			d.Body = body
			keep = append(keep, d)
		}
	}
	if len(unwanted)+len(dead) > 0 {
		c.tasks.Go(func(ctx context.Context) {
			c.AckAll(ctx, unwanted)
			for _, d := range dead {
				if err := c.sendDeadLetter(ctx, d); err != nil {
					c.log.Warn("cannot store a dead letter, the message will be delivered again", "message", d.MessageView, "err", err)
				}
			}
		})
	}
	return keep
}

// attempts returns how many attempts a message has: the application's limit, or that of
// the group at the broker. If the broker does not answer, there is no limit for now.
func (c *Consumer) attempts(ctx context.Context, x *target) int {
	if c.cfg.MaxAttempts > 0 {
		return c.cfg.MaxAttempts
	}
	c.mu.Lock()
	known, addr := c.limits[x.broker], x.addr
	c.mu.Unlock()
	now := time.Now()
	if known.attempts > 0 && now.Sub(known.asked) < limitKept {
		return known.attempts
	}
	f, err := c.cfg.Runtime.Call(ctx, addr, &wire.Command{Code: wire.ReqGetSubscriptiongroupConfig, Ext: &wire.SubscriptionGroupRequest{Group: c.group}})
	var g wire.SubscriptionGroup
	if err == nil {
		g, err = wire.DecodeSubscriptionGroup(f.Body)
	}
	l := limit{int(g.RetryMaxTimes) + 1, now}
	if ctx.Err() != nil {
		return math.MaxInt
	}
	if err != nil {
		c.log.Debug("cannot get the limit of attempts", "broker", x.broker, "err", err)
		if l.attempts = known.attempts; l.attempts == 0 {
			l.attempts = math.MaxInt
		}
	}
	l.attempts = max(l.attempts, 1)
	c.mu.Lock()
	c.limits[x.broker] = l
	c.mu.Unlock()
	return l.attempts
}

// sendDeadLetter sends a message to the dead-letter topic of the group and then
// acknowledges it.
func (c *Consumer) sendDeadLetter(ctx context.Context, d *Delivery) error {
	addr, err := c.master(d.topic, d.Queue.Broker)
	if err != nil {
		return err
	}
	req := &wire.Command{Code: wire.ReqConsumerSendMsgBack, Ext: &wire.SendBackRequest{
		Offset: d.logOffset, Group: c.group, DelayLevel: -1, OriginMsgID: d.ID,
		OriginTopic: wire.PopTopic(d.handle.Retry, c.group, d.topic.wireName),
	}}
	if d.item != nil {
		req = d.copy(d.Attempt).DeadLetter()
	}
	if _, err := c.cfg.Runtime.Call(ctx, addr, req); err != nil {
		return err
	}
	return d.Ack(ctx)
}
