package pop

import (
	"cmp"
	"context"
	"math"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/internal/client"
	"github.com/gorocketmq/rocketmq/internal/wire"
)

// Brokers do not limit the attempts of popped messages. A member makes the dead letter: one with handlers when the
// last attempt fails, and a [Consumer] when the message comes once more.

// attemptsLeft returns how many attempts of a limit remain after a delivery. Deliveries that may have been lost
// in oversized responses do not count.
func (c *receiver) attemptsLeft(t *topic, v *rocketmq.MessageView, limit int) int {
	left := limit - v.Attempt
	c.mu.Lock()
	defer c.mu.Unlock()
	if x := t.target(v.Queue.Broker); x != nil {
		left += x.sizes.lost()
	}
	return left
}

// Attempts returns how many attempts the messages of a broker have.
func (s *Source) Attempts(broker string) int {
	return cmp.Or(s.c.cfg.MaxAttempts, s.c.limits.Known(broker), client.DefaultAttempts)
}

// OnLastAttempt reports whether a failure makes a message a dead letter.
func (s *Source) OnLastAttempt(v *rocketmq.MessageView) bool {
	return s.c.attemptsLeft(s.c.topics[0], v, s.Attempts(v.Queue.Broker)) <= 0
}

// PastLastAttempt reports whether a message has had all its attempts before this delivery. Like OnLastAttempt, it assumes the
// default for a limit that is unknown, because the message then only gets a last call.
func (s *Source) PastLastAttempt(v *rocketmq.MessageView) bool {
	return s.c.attemptsLeft(s.c.topics[0], v, s.Attempts(v.Queue.Broker)) < 0
}

// pastLastAttempt reports whether a message has had all its attempts before this delivery. While the
// group's limit is unknown, there is none.
func (c *Consumer) pastLastAttempt(ctx context.Context, x *target, d *Delivery) bool {
	if d.Attempt <= 1 {
		return false
	}
	limit := c.cfg.MaxAttempts
	if limit == 0 {
		limit = c.transport.groupAttempts(ctx, x)
	}
	return limit > 0 && c.attemptsLeft(x.topic, d.MessageView, limit) < 0
}

// deliveriesLeft returns how often the server would still deliver the message, whether or not a handler sees it.
func (d *Delivery) deliveriesLeft() int {
	if !d.c.traits.ServerMakesDeadLetters || d.item != nil {
		return math.MaxInt
	}
	return cmp.Or(d.c.limits.Known(d.Queue.Broker), math.MaxInt) - d.Attempt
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

// deliverable returns the messages that the application gets, with their bodies decompressed. Messages that cannot be
// read, or that have had all their attempts, become dead letters. Messages from a dead-letter topic never do:
// their attempts were made by the group that gave them up.
//
// It returns at most limit messages, and stops when their decompressed bodies fill half of the client's budget. The rest is kept for the next call.
func (c *Consumer) deliverable(ctx context.Context, x *target, got []*Delivery, limit int) []Opened {
	var skipped, dead []*Delivery
	keep := make([]Opened, 0, len(got))
	areDeadLetters := wire.IsDLQTopic(x.topic.wireName)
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
		switch {
		case err != nil && areDeadLetters:
			c.log.Error("cannot read a dead letter, skipping it", "message", d.MessageView, "err", err)
			skipped = append(skipped, d)
		case err != nil:
			c.log.Error("cannot read a message, sending it to the dead-letter topic", "message", d.MessageView, "err", err)
			dead = append(dead, d)
		case !areDeadLetters && c.pastLastAttempt(ctx, x, d):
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
