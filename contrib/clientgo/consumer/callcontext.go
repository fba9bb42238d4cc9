package consumer

import (
	"context"
	"sync"

	"github.com/apache/rocketmq-client-go/v2/primitive"
)

// callContext is the context of one call of a push consumer. Most functions never read its values,
// so it allocates them at the first lookup.
type callContext struct {
	context.Context
	member *member
	msgs   []*primitive.MessageExt
	queue  *primitive.MessageQueue

	// The function may change the one that belongs to its kind of consumer.
	concurrently primitive.ConsumeConcurrentlyContext
	orderly      *primitive.ConsumeOrderlyContext

	once   sync.Once
	values context.Context
}

func (m *member) newCallContext(msgs []*primitive.MessageExt) *callContext {
	c := &callContext{Context: context.Background(), member: m, msgs: msgs, queue: msgs[0].Queue}
	if m.opts.ordered {
		c.orderly = primitive.NewConsumeOrderlyContext()
		c.orderly.MQ = *c.queue
	} else {
		c.concurrently = *primitive.NewConsumeConcurrentlyContext()
		c.concurrently.MQ = *c.queue
	}
	return c
}

// Value implements [context.Context].
func (c *callContext) Value(key any) any {
	c.once.Do(func() {
		ctx, _ := c.member.describe(c.Context, primitive.ConsumerPush, c.msgs, c.queue)
		if c.orderly != nil {
			c.values = primitive.WithOrderlyCtx(ctx, c.orderly)
		} else {
			c.values = primitive.WithConcurrentlyCtx(ctx, &c.concurrently)
		}
	})
	return c.values.Value(key)
}

// String keeps a program that prints its context from reading the fields.
func (c *callContext) String() string { return "context of a call of group " + c.member.group }
