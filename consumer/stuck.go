package consumer

import "time"

// WithStuckAfter sets how long a queue may make no progress before it is reported as
// stuck. The default is 45 s.
//
// A queue is stuck if other messages wait behind those that are being handled, and none
// has been done for that long; a queue that is paused is not. A queue whose lock or whose
// broker is unavailable is reported, too, because it may have messages. Each case is
// logged once and shown by [Push.Health] until the queue makes progress; see also [rocketmq.HookStuck].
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
