package admin

import (
	"context"

	"github.com/gorocketmq/rocketmq"
)

// Mover has the methods of [Client] that move a group or settle its dead letters. They have a dry run.
type Mover interface {
	ResetOffset(ctx context.Context, group, topic string, to rocketmq.Position, queues ...rocketmq.Queue) ([]QueueOffset, error)
	SkipBacklog(ctx context.Context, group, topic string) ([]QueueOffset, error)
	CloneOffset(ctx context.Context, from, to, topic string) ([]QueueOffset, error)
	SkipMessage(ctx context.Context, group string, q rocketmq.Queue, offset int64) (SkipResult, error)
	SkipAhead(ctx context.Context, group string, q rocketmq.Queue, offset int64) (SkipResult, error)
	Resend(ctx context.Context, group string, ids ...string) ([]ResendResult, error)
	ResendSelected(ctx context.Context, group string, sel DeadLetterSelection) ([]ResendResult, error)
	Discard(ctx context.Context, group string, sel DeadLetterSelection) ([]ResendResult, error)
}

// DryRun returns a [Mover] whose methods make their checks and return their result, but change nothing.
func (a *Client) DryRun() Mover {
	if a == nil {
		return &Client{}
	}
	// The other methods of a Client would change data all the same, so a type assertion must not reach them.
	return struct{ Mover }{&Client{h: a.h, turns: a.turns, dryRun: true}}
}
