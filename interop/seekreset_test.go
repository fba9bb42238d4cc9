package interop

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/consumer"
)

// An application seeks to repeat a message that has failed. It cannot know that an operator has reset the group
// meanwhile. With the least rights, Seek asks with pulls, which can bring the only announcement of the reset.
func TestSeekDoesNotUndoAReset(t *testing.T) {
	for _, v := range []variant{plainVariant, leastRightsVariant} {
		for name, pause := range map[string]time.Duration{"at once": 0, "later": 5 * time.Second} {
			v.inBubble(t, name, nil, func(t *testing.T, d *deployment) {
				x := newTrial(t, d)
				x.path = asLitePull
				o, _ := x.backlog(64)
				queue := x.queues(o.topic)[0]
				c, err := consumer.NewLitePull(x.subscriber(), x.name,
					append(optionsOf[consumer.LitePullOption](o, consumer.FromQueues(queue)), consumer.CacheMessages(1))...)
				x.ok(err)
				next := func() int64 {
					for m, err := range c.Messages(x.ctx) {
						x.ok(err)
						return m.Offset
					}
					return -1
				}
				for offset := range int64(4) {
					require.Equal(t, offset, next())
					x.ok(c.Commit(x.ctx))
				}
				failed := next()

				_, err = d.admin.ResetOffset(x.ctx, x.name, o.topic, rocketmq.Earliest())
				x.ok(err)
				time.Sleep(pause)
				x.ok(c.Seek(x.ctx, queue, rocketmq.AtOffset(failed)))
				require.Zero(t, c.Health().Queues[0].Committed, "what a Close would commit")
				require.Zero(t, next())

				x.ok(c.Seek(x.ctx, queue, rocketmq.AtOffset(failed)))
				require.Equal(t, failed, next(), "after a poll, the application decides again")
				x.ok(c.Close(x.ctx))
			})
		}
	}
}
