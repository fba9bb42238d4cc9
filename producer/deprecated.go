package producer

import "github.com/gorocketmq/rocketmq"

// Result is an earlier name.
//
// Deprecated: Use [rocketmq.SendResult].
//
//go:fix inline
type Result = rocketmq.SendResult

// Status is an earlier name.
//
// Deprecated: Use [rocketmq.SendStatus].
//
//go:fix inline
type Status = rocketmq.SendStatus

// StatusUnknown is an earlier name.
//
// Deprecated: Use [rocketmq.SendUnknown].
//
//go:fix inline
const StatusUnknown = rocketmq.SendUnknown

// StatusOK is an earlier name.
//
// Deprecated: Use [rocketmq.SendOK].
//
//go:fix inline
const StatusOK = rocketmq.SendOK

// StatusFlushTimeout is an earlier name.
//
// Deprecated: Use [rocketmq.SendFlushTimeout].
//
//go:fix inline
const StatusFlushTimeout = rocketmq.SendFlushTimeout

// StatusReplicaTimeout is an earlier name.
//
// Deprecated: Use [rocketmq.SendReplicaTimeout].
//
//go:fix inline
const StatusReplicaTimeout = rocketmq.SendReplicaTimeout

// StatusNoReplica is an earlier name.
//
// Deprecated: Use [rocketmq.SendNoReplica].
//
//go:fix inline
const StatusNoReplica = rocketmq.SendNoReplica

// Interceptor is an earlier name.
//
// Deprecated: Use [Middleware].
//
//go:fix inline
type Interceptor = Middleware

// WithInterceptors is an earlier name.
//
// Deprecated: Use [WithMiddleware].
//
//go:fix inline
func WithInterceptors(i ...Middleware) Option { return WithMiddleware(i...) }

// WithInflight limits the asynchronous sends in progress.
//
// Deprecated: Use [WithMaxInFlight] and [WithMaxInFlightBytes].
func WithInflight(messages, bytes int) Option {
	return func(c *config) { c.messages, c.mostMessages, c.bytes = messages, 0, bytes }
}
