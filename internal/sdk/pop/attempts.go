package pop

import (
	"cmp"
	"context"
	"math"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/sdk/retrypolicy"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// lostDeliveries returns how many deliveries of a broker's messages may have been lost in oversized responses.
func (c *receiver) lostDeliveries(t *topic, broker string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if x := t.target(broker); x != nil {
		return x.sizes.lost()
	}
	return 0
}

// Attempts returns how many attempts the messages of a broker have.
func (s *Source) Attempts(broker string) int {
	return cmp.Or(s.c.cfg.MaxAttempts, s.c.brokers.limits.Known(broker), client.DefaultAttempts)
}

// Limits returns the GroupAttempts and LostDeliveries of [retrypolicy.Facts] for the messages of a broker.
func (s *Source) Limits(broker string) (groupAttempts, lostDeliveries int) {
	return s.c.brokers.limits.Known(broker), s.c.lostDeliveries(s.c.topics[0], broker)
}

// decide returns what happens to a message that has been received. unreadable is why its body cannot be decompressed, or nil.
func (c *Consumer) decide(ctx context.Context, x *target, d *Delivery, unreadable error) retrypolicy.Kind {
	f := retrypolicy.Facts{
		Polled:      true,
		MaxAttempts: c.cfg.MaxAttempts,
		Cause:       retrypolicy.Redelivered,
		Attempt:     d.Attempt,
		DeadLetter:  wire.IsDLQTopic(x.topic.wireName),
		Popped:      true,
	}
	switch {
	case unreadable != nil:
		f.Cause = retrypolicy.Unreadable
	case d.Attempt <= 1:
		return retrypolicy.Deliver
	case f.MaxAttempts == 0 && !f.DeadLetter:
		f.GroupAttempts = c.transport.groupAttempts(ctx, x)
	}
	f.LostDeliveries = c.lostDeliveries(x.topic, d.Queue.Broker)
	return retrypolicy.Decide(f).Kind
}

// deliveriesLeft returns how often the server would still deliver the message, whether or not a handler sees it.
func (d *Delivery) deliveriesLeft() int {
	if !d.c.traits.ServerMakesDeadLetters || d.item != nil {
		return math.MaxInt
	}
	return cmp.Or(d.c.brokers.limits.Known(d.Queue.Broker), math.MaxInt) - d.Attempt
}

// IsLast reports whether the server would make a dead letter of the message if it were given back.
func (d *Delivery) IsLast() bool { return d.deliveriesLeft() <= 0 }

// DeadLetter moves the message to the dead letters, and so acknowledges it.
func (d *Delivery) DeadLetter(ctx context.Context) error { return d.c.transport.deadLetter(ctx, d) }

// Opened is a message for the application. Only View has a decompressed body, because the deliveries of a response
// share their memory, and would keep all bodies until the last message is done.
type Opened struct {
	View     *rocketmq.MessageView
	Delivery *Delivery
}

// deliverable returns the messages that the application gets, with their bodies decompressed. It leaves out those
// that cannot be read or have had all their attempts, because brokers do not limit the attempts of popped messages.
//
// It returns at most limit messages, and stops when their decompressed bodies fill half of the client's budget. The rest is kept for the next call.
func (c *Consumer) deliverable(ctx context.Context, x *target, got []*Delivery, limit int) []Opened {
	var skipped, dead []*Delivery
	keep := make([]Opened, 0, len(got))
	inflated, room := int64(0), c.cfg.Runtime.Budget().Limit()/2
	for i, d := range got {
		body, large, err := c.inflate.InflateUsual(d.Body, d.sysFlag)
		full := inflated > 0 && inflated+int64(large) > room
		if full || len(keep) == limit {
			c.keepSurplus(x, got[i:])
			break
		}
		if large > 0 {
			body, err = c.inflate.InflateLarge(d.Body, d.sysFlag, large)
		}
		switch next := c.decide(ctx, x, d, err); {
		case next == retrypolicy.Drop:
			c.log.Error("cannot read a dead letter, skipping it", "message", d.MessageView, "err", err)
			skipped = append(skipped, d)
		case next == retrypolicy.DeadLetter && err != nil:
			c.log.Error("cannot read a message, sending it to the dead-letter topic", "message", d.MessageView, "err", err)
			dead = append(dead, d)
		case next == retrypolicy.DeadLetter:
			c.log.Warn("message has had all its attempts, sending it to the dead-letter topic", "message", d.MessageView)
			dead = append(dead, d)
		default:
			v := d.MessageView
			if d.sysFlag&wire.SysCompressed != 0 {
				v = new(*v)
				v.Body = body
				inflated += int64(cap(body))
			}
			keep = append(keep, Opened{v, d})
		}
	}
	c.discard(skipped)
	if len(dead) > 0 {
		c.tasks.Go(func(ctx context.Context) {
			for _, d := range dead {
				if err := d.DeadLetter(ctx); err != nil {
					c.log.Warn("cannot move a message to the dead letters, it will be delivered again", "message", d.MessageView, "err", err)
				}
			}
		})
	}
	return keep
}
