package consumer

import (
	"time"

	"github.com/gorocketmq/rocketmq"
)

// WithStuckAfter sets how long a queue may make no progress before it is reported as
// stuck. The default is 45 s.
//
// A queue is stuck if other messages wait behind those that are being handled, and none
// has been done for that long; a queue that is paused is not. A queue whose lock or whose
// broker is unavailable is reported, too, because it may have messages. Each case is
// logged once and shown by [Push.Health] until the queue makes progress; see also [OnStuck].
//
// Set d above your longest job. A call that hangs with no message behind it is not stuck; watch
// [QueueHealth.BusySince] for that. Some members cannot tell whether messages wait, and assume that they
// do: those that use gRPC, and a [Pop] with [InOrder] that lacks the permission Get for its topic.
func WithStuckAfter(d time.Duration) HandlerOption {
	return option(func(c *config) {
		c.duration("WithStuckAfter", d)
		c.stuckAfter = d
	})
}

// OnStuck calls f once each time a queue gets stuck. See [WithStuckAfter] for
// what that means, and [rocketmq.HookStuck] to watch all consumers of a client.
//
// f is called on a goroutine of the consumer, one call at a time, and must return soon: no
// queue is checked while it runs. A panic is logged.
func OnStuck(f func(s rocketmq.StuckInfo)) HandlerOption {
	return option(func(c *config) {
		if f == nil {
			c.fault("OnStuck", "the function is nil")
		}
		c.onStuck = f
	})
}

// stuckFunc is a function that is called like a hook.
type stuckFunc func(s rocketmq.StuckInfo)

// OnStuck implements [rocketmq.HookStuck].
func (f stuckFunc) OnStuck(s rocketmq.StuckInfo) { f(s) }
