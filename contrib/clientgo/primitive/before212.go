//go:build rocketmq_v2.0.0 || rocketmq_v2.1.0 || rocketmq_v2.1.1

package primitive

import "context"

// GetProducerCtx returns what [WithProducerCtx] has added, or nil.
func GetProducerCtx(ctx context.Context) *ProducerCtx {
	c, _ := from[*ProducerCtx](ctx)
	return c
}
